//! Expired records are deleted as fast as they expire.

use std::sync::Arc;

use mnemon_store::{Kind, ManualClock};
use mnemon_table::Catalog;
use mnemon_table::schema::Schema;
use mnemon_term::{Record, TermRef};

/// Regression: a table with one lock deleted only 256 records per pass, ten times per second, regardless of
/// the backlog.
#[tokio::test]
async fn one_pass_deletes_all_expired_records() {
    for kind in [Kind::Set, Kind::OrderedSet] {
        let clock = Arc::new(ManualClock::at(1_000));
        let catalog = Catalog::local(Box::new(clock.clone()));
        let table = catalog.admin().create(Schema::builder("t").kind(kind).build().unwrap()).await.unwrap();
        for id in 0..10_000 {
            let record = Record::new([TermRef::from(id), TermRef::from("x")]).unwrap();
            table.write_with_ttl(record.as_ref(), 1_000).await.unwrap();
        }
        clock.advance(2_000);
        assert_eq!((catalog.maintenance().expire_rows(), table.local().unwrap().info().size), (10_000, 0));
    }
}

/// Regression: with ten thousand tables, checking every shard ten times per second used half a core.
#[tokio::test]
async fn idle_tables_are_not_recounted() {
    let clock = Arc::new(ManualClock::at(1_000));
    let catalog = Catalog::local(Box::new(clock.clone()));
    let record = Record::new([TermRef::from(1), TermRef::from("x")]).unwrap();
    for number in 0..100 {
        let table =
            catalog.admin().create(Schema::builder(format!("t{number}")).build().unwrap()).await.unwrap();
        table.write_with_ttl(record.as_ref(), 60_000).await.unwrap();
    }
    let look = || {
        catalog.maintenance().maintain();
        let rows: usize =
            catalog.directory().tables().iter().map(|table| table.local().unwrap().info().size).sum();
        (rows, catalog.memory_bytes())
    };
    let counted = || catalog.local_store().copies().iter().map(|copy| copy.totals_recomputed()).sum::<u64>();
    let (rows, bytes) = look();
    let before = counted();
    assert!(rows == 100 && bytes > 0);
    assert_eq!(((0..10).map(|_| look()).next_back(), counted()), (Some((rows, bytes)), before));
    catalog.get("t7").unwrap().clear().await.unwrap();
    assert_eq!((look().0, counted()), (rows - 1, before + 1));
    clock.advance(61_000);
    assert_eq!((catalog.maintenance().maintain(), look()), (99, (0, 0)));
}
