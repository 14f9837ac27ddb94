//! Loads that overlap with changes to their key.

use std::convert::Infallible;
use std::sync::Arc;

use mnemon_store::{Kind, ManualClock};
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_table::{Catalog, Load, Table, TableError};
use mnemon_term::{Record, Term};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

fn page(body: &str) -> Record {
    Record::new(&[Term::from("/"), Term::from(body)]).unwrap()
}

fn key() -> Term {
    Term::from("/")
}

async fn pages(kind: Kind) -> (Arc<Catalog>, Arc<Table>, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::at(1_000));
    let catalog = mnemon_testkit::catalog(Box::new(clock.clone()));
    let schema = Schema::builder("pages").kind(kind).attribute("url", AttributeType::Any);
    let table =
        catalog.admin().create(schema.attribute("body", AttributeType::Any).build().unwrap()).await.unwrap();
    (catalog, table, clock)
}

/// Starts a `fetch` whose load completes when the test sends it a record.
async fn begin(table: &Arc<Table>) -> (oneshot::Sender<Record>, JoinHandle<Result<Record, TableError>>) {
    let (begun, has_begun) = oneshot::channel();
    let (end, ended) = oneshot::channel::<Record>();
    let table = table.clone();
    let caller = tokio::spawn(async move {
        let loader = |_| async move {
            begun.send(()).unwrap();
            Ok::<_, Infallible>(Load::Commit(ended.await.unwrap().into()))
        };
        table.fetch(&key(), loader).await.and_then(|fetched| fetched.to_record())
    });
    has_begun.await.expect("it loads itself");
    (end, caller)
}

fn present(table: &Table) -> Option<Record> {
    table.local().unwrap().dirty_read(&key()).unwrap().map(|object| object.to_record().unwrap())
}

#[tokio::test]
async fn a_newer_write_stays_when_an_older_load_ends() {
    for kind in [Kind::Set, Kind::OrderedSet, Kind::Bag] {
        let (_catalog, table, _) = pages(kind).await;
        let (end, caller) = begin(&table).await;
        table.write(page("new").as_ref()).await.unwrap();
        end.send(page("old")).unwrap();
        assert_eq!(caller.await.unwrap(), Ok(page("new")), "who waited gets what is there");
        assert_eq!(present(&table), Some(page("new")));
        assert_eq!(table.lookup(&key()).await.unwrap().len(), 1);
    }
}

#[tokio::test]
async fn a_stale_load_does_not_restore_a_deleted_record() {
    for kind in [Kind::Set, Kind::OrderedSet] {
        for change in 0..5 {
            let (catalog, table, clock) = pages(kind).await;
            let (end, caller) = begin(&table).await;
            match change {
                // The delete finds nothing, but still makes the running load stale.
                0 => assert!(!table.delete(&key()).await.unwrap()),
                1 => drop(table.clear().await.unwrap()),
                2 => {
                    table.write(page("new").as_ref()).await.unwrap();
                    assert!(table.delete(&key()).await.unwrap());
                }
                3 => {
                    table.write_with_ttl(page("new").as_ref(), 10).await.unwrap();
                    clock.advance(10);
                    assert_eq!(catalog.maintenance().maintain(), 1);
                }
                _ => {
                    let deletion = catalog.transaction(|tx| {
                        let table = &table;
                        async move { tx.delete(table, &key()).await }
                    });
                    deletion.await.unwrap();
                }
            }
            end.send(page("old")).unwrap();
            assert_eq!(caller.await.unwrap(), Ok(page("old")), "who came before may get it");
            assert_eq!(present(&table), None, "change {change}");
        }
    }
}

#[tokio::test]
async fn a_fetch_after_a_change_starts_a_new_load() {
    let (_catalog, table, _) = pages(Kind::Set).await;
    let (end_first, first) = begin(&table).await;
    table.delete(&key()).await.unwrap();
    // `begin` returns only after this caller has started its own load.
    let (end_second, second) = begin(&table).await;
    end_first.send(page("old")).unwrap();
    assert_eq!(first.await.unwrap(), Ok(page("old")));
    assert_eq!(present(&table), None);
    end_second.send(page("new")).unwrap();
    assert_eq!(second.await.unwrap(), Ok(page("new")));
    assert_eq!(present(&table), Some(page("new")));
}

#[tokio::test]
async fn a_load_is_kept_although_other_keys_change_and_the_expired_record_is_deleted() {
    for kind in [Kind::Set, Kind::OrderedSet] {
        let (catalog, table, clock) = pages(kind).await;
        table.write_with_ttl(page("expired").as_ref(), 10).await.unwrap();
        clock.advance(10);
        let (end, caller) = begin(&table).await;
        assert_eq!(catalog.maintenance().maintain(), 1);
        for number in 0..1_000 {
            let other = Record::new(&[Term::Int(number), Term::nil()]).unwrap();
            table.write(other.as_ref()).await.unwrap();
            table.delete(&Term::Int(number)).await.unwrap();
        }
        end.send(page("new")).unwrap();
        assert_eq!(caller.await.unwrap(), Ok(page("new")));
        assert_eq!(present(&table), Some(page("new")));
    }
}
