//! Explicit locks on a local catalog whose clock the tests set.

use std::pin::pin;

use futures_util::FutureExt as _;
use mnemon_store::ManualClock;
use mnemon_store::explicit_locks::LEASE_MS;
use mnemon_table::schema::Schema;

use super::*;
use crate::rights::Everything;

const T: Term = Term::atom("t");
const HOLDER: Term = Term::Int(1);
const OTHER: Term = Term::Int(2);

/// A server on which `HOLDER` has a write lock on the table `t`.
async fn server() -> (Tables, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::at(1));
    let catalog = Arc::new(Catalog::local(Box::new(clock.clone())));
    catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
    let tables = Tables::new(catalog, Arc::new(Everything), 1 << 20);
    assert_eq!(lock(&tables, HOLDER).await, "ok");
    (tables, clock)
}

fn table_lock() -> Term {
    Lock::on_table("t", None, true).to_term()
}

async fn ask(tables: &Tables, verb: &str, args: &[Term]) -> &'static str {
    tables.answer(None, verb, args).await.map_or_else(|refusal| refusal.reason.atom(), |_| "ok")
}

async fn lock(tables: &Tables, owner: Term) -> &'static str {
    ask(tables, "lock", &[owner, table_lock(), false.into()]).await
}

fn record() -> Term {
    Term::tuple([T, Term::Int(1), Term::Int(1)])
}

async fn commit(tables: &Tables, context: Option<Term>) -> &'static str {
    let steps = Term::list([Term::tuple([T, Term::tuple([Term::atom("write"), record()])])]);
    ask(tables, "transaction_commit", &Vec::from_iter([steps].into_iter().chain(context))).await
}

fn as_holder() -> Option<Term> {
    Some(Term::map([(Term::atom("owner"), HOLDER), (Term::atom("locks"), Term::list([table_lock()]))]))
}

#[tokio::test(start_paused = true)]
async fn a_lock_excludes_other_transactions_but_no_dirty_write() {
    let (tables, _) = server().await;
    assert_eq!(lock(&tables, OTHER).await, "locked");
    assert_eq!(commit(&tables, Some(Term::map([]))).await, "locked");
    assert_eq!(commit(&tables, Some(Term::map([(Term::atom("dirty"), true.into())]))).await, "ok");
    assert_eq!(ask(&tables, "write", &[T, record()]).await, "ok");
    assert_eq!(commit(&tables, as_holder()).await, "ok");
    assert_eq!(ask(&tables, "unlock", &[HOLDER, Term::list([table_lock()])]).await, "ok");
    assert_eq!(lock(&tables, OTHER).await, "ok");
}

#[tokio::test(start_paused = true)]
async fn a_transaction_of_another_interface_queues_for_the_lock() {
    let (tables, _) = server().await;
    let table = &tables.catalog.get("t").unwrap();
    let mut deletion =
        pin!(tables.catalog.transaction(async |within| within.delete(table, &Term::Int(1)).await));
    assert!(deletion.as_mut().now_or_never().is_none());
    let Some(Term::Map(mut context)) = as_holder() else { unreachable!() };
    context.insert(Term::atom("unlock"), true.into());
    assert_eq!(commit(&tables, Some(Term::Map(context))).await, "ok");
    assert_eq!(commit(&tables, Some(Term::map([]))).await, "locked");
    deletion.await.unwrap();
    assert!(table.lookup(&Term::Int(1)).await.unwrap().is_empty());
    assert_eq!(lock(&tables, OTHER).await, "ok");
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_stops_renewing_loses_its_lock_and_cannot_commit() {
    let (tables, clock) = server().await;
    for _ in 0..3 {
        clock.advance(LEASE_MS - 1);
        assert_eq!(ask(&tables, "renew_locks", &[HOLDER]).await, "ok");
        assert_eq!(lock(&tables, OTHER).await, "locked");
    }
    assert_eq!(ask(&tables, "unlock", &[OTHER, Term::list([table_lock()])]).await, "ok");
    clock.advance(LEASE_MS);
    assert_eq!(commit(&tables, None).await, "ok");
    assert_eq!(ask(&tables, "renew_locks", &[HOLDER]).await, "ok");
    assert_eq!(commit(&tables, as_holder()).await, "lock_lost");
}
