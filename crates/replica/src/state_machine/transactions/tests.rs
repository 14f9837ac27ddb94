//! The steps of two-phase commits in awkward orders, applied to one state machine.

use mnemon_store::history::{HistoryLimits, HistoryStatus, HistoryStep};
use mnemon_store::receipts::RequestId;
use mnemon_store::{
    Fence, GuardedChange, Kind, ManualClock, NewTable, Op, Precondition, StoreConfig, TableOp, TableOptions,
};

use super::*;
use crate::entry::{Body, DecodedBody, DecodedEntry, ProposalHead, SCHEMA_PIPELINE, decode, encode};
use crate::members::MemberId;
use crate::proposals::Answer;
use crate::shared::Shared;

const TABLE: TableId = TableId::of_group(GroupId(1), 1);

fn id(number: u64) -> TransactionId {
    TransactionId { coordinator: 7, number }
}

fn append(key: &'static str, tail: &'static str) -> Commit<'static> {
    let op = Op::Append { key: key.as_bytes().into(), tail: tail.as_bytes().into() };
    Commit { ops: vec![TableOp { table: TABLE, op }], ..Commit::default() }
}

fn prepare(number: u64, commit: &Commit<'_>) -> Step {
    Step::Prepare { id: id(number), primary: GroupId(2), commit: commit.encode().unwrap().into() }
}

fn decide(number: u64, commit: &Commit<'_>) -> Step {
    Step::Decide {
        id: id(number),
        prepared: Groups::from(&[GroupId(2)]),
        commit: commit.encode().unwrap().into(),
    }
}

fn resolve(number: u64, is_committed: bool) -> Step {
    Step::Resolve { id: id(number), is_committed }
}

fn lock_table(number: u64) -> Step {
    Step::Lock(id(number), Claims::from_iter([Claim::new(TABLE, None, true)]))
}

struct Group {
    machine: StateMachine,
    shared: Shared,
    /// The log index, which is also the number of the last proposal.
    index: u64,
    answers: BTreeMap<u64, Answer>,
}

impl Group {
    fn new() -> Self {
        let shared = Shared::new(Store::new(StoreConfig::new(Box::new(ManualClock::at(1)))), MemberId(9));
        let mut group = Self {
            machine: StateMachine::with_members(GroupId(1), &[]),
            shared,
            index: 0,
            answers: BTreeMap::new(),
        };
        group.create(TABLE);
        group
    }

    fn create(&mut self, table: TableId) {
        let (name, spec) = (format!("db{}", table.number()), TableOptions::new(Kind::Set));
        self.propose(Body::Table(NewTable {
            name,
            number: Some(table.number()),
            version: 1,
            spec,
            indexes: Vec::new(),
            definition: Vec::new(),
        }));
        self.propose(Body::Guarded(GuardedChange::Open(table)));
    }

    /// Returns the proposal's number.
    fn propose(&mut self, body: Body<'_>) -> u64 {
        self.propose_in(None, body)
    }

    fn propose_in(&mut self, pipeline: Option<u64>, body: Body<'_>) -> u64 {
        self.index += 1;
        let head = ProposalHead {
            proposer: self.shared.proposals.lock().proposer(),
            number: self.index,
            made_at: self.index,
            pipeline,
        };
        let (entry, mut results) =
            (DecodedEntry { time_ms: 1, proposals: vec![(head, DecodedBody::Other(body))] }, Vec::new());
        self.machine.apply(&self.shared.effects(None), self.index, entry, &mut results).unwrap();
        self.answers.extend(results);
        self.index
    }

    fn step(&mut self, step: Step) -> Result<bool, StoreError> {
        let number = self.propose(Body::Transaction(step));
        match &self.answers[&number] {
            Answer::Step(result) => Ok(result.is_some()),
            Answer::Commit(Ok(_)) => Ok(true),
            Answer::Commit(Err(cause)) | Answer::Failed(cause) => Err(cause.clone()),
            other => panic!("{other:?}"),
        }
    }

    fn with_history() -> Self {
        let (mut group, limits) = (Self::new(), HistoryLimits { age_ms: 1_000, bytes: 1 << 20 });
        group.propose(Body::History(TABLE, HistoryStep::Keep { setting: 1, limits, epoch: 7 }));
        group
    }

    fn history(&self) -> HistoryStatus {
        self.shared.store.history(&self.shared.store.copy(TABLE).unwrap()).unwrap().unwrap().status
    }

    fn value(&self, key: &str) -> String {
        let row = self.shared.store.get(&self.shared.store.copy(TABLE).unwrap(), key.as_bytes());
        row.map(|row| String::from_utf8_lossy(row.body()).into_owned()).unwrap_or_default()
    }
}

#[test]
fn a_request_that_is_withdrawn_while_it_waits_for_a_lock_is_not_applied() {
    let mut group = Group::new();
    let requests = [1, 2].map(|slot| RequestId { message: id(10 + u64::from(slot)), slot, call: 0 });
    group.step(lock_table(1)).unwrap();
    for (request, tail) in requests.into_iter().zip(["a", "b"]) {
        group.propose(Body::Commit(Commit {
            checks: vec![Check::of_request(TABLE, request)],
            ..append("k", tail)
        }));
    }
    group.step(Step::Inquire(requests[0].message)).unwrap();
    group.step(Step::Unlock(id(1))).unwrap();
    assert_eq!(group.value("k"), "b");
    assert_eq!(requests.map(|request| group.shared.store.receipts.find(request).is_ok()), [false, true]);
}

#[test]
fn commits_wait_for_a_prepared_row_in_order_even_across_a_snapshot() {
    let mut group = Group::new();
    group.step(prepare(1, &append("k", "a"))).unwrap();
    let waiting = [append("k", "b"), append("j", "b")].map(|commit| group.propose(Body::Commit(commit)));
    group.machine.transactions = decode(&encode(&group.machine.transactions).unwrap()).unwrap();
    group.machine.transactions.rebuild_locks();
    group.propose(Body::Commit(append("k", "c")));
    assert!(matches!(group.step(prepare(2, &append("j", "x"))), Err(StoreError::Conflict { .. })));
    assert!(group.shared.store.pending.covers(TABLE, Some(b"k")));
    assert_eq!([group.value("k"), group.value("j")], ["", ""]);

    assert_eq!(group.step(Step::Unlock(id(1))), Ok(false));
    group.step(resolve(1, true)).unwrap();
    group.step(resolve(1, true)).unwrap();
    assert_eq!([group.value("k"), group.value("j")], ["abc", "b"]);
    assert!(waiting.iter().all(|number| matches!(group.answers[number], Answer::Commit(Ok(_)))));
    assert!(group.shared.store.pending.is_empty() && group.machine.transactions == Transactions::default());
}

#[test]
fn only_its_own_pipeline_waits_behind_a_locked_row() {
    let mut group = Group::new();
    group.step(prepare(1, &append("k", "a"))).unwrap();
    for pipeline in [7, 0] {
        group.propose_in(Some(pipeline), Body::Commit(append("k", "b")));
    }
    group.machine.transactions = decode(&encode(&group.machine.transactions).unwrap()).unwrap();
    group.machine.transactions.rebuild_locks();
    for (pipeline, key) in [(7, "own"), (8, "other"), (0, "alone")] {
        group.propose_in(Some(pipeline), Body::Commit(append(key, "x")));
    }
    assert_eq!(["own", "other", "alone"].map(|key| group.value(key)), ["", "x", "x"]);
    group.step(resolve(1, true)).unwrap();
    assert_eq!(["k", "own"].map(|key| group.value(key)), ["abb", "x"]);
}

#[test]
fn a_pipeline_across_tables_waits_behind_its_locked_row() {
    let (mut group, other) = (Group::new(), TableId::of_group(GroupId(1), 2));
    group.create(other);
    group.step(prepare(1, &append("k", "a"))).unwrap();
    group.propose_in(Some(7), Body::Commit(append("k", "b")));
    let across = Precondition::ACROSS_TABLES;
    // Without the flag, the commit is from format level 18.
    let numbers = [(7, "old"), (8 | across, "other"), (7 | across, "own")].map(|(pipeline, key)| {
        let mut commit = append(key, "x");
        commit.ops[0].table = other;
        group.propose_in(Some(pipeline), Body::Commit(commit))
    });
    let applied =
        |group: &Group| numbers.map(|number| matches!(group.answers[&number], Answer::Commit(Ok(_))));
    assert_eq!(applied(&group), [true, true, false]);
    group.machine.transactions = decode(&encode(&group.machine.transactions).unwrap()).unwrap();
    group.machine.transactions.rebuild_locks();
    group.step(resolve(1, true)).unwrap();
    assert_eq!((group.value("k").as_str(), applied(&group)), ("ab", [true; 3]));
}

#[test]
fn a_commit_waits_for_held_locks_but_not_for_requested_ones() {
    // A commit without a pipeline is from an older format level.
    for (pipeline, overtakes) in [(Some(0), true), (None, false)] {
        let mut group = Group::new();
        group.step(prepare(1, &append("k", "a"))).unwrap();
        group.propose(Body::Transaction(lock_table(2)));
        for key in ["free", "k"] {
            group.propose_in(pipeline, Body::Commit(append(key, "b")));
        }
        assert_eq!(group.value("free") == "b", overtakes);
        group.machine.transactions = decode(&encode(&group.machine.transactions).unwrap()).unwrap();
        group.machine.transactions.rebuild_locks();
        group.step(resolve(1, true)).unwrap();
        assert_eq!(group.value("k") == "ab", overtakes);
        assert_eq!(group.step(Step::Unlock(id(2))), Ok(true));
        assert_eq!(["free", "k"].map(|key| group.value(key)), ["b", "ab"]);
    }
}

fn redefine(group: &mut Group) -> u64 {
    let (expected, definition, indexes) = Default::default();
    let change = GuardedChange::Redefine { table: TABLE, expected, definition, indexes };
    group.propose_in(Some(SCHEMA_PIPELINE), Body::Guarded(change))
}

#[test]
fn a_redefinition_waits_for_prepared_transactions_but_not_for_locks() {
    let mut group = Group::new();
    group.step(Step::Lock(id(1), Claims::of(&append("j", "a")))).unwrap();
    group.step(prepare(2, &append("k", "a"))).unwrap();
    group.propose(Body::Transaction(lock_table(3)));
    let number = redefine(&mut group);
    assert!(matches!(group.answers[&number], Answer::Queued));
    group.step(resolve(2, true)).unwrap();
    assert!(matches!(group.answers[&number], Answer::Schema(Ok(()))));
    group.propose_in(Some(0), Body::Commit(append("k", "b")));
    assert_eq!(group.value("k"), "ab");
}

#[test]
fn a_redefinition_does_not_overtake_a_queued_write() {
    let mut group = Group::new();
    group.step(Step::Lock(id(1), Claims::of(&append("k", "a")))).unwrap();
    group.propose(Body::Transaction(lock_table(2)));
    group.propose_in(Some(0), Body::Commit(append("k", "b")));
    let number = redefine(&mut group);
    assert!(matches!(group.answers[&number], Answer::Queued));
    assert_eq!(group.step(Step::Unlock(id(1))), Ok(true));
    assert!(matches!(group.answers[&number], Answer::Schema(Ok(()))));
    assert_eq!(group.value("k"), "b");
}

#[test]
fn a_decision_is_refused_after_an_inquiry_and_reported_before_one() {
    let mut group = Group::new();
    group.step(decide(1, &append("k", "a"))).unwrap();
    assert_eq!(group.step(Step::Inquire(id(2))), Ok(false));
    assert_eq!(group.step(Step::Inquire(id(1))), Ok(true));
    assert_eq!(group.step(decide(2, &append("k", "b"))), Err(StoreError::Cancelled));
    group.step(decide(3, &append("k", "c"))).unwrap();
    assert_eq!(group.value("k"), "ac");
}

#[test]
fn a_fence_refuses_new_transactions_and_lets_prepared_ones_finish() {
    let mut group = Group::new();
    group.step(prepare(1, &append("k", "a"))).unwrap();
    group.propose(Body::Guarded(GuardedChange::Fence {
        table: TABLE,
        fence: Fence { id: 1, placeholder: None },
    }));
    assert_eq!(group.step(prepare(2, &append("j", "a"))), Err(StoreError::WriteLocked(TABLE)));
    assert_eq!(group.step(decide(3, &append("j", "a"))), Err(StoreError::WriteLocked(TABLE)));
    group.step(resolve(1, true)).unwrap();
    assert_eq!(group.value("k"), "a");
}

#[test]
fn an_expired_commit_is_never_applied_and_no_longer_delays_others() {
    let mut group = Group::new();
    group.step(prepare(1, &append("k", "a"))).unwrap();
    let [blocked, behind] =
        [append("k", "b"), append("j", "b")].map(|commit| group.propose(Body::Commit(commit)));
    group.step(Step::Expire(behind)).unwrap();
    group.step(resolve(1, false)).unwrap();
    assert!(matches!(group.answers[&blocked], Answer::Failed(StoreError::NoQuorum(_))));
    assert_eq!([group.value("k"), group.value("j")], ["", "b"]);
}

#[test]
fn a_commit_that_depends_on_a_lock_goes_first_but_fails_once_the_lock_is_lost() {
    let mut group = Group::new();
    let dependent = Commit { checks: vec![Check::Locked { table: TABLE }], ..append("k", "a") };
    group.step(lock_table(1)).unwrap();
    group.propose(Body::Commit(append("k", "b")));
    group.propose(Body::Transaction(lock_table(2)));
    group.step(decide(1, &dependent)).unwrap();
    assert_eq!(group.step(Step::Unlock(id(2))), Ok(true));
    assert!(matches!(group.step(decide(2, &dependent)), Err(StoreError::Conflict { .. })));
    assert_eq!(group.value("k"), "ab");
}

#[test]
fn a_prepared_transaction_keeps_its_stamp_from_being_closed() {
    let mut group = Group::with_history();
    let floor = group.history().closed;
    group.step(prepare(1, &append("k", "a"))).unwrap();
    group.propose(Body::Commit(append("j", "a")));
    group.propose(Body::History(TABLE, HistoryStep::Advance(Stamp::end_of(50))));
    assert_eq!(group.history().closed, floor);
    group.step(Step::resolve(id(1), Some(Stamp::end_of(20)))).unwrap();
    assert_eq!((group.history().newest, group.history().closed), (Stamp::end_of(20), Stamp::end_of(50)));
}

#[test]
fn a_decision_is_stamped_above_the_floors_of_its_other_groups() {
    let (mut group, mut commit) = (Group::with_history(), append("k", "a"));
    commit.checks.push(Check::Stamp { table: TABLE, stamp: Stamp::end_of(90) });
    group.step(decide(1, &commit)).unwrap();
    let inquiry = group.propose(Body::Transaction(Step::Inquire(id(1))));
    assert!(matches!(group.answers[&inquiry], Answer::Step(Some(stamp)) if stamp == Stamp::end_of(90)));
    assert_eq!(group.history().newest, Stamp::end_of(90));
}

/// The table's next group begins above the `last` that the migration has read, and knows nothing of later stamps.
#[test]
fn a_fence_freezes_the_closed_stamp() {
    let mut group = Group::with_history();
    group.propose(Body::Commit(append("k", "a")));
    group.propose(Body::Guarded(GuardedChange::Fence {
        table: TABLE,
        fence: Fence { id: 1, placeholder: None },
    }));
    let handed_over = group.history().last;
    group.propose(Body::History(TABLE, HistoryStep::Advance(Stamp::end_of(50))));
    assert!(group.history().closed <= handed_over, "{:?}", group.history());
}
