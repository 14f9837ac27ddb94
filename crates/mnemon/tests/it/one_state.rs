//! Reads of several records outside a transaction, which must see one state.

use std::cell::Cell;

use futures_util::TryStreamExt as _;
use mnemon::{Error, Kind, Node, Placement, Record, Table};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster, cluster_with, stop};
use crate::placements::define;

#[derive(Debug, PartialEq, Record, Serialize, Deserialize)]
struct Seat {
    id: u32,
    round: u32,
    note: String,
}

fn seat(id: u32) -> Seat {
    Seat { id, round: 0, note: String::new() }
}

/// Enough for several batches of a join, and for several pages between nodes.
const SEATS: u32 = 600;
const NOTE_BYTES: usize = 500;

async fn write_round(node: &Node, tables: &[Table<Seat>], round: u32) {
    for table in tables {
        let written = node.transaction(async |tx| {
            for id in 0..SEATS {
                tx.write(table, &Seat { id, round, note: "x".repeat(NOTE_BYTES) }).await?;
            }
            Ok::<_, Error>(())
        });
        written.await.unwrap();
    }
}

/// Joins each placement with the next one, and rewrites all records after the first row of each join.
async fn check_joins_beside_a_rewrite(nodes: Vec<Node>) {
    let mut tables = Vec::new();
    for placement in ["local", "ram", "remote", "partitioned"] {
        tables.push(define::<Seat>(&nodes[1], placement).await.unwrap());
    }
    write_round(&nodes[1], &tables, 1).await;
    let pairs = tables.iter().zip(tables.iter().cycle().skip(1));
    let joins = Vec::from_iter(pairs.map(|(one, other)| one.join(other, Seat::ID, Seat::ID)));
    let mut streams = Vec::new();
    for join in &joins {
        let mut stream = join.stream();
        assert!(stream.try_next().await.unwrap().is_some());
        streams.push(stream);
    }
    write_round(&nodes[1], &tables, 2).await;
    for (stream, table) in streams.into_iter().zip(&tables) {
        let rest: Vec<(Seat, Seat)> = stream.try_collect().await.unwrap();
        let unchanged = rest.iter().filter(|(one, other)| (one.round, other.round) == (1, 1)).count();
        assert_eq!([rest.len(), unchanged], [SEATS as usize - 1; 2], "{}", table.name());
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_neither_blocks_nor_sees_later_writes() {
    check_joins_beside_a_rewrite(cluster("pinned_joins", 2).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_sees_one_state_at_format_level_18() {
    let nodes = cluster_with("pinned_joins_at_18", 2, |node| node.max_format_level(18)).await;
    check_joins_beside_a_rewrite(nodes).await;
}

/// Half of the keys have a record, in both tables. Each transaction moves one record to another key.
async fn check_reads_beside_a_writer(node: &Node, table: &Table<Seat>, mirror: &Table<Seat>) {
    const TAKEN: u32 = 8;
    for table in [table, mirror] {
        table.clear().await.unwrap();
        for id in 0..TAKEN {
            table.write(&seat(id)).await.unwrap();
        }
    }
    let is_over = Cell::new(false);
    let write = async {
        for from in (0..2 * TAKEN).cycle().take_while(|_| !is_over.get()) {
            let moved = node.transaction(async |tx| {
                for table in [table, mirror] {
                    tx.delete(table, &from).await?;
                    tx.write(table, &seat((from + TAKEN) % (2 * TAKEN))).await?;
                }
                Ok::<_, Error>(())
            });
            moved.await.unwrap();
        }
    };
    let audit = async {
        for _ in 0..5 {
            let counts = [
                table.count().await.unwrap(),
                table.find().count().await.unwrap(),
                table.fold(0, |count, _| count + 1).await.unwrap(),
                table.read_many(0..2 * TAKEN).await.unwrap().iter().flatten().count() as u64,
                table.join(mirror, Seat::ID, Seat::ID).all().await.unwrap().len() as u64,
            ];
            assert_eq!(counts, [u64::from(TAKEN); 5], "{}", table.name());
        }
        is_over.set(true);
    };
    tokio::join!(write, audit);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn counts_folds_joins_and_read_many_see_one_state_beside_a_steady_writer() {
    let nodes = cluster("steady_writer", 2).await;
    let node = &nodes[1];
    let mirror = define::<Seat>(node, "ram").await.unwrap();
    check_reads_beside_a_writer(node, &mirror, &mirror).await;
    let remote = define::<Seat>(node, "remote").ram().await.unwrap();
    check_reads_beside_a_writer(node, &remote, &mirror).await;
    for (name, kind) in [("set", Kind::Set), ("ordered", Kind::OrderedSet)] {
        let partitioned = node.open_or_create::<Seat>(name).kind(kind).ram().partitioned(4);
        check_reads_beside_a_writer(node, &partitioned.copies(Placement::Count(1)).await.unwrap(), &mirror)
            .await;
    }
    stop(nodes).await;
}

#[tokio::test]
async fn read_many_of_a_local_table_sees_one_state_although_it_yields() {
    let node = crate::node().await;
    let table = node.define::<Seat>("seats").await.unwrap();
    let (tables, is_over) = ([table.clone()], Cell::new(false));
    write_round(&node, &tables, 0).await;
    let write = async {
        for round in (1..u32::MAX).take_while(|_| !is_over.get()) {
            write_round(&node, &tables, round).await;
            tokio::task::yield_now().await;
        }
    };
    let read = async {
        let found = table.read_many(0..SEATS).await.unwrap();
        is_over.set(true);
        Vec::from_iter(found.into_iter().map(|seat| seat.unwrap().round))
    };
    let (rounds, ()) = tokio::join!(read, write);
    assert_eq!(rounds, [rounds[0]; SEATS as usize]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn size_is_not_zero_after_a_write_and_read_many_keeps_repeated_keys() {
    let nodes = cluster("own_writes", 2).await;
    for placement in ["remote", "partitioned", "eventual_partitioned"] {
        let table = define::<Seat>(&nodes[1], placement).await.unwrap();
        table.write(&seat(1)).await.unwrap();
        assert_eq!(table.size(), 1, "{placement}");
        assert_eq!(table.read_many([1, 2, 1]).await.unwrap(), [Some(seat(1)), None, Some(seat(1))]);

        table.clear().await.unwrap();
        assert_eq!((table.current_info().await.unwrap().size, table.size()), (0, 0), "{placement}");
        nodes[1].transaction(async |tx| tx.write(&table, &seat(2)).await).await.unwrap();
        assert_eq!(table.size(), 1, "{placement}");
    }
    stop(nodes).await;
}
