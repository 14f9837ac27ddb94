//! Transactions from a node that has no replica of their tables.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon::{Consistency, Error, Kind, Node, Placement, Table, Transaction, TransactionOptions};
use tokio::time::timeout;

use crate::cluster::{cluster, cluster_with, start_member, stop};
use crate::processes::LIMIT;
use crate::remote::on;

type Account = (u32, i64);

/// Opens a table that has replicas on the first two nodes.
async fn open(node: &Node, name: &str) -> Table<Account> {
    let table = node.open_or_create::<Account>(name).kind(Kind::OrderedSet).index("val");
    table.copies(on(&["n1", "n2"])).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn transactions_work_from_a_node_without_a_replica() {
    let nodes = cluster("remote_transactions", 3).await;
    let (near, far) = (&nodes[0], &nodes[2]);
    two_tables_and_a_search_share_one_transaction(near, far).await;
    for node in [near, far] {
        a_nested_rollback_can_be_the_first_operation(node).await;
    }
    concurrent_transfers_lose_nothing(near, far).await;
    a_read_only_transaction_sees_one_snapshot(near, far).await;
    needing_further_snapshots_is_not_a_conflict(far).await;
    a_steady_writer_does_not_starve_a_transaction(far).await;
    an_eventual_partition_shows_own_writes_or_one_state(&nodes).await;
    a_search_finds_own_writes_in_one_partition_or_in_all(&nodes).await;
    searches_see_no_phantoms(&nodes).await;
    a_search_by_keys_finds_them_in_their_partitions(&nodes[2]).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_in_transactions_work_at_format_level_18() {
    let nodes = cluster_with("remote_searches_at_18", 3, |node| node.max_format_level(18)).await;
    a_search_finds_own_writes_in_one_partition_or_in_all(&nodes).await;
    searches_see_no_phantoms(&nodes).await;
    a_search_by_keys_finds_them_in_their_partitions(&nodes[2]).await;
    stop(nodes).await;
}

/// It has no retry time, which an attempt without a conflict does not need.
async fn a_search_by_keys_finds_them_in_their_partitions(node: &Node) {
    let names = node.open_or_create::<(String, i64)>("names").partitioned(8);
    let names = names.copies(Placement::Count(1)).await.unwrap();
    let rows = Vec::from_iter(["a", "b", "c", "d"].map(|key| (key.to_owned(), 1)));
    for row in &rows {
        names.write(row).await.unwrap();
    }
    let options = TransactionOptions { deadline_ms: 0, ..TransactionOptions::default() };
    for (query, count) in [(r#"{"key": "a"}"#, 1), (r#"{"key": {"in": ["a", "b", "c", "d", "e"]}}"#, 4)] {
        let found = node.transaction_with(options, async |tx| {
            let mut found = tx.select(&names, &names.query(query)?).await?;
            found.sort_unstable();
            tx.write(&names, &("z".to_owned(), 1)).await.map(|()| found)
        });
        assert_eq!(found.await.as_deref(), Ok(&rows[..count]), "{query}");
    }
}

/// Two of the nodes have no replica of the partition of `{u}`.
async fn an_eventual_partition_shows_own_writes_or_one_state(nodes: &[Node]) {
    for node in nodes {
        let items = node.open_or_create::<(String, i64)>("eventual").consistency(Consistency::Eventual);
        let items = items.partitioned(2).copies(Placement::Count(1)).await.unwrap();
        let [first, second] = ["a", "b"].map(|key| (format!("{{u}}{key} {}", node.name()), 1));
        let written = node.transaction(async |tx| {
            tx.write(&items, &first).await?;
            tx.read(&items, &first.0).await
        });
        assert_eq!(written.await, Ok(Some(first.clone())), "{}", node.name());
        let runs = Cell::new(0);
        let read = node.transaction(async |tx| {
            let before = tx.read(&items, &first.0).await?;
            if runs.replace(runs.get() + 1) == 0 {
                let both = async |tx: Transaction| {
                    tx.write(&items, &(first.0.clone(), 2)).await?;
                    tx.write(&items, &second).await
                };
                node.transaction(both).await?;
            }
            Ok::<_, Error>((before.map(|(_, value)| value), tx.read(&items, &second.0).await?.is_some()))
        });
        let read = read.await;
        assert!(matches!(read, Ok((Some(1), false) | (Some(2), true))), "{}: {read:?}", node.name());
    }
}

/// Six transactions on three nodes each take a seat if their search finds fewer than three.
async fn searches_see_no_phantoms(nodes: &[Node]) {
    for (name, partitions) in [("seats", None), ("partitioned_seats", Some(4))] {
        let book = async |id: u32| {
            let node = &nodes[id as usize % nodes.len()];
            let seats = node.open_or_create::<Account>(name).kind(Kind::OrderedSet);
            let seats = match partitions {
                Some(count) => seats.partitioned(count).copies(Placement::Count(2)).await.unwrap(),
                None => seats.copies(on(&["n1", "n2"])).await.unwrap(),
            };
            let options = TransactionOptions { deadline_ms: 30_000, ..TransactionOptions::default() };
            let booked = node.transaction_with(options, async |tx| {
                let is_free = id > 0 && tx.range(&seats, ..).await?.len() < 3;
                if is_free {
                    tx.write(&seats, &(id, 1)).await?;
                }
                Ok::<_, Error>(is_free)
            });
            booked.await.unwrap()
        };
        // This call only creates the table.
        book(0).await;
        let booked = join_all((1..=6).map(&book)).await;
        assert_eq!(booked.iter().filter(|is_booked| **is_booked).count(), 3, "{name}: {booked:?}");
    }
}

async fn two_tables_and_a_search_share_one_transaction(near: &Node, far: &Node) {
    let (accounts, totals) = (open(far, "accounts").await, open(far, "totals").await);
    assert!(accounts.untyped().is_remote() && totals.untyped().is_remote());
    accounts.write(&(1, 5)).await.unwrap();
    let (writer, runs) = (open(near, "accounts").await, Cell::new(0));
    let committed = far.transaction(async |tx| {
        tx.write(&accounts, &(2, 5)).await?;
        let mut found = tx.select(&accounts, &accounts.query(r#"{"val": 5}"#)?).await?;
        found.sort_unstable();
        if runs.replace(runs.get() + 1) == 0 {
            assert_eq!(found, [(1, 5), (2, 5)], "the search finds the transaction's own write");
            // A new match invalidates the search.
            writer.write(&(3, 5)).await?;
        }
        tx.write(&totals, &(0, found.iter().map(|(_, balance)| balance).sum())).await
    });
    assert_eq!((committed.await, runs.get()), (Ok(()), 2));
    assert_eq!((accounts.read(&2).await, totals.read(&0).await), (Ok(Some((2, 5))), Ok(Some((0, 15)))));
}

async fn a_nested_rollback_can_be_the_first_operation(node: &Node) {
    let accounts = open(node, "accounts").await;
    accounts.clear().await.unwrap();
    let abort = || Err::<(), _>(Error::Aborted("on purpose".to_owned()));
    let committed = node.transaction(async |tx| {
        let write_and_abort = async |id: u32| {
            let nested = tx.nested(async |inner| {
                inner.write(&accounts, &(id, 1)).await?;
                abort()
            });
            assert_eq!(nested.await, abort());
        };
        write_and_abort(1).await;
        assert_eq!(tx.read(&accounts, &1).await?, None);
        tx.write(&accounts, &(2, 1)).await?;
        // No operation follows this rollback, so only the commit can report it to the replica.
        write_and_abort(3).await;
        Ok::<_, Error>(())
    });
    committed.await.unwrap();
    assert_eq!(accounts.range(..).await.unwrap(), [(2, 1)], "{}", node.name());
}

/// Moves one unit from account 1 to account 2, ten times.
async fn transfer(node: &Node) {
    let accounts = open(node, "accounts").await;
    for _ in 0..10 {
        let moved = node.transaction(async |tx| {
            let (_, from) = tx.read(&accounts, &1).await?.unwrap();
            let (_, to) = tx.read(&accounts, &2).await?.unwrap();
            assert_eq!(from + to, 100);
            tx.write(&accounts, &(1, from - 1)).await?;
            tx.write(&accounts, &(2, to + 1)).await
        });
        moved.await.unwrap();
    }
}

async fn concurrent_transfers_lose_nothing(near: &Node, far: &Node) {
    let accounts = open(near, "accounts").await;
    accounts.write(&(1, 100)).await.unwrap();
    accounts.write(&(2, 0)).await.unwrap();
    tokio::join!(transfer(far), transfer(far), transfer(near));
    assert_eq!(accounts.range(1..=2).await.unwrap(), [(1, 70), (2, 30)]);
}

async fn a_read_only_transaction_sees_one_snapshot(near: &Node, far: &Node) {
    let (writer, accounts) = (open(near, "accounts").await, open(far, "accounts").await);
    let (before, runs) = (writer.range(..).await.unwrap(), Cell::new(0));
    let options = TransactionOptions { read_only: true, ..TransactionOptions::default() };
    let seen = far.transaction_with(options, async |tx| {
        runs.set(runs.get() + 1);
        assert!(tx.read(&accounts, &1).await?.is_some());
        assert!(writer.delete(&2).await?);
        writer.write(&(9, 9)).await?;
        // This read waits until the replica has applied both changes.
        assert_eq!(accounts.read(&9).await?, Some((9, 9)));
        tx.range(&accounts, ..).await
    });
    assert_eq!((seen.await, runs.get()), (Ok(before), 1));
}

async fn needing_further_snapshots_is_not_a_conflict(node: &Node) {
    let own = node.open_or_create::<Account>("own").copies(on(&["n3"])).await.unwrap();
    let (accounts, options) =
        (open(node, "accounts").await, TransactionOptions { read_only: true, deadline_ms: 0 });
    let seen = node.transaction_with(options, async |tx| {
        Ok::<_, Error>((tx.read(&accounts, &9).await?, tx.read(&own, &9).await?))
    });
    // A conflict would abort it at once. The deadline also lets any maintenance pass close its snapshots.
    let seen = seen.await;
    assert!(matches!(seen, Ok((Some((9, 9)), None)) | Err(Error::SnapshotExpired(_))), "{seen:?}");
}

async fn a_steady_writer_does_not_starve_a_transaction(far: &Node) {
    let accounts = open(far, "accounts").await;
    let options = TransactionOptions { deadline_ms: 30_000, ..TransactionOptions::default() };
    let committed = far.transaction_with(options, async |tx| {
        tx.read(&accounts, &7).await?;
        // This write makes every attempt conflict, until the transaction's turn blocks it.
        if let Ok(written) = timeout(Duration::from_millis(200), accounts.write(&(7, 0))).await {
            written?;
        }
        tx.write(&accounts, &(7, 1)).await?;
        tx.write(&accounts, &(8, 1)).await
    });
    assert_eq!((committed.await, accounts.read(&8).await), (Ok(()), Ok(Some((8, 1)))));
}

async fn a_search_finds_own_writes_in_one_partition_or_in_all(nodes: &[Node]) {
    let item = |key: &str| (key.to_owned(), 1_i64);
    // Only one of the nodes has the partition of `{u}`.
    for node in nodes {
        let items = node.open_or_create::<(String, i64)>("items").kind(Kind::OrderedSet);
        let items = items.partitioned(2).copies(Placement::Count(1)).await.unwrap();
        items.clear().await.unwrap();
        for key in ["{u}a", "{v}a"] {
            items.write(&item(key)).await.unwrap();
        }
        let search = async |to: &str| {
            let found = node.transaction(async |tx| {
                tx.write(&items, &item("{u}b")).await?;
                tx.range(&items, "{u}a"..to).await
            });
            found.await
        };
        assert_eq!(search("{v}z").await, Ok(vec![item("{u}a"), item("{u}b"), item("{v}a")]));
        assert_eq!(items.delete("{u}b").await, Ok(true));
        assert_eq!(search("{u}z").await, Ok(vec![item("{u}a"), item("{u}b")]), "{}", node.name());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_whose_replica_restarts_midway_runs_and_applies_once() {
    const NAME: &str = "replica_stops_midway";
    let mut nodes = cluster(NAME, 3).await;
    // With a single replica, the attempt is certain to be on the node that stops.
    let accounts = nodes[0].create_table::<Account>("accounts").copies(on(&["n3"])).await.unwrap();
    accounts.write(&(1, 10)).await.unwrap();
    let (running, restarted, runs) = (Cell::new(nodes.pop()), Cell::new(None), Cell::new(0));
    let committed = nodes[0].transaction(async |tx| {
        runs.set(runs.get() + 1);
        tx.update_counter(&accounts, &1, "val", 1).await?;
        tx.first::<u32>(&accounts).await?;
        if let Some(replica) = running.take() {
            stop(vec![replica]).await;
            restarted.set(Some(start_member(Node::builder(), NAME, 3, nodes.first()).await));
            let reconnected = async {
                while let Err(refused) = accounts.read(&1).await {
                    assert!(matches!(refused, Error::NoQuorum(_) | Error::OutcomeUnknown(_)), "{refused}");
                }
            };
            timeout(LIMIT, reconnected).await.expect("the replica serves again");
        }
        tx.write(&accounts, &(2, 1)).await
    });
    assert_eq!((committed.await, runs.get()), (Ok(()), 1));
    assert_eq!((accounts.read(&1).await, accounts.read(&2).await), (Ok(Some((1, 11))), Ok(Some((2, 1)))));
    nodes.extend(restarted.take());
    stop(nodes).await;
}
