//! The lock table on a local catalog whose clock the tests set.

use std::sync::Arc;

use mnemon_store::ManualClock;
use mnemon_table::schema::Schema;

use super::table::{IDLE_MS, LEASE_MS};
use super::*;
use crate::rights::Everything;

const HOLDER: Term = Term::Int(1);
const OTHER: Term = Term::Int(2);

fn table_lock() -> Lock {
    Lock::on_table("t", None, true)
}

/// A server on which `HOLDER` has a write lock on the table `t`.
async fn server() -> (Tables, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::at(1));
    let catalog = Arc::new(Catalog::local(Box::new(clock.clone())));
    catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
    assert_eq!(acquire(&catalog, &HOLDER, &table_lock(), false).await, Ok(Standing::Held));
    (Tables::new(catalog, Arc::new(Everything), 1 << 20), clock)
}

/// The result of checking a write to the table.
async fn check(tables: &Tables, owner: Term, held: &[Lock]) -> &'static str {
    let table = tables.catalog.get("t").unwrap();
    let checked = LockCheck::new(tables, None, Some(&owner)).run(held, vec![(&table, table_lock())]).await;
    checked.map_or_else(|refusal| refusal.reason.atom(), |()| "ok")
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_stops_renewing_loses_its_lock() {
    let (tables, clock) = server().await;
    for _ in 0..3 {
        clock.advance(LEASE_MS - 1);
        renew(&tables.catalog, &HOLDER).await.unwrap();
        await_release(&tables, &table_lock()).await.unwrap();
        assert_eq!(
            [check(&tables, OTHER, &[]).await, check(&tables, HOLDER, &[table_lock()]).await],
            ["locked", "ok"]
        );
    }
    clock.advance(LEASE_MS + 1);
    assert_eq!(acquire(&tables.catalog, &OTHER, &table_lock(), false).await, Ok(Standing::Held));
    assert_eq!(check(&tables, HOLDER, &[table_lock()]).await, "lock_lost");
}

#[tokio::test(start_paused = true)]
async fn a_table_is_no_longer_checked_once_its_locks_have_been_idle() {
    let (tables, clock) = server().await;
    let has_epoch_after_check = async || {
        assert_eq!(check(&tables, OTHER, &[]).await, "ok");
        drop(tables.clearing_lock_epoch.lock().await);
        tables.catalog.get("t").unwrap().schema().lock_epoch().is_some()
    };
    release(&tables.catalog, &HOLDER, &[table_lock()]).await.unwrap();
    assert!(has_epoch_after_check().await);
    clock.advance(IDLE_MS + 1);
    assert!(!has_epoch_after_check().await);
}
