//! Calls that take the next number of a counter. They write the result, so a stale read or a repeated effect shows.

use mnemon_store::call::{Declined, Leader, Ran, Unapplied};
use mnemon_store::{Commit, Expiry, Op, Replica as _, Row, Store, StoreError, TableOp, When};
use mnemon_testkit::Seed;
use serde_bytes::Bytes;
use tokio::sync::oneshot::Receiver as Awaited;
use tokio::sync::oneshot::error::TryRecvError;

use super::{ELECTION_TICKS, Storm, TABLE};
use crate::entry::Body;
use crate::proposals::Answer;

const KEY: &[u8] = b"calls";
/// Small, so that calls are left for the next entry.
const CALLS_PER_ENTRY: usize = 3;

fn number_in(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().unwrap())
}

fn counter(store: &Store) -> u64 {
    store.get(&store.copy(TABLE).unwrap(), KEY).map_or(0, |row| number_in(row.body()))
}

pub(super) fn run(store: &Store, leader: &dyn Leader, calls: &[&[u8]]) -> Ran {
    assert!(leader.is_writable(TABLE));
    let unapplied = leader.unapplied().and_then(|rows| rows.row(TABLE, KEY, leader.time_ms())).flatten();
    let last = unapplied.map_or_else(|| counter(store), |row| number_in(row.body()));
    let numbers = (last + 1..).take(calls.len().min(CALLS_PER_ENTRY));
    let replies = Vec::from_iter(numbers.map(|number| number.to_le_bytes().to_vec()));
    let put = |body: &Vec<u8>| {
        let (key, body) = (KEY.into(), body.clone().into());
        let op = Op::Put { key, body, expiry: Expiry::Never, when: When::Always, over_bytes_only: false };
        TableOp { table: TABLE, op }
    };
    let effects = Commit { ops: replies.iter().map(put).collect(), ..Commit::default() };
    let row = Unapplied::Row(replies.last().map(|body| Row::bytes(0, None, KEY, body)));
    let rows = leader.unapplied().map(|_| vec![row; replies.len()]).unwrap_or_default();
    Ran { effects, results: replies.into_iter().map(Ok).collect(), is_blocked: false, rows }
}

/// Each number is given out once, and only a call with an unknown outcome leaves a gap.
pub(super) fn check(store: &Store, calls: &mut [Awaited<Answer>]) {
    let (mut numbers, mut unknown) = (Vec::new(), 0);
    for call in calls {
        match call.try_recv() {
            Ok(Answer::Call(Ok(reply))) => numbers.push(number_in(&reply)),
            Ok(Answer::Call(Err(Declined::Lost))) => {}
            Err(TryRecvError::Closed) | Ok(Answer::Failed(StoreError::OutcomeUnknown(_))) => unknown += 1,
            other => panic!("a call: {other:?}"),
        }
    }
    numbers.sort_unstable();
    let (count, last) = (numbers.len() as u64, counter(store));
    assert!(numbers.is_sorted_by(|one, next| one < next), "a number was given out twice: {numbers:?}");
    assert!(numbers.last().is_none_or(|highest| *highest <= last), "an acknowledged call was lost");
    assert!(last <= count + unknown, "{last} effects for {count} replies and {unknown} unknown outcomes");
}

impl Storm {
    /// Proposes a call on the node at index `at`, if it is running.
    pub(super) fn call(&mut self, at: usize) {
        let call = self.propose(at, &Body::Call(Bytes::new(b"next")));
        self.calls.extend(call);
    }
}

#[test]
fn a_call_whose_leader_is_replaced_before_the_commit_has_no_effect() {
    let mut storm = Storm::new(3, Seed::of("a_call_whose_leader_is_replaced").random(0));
    let [leader, other, third] = storm.cast();
    let last_index = |storm: &Storm| storm.nodes[leader].running.as_ref().unwrap().engine.member.last_index();
    let before = last_index(&storm);
    storm.call(leader);
    storm.pass(4 * ELECTION_TICKS, &[other, third], &[(other, third)]);
    assert_eq!(last_index(&storm), before + 1, "the old leader has run the call");

    storm.call(other);
    storm.calm();
    let results = Vec::from_iter(storm.calls.iter_mut().map(|call| match call.try_recv() {
        Ok(Answer::Call(result)) => result.map(|reply| number_in(&reply)),
        other => panic!("{other:?}"),
    }));
    assert_eq!(results, [Err(Declined::Lost), Ok(1)]);
    assert!(
        storm
            .nodes
            .iter()
            .filter_map(|node| node.running.as_ref())
            .all(|of| counter(of.raft_replica.store()) == 1)
    );
}
