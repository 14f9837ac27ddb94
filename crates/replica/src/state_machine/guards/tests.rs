//! Delayed and repeated proposals, applied to one state machine.

use mnemon_control::{JobChange, JobReply, JobSpec};
use mnemon_store::two_phase::{Step, TransactionId};
use mnemon_store::{
    Cause, Check, Commit, GroupId, Kind, ManualClock, NewTable, Op, Predecessor, Store, StoreConfig, TableOp,
    TableOptions,
};

use super::*;
use crate::entry::{Body, DecodedBody, DecodedEntry, JobStep, Proposal, ProposalHead};
use crate::members::{MemberChange, MemberId};
use crate::placement::GroupChange;
use crate::proposals::Answer;
use crate::shared::Shared;

const MOVER: Proposer = Proposer { member: MemberId(1), start: 1 };
const OTHER: Proposer = Proposer { member: MemberId(2), start: 1 };
const DECIDING: Fence = Fence { id: 7, placeholder: None };
const DEPENDENT: Fence = Fence { id: 7, placeholder: Some(TableId::of_group(GroupId::MAIN, 300)) };

fn new_table(name: &str, number: Option<u32>) -> NewTable {
    let (name, spec) = (name.to_owned(), TableOptions::new(Kind::Set));
    NewTable { name, number, version: 1, spec, indexes: Vec::new(), definition: Vec::new() }
}

struct Group {
    machine: StateMachine,
    shared: Shared,
    index: u64,
}

impl Group {
    /// A group with an open database.
    fn with_table() -> (Self, TableId) {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        let mut group = Self {
            machine: StateMachine::with_members(GroupId(1), &[]),
            shared: Shared::new(store, MemberId(9)),
            index: 0,
        };
        let table = group.create_database();
        (group, table)
    }

    fn apply(&mut self, proposer: Proposer, body: Body<'_>) -> Answer {
        self.index += 1;
        let head = ProposalHead { proposer, number: 0, made_at: self.index, pipeline: None };
        self.machine.apply_proposal(&self.shared.effects(None), self.index, (&head, body), false).unwrap()
    }

    fn change(&mut self, by: Proposer, body: Body<'_>) -> Result<(), StoreError> {
        let Answer::Schema(answer) = self.apply(by, body) else { panic!("not a schema change") };
        answer
    }

    fn guarded(&mut self, by: Proposer, change: GuardedChange) -> Result<(), StoreError> {
        self.change(by, Body::Guarded(change))
    }

    fn reserve(&mut self, by: Proposer, name: &str, number: Option<u32>) -> TableId {
        let new = new_table(name, number);
        let Answer::Table(table) = self.apply(by, Body::Table(new)) else { panic!("not a table") };
        table.unwrap()
    }

    fn create_database(&mut self) -> TableId {
        let table = self.reserve(MOVER, "db1", Some(1));
        self.change(MOVER, Body::Schema(SchemaChange::Version { table, version: 2, sealed: false })).unwrap();
        table
    }

    fn restart_mover(&mut self) {
        let head =
            ProposalHead { proposer: Proposer { start: 2, ..MOVER }, number: 1, made_at: 0, pipeline: None };
        self.machine.applied.insert(MOVER.member, (MOVER.start, 0));
        let entry = DecodedEntry { time_ms: 1, proposals: vec![(head, DecodedBody::Other(Body::Nothing))] };
        self.machine.apply(&self.shared.effects(None), self.index + 1, entry, &mut Vec::new()).unwrap();
    }

    fn is_locked(&self, table: TableId) -> bool {
        self.shared.store.copy(table).unwrap().is_write_locked()
    }

    fn has(&self, table: TableId) -> bool {
        self.shared.store.copy(table).is_ok()
    }
}

#[test]
fn a_fence_that_the_main_group_decides_survives_the_restart_and_removal_of_the_mover() {
    let (mut group, table) = Group::with_table();
    group.guarded(MOVER, GuardedChange::Fence { table, fence: DEPENDENT }).unwrap();
    group.restart_mover();
    assert!(group.is_locked(table));
    group.machine.change_members(&group.shared.effects(None), &MemberChange::Remove(MOVER.member)).unwrap();
    assert!(group.is_locked(table));
    group.guarded(OTHER, GuardedChange::Unfence { table, fence: DEPENDENT.id }).unwrap();
    assert!(!group.is_locked(table));
}

#[test]
fn a_deciding_fence_ends_with_the_mover() {
    let (mut group, table) = Group::with_table();
    group.guarded(MOVER, GuardedChange::Fence { table, fence: DECIDING }).unwrap();
    group.restart_mover();
    assert!(!group.is_locked(table) && group.machine.guards.fences.is_empty());
}

#[test]
fn a_removed_member_cannot_keep_a_table_locked() {
    let (mut group, table) = Group::with_table();
    group.machine.last_member = OTHER.member;
    let head = ProposalHead { proposer: OTHER, number: 1, made_at: 0, pipeline: None };
    let seal = Body::Schema(SchemaChange::Version { table, version: 3, sealed: true });
    let entry = DecodedEntry { time_ms: 1, proposals: vec![(head, DecodedBody::Other(seal))] };
    group.machine.apply(&group.shared.effects(None), group.index + 1, entry, &mut Vec::new()).unwrap();
    assert!(!group.is_locked(table));
}

#[test]
fn other_operations_cannot_lift_or_take_a_fence() {
    let (mut group, table) = Group::with_table();
    group.guarded(MOVER, GuardedChange::Fence { table, fence: DEPENDENT }).unwrap();
    let locked = Err(StoreError::WriteLocked(table));
    let unseal = SchemaChange::Version { table, version: 9, sealed: false };
    assert_eq!(group.change(OTHER, Body::Schema(unseal)), locked);
    assert_eq!(
        group.change(OTHER, Body::Schema(SchemaChange::Define { table, definition: vec![1] })),
        locked
    );
    assert_eq!(
        group.guarded(OTHER, GuardedChange::Fence { table, fence: Fence { id: 8, ..DEPENDENT } }),
        locked
    );
    group.guarded(OTHER, GuardedChange::Unfence { table, fence: 8 }).unwrap();
    assert!(group.is_locked(table));
}

#[test]
fn a_snapshot_distinguishes_replacements_from_a_drop_and_a_new_table() {
    let replace = |group: &mut Group, replaces: TableId| {
        let table = group.reserve(MOVER, "db1~", None);
        let change = SchemaChange::Replace { table, definition: vec![1], replaces };
        group.change(MOVER, Body::Schema(change)).unwrap();
        table
    };
    let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
    let mut group =
        Group { machine: StateMachine::default(), shared: Shared::new(store, MemberId(9)), index: 0 };
    let first = group.create_database();
    let before = group.machine.clone();
    let second = replace(&mut group, first);
    let third = replace(&mut group, second);
    assert_eq!(group.machine.replacements_since(&before), [(first, third)]);

    group.change(MOVER, Body::Schema(SchemaChange::Drop { table: third })).unwrap();
    assert!(group.machine.guards.origins.is_empty());
    let recreated = group.create_database();
    replace(&mut group, recreated);
    assert!(group.machine.replacements_since(&before).is_empty());
}

#[test]
fn a_move_is_either_aborted_or_switched() {
    for is_aborted_first in [true, false] {
        let (mut group, old) = Group::with_table();
        let new = group.reserve(MOVER, "db1~", None);
        group.guarded(MOVER, GuardedChange::Fence { table: old, fence: DECIDING }).unwrap();
        let abort = GuardedChange::Unfence { table: old, fence: DECIDING.id };
        let switch =
            GuardedChange::Replace { table: new, definition: vec![1], replaces: old, fence: DECIDING.id };
        if is_aborted_first {
            assert_eq!(group.guarded(OTHER, abort), Ok(()));
            assert_eq!(group.guarded(MOVER, switch), Err(StoreError::Cancelled));
        } else {
            assert_eq!(group.guarded(MOVER, switch), Ok(()));
            assert_eq!(group.guarded(OTHER, abort), Err(StoreError::NoTable(old)));
        }
        // The mover releases its reservation without knowing the outcome.
        group.guarded(MOVER, GuardedChange::Release(new)).unwrap();
        assert_eq!((group.has(old), group.has(new)), (is_aborted_first, !is_aborted_first));
        assert!(group.machine.write_locks().is_empty());
    }
}

#[test]
fn a_delayed_drop_spares_a_newer_table_with_the_same_id() {
    let (mut group, table) = Group::with_table();
    let drop = GuardedChange::Drop { table, as_of: group.index };
    group.guarded(MOVER, drop.clone()).unwrap();
    assert!(!group.has(table));
    assert_eq!(group.create_database(), table);
    for delayed in [drop, GuardedChange::Release(table), GuardedChange::Revoke(table)] {
        group.guarded(MOVER, delayed).unwrap();
        assert!(group.has(table));
    }
}

#[test]
fn a_fill_is_rejected_after_a_delete_that_its_proposer_had_not_applied() {
    let commit = |table, op| Commit {
        time_ms: 1,
        checks: Vec::new(),
        ops: vec![TableOp { table, op }],
        with_before: false,
    };
    let delete = |key: &'static [u8]| Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 };
    for (earlier, is_outdated) in [(delete(b"k"), true), (Op::Clear, true), (delete(b"other"), false)] {
        let (mut group, table) = Group::with_table();
        let head = ProposalHead { proposer: MOVER, number: 0, made_at: group.index, pipeline: None };
        group.apply(OTHER, Body::Commit(commit(table, earlier)));
        let fill = Body::Fill(commit(table, Op::Increment { key: b"k"[..].into(), by: 1 }));
        let body = crate::entry::encode(&fill).unwrap().into();
        assert!(Proposal { proposer: MOVER, number: 0, made_at: 0, body }.is_commit());
        let effects = group.shared.effects(None);
        let answer = group.machine.apply_proposal(&effects, group.index + 1, (&head, fill), false).unwrap();
        assert_eq!(matches!(answer, Answer::Commit(Err(StoreError::Conflict { .. }))), is_outdated);
        assert_eq!(matches!(answer, Answer::Commit(Ok(_))), !is_outdated);
    }
}

#[test]
fn a_delayed_or_fenced_redefinition_has_no_effect() {
    let (mut group, table) = Group::with_table();
    let redefine = |expected: &[u8], definition: &[u8], indexes: &[u16]| GuardedChange::Redefine {
        table,
        expected: expected.to_vec(),
        definition: definition.to_vec(),
        indexes: indexes.iter().copied().map(IndexId::on).collect(),
    };
    group.guarded(MOVER, redefine(b"", b"first", &[1])).unwrap();
    group.guarded(MOVER, redefine(b"first", b"second", &[2])).unwrap();
    let delayed = group.guarded(OTHER, redefine(b"first", b"delayed", &[]));
    assert!(matches!(delayed, Err(StoreError::Conflict { .. })), "{delayed:?}");
    group.guarded(MOVER, GuardedChange::Fence { table, fence: DECIDING }).unwrap();
    let fenced = group.guarded(OTHER, redefine(b"second", b"fenced", &[]));
    assert!(matches!(fenced, Err(StoreError::WriteLocked(_))), "{fenced:?}");
    let copy = group.shared.store.copy(table).unwrap();
    assert_eq!(*copy.definition(), b"second".to_vec());
    assert_eq!(copy.indexed(), [2].map(IndexId::on));
    assert!(group.is_locked(table));
}

#[test]
fn cancelling_a_job_drops_its_reservation_lifts_its_fence_and_rejects_its_delayed_steps() {
    let (mut group, table) = Group::with_table();
    let spec = JobSpec { table: "db1".to_owned(), description: String::new(), goal: None, resumes: false };
    let submitted = group.apply(MOVER, Body::Job(JobChange::Submit(spec, "n1".to_owned())));
    let Answer::Job(JobReply::Submitted(job, attempt)) = submitted else { panic!("{submitted:?}") };
    let reserve = || Body::JobStep(attempt, JobStep::Reserve(new_table("db1~", None)));
    let Answer::Table(Ok(reserved)) = group.apply(MOVER, reserve()) else { panic!("not reserved") };
    for id in [attempt.fence(0), attempt.fence(1)] {
        group.guarded(MOVER, GuardedChange::Fence { table, fence: Fence { id, ..DECIDING } }).unwrap();
        // The second time, this is a delayed request, which must not lift the new fence.
        group.guarded(OTHER, GuardedChange::Unfence { table, fence: attempt.fence(0) }).unwrap();
    }
    assert!(group.has(reserved) && group.is_locked(table));

    group.apply(OTHER, Body::Job(JobChange::Cancel(job)));
    assert!(!group.has(reserved) && !group.is_locked(table));
    assert!(matches!(group.apply(MOVER, reserve()), Answer::Failed(StoreError::Cancelled)));
}

#[test]
fn the_entry_that_removes_a_placeholder_records_its_rows_until_they_are_collected_or_their_group_is_retired()
{
    let (mut main, _) = Group::with_table();
    main.apply(MOVER, Body::Group(GroupChange::Make { nodes: vec![10], copies: None }));
    let mut reserve = |name: &str, group: GroupId| {
        let definition = format!(r#"{{"name":"{name}","group":{group}}}"#).into_bytes();
        let new = NewTable { definition, ..new_table(name, None) };
        let Answer::Table(table) = main.apply(MOVER, Body::Table(new)) else { panic!("not a table") };
        table.unwrap()
    };
    let [dropped, moved, successor, _] = [("dropped", 1), ("moved", 1), ("in_main", 0), ("abandoned", 1)]
        .map(|(name, of)| reserve(name, GroupId(of)));
    for table in [dropped, moved] {
        main.guarded(MOVER, GuardedChange::Open(table)).unwrap();
    }
    let replace = SchemaChange::Replace { table: successor, definition: Vec::new(), replaces: moved };
    for change in [SchemaChange::Drop { table: dropped }, replace, SchemaChange::Drop { table: successor }] {
        main.change(MOVER, Body::Schema(change)).unwrap();
    }
    main.restart_mover();
    let pending =
        |main: &Group| Vec::from_iter(main.machine.deletions.pending().iter().map(|of| of.name.clone()));
    assert_eq!(pending(&main), ["dropped", "moved", "abandoned"]);
    main.change(OTHER, Body::Collected(vec![moved])).unwrap();
    assert_eq!(pending(&main), ["dropped", "abandoned"]);
    main.apply(OTHER, Body::GroupAsOf { change: GroupChange::Retire(GroupId(1)), as_of: main.index });
    assert!(pending(&main).is_empty());
}

#[test]
fn a_prepared_switch_outlasts_its_owner_and_ends_as_it_is_resolved() {
    for (keeps_id, is_committed) in [(false, false), (false, true), (true, false), (true, true)] {
        let (mut group, table) = Group::with_table();
        let successor = group.reserve(MOVER, "successor", None);
        let replaces = Some(Predecessor { table, fence: DECIDING.id, keeps_id });
        let commit =
            Commit { checks: vec![Check::Successor { table: successor, replaces }], ..Commit::default() };
        let id = TransactionId { coordinator: 1, number: 1 };
        let prepare = || {
            Body::Transaction(Step::Prepare {
                id,
                primary: GroupId::MAIN,
                commit: commit.encode().unwrap().into(),
            })
        };
        assert!(matches!(group.apply(OTHER, prepare()), Answer::Failed(StoreError::Cancelled)), "no fence");
        group.guarded(MOVER, GuardedChange::Fence { table, fence: DECIDING }).unwrap();
        assert!(matches!(group.apply(OTHER, prepare()), Answer::Step(Some(_))));

        group.guarded(MOVER, GuardedChange::Unfence { table, fence: DECIDING.id }).unwrap();
        group.guarded(MOVER, GuardedChange::Release(successor)).unwrap();
        group.guarded(OTHER, GuardedChange::Revoke(successor)).unwrap();
        group.restart_mover();
        assert!(group.is_locked(table) && group.is_locked(successor));
        assert!(group.shared.store.pending.covers(table, Some(b"k")), "readers wait");

        group.apply(OTHER, Body::Transaction(Step::Resolve { id, is_committed }));
        let (kept, gone) = if is_committed && !keeps_id { (successor, table) } else { (table, successor) };
        assert!(!group.is_locked(kept) && !group.has(gone) && group.shared.store.pending.is_empty());
        assert_eq!(group.machine.names["db1"], kept);
        assert_eq!(group.shared.store.copy(kept).unwrap().swapped() > 0, is_committed && keeps_id);
    }
}
