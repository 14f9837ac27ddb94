//! The public handle of a Raft replica. Commits are proposed, and complete when this replica has applied
//! them.

use std::future::Future;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_derive::ThreadSafe;
use mnemon_disc::log::{Purpose, Workers};
use mnemon_platform::thread::JoinHandle;
use mnemon_store::call::{CallResult, Declined};
use mnemon_store::history::HistoryStep;
use mnemon_store::{
    Applied, Check, Commit, CommitResult, GuardedChange, Lease, Op, OpResult, Precondition, Replica,
    SchemaChange, Store, StoreError, TableId, TableOp, TableReplica, purpose_of,
};
use parking_lot::Mutex;
use serde_bytes::Bytes;
use tokio::sync::{oneshot, watch};

use crate::directory::Membership;
use crate::encoded_body::EncodedBody;
use crate::engine::{Driver, Inbox, Input, Links};
use crate::entry::{Body, SCHEMA_PIPELINE};
use crate::error::GroupError;
use crate::log_position::LogPosition;
use crate::members::{self, MemberChange, MemberId, Status};
use crate::proposals::{AT_NEXT_TICK, Answer};
use crate::quarantine::{KnownDamage, damage_after_failure, first_damage};
use crate::shared::Shared;
use crate::survivors::{LogSummary, Survivors};
use crate::transfer::SnapshotReceiver;
use crate::wire::decode_frame;

/// How often `idle` checks for pending proposals.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// One replica of a Raft group.
#[derive(ThreadSafe)]
pub struct RaftReplica {
    pub(crate) membership: Membership,
    pub(crate) shared: Arc<Shared>,
    pub(crate) links: Arc<dyn Links>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) is_in_ram: bool,
    /// Weak, so that a table handle does not keep the directory of a closed replica locked.
    pub(crate) arrivals: Weak<Mutex<SnapshotReceiver>>,
    pub(crate) running: Mutex<Option<Running>>,
}

pub(crate) struct Running {
    pub(crate) engine: JoinHandle<()>,
    /// The log's worker threads, or `None` for a RAM group.
    pub(crate) workers: Option<Workers>,
}

impl Shared {
    /// Queues a proposal. The caller must wake the engine.
    pub(crate) fn queue(
        &self,
        made_at: u64,
        body: &Body<'_>,
    ) -> Result<oneshot::Receiver<Answer>, StoreError> {
        self.queue_in_pipeline(made_at, None, body)
    }

    fn queue_in_pipeline(
        &self,
        made_at: u64,
        pipeline: Option<u64>,
        body: &Body<'_>,
    ) -> Result<oneshot::Receiver<Answer>, StoreError> {
        if self.quarantine.is_active() {
            self.quarantine.check(&self.store, self.applied(), body)?;
        }
        if !body.is_rollback() {
            self.check_disc_space(|| body.purpose())?;
        }
        let reservation = self.reserve_for(body)?;
        let body = EncodedBody::in_pipeline(pipeline, body)?.holding(reservation);
        self.queue_encoded(made_at, body, self.store.monotonic_ms())
    }

    pub(crate) fn check_disc_space(&self, purpose: impl FnOnce() -> Purpose) -> Result<(), StoreError> {
        if self.is_full.load(Ordering::Relaxed)
            && let Some(refusal) = self.refusal.lock().clone()
            && purpose() <= refusal.up_to
        {
            return Err(StoreError::DiscFull(refusal.cause));
        }
        Ok(())
    }

    fn queue_encoded(
        &self,
        made_at: u64,
        body: EncodedBody,
        now_ms: u64,
    ) -> Result<oneshot::Receiver<Answer>, StoreError> {
        let limit = self.store.limits().commit_bytes();
        if body.len() > limit {
            return Err(StoreError::TooLarge { bytes: body.len(), limit });
        }
        let mut proposals = self.proposals.lock();
        // Other proposals are few, and many of them release locks.
        if body.is_commit() {
            self.stall.admit().and_then(|()| proposals.admit())?;
        }
        proposals.add(made_at, body, now_ms).ok_or(StoreError::Closed)
    }
}

impl RaftReplica {
    /// Handles a frame from another member. An invalid frame is dropped as if it were lost, and so are all frames
    /// while the disk has stalled.
    pub fn receive(&self, from: MemberId, frame: &[u8]) {
        if self.shared.stall.admit().is_err() {
            return;
        }
        match decode_frame(from, frame) {
            Ok(frame) => self.inbox.send(Input::Frame(frame)),
            Err(cause) => {
                let node = members::node_name(&self.shared.status.borrow().members, from);
                let group = self.links.group();
                tracing::warn!(name: "invalid_message", group = group.0, node, %cause, "dropped an invalid message from another node");
            }
        }
    }

    /// Stores one part of a snapshot from another member. Blocks on disk I/O.
    ///
    /// # Errors
    /// The reason for rejecting the part, to be returned to the sender.
    pub fn receive_part(&self, from: MemberId, part: &[u8]) -> Result<(), GroupError> {
        let arrived =
            self.arrivals.upgrade().ok_or(GroupError::Store(StoreError::Closed))?.lock().take(from, part)?;
        if let Some(arrived) = arrived {
            self.inbox.send(Input::ReceivedSnapshot(Box::new(arrived)));
        }
        Ok(())
    }

    /// Reports that messages to `member` may have been lost.
    pub fn lost(&self, member: MemberId) {
        self.inbox.send(Input::Lost(member));
    }

    /// Reports that the connection to a member's node has closed or has been silent for `silence`. Must be
    /// called for every closed connection, because a sleeping member relies on it.
    pub fn parted(&self, member: MemberId, silence: Duration) {
        let silent_ms = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
        self.inbox.send(Input::Disconnected(member, silent_ms));
    }

    /// Requests a leadership transfer to member `to`.
    pub fn hand_over(&self, to: MemberId) {
        self.inbox.send(Input::HandOver(to));
    }

    /// Proposes adding a node, if this member is the leader. The group assigns the member ID, or the registry
    /// does for a RAM group. Watch the [status](Self::status) for the result and retry if necessary. The new
    /// member replaces member `replaces`, if given.
    pub fn add_member(&self, member: members::Member, replaces: Option<MemberId>) {
        self.inbox.send(Input::Change(MemberChange::Add { member, replaces }));
    }

    /// Proposes removing a member, if this member is the leader. See [`Self::add_member`].
    pub fn remove_member(&self, number: MemberId) {
        self.inbox.send(Input::Change(MemberChange::Remove(number)));
    }

    /// Records this member's new address.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub fn move_to(&self, address: String) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let change = Body::Address { member: self.membership.member, address };
        self.propose_and_wait(&change)
    }

    /// Records this member's failure zone.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub fn set_zone(&self, zone: String) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.propose_and_wait(&Body::Zone(zone))
    }

    /// Raises the cluster's format level. All members up to `last_member` must support it.
    ///
    /// # Errors
    /// `NoQuorum`, also if another member has joined; `OutcomeUnknown`, `Closed`.
    pub async fn raise_level(&self, level: FormatLevel, last_member: MemberId) -> Result<(), StoreError> {
        self.propose_and_wait(&Body::RaiseLevel { level, last_member }).await
    }

    /// Waits until a quorum has recorded the membership that this replica sees. Removed members may then
    /// stop.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub fn confirm_members(&self) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.propose_and_wait(&Body::Nothing)
    }

    /// Waits until this replica has no pending proposals, including any made during the wait.
    pub async fn idle(&self) {
        while !self.shared.proposals.lock().is_empty() && self.closed().is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Describes this replica's log, after all earlier calls have taken effect. `None` if the replica has closed.
    pub fn summarize_log(&self) -> impl Future<Output = Option<LogSummary>> + Send + use<> {
        let (reply, summary) = oneshot::channel();
        self.inbox.send(Input::Summarize(reply));
        async move { summary.await.ok() }
    }

    /// Continues a disk group with this member as its only voter, even if the lost members have committed
    /// entries that it lacks. Has no effect within an election timeout of a leader's last message.
    pub fn recover(&self, survivors: Survivors) {
        if survivors.voter.number == self.membership.member && !self.awaits_first_snapshot() {
            self.inbox.send(Input::Recover(survivors));
        }
    }

    /// Stops this replica for a recovery. Once its [status](Self::status) reports `is_fenced`,
    /// [`Self::last_entry`] no longer changes.
    pub fn fence(&self) {
        self.inbox.send(Input::Fence);
    }

    /// Continues the group with this fenced replica as its only voter. All other members with IDs up to
    /// `last_member` must be fenced or gone. The tables keep their histories only if this log has every write.
    pub fn start_generation(&self, own: members::Member, last_member: MemberId, has_every_write: bool) {
        self.inbox.send(Input::StartGeneration { own, last_member, has_every_write });
    }

    /// Term and index of this member's last log entry. Among survivors, the highest has the most complete
    /// log.
    #[must_use]
    pub fn last_entry(&self) -> LogPosition {
        *self.shared.last.lock()
    }

    /// Whether this member has joined but has not received its first snapshot. It has none of the group's state,
    /// not even the group number, so it cannot [recover](Self::recover) the group.
    #[must_use]
    pub fn awaits_first_snapshot(&self) -> bool {
        self.last_entry().index == 0 && !self.shared.has_accepted_snapshot.load(Ordering::SeqCst)
    }

    /// The cause, if this replica is running but lacks disk space for its log or for a received snapshot.
    #[must_use]
    pub fn allocation_failure(&self) -> Option<String> {
        let cause = self.shared.allocation_failure.lock().clone();
        cause.filter(|_| self.closed().is_none())
    }

    /// Whether this replica knows that the voters have seen the last membership change. Until then, it does
    /// not [continue alone](Self::continue_alone).
    #[must_use]
    pub fn has_confirmed_members(&self) -> bool {
        self.shared.has_confirmed_members.load(Ordering::Relaxed)
    }

    /// The group's time and this node's monotonic time, in milliseconds.
    #[must_use]
    pub fn time_ms(&self) -> (u64, u64) {
        (self.shared.store.now_ms(), self.shared.store.monotonic_ms())
    }

    /// Number of proposals refused for lack of a quorum since startup.
    #[must_use]
    pub fn refused(&self) -> u64 {
        self.shared.refused.load(Ordering::Relaxed)
    }

    /// This member's ID and its cluster's ID.
    #[must_use]
    pub fn membership(&self) -> Membership {
        self.membership
    }

    /// Watches this replica's view of the members and the leader.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<Status> {
        self.shared.status.subscribe()
    }

    /// Waits until this replica closes. Returns the cause if it failed.
    pub fn ended(&self) -> impl Future<Output = Option<String>> + Send + use<> {
        let mut closed = self.shared.closed.subscribe();
        async move {
            // The sender lives as long as the replica.
            closed.wait_for(Option::is_some).await.ok().and_then(|closed| closed.clone()).flatten()
        }
    }

    /// This replica's applied index.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.shared.applied()
    }

    /// The group's leader, as seen by this replica.
    #[must_use]
    pub fn leader(&self) -> Option<MemberId> {
        Some(self.shared.leader()).filter(|leader| *leader != MemberId::NONE)
    }

    /// `Some` if this replica has closed, with the cause if it failed.
    #[must_use]
    pub fn closed(&self) -> Option<Option<String>> {
        self.shared.closed.borrow().clone()
    }

    /// The cause, if this replica has closed because a file is damaged.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.closed().flatten().filter(|_| self.shared.is_damaged.load(Ordering::SeqCst))
    }

    /// The tables without which this replica can be [loaded](crate::Opening::load) again, if it is the only member and
    /// has closed because a table on disk is damaged.
    #[must_use]
    pub fn tables_to_skip(&self) -> Option<KnownDamage> {
        self.damage().filter(|_| self.shared.status.borrow().members.len() == 1)?;
        damage_after_failure(&self.shared.store)
    }

    /// The first cause, if this replica is running with damaged tables. It admits no member in that state.
    #[must_use]
    pub fn damaged_table(&self) -> Option<String> {
        self.shared.quarantine.is_active().then(|| first_damage(&self.shared.store)).flatten()
    }

    /// How long this replica has seen no leader, or `None` if there is one.
    #[must_use]
    pub fn without_leader_ms(&self) -> Option<u64> {
        let since_ms = self.shared.leaderless_since_ms.load(Ordering::Relaxed);
        self.leader().is_none().then(|| self.shared.store.monotonic_ms().saturating_sub(since_ms))
    }

    /// The time since a read or a write last timed out on this replica, or `None` if none has.
    #[must_use]
    pub fn since_timeout(&self) -> Option<Duration> {
        let timed_out_ms = (*self.shared.timed_out_ms.lock())?;
        Some(Duration::from_millis(self.shared.store.monotonic_ms().saturating_sub(timed_out_ms)))
    }

    /// Stops the member. Everything that it acknowledged is on disk. Pending requests fail with an unknown
    /// outcome. Blocks.
    pub fn close(&self) {
        self.inbox.send(Input::End);
        if let Some(Running { engine, workers }) = mnemon_platform::lock_blocking(&self.running).take() {
            // The engine may drop the last reference itself. It then exits without being joined.
            if engine.is_current() || Driver::is_in_turn() {
                return;
            }
            // The thread has already logged any panic.
            drop(engine.join());
            if let Some(Err(cause)) = workers.map(Workers::close) {
                tracing::warn!(group = self.links.group().0, %cause, "the Raft log was not closed cleanly");
            }
        }
    }

    /// Queues a proposal, wakes the engine, and returns the receiver for the result.
    pub(crate) fn propose(
        &self,
        made_at: u64,
        body: &Body<'_>,
    ) -> Result<oneshot::Receiver<Answer>, StoreError> {
        let is_redefinition = matches!(body, Body::Guarded(GuardedChange::Redefine { .. }));
        let pipeline = is_redefinition.then_some(SCHEMA_PIPELINE);
        let answer = self.shared.queue_in_pipeline(made_at, pipeline, body)?;
        self.inbox.send(Input::CheckForWork);
        Ok(answer)
    }

    pub(crate) fn propose_and_wait(
        &self,
        body: &Body<'_>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let proposed = self.propose(self.applied(), body);
        async move {
            match proposed?.await {
                Ok(Answer::Schema(answer)) => answer,
                Ok(Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }
    }

    /// Like `propose_commit`, for one operation.
    fn propose_op(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> Result<oneshot::Receiver<Answer>, StoreError> {
        let (table, made_at) = (copy.id(), self.applied());
        self.shared.store.check_epoch(table, given.schema_epoch)?;
        if self.shared.quarantine.is_active() {
            let commit = Commit { ops: vec![TableOp { table, op: op.clone() }], ..Commit::default() };
            self.shared.quarantine.check(&self.shared.store, made_at, &Body::Commit(commit))?;
        }
        // The lease covers the entries up to `made_at`, and the state machine checks the later ones.
        given.lease.map_or(Ok(()), Lease::check)?;
        self.shared.check_disc_space(|| purpose_of([op]))?;
        let reservation = self.shared.reserve_for_op(copy, op)?;
        let (pipeline, is_fill) = (Some(given.pipeline), given.lease.is_some());
        let body = EncodedBody::of_op(pipeline, is_fill, given.request.copied(), time_ms, table, op)?;
        // A slow disk can delay the next tick, so only a RAM group defers the timeout.
        let now_ms = if self.is_in_ram { AT_NEXT_TICK } else { self.shared.store.monotonic_ms() };
        let answer = self.shared.queue_encoded(made_at, body.holding(reservation), now_ms)?;
        self.inbox.send(Input::CheckForWork);
        Ok(answer)
    }

    fn propose_commit(&self, mut commit: Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        let made_at = self.applied();
        // Schema epochs are local to each replica, so check them before proposing. The log entry carries the
        // applied index `made_at` instead.
        for check in &commit.checks {
            if let Check::SchemaEpoch { table, epoch } = check
                && let Err(refused) = self.shared.store.check_epoch(*table, *epoch)
            {
                return CommitResult::Ready(Err(refused));
            }
        }
        let named = |check: &Check<'_>| if let Check::Pipeline { id, .. } = check { Some(*id) } else { None };
        let pipeline = commit.checks.iter().find_map(named).unwrap_or(0);
        commit.checks.retain(|check| !matches!(check, Check::SchemaEpoch { .. } | Check::Pipeline { .. }));
        self.submit(made_at, Some(pipeline), &Body::Commit(commit))
    }

    pub(crate) fn submit(
        &self,
        made_at: u64,
        pipeline: Option<u64>,
        body: &Body<'_>,
    ) -> CommitResult<Result<Applied, StoreError>> {
        let queued = self.shared.queue_in_pipeline(made_at, pipeline, body);
        match queued.inspect(|_| self.inbox.send(Input::CheckForWork)).map(|answer| self.metered(answer)) {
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

/// The error for a proposal whose replica closed. It may have been committed.
pub(crate) fn ended() -> StoreError {
    StoreError::OutcomeUnknown("this node's replica closed before it applied the commit".to_owned())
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
        if let Err(stalled) = self.shared.stall.admit() {
            return CommitResult::Ready(Err(stalled));
        }
        let (reader, answer) = oneshot::channel();
        self.shared.readers.lock().push(reader);
        self.inbox.send(Input::CheckForWork);
        let answer = self.metered(answer);
        let barrier = async move { answer.await.unwrap_or(Err(StoreError::Closed)) };
        CommitResult::Later(if self.is_in_ram {
            Box::pin(barrier)
        } else {
            Box::pin(self.shared.stall.limit(barrier))
        })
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
        let answer = match self.propose_op(copy, given, time_ms, op) {
            Ok(answer) => self.metered(answer),
            Err(refused) => return CommitResult::Later(Box::pin(std::future::ready(Err(refused)))),
        };
        CommitResult::Later(Box::pin(async move {
            match answer.await {
                Ok(Answer::Commit(Ok(mut applied))) => {
                    applied.outcomes.pop().map(|outcome| (applied.clock, outcome)).ok_or_else(ended)
                }
                Ok(Answer::Commit(Err(cause)) | Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }))
    }

    fn call(&self, request: &[u8]) -> CommitResult<Result<CallResult, StoreError>> {
        // Whether a limit applies depends on the writes, so the caller finds out with an ordinary commit.
        let Ok(answer) = self.propose(self.applied(), &Body::Call(Bytes::new(request))) else {
            return CommitResult::Ready(Ok(Err(Declined::Unfit)));
        };
        let answer = self.metered(answer);
        CommitResult::Later(Box::pin(async move {
            match answer.await {
                Ok(Answer::Call(result)) => Ok(result),
                Ok(Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }))
    }

    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        self.propose_change(&Body::Schema(change.clone()))
    }

    fn change_history(&self, table: TableId, step: HistoryStep) -> CommitResult<Result<(), StoreError>> {
        self.propose_change(&Body::History(table, step))
    }

    fn change_guarded(&self, change: GuardedChange) -> CommitResult<Result<(), StoreError>> {
        self.propose_change(&Body::Guarded(change))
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
