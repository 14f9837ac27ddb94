//! Tests that the test replicas detect the faults that they are designed to detect.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use mnemon_store::{
    CommitResult, Expiry, IndexId, Kind, ManualClock, Op, Outcome, Replica, SchemaChange, StoreConfig,
    TableId, TableOptions, TableReplica, When,
};
use mnemon_table::schema::Schema;
use mnemon_term::{Record, Term};
use mnemon_testkit::{Late, Triple, scratch_directory};

const TABLE: TableId = TableId(1);

fn triple(make: fn(StoreConfig) -> Triple) -> (Triple, Arc<TableReplica>) {
    let triple = make(StoreConfig::new(Box::new(ManualClock::at(1_000))));
    let spec = TableOptions::new(Kind::Set);
    triple.change_schema(&SchemaChange::Create { table: TABLE, spec }).ready().unwrap().unwrap();
    let copy = triple.store().copy(TABLE).unwrap();
    (triple, copy)
}

fn put(key: &str, number: i64) -> Op<'static> {
    let record = Record::new(&[Term::from(key), Term::Int(number)]).unwrap();
    Op::Put {
        key: key.as_bytes().to_vec().into(),
        body: record.into_bytes().into(),
        expiry: Expiry::Never,
        when: When::Always,
        over_bytes_only: false,
    }
}

fn complaint(run: impl FnOnce()) -> String {
    let panic = catch_unwind(AssertUnwindSafe(run)).expect_err("nothing was found");
    panic.downcast_ref::<String>().cloned().unwrap_or_default()
}

#[test]
fn commits_and_schema_changes_reach_all_stores() {
    for make in [Triple::new, Triple::concurrent] {
        let (triple, copy) = triple(make);
        triple
            .change_schema(&SchemaChange::AddIndex { table: TABLE, index: IndexId::on(1) })
            .ready()
            .unwrap()
            .unwrap();
        for number in 0..300 {
            let op = put(&format!("k{number}"), number % 7);
            triple.commit_one(&copy, 1_000, &op).ready().unwrap().unwrap().1.unwrap();
        }
        triple
            .change_schema(&SchemaChange::DelIndex { table: TABLE, index: IndexId::on(1) })
            .ready()
            .unwrap()
            .unwrap();
        triple.assert_equal();
        let mut clocks = Vec::new();
        triple.replay(|clock, _| clocks.push(clock));
        assert!(clocks.is_empty(), "everything has been replayed");
    }
}

#[test]
fn a_write_that_bypasses_commits_is_reported() {
    for make in [Triple::new, Triple::concurrent] {
        let (triple, copy) = triple(make);
        triple.commit_one(&copy, 1_000, &put("k", 1)).ready().unwrap().unwrap().1.unwrap();
        triple.store().commit_one(&copy, 1_000, &put("k", 2)).unwrap().1.unwrap();
        assert!(complaint(|| triple.assert_equal()).contains("clock"));
    }
}

#[test]
fn commits_that_answer_differently_are_found_at_once() {
    let (triple, copy) = triple(Triple::new);
    triple.store().commit_one(&copy, 1_000, &put("k", 1)).unwrap().1.unwrap();
    let complaint = complaint(|| drop(triple.commit_one(&copy, 1_000, &put("k", 2))));
    assert!(complaint.contains("here  clock 2") && complaint.contains("there clock 1"), "{complaint}");
}

#[test]
fn a_commit_that_goes_unnoticed_is_found_when_the_others_are_replayed() {
    let (triple, copy) = triple(Triple::concurrent);
    triple.store().commit_one(&copy, 1_000, &put("k", 1)).unwrap().1.unwrap();
    triple.commit_one(&copy, 1_000, &put("k", 2)).ready().unwrap().unwrap().1.unwrap();
    let complaint = complaint(|| triple.assert_equal());
    assert!(complaint.contains("answer one commit differently"), "{complaint}");
}

#[tokio::test]
async fn deferred_commits_apply_in_order_even_if_dropped() {
    let (catalog, late) = Late::catalog(Box::new(ManualClock::at(1_000)));
    let table = catalog.admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
    let count = |by| table.local().unwrap().submit(&Op::Increment { key: b"k"[..].into(), by });
    let (first, dropped, last) = (count(1), count(10), count(100));
    assert!(
        matches!(last, CommitResult::Later(_)) && late.proposed() == 3 && table.local().unwrap().size() == 0
    );
    drop(dropped);
    assert!(matches!(last.await, Ok(Ok(Outcome::Int(111)))));
    assert!(matches!(first.await, Ok(Ok(Outcome::Int(1)))));
    // Another node's commit is applied before the local proposal.
    let (other, between) = (catalog.clone(), table.clone());
    late.before_next(move || {
        let added =
            between.local().unwrap().submit(&Op::Increment { key: b"k"[..].into(), by: 1_000 }).ready();
        assert!(matches!(added, Some(Ok(Ok(Outcome::Int(1_111))))));
        assert_eq!(other.local_store().clock(), 4);
    });
    assert!(matches!(count(1).await, Ok(Ok(Outcome::Int(1_112)))));
    drop(count(1));
    late.settle();
    assert_eq!((late.proposed(), catalog.local_store().clock()), (0, 6));
}

#[test]
fn a_scratch_directory_starts_empty_and_is_removed_when_its_thread_exits() {
    let test = std::thread::spawn(|| {
        let path = scratch_directory(env!("CARGO_TARGET_TMPDIR"), "scratch-directory");
        std::fs::create_dir_all(path.join("leftover")).unwrap();
        assert!(!scratch_directory(env!("CARGO_TARGET_TMPDIR"), "scratch-directory").exists());
        std::fs::create_dir_all(path.join("n1")).unwrap();
        path
    });
    assert!(!test.join().unwrap().exists());
}
