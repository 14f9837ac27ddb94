//! A full table keeps the records that are in use, whichever API reads them.

use std::sync::Arc;

use mnemon_store::{Kind, ManualClock, Op, TableOp};
use mnemon_table::query::Query;
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_table::{Bound, Catalog, KeyRange, Table, TableError, TransactionOptions};
use mnemon_term::{Record, Term};

const BOUND: i64 = 100;
const HOT: i64 = 5;

#[derive(Clone, Copy, Debug)]
enum Read {
    Key,
    /// Like a multi-key `T.READ`, or a read in `EXEC`.
    Keys,
    InTransaction,
    OnSnapshot,
    Index,
    Range,
    Written,
    Scan,
}

fn record(key: i64) -> Record {
    let group = if key < HOT { "hot" } else { "cold" };
    Record::new(&[Term::Int(key), Term::from(group)]).unwrap()
}

async fn read_hot(catalog: &Catalog, table: &Arc<Table>, read: Read) {
    let in_transaction = async |read_only| {
        let options = TransactionOptions { read_only, ..TransactionOptions::default() };
        let answer: Result<(), TableError> = catalog
            .transaction_with(options, |tx| async move {
                for key in 0..HOT {
                    assert!(tx.read(table, &Term::Int(key)).await?.is_some());
                }
                Ok(())
            })
            .await;
        answer.unwrap();
    };
    match read {
        Read::Key => (0..HOT)
            .for_each(|key| assert!(table.local().unwrap().dirty_read(&Term::Int(key)).unwrap().is_some())),
        Read::Keys => {
            let get = |key| TableOp {
                table: table.id(),
                op: Op::Get { key: table.key_bytes(&Term::Int(key)).into() },
            };
            catalog.submit(Vec::new(), (0..HOT).map(get).collect()).applied().await.unwrap();
        }
        Read::InTransaction => in_transaction(false).await,
        Read::OnSnapshot => in_transaction(true).await,
        Read::Index => {
            assert_eq!(table.index_read("group", &Term::from("hot")).await.unwrap().len(), HOT as usize);
        }
        Read::Range => {
            let to = std::ops::Bound::Excluded(Term::Int(HOT));
            let range = KeyRange { to, ..KeyRange::default() };
            assert_eq!(table.range(&range).await.unwrap().len(), HOT as usize);
        }
        Read::Written => write_hot(table).await,
        Read::Scan => drop(table.select(&Query::all()).await.unwrap()),
    }
}

async fn write_hot(table: &Table) {
    for key in 0..HOT {
        table.write(record(key).as_ref()).await.unwrap();
    }
}

/// Counts the hot records that survive the insertion of many records that are never read.
async fn left(kind: Kind, read: Read) -> i64 {
    let catalog = mnemon_testkit::catalog(Box::new(ManualClock::at(1)));
    let schema = Schema::builder("cache").kind(kind).max_entries(BOUND as u64).index("group");
    let schema = schema.attribute("id", AttributeType::Any).attribute("group", AttributeType::Any);
    let table = catalog.admin().create(schema.build().unwrap()).await.unwrap();
    write_hot(&table).await;
    for key in HOT..20 * BOUND {
        table.write(record(key).as_ref()).await.unwrap();
        if key % 5 == 0 {
            read_hot(&catalog, &table, read).await;
        }
    }
    (0..HOT).filter(|key| table.local().unwrap().dirty_read(&Term::Int(*key)).unwrap().is_some()).count()
        as i64
}

#[tokio::test]
async fn records_that_are_read_by_key_or_index_stay_in_a_full_table() {
    for kind in [Kind::Set, Kind::OrderedSet] {
        for read in [Read::Key, Read::Keys, Read::InTransaction, Read::OnSnapshot, Read::Index, Read::Written]
        {
            assert_eq!(left(kind, read).await, HOT, "{kind:?}, {read:?}");
        }
    }
    assert_eq!(left(Kind::OrderedSet, Read::Range).await, HOT);
}

#[tokio::test]
async fn a_full_scan_does_not_protect_records_from_eviction() {
    for kind in [Kind::Set, Kind::OrderedSet] {
        assert_eq!(left(kind, Read::Scan).await, 0, "{kind:?}");
    }
}

#[tokio::test]
async fn bounds_can_be_added_lowered_and_removed_while_the_table_has_records() {
    for kind in [Kind::Set, Kind::OrderedSet] {
        let catalog = Catalog::local(Box::new(ManualClock::at(1)));
        let table = catalog.admin().create(Schema::builder("t").kind(kind).build().unwrap()).await.unwrap();
        for (bound, size) in [(None, 1_000), (Some(600), 600), (Some(10), 10), (None, 1_000)] {
            catalog.admin().change_table_bounds("t", &[Bound::Entries(bound)]).await.unwrap();
            if bound.is_none() {
                for key in 0..1_000 {
                    table.write(record(key).as_ref()).await.unwrap();
                }
            }
            table.local().unwrap().expire(256);
            assert_eq!(table.local().unwrap().size(), size, "{kind:?}, {bound:?}");
        }
        let half = table.local().unwrap().info().memory_bytes / 2;
        catalog.admin().change_table_bounds("t", &[Bound::Bytes(Some(half as u64))]).await.unwrap();
        table.local().unwrap().expire(256);
        assert!(
            (400..600).contains(&table.local().unwrap().size()),
            "{kind:?}: {}",
            table.local().unwrap().size()
        );
        let refused = catalog.admin().change_table_bounds("t", &[Bound::Entries(Some(0))]).await;
        assert!(matches!(refused, Err(TableError::BadSchema(_))), "{refused:?}");
    }
}
