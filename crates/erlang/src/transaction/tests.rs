//! Open attempts and retry loops, on a local catalog.

use std::sync::Arc;

use futures_util::FutureExt as _;
use mnemon_etf::{Limits, Reader};
use mnemon_store::SystemClock;
use mnemon_table::Catalog;
use mnemon_table::schema::Schema;

use super::incremental::close;
use super::open::{IDLE_SWEEPS, OpenAttempts};
use super::retried::begin;
use super::retry_loop::ATTEMPT_LIMIT;
use super::*;
use crate::rights::Everything;

const T: Term = Term::atom("t");

/// A server with the records `{t, 1, 0}` and `{t, 2, 0}`, whose budget fits one small attempt.
async fn server() -> Tables {
    let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
    catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
    let attempts = Arc::new(OpenAttempts::with_budget(100 << 10));
    let tables = Tables { attempts, ..Tables::new(catalog, Arc::new(Everything), 1 << 20) };
    assert!(commit(&tables, &Term::list([write(1, 0), write(2, 0)])).await.is_ok());
    tables
}

async fn open(tables: &Tables, id: &Term, steps: &Term, wanted: &Term) -> Result<Reply, ErrorReply> {
    incremental::open(tables, id, steps, wanted, &Context::default()).await
}

async fn next(tables: &Tables, id: &Term, steps: &Term, wanted: &Term) -> Result<Reply, ErrorReply> {
    incremental::next(tables, id, steps, wanted, &Context::default()).await
}

async fn commit(tables: &Tables, steps: &Term) -> Result<Reply, ErrorReply> {
    incremental::commit(tables, steps, &Context::default()).await
}

async fn finish(tables: &Tables, id: &Term, steps: &Term) -> Result<Reply, ErrorReply> {
    retried::finish(tables, id, steps, &Context::default()).await
}

fn id(number: u8) -> Term {
    Term::Binary(vec![number])
}

fn record(key: i64, value: i64) -> Term {
    Term::tuple([T, Term::Int(key), Term::Int(value)])
}

fn write(key: i64, value: i64) -> Term {
    Term::tuple([T, Term::tuple([Term::atom("write"), record(key, value)])])
}

fn read(key: i64) -> Term {
    Term::tuple([T, Term::tuple([Term::atom("read"), Term::Int(key)])])
}

fn no_steps() -> Term {
    Term::List(Vec::new())
}

/// The result of the read of `key`, and its log entry.
fn found(key: i64, reply: Result<Reply, ErrorReply>) -> (Term, Term) {
    let answer = reply.unwrap().encode();
    let reply = Reader::new(answer.as_bytes(), Limits::default()).term().unwrap();
    let Term::Tuple(parts) = reply else { panic!("{answer:?}") };
    let request = Term::tuple([Term::atom("read"), Term::Int(key)]);
    (parts[1].clone(), Term::tuple([T, request, parts[2].clone()]))
}

fn reason(reply: Result<Reply, ErrorReply>) -> &'static str {
    reply.map_or_else(|refusal| refusal.reason.atom(), |_| "ok")
}

async fn open_empty(tables: &Tables, number: u8) -> Term {
    found(1, open(tables, &id(number), &no_steps(), &read(1)).await).1
}

async fn read_next(tables: &Tables, number: u8) -> &'static str {
    reason(next(tables, &id(number), &no_steps(), &read(2)).await)
}

#[tokio::test]
async fn a_transaction_continues_from_its_log_after_its_attempt_is_lost() {
    let tables = server().await;
    let first = open_empty(&tables, 1).await;
    let (own, second) = found(1, next(&tables, &id(1), &Term::list([write(1, 7)]), &read(1)).await);
    assert_eq!(own, Term::list([record(1, 7)]));
    assert_eq!(reason(close(&tables, &id(1))), "ok");
    assert_eq!(read_next(&tables, 1).await, "not_open");

    let log = Term::list([first, write(1, 7), second]);
    assert_eq!(found(1, open(&tables, &id(2), &log, &read(1)).await).0, own);
    // The commit finds the first read unchanged, so the open attempts have written nothing.
    assert_eq!(reason(commit(&tables, &log).await), "ok");
    assert_eq!(reason(commit(&tables, &log).await), "conflict");
}

#[tokio::test]
async fn a_read_never_sees_part_of_another_commit() {
    let tables = server().await;
    let log = Term::list([open_empty(&tables, 1).await]);
    assert_eq!(reason(commit(&tables, &Term::list([write(1, 5), write(2, 5)])).await), "ok");
    assert_eq!(read_next(&tables, 1).await, "not_open");
    assert_eq!(reason(open(&tables, &id(2), &log, &read(2)).await), "conflict");
}

#[tokio::test]
async fn an_attempt_does_not_continue_on_a_recreated_table() {
    let tables = server().await;
    open_empty(&tables, 1).await;
    tables.catalog.admin().drop_table("t").await.unwrap();
    tables.catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
    assert_eq!(read_next(&tables, 1).await, "not_open");
}

#[tokio::test]
async fn open_attempts_are_limited_in_memory_and_idle_time() {
    let tables = server().await;
    open_empty(&tables, 1).await;
    open_empty(&tables, 2).await;
    assert_eq!(read_next(&tables, 2).await, "not_open");
    for _ in 0..2 {
        (0..IDLE_SWEEPS).for_each(|_| tables.attempts.sweep());
        assert_eq!(read_next(&tables, 1).await, "ok");
    }
    (0..=IDLE_SWEEPS).for_each(|_| tables.attempts.sweep());
    assert_eq!(read_next(&tables, 1).await, "not_open");

    // The budget is free again, until this attempt outgrows it.
    open_empty(&tables, 2).await;
    let many = Term::list((10..1_000).map(|key| write(key, 0)));
    assert_eq!(reason(next(&tables, &id(2), &many, &read(1)).await), "ok");
    assert_eq!(read_next(&tables, 2).await, "not_open");
}

/// Runs attempts that each conflict with a write of key 1, until that write has to wait. Returns the waiting write.
async fn conflict_until_locked(tables: &Tables) -> impl Future<Output = &'static str> {
    for value in 1..10 {
        assert_eq!(reason(begin(tables, &id(1)).await), "ok");
        found(1, next(tables, &id(1), &no_steps(), &read(1)).await);
        let mut writer =
            Box::pin(async move { reason(commit(tables, &Term::list([write(1, value)])).await) });
        if writer.as_mut().now_or_never().is_none() {
            return writer;
        }
        assert_eq!(reason(finish(tables, &id(1), &Term::list([write(2, value)])).await), "conflict");
    }
    panic!("the transaction has not locked its row");
}

async fn stored(tables: &Tables, key: i64) -> Term {
    found(key, open(tables, &id(9), &no_steps(), &read(key)).await).0
}

#[tokio::test(start_paused = true)]
async fn a_transaction_that_keeps_conflicting_commits_before_other_writers() {
    let tables = server().await;
    let writer = conflict_until_locked(&tables).await;
    assert_eq!(stored(&tables, 2).await, Term::list([record(2, 0)]));
    assert_eq!(reason(finish(&tables, &id(1), &Term::list([write(2, 77)])).await), "ok");
    assert_eq!(writer.await, "ok");
    assert_eq!(stored(&tables, 2).await, Term::list([record(2, 77)]));
}

#[tokio::test(start_paused = true)]
async fn a_silent_client_loses_its_locks_and_cannot_commit_its_attempt() {
    let tables = server().await;
    let (writer, since) = (conflict_until_locked(&tables).await, tokio::time::Instant::now());
    assert_eq!((writer.await, since.elapsed()), ("ok", ATTEMPT_LIMIT));
    assert_eq!(reason(finish(&tables, &id(1), &Term::list([write(2, 77)])).await), "not_open");
    assert_eq!(stored(&tables, 2).await, Term::list([record(2, 0)]));
}

#[tokio::test]
async fn the_steps_of_a_run_that_has_conflicted_do_not_reach_the_next_attempt() {
    let tables = server().await;
    assert_eq!(reason(begin(&tables, &id(1)).await), "ok");
    found(1, next(&tables, &id(1), &no_steps(), &read(1)).await);
    assert_eq!(reason(commit(&tables, &Term::list([write(1, 5), write(2, 5)])).await), "ok");
    assert_eq!(read_next(&tables, 1).await, "conflict");
    assert_eq!(reason(finish(&tables, &id(1), &Term::list([write(2, 77)])).await), "not_open");

    // An attempt of `transaction_open` cannot be committed either.
    open_empty(&tables, 1).await;
    assert_eq!(reason(finish(&tables, &id(1), &Term::list([write(2, 77)])).await), "not_open");
    assert_eq!(stored(&tables, 2).await, Term::list([record(2, 5)]));
}

#[tokio::test]
async fn a_conflict_that_changes_no_result_does_not_restart_the_function() {
    let tables = Tables { attempts: Arc::default(), ..server().await };
    let pattern = Term::tuple([T, Term::atom("_"), Term::Int(9)]);
    let search = Term::tuple([T, Term::tuple([Term::atom("match_object"), pattern])]);
    assert_eq!(reason(begin(&tables, &id(1)).await), "ok");
    assert_eq!(reason(next(&tables, &id(1), &Term::list([write(3, 3)]), &search).await), "ok");
    assert_eq!(reason(commit(&tables, &Term::list([write(2, 5)])).await), "ok");
    assert_eq!(found(2, next(&tables, &id(1), &no_steps(), &read(2)).await).0, Term::list([record(2, 5)]));
    assert_eq!(reason(commit(&tables, &Term::list([write(1, 5)])).await), "ok");
    assert_eq!(reason(finish(&tables, &id(1), &Term::list([write(4, 4)])).await), "ok");
    for key in [3, 4] {
        assert_eq!(stored(&tables, key).await, Term::list([record(key, key)]));
    }
}

#[tokio::test]
async fn the_next_run_does_not_commit_the_writes_of_a_run_that_has_conflicted() {
    let tables = server().await;
    assert_eq!(reason(begin(&tables, &id(1)).await), "ok");
    found(1, next(&tables, &id(1), &Term::list([write(3, 3)]), &read(1)).await);
    assert_eq!(reason(commit(&tables, &Term::list([write(1, 5)])).await), "ok");
    assert_eq!(reason(finish(&tables, &id(1), &no_steps()).await), "conflict");
    assert_eq!(reason(begin(&tables, &id(1)).await), "ok");
    assert_eq!(reason(finish(&tables, &id(1), &Term::list([write(4, 4)])).await), "ok");
    assert_eq!(
        (stored(&tables, 3).await, stored(&tables, 4).await),
        (no_steps(), Term::list([record(4, 4)]))
    );
}
