//! A member of a RAM group that catches up by a snapshot.

use mnemon_replica::MemberId;
use mnemon_store::history::{HistoryStep, Position};
use mnemon_store::{Fence, GuardedChange, Replica};
use mnemon_table::history::DEFAULT_LIMITS;
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_term::{Record, TermRef};

use crate::network::{Group, wait_until};

/// Number of writes. The log in memory retains a third of them.
const WRITES: u32 = 200;

/// The number of snapshots that a returning member needs to catch up.
fn snapshots_needed() -> usize {
    let group = Group::start(true);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let schema =
        Schema::builder("t").attribute("key", AttributeType::Int).attribute("value", AttributeType::Any);
    let table = runtime.block_on(group.catalog.admin().create(schema.build().unwrap())).unwrap();
    let record = Record::new([TermRef::from(1), TermRef::from(&[0_u8; 1_000][..])]).unwrap();
    // Ignore errors, because a write may be refused during an election.
    let write = || (0..WRITES).for_each(|_| drop(runtime.block_on(table.write(record.as_ref()))));
    let held = group.hold_snapshots();
    group.cut_off(MemberId(3));
    write();
    group.cut_off(MemberId::NONE);
    wait_until(|| group.snapshots_sent() > 0, || "no snapshot is sent".to_owned());
    write();
    drop(held);
    group.assert_equal();
    group.snapshots_sent()
}

#[test]
fn what_is_written_while_a_snapshot_is_sent_is_spilled_and_sent_after_it() {
    // Retry, because on a busy machine the leader may change, and the new leader sends another snapshot.
    assert!((0..10).any(|_| snapshots_needed() == 1));
}

#[test]
fn a_snapshot_lifts_a_fence_that_was_lifted_while_the_member_was_cut_off() {
    let group = Group::start(true);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let schema =
        Schema::builder("t").attribute("key", AttributeType::Int).attribute("value", AttributeType::Any);
    let table = runtime.block_on(group.catalog.admin().create(schema.build().unwrap())).unwrap();
    let change = |change: GuardedChange| {
        let is_applied = || runtime.block_on(group.copies[0].change_guarded(change.clone())).is_ok();
        wait_until(is_applied, || format!("{change:?} is refused"));
    };
    let is_locked = || group.copies[2].store().copy(table.id()).unwrap().is_write_locked();
    change(GuardedChange::Fence { table: table.id(), fence: Fence { id: 1, placeholder: None } });
    group.assert_equal();
    assert!(is_locked());

    group.cut_off(MemberId(3));
    change(GuardedChange::Unfence { table: table.id(), fence: 1 });
    let record = Record::new([TermRef::from(1), TermRef::from(&[0_u8; 1_000][..])]).unwrap();
    for _ in 0..2 * WRITES {
        wait_until(|| runtime.block_on(table.write(record.as_ref())).is_ok(), || "no write".to_owned());
    }
    group.cut_off(MemberId::NONE);
    group.assert_equal();
    assert!(group.snapshots_sent() > 0 && !is_locked());
}

#[test]
fn a_snapshot_has_a_history_with_small_and_large_changes() {
    let group = Group::start(true);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let schema =
        Schema::builder("t").attribute("key", AttributeType::Int).attribute("value", AttributeType::Any);
    let table = runtime.block_on(group.catalog.admin().create(schema.build().unwrap())).unwrap();
    let keep = HistoryStep::Keep { setting: 1, limits: DEFAULT_LIMITS, epoch: 1 };
    let is_applied = || runtime.block_on(group.copies[0].change_history(table.id(), keep.clone())).is_ok();
    wait_until(is_applied, || "the history does not begin".to_owned());
    group.assert_equal();

    group.cut_off(MemberId(3));
    for bytes in [100_000, 10, 100_000, 100_000, 100_000, 10] {
        let record = Record::new([TermRef::from(1), TermRef::from(&vec![0_u8; bytes][..])]).unwrap();
        wait_until(|| runtime.block_on(table.write(record.as_ref())).is_ok(), || "no write".to_owned());
    }
    group.cut_off(MemberId::NONE);
    group.assert_equal();
    let [sent, received] = [0, 2].map(|member| {
        let store = group.copies[member].store();
        let history = store.history(&store.copy(table.id()).unwrap()).unwrap().unwrap();
        (history.status.start, history.changes_after(&Position::default()).count())
    });
    assert!(group.snapshots_sent() > 0 && sent.1 >= 6);
    assert_eq!(received, sent);
}
