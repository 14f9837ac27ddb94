//! A replica of a Raft group as those above know it: commits are proposed, and their answers come when this copy has applied them.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::sync::{Arc, OnceLock, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use mnemon_disc::log::{Committer, Workers};
use mnemon_store::{
    Applied, Check, Commit, CommitResult, GuardedChange, Op, OpResult, Precondition, Replica, SchemaChange,
    Store, StoreError, TableOp, TableReplica,
};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::directory::Membership;
use crate::engine::{Driver, Input, Links};
use crate::entry::{Body, LONGEST_PROPOSAL, encode};
use crate::error::GroupError;
use crate::members::{self, MemberChange, Status};
use crate::proposals::Answer;
use crate::shared::Shared;
use crate::snapshots::Arrivals;
use crate::wire::decode_frame;

/// How often it is looked whether proposals are under way.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// One copy of a group whose copies agree.
pub struct RaftReplica {
    pub(crate) membership: Membership,
    pub(crate) shared: Arc<Shared>,
    pub(crate) links: Arc<dyn Links>,
    pub(crate) inbox: Sender<Input>,
    /// Of a group in RAM, while its task runs.
    pub(crate) task: OnceLock<Weak<Driver>>,
    pub(crate) arrivals: Mutex<Arrivals>,
    pub(crate) running: Mutex<Option<Running>>,
}

pub(crate) struct Running {
    pub(crate) engine: JoinHandle<Option<Committer>>,
    /// `None`: the group is in RAM.
    pub(crate) workers: Option<Workers>,
}

impl RaftReplica {
    /// Takes what another member has sent. What cannot be is dropped, as if it had been lost.
    pub fn receive(&self, from: u64, frame: &[u8]) {
        match decode_frame(from, frame) {
            Ok(frame) => self.tell(Input::Frame(frame)),
            Err(cause) => tracing::warn!(from, %cause, "a message of another member was dropped"),
        }
    }

    /// Takes a part of the tables that another member has sent. Blocks for as long as the disc takes.
    ///
    /// # Errors
    /// Why it was not taken, for the sender.
    pub fn receive_part(&self, from: u64, part: &[u8]) -> Result<(), GroupError> {
        let arrived = self.arrivals.lock().take(from, part, self.shared.published())?;
        if let Some(arrived) = arrived {
            self.tell(Input::Arrived(Box::new(arrived)));
        }
        Ok(())
    }

    /// What was sent to this member may be lost.
    pub fn lost(&self, member: u64) {
        self.tell(Input::Lost(member));
    }

    /// The connection from this node to that of a member has ended, or nothing has come through it for `silence`. To be told of each end: a
    /// member that sleeps relies on it.
    pub fn parted(&self, member: u64, silence: Duration) {
        let silent_ms = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
        self.tell(Input::Parted(member, silent_ms));
    }

    /// Asks the group to be led by another member.
    pub fn hand_over(&self, to: u64) {
        self.tell(Input::HandOver(to));
    }

    /// Has a node taken in, if this member leads; its number is given by the group. It is seen in the [status](Self::status) when it is a
    /// member, and may have to be asked for again. It takes the place of a member that is `replaces`.
    pub fn add_member(&self, member: members::Member, replaces: Option<u64>) {
        self.tell(Input::Change(MemberChange::Add { member, replaces }));
    }

    /// Has a member go, if this one leads; as [`Self::add_member`].
    pub fn remove_member(&self, number: u64) {
        self.tell(Input::Change(MemberChange::Remove(number)));
    }

    /// Notes where this member is reached from now on.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub fn move_to(&self, address: String) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let change = Body::Address { member: self.membership.member, address };
        self.schema_answer(&change)
    }

    /// Notes where this member is: members of one zone may fail together.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub fn be_in(&self, zone: String) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.schema_answer(&Body::Zone(zone))
    }

    /// Waits until most members have noted who they are, as this copy knows it. Those that were removed may end then.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub fn confirm_members(&self) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.schema_answer(&Body::Nothing)
    }

    /// Waits until none of this copy's proposals is under way. New ones are waited for as well.
    pub async fn idle(&self) {
        while !self.shared.proposals.lock().is_empty() && self.closed().is_none() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Tells which members vote no more, by the decision of the group of all nodes. If this one is the only other that votes, it goes on alone.
    pub fn go_on_without(&self, excluded: BTreeSet<u64>) {
        self.tell(Input::Excluded(excluded));
    }

    /// Lets this member vote alone from now on, though the others may have agreed on what it lacks: for when they are lost for good. To be
    /// asked for until it leads.
    pub fn stand_alone(&self) {
        self.tell(Input::Alone);
    }

    /// Term and number of the last entry in this member's log. Of several survivors the one with the highest has the most.
    #[must_use]
    pub fn last_entry(&self) -> (u64, u64) {
        *self.shared.last.lock()
    }

    /// How many entries are still on their way: those that this member has to apply, and if it leads, those that the slowest member it
    /// reaches has to get.
    #[must_use]
    pub fn lag(&self) -> u64 {
        let unapplied = self.last_entry().1.saturating_sub(self.applied());
        unapplied.max(self.shared.ahead.load(Ordering::Relaxed))
    }

    /// The group's time, and that of this node's monotonic clock.
    #[must_use]
    pub fn time_ms(&self) -> (u64, u64) {
        (self.shared.store.now_ms(), self.shared.store.monotonic_ms())
    }

    /// Proposals that were refused since the start, as too few members could be reached.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.shared.refused.load(Ordering::Relaxed)
    }

    /// Which member this is, and of which cluster.
    #[must_use]
    pub fn membership(&self) -> Membership {
        self.membership
    }

    /// Who the members are and who leads, as this copy knows; and whenever that changes.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<Status> {
        self.shared.status.subscribe()
    }

    /// Waits until this copy has ended, and says why if nobody asked for it.
    pub fn ended(&self) -> impl Future<Output = Option<String>> + Send + use<> {
        let mut closed = self.shared.closed.subscribe();
        async move {
            // The sender lives as long as the copy.
            closed.wait_for(Option::is_some).await.ok().and_then(|closed| closed.clone()).flatten()
        }
    }

    /// The last entry that this copy has applied.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.shared.applied()
    }

    /// The member that leads the group, as far as this copy knows.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        Some(self.shared.leader()).filter(|leader| *leader > 0)
    }

    /// Whether this copy has ended, and why if nobody asked for it.
    #[must_use]
    pub fn closed(&self) -> Option<Option<String>> {
        self.shared.closed.borrow().clone()
    }

    /// For how long nobody has led the group, as far as this copy knows, if that is so.
    #[must_use]
    pub fn without_leader_ms(&self) -> Option<u64> {
        let since_ms = self.shared.without_since_ms.load(Ordering::Relaxed);
        self.leader().is_none().then(|| self.shared.store.monotonic_ms().saturating_sub(since_ms))
    }

    /// Ends the member. What it has promised is on disc; requests that still wait are told that their outcome is not known. Blocks.
    pub fn close(&self) {
        self.tell(Input::End);
        if let Some(Running { engine, workers }) = self.running.lock().take() {
            // The last to let go of the copy may be the engine itself, which then ends by itself.
            if engine.thread().id() == std::thread::current().id() {
                return;
            }
            let ended = engine.join();
            // A panic was reported by the thread itself.
            let closed = match (workers, ended.ok().flatten()) {
                (Some(workers), Some(committer)) => workers.close_with(committer),
                (Some(workers), None) => workers.close(),
                (None, _) => Ok(()),
            };
            if let Err(cause) = closed {
                tracing::warn!(%cause, "the cluster's log was not closed in order");
            }
        }
    }

    /// The engine ends before its callers do only when it cannot go on; then they are told by their answers.
    fn tell(&self, input: Input) {
        match self.task.get().and_then(Weak::upgrade) {
            Some(task) if matches!(input, Input::Frame(_) | Input::Look) => task.queue(input),
            _ => drop(self.inbox.send(input)),
        }
    }

    /// The proposal is under way when this returns.
    pub(crate) fn propose(
        &self,
        made_at: u64,
        body: &Body<'_>,
    ) -> Result<oneshot::Receiver<Answer>, StoreError> {
        if self.shared.is_full.load(Ordering::Relaxed)
            && !body.is_rollback()
            && let Some(cause) = self.shared.full.lock().clone()
        {
            return Err(StoreError::DiscFull(cause));
        }
        let body = encode(body)?;
        if body.len() > LONGEST_PROPOSAL {
            return Err(StoreError::TooLarge { bytes: body.len(), limit: LONGEST_PROPOSAL });
        }
        let now_ms = self.shared.store.monotonic_ms();
        let answer = self.shared.proposals.lock().add(made_at, body, now_ms).ok_or(StoreError::Closed)?;
        self.tell(Input::Look);
        Ok(answer)
    }

    fn schema_answer(&self, body: &Body<'_>) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let proposed = self.propose(self.applied(), body);
        async move {
            match proposed?.await {
                Ok(Answer::Schema(answer)) => answer,
                Ok(Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }
    }

    fn propose_commit(&self, mut commit: Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        let made_at = self.applied();
        // Epochs are counted by each copy for itself: from here on `made_at` stands for them.
        for check in &commit.checks {
            if let Check::SchemaEpoch { table, epoch } = check
                && let Err(refused) = self.shared.store.copy(*table).and_then(|copy| copy.check_epoch(*epoch))
            {
                return CommitResult::Ready(Err(refused));
            }
        }
        commit.checks.retain(|check| !matches!(check, Check::SchemaEpoch { .. }));
        match self.propose(made_at, &Body::Commit(commit)) {
            Ok(answer) => CommitResult::Later(Box::pin(async move {
                match answer.await {
                    Ok(Answer::Commit(answer)) => answer,
                    Ok(Answer::Failed(cause)) => Err(cause),
                    _ => Err(ended()),
                }
            })),
            Err(refused) => CommitResult::Ready(Err(refused)),
        }
    }
}

/// The proposal may have been agreed on.
pub(crate) fn ended() -> StoreError {
    StoreError::OutcomeUnknown("this copy has closed before it applied the commit".to_owned())
}

impl Replica for RaftReplica {
    fn store(&self) -> &Store {
        &self.shared.store
    }

    fn answers_at_once(&self) -> bool {
        false
    }

    fn deletes_expired(&self) -> bool {
        self.leader() == Some(self.membership.member)
    }

    fn read(&self) -> CommitResult<Result<(), StoreError>> {
        if self.shared.has_lease() {
            return CommitResult::Ready(Ok(()));
        }
        if self.shared.closed.borrow().is_some() {
            return CommitResult::Ready(Err(StoreError::Closed));
        }
        let (reader, answer) = oneshot::channel();
        self.shared.readers.lock().push(reader);
        self.tell(Input::Look);
        CommitResult::Later(Box::pin(async move { answer.await.unwrap_or(Err(StoreError::Closed)) }))
    }

    fn commit(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        self.propose_commit(commit.clone())
    }

    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        let table = copy.id();
        let mut checks = vec![Check::SchemaEpoch { table, epoch: given.schema_epoch }];
        if let Some(lease) = given.lease {
            let key = op.key().unwrap_or_default();
            if !lease.holds() {
                return CommitResult::Ready(Err(StoreError::Conflict { table, key: Some(key.into()) }));
            }
            checks.push(Check::Key { table, key: key.to_vec().into(), version: 0 });
        }
        let ops = vec![TableOp { table, op: op.clone() }];
        let committed = self.propose_commit(Commit { time_ms, checks, ops, with_before: false });
        CommitResult::Later(Box::pin(async move {
            let mut applied = committed.await?;
            let outcome = applied.outcomes.pop().ok_or_else(ended)?;
            Ok((applied.clock, outcome))
        }))
    }

    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        CommitResult::Later(Box::pin(self.schema_answer(&Body::Schema(change.clone()))))
    }

    fn change_guarded(&self, change: GuardedChange) -> CommitResult<Result<(), StoreError>> {
        CommitResult::Later(Box::pin(self.schema_answer(&Body::Guarded(change))))
    }
}

impl Drop for RaftReplica {
    fn drop(&mut self) {
        self.close();
    }
}

impl std::fmt::Debug for RaftReplica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftReplica").field("applied", &self.applied()).finish_non_exhaustive()
    }
}
