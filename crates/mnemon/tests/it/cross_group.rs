//! Transactions over several replication groups.

use std::cell::Cell;

use mnemon::{Error, Kind, Node, Placement, Table, TransactionOptions};

use crate::cluster::{cluster, stop};
use crate::remote::on;

type Account = (u32, i64);

const ACCOUNTS: u32 = 12;

/// Opens a table that is on the first node, and a partitioned one.
async fn open(node: &Node) -> (Table<Account>, Table<Account>) {
    let spread = node.open_or_create::<Account>("spread").kind(Kind::OrderedSet).partitioned(6);
    let spread = spread.copies(Placement::Count(2)).await.unwrap();
    (node.open_or_create::<Account>("single").copies(on(&["n1"])).await.unwrap(), spread)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn transactions_span_tables_and_partitions() {
    let nodes = cluster("cross_group_transactions", 3).await;
    for node in &nodes {
        a_nested_rollback_covers_all_groups(node).await;
    }
    long_transactions_and_searches_complete_among_transfers(&nodes).await;
    stop(nodes).await;
}

/// On the first node, the attempt begins on a local replica, and gets its sessions inside the nested transaction.
async fn a_nested_rollback_covers_all_groups(node: &Node) {
    let (single, spread) = open(node).await;
    let committed = node.transaction(async |tx| {
        tx.write(&single, &(0, 1)).await?;
        let nested = tx.nested(async |inner| {
            inner.write(&single, &(0, 2)).await?;
            for id in 0..ACCOUNTS {
                inner.write(&spread, &(id, 2)).await?;
            }
            Err::<(), _>(Error::Aborted("on purpose".to_owned()))
        });
        assert!(nested.await.is_err());
        tx.write(&spread, &(3, 1)).await
    });
    committed.await.unwrap();
    assert_eq!((single.read(&0).await, spread.range(..).await), (Ok(Some((0, 1))), Ok(vec![(3, 1)])));
    assert_eq!((single.clear().await, spread.clear().await), (Ok(1), Ok(1)));
}

async fn long_transactions_and_searches_complete_among_transfers(nodes: &[Node]) {
    let ((single, spread), is_over) = (open(&nodes[0]).await, Cell::new(false));
    let patient = TransactionOptions { deadline_ms: 30_000, read_only: false };
    let transfer = async |node: &Node, step: u32| {
        let (_, spread) = open(node).await;
        for from in (0..ACCOUNTS).cycle().take_while(|_| !is_over.get()) {
            let moved = node.transaction_with(patient, async |tx| {
                tx.update_counter(&spread, &from, "val", -1).await?;
                tx.update_counter(&spread, &((from + step) % ACCOUNTS), "val", 1).await
            });
            moved.await.unwrap();
        }
    };
    let audit = async {
        for read_only in [false, true].repeat(5) {
            let audited =
                nodes[0].transaction_with(TransactionOptions { read_only, ..patient }, async |tx| {
                    let mut total = 0;
                    for id in 0..ACCOUNTS {
                        total += tx.read(&spread, &id).await?.map_or(0, |(_, balance)| balance);
                    }
                    assert_eq!(total, 0, "even in an attempt that is repeated");
                    if read_only { Ok(()) } else { tx.update_counter(&single, &0, "val", 1).await.map(drop) }
                });
            audited.await.unwrap();
            assert_eq!(spread.range(..).await.unwrap().iter().map(|(_, balance)| balance).sum::<i64>(), 0);
        }
        is_over.set(true);
    };
    tokio::join!(transfer(&nodes[1], 1), transfer(&nodes[2], 5), transfer(&nodes[2], 7), audit);
    assert_eq!(single.read(&0).await, Ok(Some((0, 5))));
}
