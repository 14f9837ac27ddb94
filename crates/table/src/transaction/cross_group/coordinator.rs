//! Locks rows and runs two-phase commit for one attempt of a transaction.
//!
//! Invariant: prepared groups are told to abort only if the decision certainly was not, and will not be, made.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{TryFutureExt as _, join, join_all, try_join_all};
use mnemon_platform::waits::Wait;
use mnemon_store::two_phase::{Groups, Step, StepResult, TransactionId};
use mnemon_store::{Applied, Check, Commit, GroupId, GroupSlot, Stamp, Store, StoreError, TableId};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;
use tokio::runtime::Handle;
use tokio::sync::{RwLock, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::call::{Request, usable_replica};
use super::commit_id::CommitId;
use super::row_lock::RowLock;
use super::tracking::{Slots, TrackedMessage};
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::row_transfer::random_number;

const RENEW_EVERY: Duration = Duration::from_millis(300);
/// How long a transaction that holds locks waits for those in its next group. The writes that wait for it should not
/// reach [`LOCK_WAIT`](super::LOCK_WAIT). A limit on the total would exclude transactions over many slow groups.
const NEXT_LOCK_WITHIN: Duration = Duration::from_secs(2);
/// How long the reply waits for this node's replicas to apply their prepared parts, which lets the caller's dirty reads
/// see them. Forwarded reads wait for prepared writes on their replica.
pub(super) const RESOLVE_WITHIN: Duration = Duration::from_millis(250);
/// How long the coordinator tries to find out whether an unconfirmed decision was made.
const INQUIRE_WITHIN: Duration = Duration::from_secs(2);
/// How long a cut waits for running commits, and then delays new ones.
const PAUSE_FOR: Duration = Duration::from_secs(1);

/// The state that the coordinators of a node share.
pub(crate) struct Coordinators {
    id: u64,
    attempts: AtomicU64,
    /// Each commit over several groups holds this for reading.
    running: Arc<RwLock<()>>,
    pub(super) slots: Arc<Mutex<Slots>>,
}

impl Default for Coordinators {
    fn default() -> Self {
        Self {
            id: random_number(),
            attempts: AtomicU64::default(),
            running: Arc::default(),
            slots: Arc::default(),
        }
    }
}

impl Coordinators {
    pub(in crate::transaction) fn next_id(&self) -> TransactionId {
        TransactionId { coordinator: self.id, number: self.attempts.fetch_add(1, Ordering::Relaxed) }
    }

    /// Waits for this node's commits over several groups, and delays new ones until the result is dropped. Both
    /// waits are limited, so a cut must still check that nothing is prepared.
    pub(crate) async fn pause(&self) -> Option<oneshot::Sender<()>> {
        let paused = timeout(PAUSE_FOR, self.running.clone().write_owned()).await.ok()?;
        let (resume, resumed) = oneshot::channel();
        tokio::spawn(async move { drop((timeout(PAUSE_FOR, resumed).await, paused)) });
        Some(resume)
    }
}

/// Dropping a coordinator releases the locks that it has not committed with.
pub(crate) struct Coordinator {
    pub(super) catalog: Arc<Catalog>,
    id: TransactionId,
    /// The groups in which the transaction may hold locks.
    groups: Arc<Mutex<BTreeSet<GroupId>>>,
    renewal: Option<JoinHandle<()>>,
    /// The primary, if its replica on this node must report the results of the operations.
    own_primary: Option<GroupId>,
    /// The table in whose group other nodes look for the receipts of the commit.
    receipts_in: Option<TableId>,
    /// The ID with which the client itself settles an unconfirmed decision.
    pub(crate) commit_id: Option<Box<CommitId>>,
}

impl Coordinator {
    pub(crate) fn new(catalog: Arc<Catalog>) -> Self {
        let id = catalog.router.coordinators.next_id();
        let (groups, renewal, own_primary, receipts_in, commit_id) = Default::default();
        Self { catalog, id, groups, renewal, own_primary, receipts_in, commit_id }
    }

    /// Waits for locks, group by group in ascending order, which prevents deadlocks. Skips rows that no longer exist.
    ///
    /// # Errors
    /// `Conflict` if a later group takes too long, `NoQuorum`.
    pub(crate) async fn lock(catalog: Arc<Catalog>, rows: Vec<RowLock>) -> Result<Self, TableError> {
        let (mut this, mut by_group) = (Self::new(catalog), BTreeMap::<GroupId, Vec<RowLock>>::new());
        for row in rows {
            if let Some(group) = this.catalog.directory().raft_group(&row.to) {
                by_group.entry(group).or_default().push(row);
            }
        }
        if by_group.len() > 1 && by_group.values().flatten().any(|row| row.key.is_none()) {
            // Do not block the writers of whole tables while waiting for a group that has no quorum.
            let barriers = Vec::from_iter(
                by_group.keys().map(|group| this.catalog.ask_group(*group, Request::Read(Vec::new()))),
            );
            try_join_all(barriers).await.map_err(before_decision)?;
        }
        if let Some((first, rows)) = by_group.pop_first() {
            this.lock_in(first, rows).await?;
        }
        for (group, rows) in by_group {
            timeout(NEXT_LOCK_WITHIN, this.lock_in(group, rows))
                .await
                .unwrap_or(Err(TableError::Conflict))?;
        }
        Ok(this)
    }

    async fn lock_in(&mut self, group: GroupId, rows: Vec<RowLock>) -> Result<(), TableError> {
        self.involve(group);
        let locking = self.catalog.ask_group(group, Request::Lock(self.id, rows));
        Wait::Lock.during(locking).await.map(drop).map_err(before_decision)
    }

    /// Releases the locks, and returns whether all of them were still held.
    pub(crate) async fn unlock(self) -> bool {
        let groups = std::mem::take(&mut *self.groups.lock());
        self.catalog.broadcast(groups, Step::Unlock(self.id)).await
    }

    fn involve(&mut self, group: GroupId) {
        self.groups.lock().insert(group);
        self.renewal.get_or_insert_with(|| {
            let (catalog, id, groups) = (self.catalog.clone(), self.id, self.groups.clone());
            tokio::spawn(async move {
                sleep(RENEW_EVERY).await;
                // Locks must not outlast the wait for a node that is stopping, because they block healthy tables.
                let is_stopping =
                    |group: &GroupId| catalog.router.cluster().is_some_and(|of| of.is_stopping(*group));
                while !groups.lock().iter().any(is_stopping) {
                    let renewed = catalog.broadcast(groups.lock().clone(), Step::Renew(id));
                    let _ = tokio::join!(timeout(RENEW_EVERY, renewed), sleep(RENEW_EVERY));
                }
            })
        });
    }

    /// Applies a commit atomically in the groups of its tables. It continues if the result is dropped.
    ///
    /// # Errors
    /// `Conflict` or `Transforming` if the transaction must run again. Only after `OutcomeUnknown` may it have been applied.
    pub(crate) fn commit(self, commit: Commit<'_>) -> Boxed<'static, ()> {
        Box::pin(self.start(commit).map_ok(drop))
    }

    /// Like `commit`, for a joint switch. The main group decides if it takes part, because it lifts the fence of a
    /// job that ends, and so cannot stay prepared.
    pub(crate) fn commit_switch(mut self, checks: Vec<Check<'static>>) -> Boxed<'static, ()> {
        self.own_primary =
            checks.iter().any(|check| check.table().is_in(GroupId::MAIN)).then_some(GroupId::MAIN);
        self.commit(Commit { checks, ..Commit::default() })
    }

    /// Like `commit`, for operations that are all in one group on this node. Returns their results.
    pub(super) fn commit_with_results(mut self, commit: Commit<'_>) -> Boxed<'static, Applied> {
        self.own_primary = commit.ops.first().and_then(|op| self.catalog.router().group_of_id(op.table));
        Box::pin(self.start(commit))
    }

    fn start(mut self, commit: Commit<'_>) -> impl Future<Output = Result<Applied, TableError>> + use<> {
        let request = commit.checks.iter().find(|check| matches!(check, Check::Request { .. }));
        self.receipts_in = request.map(Check::table);
        let (reply, result) = oneshot::channel();
        match self.catalog.split_by_group(commit) {
            Ok(parts) => drop(tokio::spawn(self.run(parts, reply))),
            Err(cause) => drop(reply.send(Err(self.catalog.explain(cause)))),
        }
        let stopped =
            |_| Err(StoreError::OutcomeUnknown("the node stopped during the commit".to_owned()).into());
        async move { Wait::Leader.during(result).await.unwrap_or_else(stopped) }
    }

    /// Like `commit_with_results`, for a commit that was prepared on this node's replica. Returns `None` if the tables are not in a
    /// Raft group, or if their replica coordinates the commit itself.
    pub(crate) fn commit_local(self, commit: &Commit<'_>) -> Option<Boxed<'static, Applied>> {
        let replica = self.catalog.replica_for(commit).ok()?.filter(|replica| !replica.answers_at_once())?;
        self.catalog.unique_partition(replica.store(), commit).is_none().then_some(())?;
        let mut commit = with_definitions(commit.clone(), replica.store()).ok()?;
        for check in commit.checks.extract_if(.., |check| matches!(check, Check::SchemaEpoch { .. })) {
            // Only this node can evaluate an epoch. From here on, the definition protects the table.
            if let Check::SchemaEpoch { table, epoch } = check {
                replica.store().check_epoch(table, epoch).ok()?;
            }
        }
        Some(self.commit_with_results(commit))
    }

    async fn run(
        mut self,
        mut parts: BTreeMap<GroupId, ByteBuf>,
        reply: oneshot::Sender<Result<Applied, TableError>>,
    ) {
        let (catalog, id) = (self.catalog.clone(), self.id);
        let Some(primary) = self.choose_primary(&parts).and_then(|primary| parts.remove_entry(&primary))
        else {
            return drop(reply.send(Ok(Applied::default())));
        };
        // Only a decision leaves receipts.
        if let Some(table) = self.receipts_in.filter(|table| !table.is_in(primary.0)) {
            return drop(reply.send(Err(catalog.explain(StoreError::CrossGroup(table)))));
        }
        if parts.is_empty() {
            return drop(reply.send(self.decide(primary, Groups::new(), Stamp::NONE).await));
        }
        let (running, decider) = (catalog.router.coordinators.running.read().await, primary.0);
        // A stopping node waits only for the commits that are running. Later ones would lock their rows until it returns.
        if catalog.router.cluster().is_some_and(|cluster| cluster.is_stopping(decider)) {
            let cause = "a table of the transaction is on nodes that are stopping or have stopped";
            return drop(reply.send(Err(StoreError::NoQuorum(cause.to_owned()).into())));
        }
        let mut prepared: Groups = parts.keys().copied().collect();
        let result = match self.prepare(parts, decider).await {
            Ok(floor) => {
                tracing::trace!(target: "mnemon::prepared", ?id, "prepared a transaction");
                let decided = self.decide(primary, prepared.clone(), floor).await;
                decided.inspect(|_| tracing::trace!(target: "mnemon::decided", ?id, "decided a transaction"))
            }
            // A duplicate is final only if the reads in the primary are still valid too.
            Err(duplicate @ TableError::Duplicate { .. }) => {
                prepared.push(decider);
                self.prepare([primary].into(), decider).await.map_err(before_decision).and(Err(duplicate))
            }
            Err(cause) => Err(before_decision(cause)),
        };
        self.groups.lock().retain(|group| !prepared.contains(group));
        // The senders of forwarded requests may have replicas of any group.
        let awaits_all = self.receipts_in.is_some();
        drop(self);
        if matches!(result, Err(TableError::OutcomeUnknown(_))) {
            return drop(reply.send(result));
        }
        let decision = result.as_ref().ok().map(|applied| applied.stamp);
        let resolve = |groups: Groups| catalog.broadcast(groups, Step::resolve(id, decision));
        let (awaited, others) =
            prepared.into_iter().partition(|group| awaits_all || usable_replica(&catalog, *group).is_some());
        let replying = async {
            let mut resolving = std::pin::pin!(resolve(awaited));
            let resolved = timeout(RESOLVE_WITHIN, &mut resolving).await;
            drop(reply.send(result));
            if let Ok(is_resolved) = resolved { is_resolved } else { resolving.await }
        };
        let is_resolved = join(resolve(others), replying).await == (true, true);
        drop(running);
        if is_resolved && decision.is_some() {
            drop(catalog.step(decider, Step::Forget(id)).await);
        }
    }

    /// The group that is least likely to lose the decision. Among equals, it prefers that of the receipts, and then one
    /// with a replica on this node.
    fn choose_primary(&self, parts: &BTreeMap<GroupId, ByteBuf>) -> Option<GroupId> {
        let cluster = self.catalog.router.cluster().filter(|_| parts.len() > 1);
        let rank = |&group: &GroupId| {
            let has_receipts = self.receipts_in.is_some_and(|table| table.is_in(group));
            cluster.as_ref().map(|of| (of.redundancy(group), has_receipts, of.replica(group).is_some()))
        };
        self.own_primary.or_else(|| parts.keys().copied().max_by_key(rank))
    }

    /// Returns the highest stamp that the groups have reached.
    async fn prepare(
        &mut self,
        parts: BTreeMap<GroupId, ByteBuf>,
        primary: GroupId,
    ) -> Result<Stamp, TableError> {
        debug_assert!(!parts.is_empty(), "a commit in one group needs no preparation");
        parts.keys().for_each(|group| self.involve(*group));
        let prepare =
            |(group, commit)| self.catalog.step(group, Step::Prepare { id: self.id, primary, commit });
        let floors = join_all(parts.into_iter().map(prepare)).await;
        let highest = floors.iter().flatten().flatten().max().copied().unwrap_or_default();
        TableError::first_of(floors).map(|()| highest)
    }

    async fn decide(
        &self,
        (primary, commit): (GroupId, ByteBuf),
        prepared: Groups,
        floor: Stamp,
    ) -> Result<Applied, TableError> {
        let commit = if floor == Stamp::NONE { commit } else { with_stamp_above(floor, &commit)? };
        let replica = usable_replica(&self.catalog, primary);
        let needs_id = replica.is_none() && self.commit_id.is_none();
        let message = if needs_id { self.catalog.track_message(primary) } else { None };
        let commit = match (&message, &self.commit_id) {
            (Some(message), _) => message.add_check(&commit)?,
            (None, Some(id)) => {
                let mut commit = Commit::decode(&commit)?;
                id.add_to(&self.catalog, &mut commit)?;
                commit.encode()?.into()
            }
            (None, None) => commit,
        };
        debug_assert!(!prepared.contains(&primary), "the primary decides instead of preparing");
        let (is_recorded, step) = (!prepared.is_empty(), Step::Decide { id: self.id, prepared, commit });
        let applied = |stamp| Applied { stamp, ..Applied::default() };
        let decided = if self.own_primary.is_some() {
            let decided = replica.ok_or(StoreError::Closed)?.decide(step).await;
            decided.map_err(|cause| self.catalog.explain_step(cause))
        } else {
            match self.catalog.step(primary, step).await {
                Err(unknown @ TableError::OutcomeUnknown(_)) => {
                    let decision = Box::pin(self.find_decision(primary, message, is_recorded)).await;
                    decision.ok_or(unknown)?.map(applied).ok_or(TableError::Conflict)
                }
                decided => decided.map(|stamp| applied(stamp.unwrap_or_default())),
            }
        };
        decided.inspect(|_| _ = self.groups.lock().remove(&primary))
    }

    /// The result of an unconfirmed decision, or `None` if it cannot be determined.
    async fn find_decision(
        &self,
        primary: GroupId,
        message: Option<TrackedMessage>,
        is_recorded: bool,
    ) -> Option<StepResult> {
        // The prepared groups may reach the primary sooner than this node does.
        self.renewal.iter().for_each(JoinHandle::abort);
        let was_applied = match message {
            Some(message) => self.catalog.was_applied(&message, 0).await,
            None => None,
        };
        if !is_recorded || was_applied == Some(false) {
            return was_applied.map(|was_applied| was_applied.then_some(Stamp::NONE));
        }
        // Only the primary knows the stamp. If it has forgotten the transaction, all groups have resolved it.
        match timeout(INQUIRE_WITHIN, self.catalog.step(primary, Step::Inquire(self.id))).await.ok()?.ok()? {
            Some(stamp) => Some(Some(stamp)),
            None => was_applied.map(|_| Some(Stamp::NONE)),
        }
    }
}

/// Makes the primary choose a stamp above those of the prepared groups.
fn with_stamp_above(floor: Stamp, commit: &[u8]) -> Result<ByteBuf, StoreError> {
    let mut commit = Commit::decode(commit)?;
    let table = commit.ops.first().map(|op| op.table).or_else(|| commit.checks.first().map(Check::table));
    commit.checks.extend(table.map(|table| Check::Stamp { table, stamp: floor.next(0) }));
    Ok(commit.encode()?.into())
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        self.renewal.iter().for_each(JoinHandle::abort);
        let groups = std::mem::take(&mut *self.groups.lock());
        // If this fails, the locks expire.
        if !groups.is_empty()
            && let Ok(runtime) = Handle::try_current()
        {
            let (catalog, id) = (self.catalog.clone(), self.id);
            runtime.spawn(async move { catalog.broadcast(groups, Step::Unlock(id)).await });
        }
    }
}

impl Catalog {
    /// Waits briefly until the commits over several groups that this node has begun are resolved.
    pub async fn finish_transactions(&self) {
        drop(self.router.coordinators.pause().await);
    }

    /// Encodes each group's part of a commit.
    pub(super) fn split_by_group(
        &self,
        commit: Commit<'_>,
    ) -> Result<BTreeMap<GroupId, ByteBuf>, StoreError> {
        let mut parts = BTreeMap::<GroupSlot, Commit<'_>>::new();
        let slot = |table: TableId| table.slot().ok_or(StoreError::CrossGroup(table));
        for check in commit.checks {
            parts.entry(slot(check.table())?).or_default().checks.push(check);
        }
        for op in commit.ops {
            let part = parts.entry(slot(op.table)?).or_default();
            part.with_before = commit.with_before;
            part.ops.push(op);
        }
        parts
            .into_iter()
            .map(|(slot, part)| Ok((self.router.group_in_slot(slot), part.encode()?.into())))
            .collect()
    }

    /// Sends a step to several groups, and returns whether each has replied "yes".
    async fn broadcast(&self, groups: impl IntoIterator<Item = GroupId>, step: Step) -> bool {
        let replies = join_all(groups.into_iter().map(|group| self.step(group, step.clone()))).await;
        replies.iter().all(|reply| matches!(reply, Ok(Some(_))))
    }
}

/// Until the decision, an unconfirmed step cannot apply the transaction, which may therefore run again.
pub(super) fn before_decision(error: TableError) -> TableError {
    if matches!(error, TableError::OutcomeUnknown(_)) { TableError::Conflict } else { error }
}

/// Adds the checks that let any replica propose a commit that was prepared on `store`.
pub(crate) fn with_definitions<'c>(mut commit: Commit<'c>, store: &Store) -> Result<Commit<'c>, TableError> {
    for table in BTreeSet::from_iter(
        commit.checks.iter().map(Check::table).chain(commit.ops.iter().map(|op| op.table)),
    ) {
        let digest = store.copy(table).map_err(|_| TableError::Conflict)?.definition_digest();
        commit.checks.push(Check::Definition { table, digest });
    }
    Ok(commit)
}
