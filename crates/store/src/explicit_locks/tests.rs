//! The rule that grants locks, their leases, and their effect on commits.

use std::pin::pin;
use std::task::{Context, Waker};

use super::Standing::{Absent, Held, Waiting};
use super::*;
use crate::commit::TableOp;
use crate::event::TableId;
use crate::op::Op;

const TABLE: TableId = TableId(20);

fn owner(age: u8) -> Owner {
    Owner(vec![age].into())
}

fn on(key: Option<u8>, is_exclusive: bool) -> Claim {
    Claim::new(TABLE, key.as_ref().map(std::slice::from_ref), is_exclusive)
}

fn ask_at(locks: &ExplicitLocks, age: u8, claim: &Claim, has_locks: bool, now_ms: u64) -> Standing {
    locks.apply(&LockStep::Acquire { owner: owner(age), claim: claim.clone(), has_locks }, now_ms).unwrap();
    locks.standing(&owner(age), claim)
}

fn ask(locks: &ExplicitLocks, age: u8, claim: &Claim, has_locks: bool) -> Standing {
    ask_at(locks, age, claim, has_locks, 0)
}

fn release(locks: &ExplicitLocks, age: u8) {
    locks.apply(&LockStep::Release(owner(age)), 0).unwrap();
}

fn clearing(holder: Option<Holder>) -> Commit<'static> {
    Commit {
        checks: vec![Check::Locks { table: TABLE, holder: holder.map(Box::new) }],
        ops: vec![TableOp { table: TABLE, op: Op::Clear }],
        ..Commit::default()
    }
}

#[test]
fn readers_share_and_other_rows_are_free() {
    let locks = ExplicitLocks::default();
    assert_eq!(
        [ask(&locks, 1, &on(None, false), false), ask(&locks, 1, &on(Some(1), true), true)],
        [Held; 2]
    );
    assert_eq!(ask(&locks, 2, &on(Some(2), false), false), Held);
    for (age, excluded) in (3..).zip([on(Some(1), false), on(Some(3), true), on(None, false)]) {
        assert_eq!(ask(&locks, age, &excluded, false), Waiting);
    }
}

#[test]
fn only_a_younger_owner_with_locks_yields() {
    let (locks, claim) = (ExplicitLocks::default(), on(None, true));
    ask(&locks, 5, &claim, false);
    let asked = [(2, true), (3, true), (6, false), (7, true)].map(|(age, has)| ask(&locks, age, &claim, has));
    assert_eq!(asked, [Waiting, Waiting, Waiting, Absent]);
    release(&locks, 5);
    assert_eq!([2, 3, 6].map(|age| locks.standing(&owner(age), &claim)), [Held, Absent, Waiting]);
}

#[test]
fn a_waiting_writer_delays_new_readers_but_no_holder() {
    let locks = ExplicitLocks::default();
    assert_eq!(
        [ask(&locks, 2, &on(None, false), false), ask(&locks, 1, &on(None, true), false)],
        [Held, Waiting]
    );
    assert_eq!(ask(&locks, 3, &on(Some(1), false), false), Waiting);
    assert_eq!(ask(&locks, 2, &on(None, true), true), Held);
}

#[test]
fn a_release_wakes_only_the_oldest_waiter() {
    let (locks, claim) = (ExplicitLocks::default(), on(Some(1), true));
    assert_eq!([1, 3, 2].map(|age| ask(&locks, age, &claim, false)), [Held, Waiting, Waiting]);
    let owners = [2, 3].map(owner);
    let mut waits = [pin!(locks.await_turn(&owners[0], &claim)), pin!(locks.await_turn(&owners[1], &claim))];
    let mut are_woken = || {
        waits.each_mut().map(|wait| wait.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready())
    };
    assert_eq!(are_woken(), [false, false]);
    release(&locks, 1);
    assert_eq!(are_woken(), [true, false]);
}

#[test]
fn a_lock_excludes_the_commits_of_other_transactions_until_its_holder_commits() {
    let (locks, claim) = (ExplicitLocks::default(), on(Some(1), false));
    let own = clearing(Some(Holder { owner: owner(1), claims: vec![claim.clone()], releases: true }));
    ask(&locks, 1, &claim, false);
    assert_eq!(locks.check(&clearing(None)), Err(StoreError::Locked(TABLE)));
    assert_eq!(locks.check(&Commit { checks: Vec::new(), ..clearing(None) }), Ok(()));
    assert_eq!(locks.check(&own), Ok(()));
    locks.release_after(&own);
    assert_eq!([locks.check(&clearing(None)), locks.check(&own)], [Ok(()), Err(StoreError::Locked(TABLE))]);
    assert_eq!(locks.save(), LockQueues::default());
}

#[test]
fn a_lease_ends_unless_it_is_renewed_even_if_the_clock_was_set_back() {
    let (locks, claim, start_ms) = (ExplicitLocks::default(), on(Some(1), true), 10 * LEASE_MS);
    ask_at(&locks, 1, &claim, false, start_ms);
    locks.apply(&LockStep::Renew(owner(1)), start_ms + LEASE_MS).unwrap();
    let asked = [start_ms + LEASE_MS + 1, 0, LEASE_MS].map(|now_ms| ask_at(&locks, 2, &claim, false, now_ms));
    assert_eq!(asked, [Waiting, Waiting, Held]);
}
