//! Tables whose replicas agree before a commit completes, so callers wait and other commits interleave.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use mnemon_store::{Cause, Check, CommitResult, ManualClock, Op, TableOp};
use mnemon_table::schema::{AccessMode, AttributeType, Schema, SchemaBuilder};
use mnemon_table::{Catalog, Reshape, Table, TableError};
use mnemon_term::{Record, RecordRef, Term};
use mnemon_testkit::Late;

const BOUND: u64 = 100;

fn shape(names: &[&str]) -> SchemaBuilder {
    names.iter().fold(Schema::builder("t"), |builder, name| builder.attribute(*name, AttributeType::Any))
}

async fn made(schema: SchemaBuilder) -> (Arc<Catalog>, Late, Arc<ManualClock>, Arc<Table>) {
    let clock = Arc::new(ManualClock::at(1_000));
    let (catalog, late) = Late::catalog(Box::new(clock.clone()));
    let table = catalog.admin().create(schema.build().unwrap()).await.unwrap();
    (catalog, late, clock, table)
}

fn record(key: i64) -> Record {
    Record::new(&[Term::Int(key), Term::Int(1)]).unwrap()
}

/// Polls a future that must be ready immediately.
fn now<T>(work: impl Future<Output = T>) -> T {
    match pin!(work).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => answer,
        Poll::Pending => panic!("it waits"),
    }
}

/// Runs expiry and settles all proposals until no work is left.
fn settle_maintenance(catalog: &Catalog, late: &Late) {
    while catalog.maintenance().maintain() > 0 || late.proposed() > 0 {
        late.settle();
    }
}

#[tokio::test]
async fn a_dirty_write_that_would_have_to_wait_writes_nothing() {
    let (_catalog, late, _, table) = made(shape(&["id", "count"])).await;
    table.write(record(0).as_ref()).await.unwrap();
    let answers = [
        table.local().unwrap().dirty_write(record(1).as_ref()),
        table.local().unwrap().dirty_insert_new(record(1).as_ref()).map(drop),
        table.local().unwrap().dirty_update_counter(&Term::Int(0), 1, 1).map(drop),
        table.local().unwrap().dirty_delete(&Term::Int(0)).map(drop),
        table.local().unwrap().dirty_delete_object(record(0).as_ref()).map(drop),
    ];
    for answer in answers {
        assert!(matches!(answer, Err(TableError::Unsupported { .. })), "{answer:?}");
    }
    assert_eq!(late.proposed(), 0);
    assert_eq!(
        table.local().unwrap().dirty_read(&Term::Int(0)).unwrap().map(|object| object.to_record().unwrap()),
        Some(record(0))
    );
}

#[tokio::test]
async fn evictions_are_counted_and_the_policy_tracks_remaining_rows() {
    let (catalog, late, _, table) = made(shape(&["id", "count"]).max_entries(BOUND)).await;
    for key in 0..500 {
        table.write(record(key).as_ref()).await.unwrap();
        assert!(
            table.local().unwrap().dirty_read(&Term::Int(key)).unwrap().is_some(),
            "it made room for itself"
        );
        // The table may briefly exceed its limit while evictions are pending.
        assert!(table.local().unwrap().size() as u64 <= BOUND + 2, "{} rows", table.local().unwrap().size());
    }
    settle_maintenance(&catalog, &late);
    assert_eq!(
        (table.local().unwrap().size() as u64, table.local().unwrap().info().evicted),
        (BOUND, 500 - BOUND)
    );
    // Overwrite all rows just before each eviction is applied, so that the rows chosen for eviction have
    // changed.
    for key in 1_000..1_010 {
        let rewritten = table.clone();
        late.before_next(move || {
            for key in 0..500 {
                if rewritten.local().unwrap().dirty_read(&Term::Int(key)).unwrap().is_some() {
                    now(rewritten.write(record(key).as_ref())).unwrap();
                }
            }
        });
        table.write(record(key).as_ref()).await.unwrap();
    }
    settle_maintenance(&catalog, &late);
    assert_eq!(table.local().unwrap().size() as u64, BOUND);
    let mut known = 0;
    let copy = catalog.local_store().copy(table.id()).unwrap();
    while let Some(victim) = copy.victim(b"") {
        let key = RecordRef::trusted(victim.body()).key().and_then(|key| key.to_term().ok()).unwrap();
        assert!(table.delete(&key).await.unwrap(), "a victim that is not there: {victim:?}");
        known += 1;
    }
    assert_eq!((known, table.local().unwrap().size()), (BOUND, 0), "rows that no policy knows");
}

#[tokio::test]
async fn a_multi_row_commit_evicts_when_it_is_applied() {
    let (catalog, late, _, table) = made(shape(&["id", "count"]).max_entries(BOUND)).await;
    let records: Vec<Record> = (0..400).map(record).collect();
    for records in records.chunks(50) {
        let put = |record: &Record| TableOp {
            table: table.id(),
            op: Op::Put {
                key: table.key_bytes(&record.as_ref().key().unwrap().to_term().unwrap()).into(),
                body: record.as_bytes().to_vec().into(),
                expiry: mnemon_store::Expiry::Never,
                when: mnemon_store::When::Always,
                over_bytes_only: false,
            },
        };
        catalog.submit(Vec::new(), records.iter().map(put).collect()).await.unwrap();
        late.settle();
        assert!(table.local().unwrap().size() as u64 <= BOUND, "{} rows", table.local().unwrap().size());
    }
}

#[tokio::test]
async fn expired_rows_are_deleted_once_and_counted_when_they_have_gone() {
    let (catalog, late, clock, table) = made(shape(&["id", "count"]).ttl_ms(Some(50))).await;
    for key in 0..300 {
        table.write(record(key).as_ref()).await.unwrap();
    }
    clock.advance(50);
    assert_eq!(
        (
            catalog.maintenance().expire_rows(),
            table.local().unwrap().size(),
            table.local().unwrap().info().expired
        ),
        (300, 300, 0)
    );
    let proposed = late.proposed();
    let copy = catalog.local_store().copy(table.id()).unwrap();
    assert!(proposed > 0 && proposed <= copy.shard_count(), "{proposed} commits");
    // The deletions are still pending.
    assert_eq!((catalog.maintenance().expire_rows(), late.proposed()), (300, proposed));
    late.settle();
    assert_eq!(
        (
            catalog.maintenance().expire_rows(),
            table.local().unwrap().size(),
            table.local().unwrap().info().expired
        ),
        (300, 0, 300)
    );
    assert_eq!((catalog.maintenance().expire_rows(), late.proposed()), (0, 0));
}

#[tokio::test]
async fn only_the_leader_expires_and_evicts_rows() {
    let schema = shape(&["id", "count"]).ttl_ms(Some(50)).max_entries(BOUND);
    let (catalog, late, clock, table) = made(schema).await;
    late.set_deletes_expired(false);
    for key in 0..150 {
        table.write(record(key).as_ref()).await.unwrap();
    }
    clock.advance(50);
    assert_eq!(
        (catalog.maintenance().maintain(), late.proposed(), table.local().unwrap().size()),
        (0, 0, 150)
    );
    late.set_deletes_expired(true);
    settle_maintenance(&catalog, &late);
    assert_eq!(table.local().unwrap().size(), 0);
}

#[tokio::test]
async fn an_asynchronous_rejection_names_the_table() {
    type Change = fn(&Catalog);
    let changes: [(Change, TableError); 2] = [
        (
            |catalog| now(catalog.admin().change_table_access_mode("t", AccessMode::ReadOnly)).unwrap(),
            TableError::ReadOnly("t".to_owned()),
        ),
        (|catalog| now(catalog.admin().drop_table("t")).unwrap(), TableError::NoTable("t".to_owned())),
    ];
    for (change, refusal) in changes {
        for way in 0..4 {
            let (catalog, late, _, table) = made(shape(&["id", "count"])).await;
            let changed = catalog.clone();
            late.before_next(move || change(&changed));
            let answer = match way {
                0 => table.write(record(1).as_ref()).await,
                1 => table.write_all(&[record(1), record(2)]).await,
                2 => {
                    let op = Op::Delete {
                        key: table.key_bytes(&Term::Int(1)).into(),
                        cause: Cause::Delete,
                        version: 0,
                    };
                    let checks = vec![Check::SchemaEpoch { table: table.id(), epoch: table.schema_epoch() }];
                    catalog.submit(checks, vec![TableOp { table: table.id(), op }]).await.map(drop)
                }
                _ => {
                    let table = &table;
                    let writing =
                        catalog.transaction(|tx| async move { tx.write(table, record(1).as_ref()).await });
                    writing.await
                }
            };
            assert_eq!(answer, Err(refusal.clone()), "way {way}");
        }
    }
}

#[tokio::test]
async fn a_cancelled_creation_leaves_no_table() {
    let (catalog, late, _, _) = made(shape(&["id", "count"])).await;
    let tables = catalog.local_store().copies().len();
    {
        let schema = Schema::builder("other").index("val").build().unwrap();
        let creation = pin!(catalog.admin().create(schema));
        assert!(creation.poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
    late.settle();
    assert_eq!(catalog.local_store().copies().len(), tables);
}

#[tokio::test]
async fn a_write_that_was_proposed_before_a_transformation_is_transformed_as_well() {
    let (catalog, _late, _, table) = made(shape(&["id", "count"])).await;
    let record = Record::new(&[Term::Int(1), Term::Int(7)]).unwrap();
    let put = Op::Put {
        key: table.key_bytes(&Term::Int(1)).into(),
        body: record.as_bytes().into(),
        expiry: mnemon_store::Expiry::Never,
        when: mnemon_store::When::Always,
        over_bytes_only: false,
    };
    let write = table.local().unwrap().submit(&put);
    assert!(matches!(write, CommitResult::Later(_)));
    let (old, new) =
        (shape(&["id", "count"]).build().unwrap(), shape(&["id", "name", "count"]).build().unwrap());
    let reshape = Reshape::by_name(&old, &new);
    let transformed = catalog.admin().transform_table("t", new, move |record| reshape.apply(record)).await;
    assert_eq!(transformed, Ok(1));
    write.await.unwrap().unwrap();
    let expected = Record::new(&[Term::Int(1), Term::nil(), Term::Int(7)]).unwrap();
    assert_eq!(
        table.read(&Term::Int(1)).await.unwrap().map(|object| object.to_record().unwrap()),
        Some(expected)
    );
}
