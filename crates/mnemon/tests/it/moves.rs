//! Operations on a table that moves or is transformed meanwhile.

use std::cell::Cell;
use std::io::Cursor;

use futures_util::TryStreamExt as _;
use futures_util::future::{LocalBoxFuture, join, join_all};
use mnemon::backup::BackupError;
use mnemon::backup::text::{TextFormat, import};
use mnemon::{Durability, Error, Event, Field, Kind, Node, Placement, Storage, Table};
use serde::{Deserialize, Serialize};

use crate::cluster::{cluster, stop};
use crate::remote::on;
use crate::{directory, node};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Payment {
    id: u32,
    from: i64,
    to: i64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Swapped {
    id: u32,
    to: i64,
    from: i64,
}

/// Enough for several pages of a scan.
const ROWS: u32 = 600;

fn payment(id: u32) -> Payment {
    Payment { id, from: 1, to: 2 }
}

async fn fill(payments: &Table<Payment>) {
    join_all((0..ROWS).map(|id| async move { payments.write(&payment(id)).await.unwrap() })).await;
}

async fn swap_fields(node: &Node) {
    node.transform_table("payments", |Payment { id, from, to }| Swapped { id, to, from }).await.unwrap();
}

/// Repeats `operation` until `change` has ended, and returns the number of runs.
async fn repeat_during(change: impl Future<Output = ()>, operation: impl AsyncFn()) -> i64 {
    let has_ended = Cell::new(false);
    let repeat = async {
        let mut runs = 0;
        while !has_ended.get() {
            operation().await;
            runs += 1;
            tokio::task::yield_now().await;
        }
        runs
    };
    let change = async {
        change.await;
        has_ended.set(true);
    };
    join(repeat, change).await.0
}

/// The runtime has one thread, which the writes block.
#[tokio::test]
async fn dirty_operations_wait_for_the_switch_of_a_local_table() {
    let node = Node::builder().data(directory("dirty_switch")).start().await.unwrap();
    let payments = node.create_table::<Payment>("payments").index("to").disc(Durability::None).await.unwrap();
    fill(&payments).await;
    let changes = async {
        for storage in [Storage::DiscOnly, Storage::Disc] {
            node.change_table_storage("payments", storage, Durability::None).await.unwrap();
        }
        swap_fields(&node).await;
    };
    let runs = repeat_during(changes, async || {
        payments.dirty_update_counter(&0, "from", 1).unwrap();
        payments.dirty_write(&payment(ROWS)).unwrap();
        assert_eq!(payments.dirty_read(&ROWS).unwrap(), Some(payment(ROWS)));
        assert!(payments.dirty_delete(&ROWS).unwrap());
    });
    let from = 1 + runs.await;
    assert_eq!(payments.read(&0).await.unwrap(), Some(Payment { from, ..payment(0) }));
    node.shutdown().await;
}

#[tokio::test]
async fn a_stream_continues_after_a_move_of_its_table() {
    let node = node().await;
    let payments = node.create_table::<Payment>("payments").await.unwrap();
    fill(&payments).await;
    let mut stream = payments.find().stream();
    assert!(stream.try_next().await.unwrap().is_some());
    node.transform_table("payments", |payment: Payment| Payment { from: 0, ..payment }).await.unwrap();
    let rest: Vec<Payment> = stream.try_collect().await.unwrap();
    assert_eq!(rest.iter().map(|payment| payment.from).sum::<i64>(), i64::from(ROWS) - 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_from_the_time_of_a_replicated_transformation_keep_their_fields() {
    let nodes = cluster("late_events", 1).await;
    let payments = nodes[0].create_table::<Payment>("payments").ram().copies(Placement::All).await.unwrap();
    fill(&payments).await;
    let mut events = payments.subscribe().unwrap();
    repeat_during(swap_fields(&nodes[0]), async || payments.write(&payment(0)).await.unwrap()).await;
    payments.write(&payment(1)).await.unwrap();
    loop {
        match events.recv().await.unwrap().unwrap() {
            Event::Written { new, .. } if new.id == 1 => break,
            Event::Written { new, .. } => assert_eq!(new, payment(0)),
            _ => {}
        }
    }
    stop(nodes).await;
}

type Operation = for<'o> fn(&'o Node, &'o Table<Payment>) -> LocalBoxFuture<'o, Result<(), Error>>;

macro_rules! operations {
    ($(|$node:pat_param, $table:ident| $operation:expr;)*) => {
        [$((stringify!($operation), (|$node, $table| Box::pin(async move { $operation.map(drop) })) as Operation)),*]
    };
}

async fn import_lines(node: &Node, payments: &Table<Payment>) -> Result<u64, Error> {
    let lines: String = (0..ROWS).map(|id| format!("{{\"id\":{id},\"from\":1,\"to\":2}}\n")).collect();
    import(node.catalog(), payments.untyped(), TextFormat::Jsonl, Cursor::new(lines)).await.map_err(|cause| {
        let BackupError::Table(cause) = cause else { panic!("{cause}") };
        cause
    })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn no_operation_fails_with_transforming_because_its_table_moves() {
    let operations = operations! {
        |_, table| table.read(&1).await;
        |_, table| table.dirty_read(&1);
        |_, table| table.read_many(0..20).await;
        |_, table| table.write(&payment(1)).await;
        |_, table| table.update(&2, |found| found.to = 2).await;
        |_, table| table.update_counter(&3, "to", 0).await;
        |_, table| table.delete(&ROWS).await;
        |_, table| table.count().await;
        |_, table| table.first::<u32>().await;
        |_, table| table.next::<u32>(&7).await;
        |_, table| table.index_read("to", &3).await;
        |_, table| table.select(&table.query(r#"{"from":2}"#)?).await;
        |_, table| table.find().count().await;
        |_, table| table.find().stream().try_collect::<Vec<_>>().await;
        |_, table| table.join(table, Field::<_, u32>::at(0), Field::<_, u32>::at(0)).all().await;
        |_, table| table.fold(0, |sum, payment| sum + payment.to).await;
        |_, table| table.untyped().records_after(None, 10).await;
        |node, table| node.transaction(async |tx| tx.fold(table, 0, |sum, payment| sum + payment.to).await).await;
        |node, table| import_lines(node, table).await;
    };
    let nodes = cluster("moves", 3).await;
    for (name, kind) in [("set", Kind::Set), ("ordered", Kind::OrderedSet)] {
        let created = nodes[0].create_table::<Payment>(name).kind(kind).index("to").ram();
        let table = created.copies(on(&["n1"])).await.unwrap();
        fill(&table).await;
        let moves = async {
            nodes[1].place_table(name, on(&["n2"])).await.unwrap();
            nodes[1].partition_table(name, 4, 1).await.unwrap();
            nodes[1].partition_table(name, 3, 2).await.unwrap();
            nodes[1].place_table(name, Placement::All).await.unwrap();
            nodes[1].place_table(name, on(&["n1", "n3"])).await.unwrap();
        };
        let (moves, node, table) = (futures_util::FutureExt::shared(moves), &nodes[0], &table);
        let repeat = |(text, operation): (&'static str, Operation)| {
            repeat_during(moves.clone(), async move || {
                let is_whole = table.untyped().schema().partitions().is_none();
                match operation(node, table).await {
                    // A scan that has begun cannot follow rows to another node, and a `dirty_` read needs a replica.
                    Ok(()) => {}
                    Err(Error::SnapshotExpired(_)) if !text.contains("join") => {}
                    Err(Error::NoCopy { .. } | Error::Unsupported { .. }) if text.contains("dirty_") => {}
                    // If a whole group moves, a starved replica may be removed before it has applied its own write.
                    Err(Error::OutcomeUnknown(_)) if is_whole => {}
                    Err(other) => panic!("{name}: {text}: {other:?}"),
                }
            })
        };
        join_all(operations.map(repeat)).await;
    }
    stop(nodes).await;
}
