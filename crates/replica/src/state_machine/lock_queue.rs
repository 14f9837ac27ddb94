//! The proposals that wait for the locks of two-phase commits.
//!
//! The queue is part of the replicated state, so all nodes are served in log order, and a caller sees only a delay.
//! Invariants: a proposal never overtakes an earlier one that conflicts with it, except that commits and
//! redefinitions overtake lock requests. The commits of one pipeline keep their order on each table, and on
//! all tables if they ask for it.

use std::collections::BTreeSet;

use mnemon_store::two_phase::{Claim, Claims, Stage, Step, TransactionId, Unfinished};
use mnemon_store::{Check, Commit, GuardedChange, Precondition, StoreError, TableId};
use serde::{Deserialize, Serialize};

use super::lock_table::LockTable;
use super::transactions::Transactions;
use super::{Effects, StateMachine};
use crate::encoded_body::{EncodedBody, split_pipeline};
use crate::entry::{Body, DecodedBody, ProposalHead, Proposer, SCHEMA_PIPELINE, decode};
use crate::proposals::Answer;

const MAX_PROPOSALS: usize = 1 << 16;
/// Snapshots hold the queue in their metadata. One proposal may exceed this.
const MAX_BYTES: usize = 8 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LockQueue {
    waiting: Vec<Waiting>,
    #[serde(skip)]
    claims: LockTable,
    /// Those of `claims` that do not belong to lock requests.
    #[serde(skip)]
    commit_claims: LockTable,
    /// The pipelines that have a commit waiting, each with its tables.
    #[serde(skip)]
    pipelines: BTreeSet<(Proposer, Option<u64>, TableId)>,
    #[serde(skip)]
    bytes: usize,
    /// Whether the current proposal may have ended a wait.
    #[serde(skip)]
    has_changed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Waiting {
    head: ProposalHead,
    /// The log index of the proposal, or of its latest renewal.
    index: u64,
    claims: Claims,
    /// The transaction, if the proposal is a [`Step::Lock`].
    lock: Option<TransactionId>,
    is_cancelled: bool,
    /// The encoded [`Body`], after its pipeline.
    #[serde(with = "serde_bytes")]
    body: Vec<u8>,
}

impl Waiting {
    /// Whether the proposal keeps its order with others on different rows.
    fn is_pipelined(&self) -> bool {
        self.lock.is_none() && self.head.pipeline != Some(0)
    }

    /// The number of its pipeline, without the flag.
    fn pipeline(&self) -> Option<u64> {
        self.head.pipeline.map(|pipeline| pipeline & !Precondition::ACROSS_TABLES)
    }

    /// Whether the proposal need not wait for lock requests. It cannot delay them, because it holds nothing once it is
    /// applied. Only proposals of format level 18 name a pipeline, and older ones must be applied as older nodes apply
    /// them.
    fn overtakes_lock_requests(&self) -> bool {
        self.head.pipeline.is_some()
    }
}

impl LockQueue {
    fn push(&mut self, waiting: Waiting) {
        self.claims.insert(&waiting.claims);
        if waiting.lock.is_none() {
            self.commit_claims.insert(&waiting.claims);
        }
        if waiting.is_pipelined() {
            let (proposer, pipeline) = (waiting.head.proposer, waiting.pipeline());
            self.pipelines
                .extend(waiting.claims.tables().into_iter().map(|table| (proposer, pipeline, table)));
        }
        self.bytes += waiting.body.len();
        self.waiting.push(waiting);
    }

    fn must_wait(&self, held: &LockTable, new: &Waiting) -> bool {
        let earlier = if new.overtakes_lock_requests() { &self.commit_claims } else { &self.claims };
        held.conflict(&new.claims).or_else(|| earlier.conflict(&new.claims)).is_some()
            || new.is_pipelined() && self.has_predecessor(new)
    }

    /// Whether an earlier commit of the proposal's pipeline is waiting.
    fn has_predecessor(&self, new: &Waiting) -> bool {
        let (proposer, pipeline) = (new.head.proposer, new.pipeline());
        let spans_tables = pipeline != new.head.pipeline;
        let any_table = (proposer, pipeline, TableId(0))..=(proposer, pipeline, TableId(u32::MAX));
        let has = |claim: &Claim, pipeline| self.pipelines.contains(&(proposer, pipeline, claim.table));
        spans_tables && self.pipelines.range(any_table).next().is_some()
            || new.claims.iter().any(|claim| has(claim, pipeline) || has(claim, None))
    }

    /// Whether a commit is queued behind a lock request that it may overtake.
    fn has_overtaking_commit(&self) -> bool {
        self.waiting.iter().skip_while(|of| of.lock.is_none()).any(Waiting::overtakes_lock_requests)
    }

    /// Restores the fields that snapshots omit.
    pub(super) fn rebuild(&mut self) {
        for mut waiting in std::mem::take(self).waiting {
            waiting.head.pipeline = split_pipeline(&waiting.body).0;
            self.push(waiting);
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The first of `claims` that a waiting proposal needs.
    pub(super) fn conflict<'c>(&self, claims: &'c Claims) -> Option<&'c Claim> {
        self.claims.conflict(claims)
    }

    pub(super) fn note_release(&mut self, claims: &Claims) {
        self.has_changed |= self.conflict(claims).is_some();
    }

    pub(super) fn renew(&mut self, id: TransactionId, index: u64) {
        self.waiting.iter_mut().filter(|of| of.lock == Some(id)).for_each(|waiting| waiting.index = index);
    }

    /// Cancels a transaction's lock request or, without one, the commits up to log index `until`.
    pub(super) fn cancel(&mut self, lock: Option<TransactionId>, until: u64) {
        for waiting in self.waiting.iter_mut().filter(|of| of.lock == lock && of.index <= until) {
            (waiting.is_cancelled, self.has_changed) = (true, true);
        }
    }

    pub(super) fn unfinished(&self) -> impl Iterator<Item = Unfinished> {
        let entries = self.waiting.chunk_by(|one, next| (one.index, one.lock) == (next.index, next.lock));
        entries.map(|of| Unfinished {
            index: of[0].index,
            stage: of[0].lock.map_or(Stage::Queued, Stage::Locked),
        })
    }
}

impl Transactions {
    fn must_wait(&self, new: &Waiting) -> bool {
        // A redefinition blocks all later writes to its table, so it waits only for the commits that will not be
        // checked against the new definition.
        if new.head.pipeline == Some(SCHEMA_PIPELINE) {
            return new.claims.iter().any(|claim| self.has_prepared(claim.table))
                || self.queue.commit_claims.conflict(&new.claims).is_some();
        }
        self.queue.must_wait(&self.locks, new)
    }

    /// Queues a proposal that needs locked rows. Returns `None` if it can be applied now.
    #[inline]
    pub(super) fn queue_if_locked(
        &mut self,
        index: u64,
        head: &ProposalHead,
        body: &DecodedBody<'_>,
    ) -> Result<Option<Answer>, StoreError> {
        debug_assert!(self.has_locks() || self.queue.waiting.is_empty(), "no proposal overtakes the queue");
        match body {
            _ if !self.has_locks() => Ok(None),
            DecodedBody::Other(body) => self.queue_body(index, *head, body),
            DecodedBody::Write(write, request) => {
                let checks = Vec::from_iter(request.map(|id| Check::of_request(write.table, id)));
                let commit = Commit { checks, ops: vec![write.clone()], ..Commit::default() };
                self.queue_body(index, *head, &Body::Commit(commit))
            }
        }
    }

    fn queue_body(
        &mut self,
        index: u64,
        head: ProposalHead,
        body: &Body<'_>,
    ) -> Result<Option<Answer>, StoreError> {
        let (claims, lock) = match body {
            Body::Commit(commit) | Body::Fill(commit) => (Claims::of(commit), None),
            Body::Transaction(Step::Lock(id, claims)) => (claims.clone(), Some(*id)),
            // A new unique index could reject a prepared write.
            Body::Guarded(GuardedChange::Redefine { table, .. }) => {
                (Claims::from_iter([Claim::new(*table, None, true)]), None)
            }
            _ => return Ok(None),
        };
        let waiting = Waiting { head, index, claims, lock, is_cancelled: false, body: Vec::new() };
        if !self.must_wait(&waiting) {
            return Ok(None);
        }
        if self.queue.waiting.len() >= MAX_PROPOSALS || self.queue.bytes >= MAX_BYTES {
            return Ok(Some(Answer::Failed(StoreError::lock_timeout())));
        }
        self.queue.push(Waiting { body: EncodedBody::in_pipeline(head.pipeline, body)?.to_vec(), ..waiting });
        Ok(Some(Answer::Queued))
    }
}

impl StateMachine {
    /// Applies the queued proposals whose locks have been released, and appends the results of those from `own`.
    pub(super) fn run_queued(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        own: Proposer,
        results: &mut Vec<(u64, Answer)>,
    ) -> Result<(), StoreError> {
        if !self.transactions.queue.has_changed {
            return Ok(());
        }
        if self.transactions.queue.has_overtaking_commit() {
            self.run_queue_once(to, index, own, results, |waiting| waiting.lock.is_none())?;
        }
        self.run_queue_once(to, index, own, results, |_| true)
    }

    /// Goes through the queue in order, and applies the proposals that need not wait and are `eligible`.
    fn run_queue_once(
        &mut self,
        to: &Effects<'_>,
        index: u64,
        own: Proposer,
        results: &mut Vec<(u64, Answer)>,
        eligible: fn(&Waiting) -> bool,
    ) -> Result<(), StoreError> {
        for waiting in std::mem::take(&mut self.transactions.queue).waiting {
            let is_own = waiting.head.proposer == own;
            let is_replaced = |table: &TableId| self.guards.creation_index(*table) > waiting.index;
            let must_wait = self.transactions.must_wait(&waiting);
            let answer = if waiting.is_cancelled && (must_wait || waiting.lock.is_some()) {
                Answer::Failed(StoreError::lock_timeout())
            } else if let Some(table) = waiting.claims.tables().into_iter().find(is_replaced) {
                Answer::Failed(StoreError::NoTable(table))
            } else if must_wait || !eligible(&waiting) {
                self.transactions.queue.push(waiting);
                continue;
            } else {
                // A lock keeps its age, so that a failed coordinator's requests expire together.
                let index = if waiting.lock.is_some() { waiting.index } else { index };
                self.apply_proposal(
                    to,
                    index,
                    (&waiting.head, decode(split_pipeline(&waiting.body).1)?),
                    is_own,
                )?
            };
            results.extend(is_own.then_some((waiting.head.number, answer)));
        }
        Ok(())
    }
}
