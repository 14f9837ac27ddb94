//! Long-running table changes: progress reporting and cancellation.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use mnemon_store::{Kind, ManualClock};
use mnemon_table::query::Query;
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_table::{Catalog, Reshape, Table, TableError, Transaction};
use mnemon_term::{Record, RecordRef, Term, TermRef};

const ROWS: i64 = 1_000;
const DEADLINE: Duration = Duration::from_secs(20);

fn shape(names: &[&str], kind: Kind) -> Schema {
    let builder = names
        .iter()
        .fold(Schema::builder("t").kind(kind), |builder, name| builder.attribute(*name, AttributeType::Any));
    builder.index("age").build().unwrap()
}

async fn filled(kind: Kind) -> (Arc<Catalog>, Arc<Table>, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::at(1_000));
    let catalog = mnemon_testkit::catalog(Box::new(clock.clone()));
    let table = catalog.admin().create(shape(&["id", "age", "name"], kind)).await.unwrap();
    for id in 0..ROWS {
        let record = Record::new([TermRef::from(id), TermRef::from(id % 7), TermRef::from("x")]).unwrap();
        let ttl_ms = (id % 10 == 0).then_some(5_000);
        match ttl_ms {
            Some(ttl_ms) => table.write_with_ttl(record.as_ref(), ttl_ms).await.unwrap(),
            None => table.write(record.as_ref()).await.unwrap(),
        }
    }
    (catalog, table, clock)
}

/// Everything that readers can observe of the table.
async fn seen(table: &Table) -> (Vec<String>, BTreeMap<i64, usize>, Vec<String>, usize) {
    let mut records = table
        .fold(Vec::new(), |mut all, record| {
            all.push(format!("{record:?}"));
            all
        })
        .await
        .unwrap();
    records.sort_unstable();
    let mut by_age = BTreeMap::new();
    for age in 0..7 {
        by_age.insert(age, table.index_read("age", &Term::Int(age)).await.unwrap().len());
    }
    let names = table.schema().attribute_names().into_iter().map(str::to_owned).collect();
    (records, by_age, names, table.local().unwrap().info().expiring)
}

/// A transformation that blocks at the record with this key until it is released.
fn held_at(
    catalog: &Arc<Catalog>,
    table: &Table,
    key: i64,
) -> (tokio::task::JoinHandle<Result<u64, TableError>>, mpsc::Receiver<()>, mpsc::Sender<()>) {
    let (reached, is_reached) = mpsc::channel();
    let (go, gone) = mpsc::channel::<()>();
    let new = shape(&["id", "age"], table.kind());
    let reshape = Reshape::by_name(&table.schema(), &new);
    let change = move |record: RecordRef<'_>| {
        if record.get(0).and_then(TermRef::as_int) == Some(key) {
            let _ = reached.send(());
            // The end of the test also unblocks the transformation, by dropping the sender.
            let _ = gone.recv_timeout(DEADLINE);
        }
        reshape.apply(record)
    };
    let catalog = catalog.clone();
    let done = tokio::spawn(async move { catalog.admin().transform_table("t", new, change).await });
    (done, is_reached, go)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transformation_reports_progress_and_can_be_cancelled() {
    for kind in [Kind::Set, Kind::OrderedSet, Kind::Bag] {
        let (catalog, table, _) = filled(kind).await;
        let before = seen(&table).await;
        assert_eq!(catalog.admin().changes(), []);
        assert_eq!(catalog.admin().cancel_change("t").await, Err(TableError::NoChange("t".to_owned())));
        let (done, reached, go) = held_at(&catalog, &table, 500);
        reached.recv_timeout(DEADLINE).unwrap();
        let changes = catalog.admin().changes();
        assert_eq!(changes.len(), 1, "{changes:?}");
        let change = &changes[0];
        assert_eq!(
            (change.table.as_str(), change.what.as_str(), change.phase),
            ("t", "transform", "transforming")
        );
        assert!(
            change.done < ROWS as u64 && change.total == ROWS as u64 && !change.is_cancelled,
            "{change:?}"
        );
        // A second change queues behind the running one, and both are cancelled together.
        let other = catalog.clone();
        let waiting = tokio::spawn(async move { other.admin().add_table_index("t", "name").await });
        while catalog.admin().changes().len() < 2 {
            tokio::task::yield_now().await;
        }
        assert_eq!(catalog.admin().changes()[1].phase, "waiting for its turn");
        let other = catalog.clone();
        let cancelling = tokio::spawn(async move { other.admin().cancel_change("t").await });
        while !catalog.admin().changes().iter().all(|change| change.is_cancelled) {
            tokio::task::yield_now().await;
        }
        go.send(()).unwrap();
        assert_eq!(cancelling.await.unwrap(), Ok(true));
        assert_eq!(catalog.admin().changes(), []);
        let cancelled = TableError::Cancelled("t".to_owned());
        assert_eq!(done.await.unwrap(), Err(cancelled.clone()));
        assert_eq!(waiting.await.unwrap(), Err(cancelled));
        assert_eq!(seen(&table).await, before, "{kind:?}");
        let record = Record::new([TermRef::from(7i64), TermRef::from(3i64), TermRef::from("y")]).unwrap();
        table.write(record.as_ref()).await.unwrap();
    }
}

/// With several threads, the change may be at any stage when it is cancelled.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_cancelled_from_another_thread_is_atomic() {
    cancelled_at_many_moments().await;
}

/// On one thread, the change cannot advance between the test's checks.
#[tokio::test]
async fn a_change_cancelled_at_any_point_is_atomic() {
    let (made, taken_back) = cancelled_at_many_moments().await;
    assert!(taken_back > 0, "none of the changes was cancelled in time; {made} were made");
}

/// Cancels changes at many different points and checks that the result is either the old table or the new
/// one. Returns the numbers completed and rolled back.
async fn cancelled_at_many_moments() -> (u32, u32) {
    let (mut made, mut taken_back) = (0, 0);
    for turn in 0..60u32 {
        let kind = [Kind::Set, Kind::OrderedSet, Kind::Bag][turn as usize % 3];
        let (catalog, table, _) = filled(kind).await;
        let before = seen(&table).await;
        let is_index = turn % 2 == 0;
        let changing = {
            let (catalog, table) = (catalog.clone(), table.clone());
            tokio::spawn(async move {
                if is_index {
                    return catalog.admin().add_table_index("t", "name").await.map(|()| 0);
                }
                let new = shape(&["id", "age"], table.kind());
                let reshape = Reshape::by_name(&table.schema(), &new);
                catalog.admin().transform_table("t", new, move |record| reshape.apply(record)).await
            })
        };
        // Wait for a phase and row count that vary with each iteration.
        let wanted = match turn / 2 % 3 {
            _ if is_index => "indexing",
            0 => "transforming",
            1 => "catching up",
            _ => "switching",
        };
        let rows = u64::from(turn * 37) % ROWS as u64;
        let is_there = || {
            let changes = catalog.admin().changes();
            changing.is_finished()
                || changes
                    .first()
                    .is_some_and(|change| change.phase == wanted && change.done >= rows.min(change.total))
        };
        while !is_there() {
            tokio::task::yield_now().await;
        }
        let answer = catalog.admin().cancel_change("t").await;
        let done = changing.await.unwrap();
        match (&answer, &done) {
            (Ok(true), Err(TableError::Cancelled(_))) => {
                taken_back += 1;
                assert_eq!(seen(&table).await, before, "turn {turn}");
            }
            (Ok(false) | Err(TableError::NoChange(_)), Ok(_)) => {
                made += 1;
                let (records, by_age, names, expiring) = seen(&table).await;
                assert_eq!((records.len(), &by_age, expiring), (before.0.len(), &before.1, before.3));
                if is_index {
                    assert_eq!(
                        table.index_read("name", &Term::from("x")).await.unwrap().len(),
                        ROWS as usize
                    );
                } else {
                    assert_eq!(names, ["id", "age"]);
                }
            }
            other => panic!("turn {turn}: {other:?}"),
        }
        // Whatever the outcome, the change can be applied now.
        if is_index && done.is_err() {
            catalog.admin().add_table_index("t", "name").await.unwrap();
            assert_eq!(table.index_read("name", &Term::from("x")).await.unwrap().len(), ROWS as usize);
        }
    }
    (made, taken_back)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_expires_during_a_transformation_stays_expired() {
    let (catalog, table, clock) = filled(Kind::Set).await;
    let (done, reached, go) = held_at(&catalog, &table, 500);
    reached.recv_timeout(DEADLINE).unwrap();
    clock.advance(10_000);
    go.send(()).unwrap();
    done.await.unwrap().unwrap();
    for id in (0..ROWS).step_by(10) {
        assert!(table.read(&Term::Int(id)).await.unwrap().is_none(), "{id} has expired");
    }
    while catalog.maintenance().expire_rows() > 0 {}
    assert_eq!(table.local().unwrap().size() as i64, ROWS - ROWS / 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_during_a_transformation_succeed_and_are_transformed_too() {
    for kind in [Kind::Set, Kind::OrderedSet, Kind::Bag] {
        let (catalog, table, _) = filled(kind).await;
        let (done, reached, go) = held_at(&catalog, &table, 500);
        reached.recv_timeout(DEADLINE).unwrap();
        let record =
            |id: i64| Record::new([TermRef::from(id), TermRef::from(9i64), TermRef::from("y")]).unwrap();
        table.write_with_ttl(record(5_000).as_ref(), 60_000).await.unwrap();
        table.write(record(5_001).as_ref()).await.unwrap();
        assert_eq!(table.delete(&Term::Int(1)).await, Ok(true));
        let write = |tx: Transaction| {
            let (table, record) = (table.clone(), record(5_002));
            async move { tx.write(&table, record.as_ref()).await }
        };
        catalog.transaction(write).await.unwrap();
        go.send(()).unwrap();
        done.await.unwrap().unwrap();

        let written = table.index_read("age", &Term::Int(9)).await.unwrap();
        assert_eq!(Vec::from_iter(written.iter().map(|object| object.record().arity())), [2; 3], "{kind:?}");
        assert_eq!(table.time_to_live_ms(Term::Int(5_000)).await, Ok(Some(60_000)));
        assert_eq!(table.count_rows().await, Ok(ROWS as u64 + 2));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_was_written_during_a_transformation_keeps_its_own_schema() {
    let (catalog, table, _) = filled(Kind::Set).await;
    let record = Record::new([TermRef::from(500i64), TermRef::from(9i64), TermRef::from("y")]).unwrap();
    let (done, reached, go) = held_at(&catalog, &table, 500);
    let mut objects = Vec::new();
    // The second write follows the first commits of the copy.
    for _ in 0..2 {
        reached.recv_timeout(DEADLINE).unwrap();
        table.write(record.as_ref()).await.unwrap();
        objects.extend(table.read(&Term::Int(500)).await.unwrap());
        go.send(()).unwrap();
    }
    drop(go);
    done.await.unwrap().unwrap();
    objects.extend(table.select(&Query::all()).await.unwrap());
    for object in objects {
        assert_eq!(table.schema_of(object.version()).arity(), object.record().arity());
    }
}
