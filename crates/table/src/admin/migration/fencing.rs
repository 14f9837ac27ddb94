//! Fences a replicated table, so that it can be replaced or dropped without losing an acknowledged write.
//!
//! Every migration and drop ends in one log entry, the *switch*, which replaces or removes the table or its
//! placeholder. That table is fenced first, and the switch succeeds only while this *deciding* fence stands. Lifting
//! it therefore prevents that switch, and any member may do so.
//!
//! Rows in other groups get a second fence that names the placeholder. `cleanup.rs` lifts it only after the deciding
//! fence, so the old rows never accept a write after the switch, even on nodes that have not seen the switch.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use mnemon_control::{JobChange, Verdict};
use mnemon_store::two_phase::{Stage, Unfinished};
use mnemon_store::{Fence, Group, GroupId, GuardedChange, Predecessor, Replica, StoreError, TableId};
use tokio::time::{Instant, sleep};

use crate::admin::Admin;
use crate::admin::repair::cleanup::lift_if_aborted;
use crate::directory::{is_numbered, parent_of};
use crate::error::TableError;
use crate::router::remote::{FencePurpose, Reply, Request};
use crate::router::row_transfer::random_number;
use crate::table_version::TableVersion;
use crate::transaction::cross_group::LOCK_WAIT;

const QUEUE_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// A deciding fence. Dropping this before the switch lifts it.
pub(in crate::admin) struct MoveFence {
    id: u64,
    group: Arc<dyn Replica>,
    /// The table or placeholder that the switch replaces.
    table: TableId,
    name: String,
    has_switched: bool,
}

impl Admin {
    /// Blocks writes to a table and all its partitions, for a switch in the main group.
    pub(in crate::admin) async fn fence(
        &self,
        name: &str,
        id: u64,
        purpose: FencePurpose,
    ) -> Result<MoveFence, TableError> {
        let placeholder = self.directory().placeholder_named(name);
        let in_main = || {
            self.directory().replica(name).ok().map(|table| table.id()).filter(|id| id.is_in(GroupId::MAIN))
        };
        let fenced = placeholder.or_else(in_main).ok_or_else(|| TableError::Transforming(name.to_owned()))?;
        let main = self.groups().main(name)?;
        if placeholder.is_none() {
            await_queued_commits(&*main).await;
        }
        let deciding = MoveFence::set(main, fenced, name.to_owned(), id).await?;
        if placeholder.is_some() {
            let table = self.directory.get(name)?;
            let mut destinations = table.destinations();
            destinations
                .retain(|to| purpose == FencePurpose::Move || !self.directory().has_no_replica(to.name()));
            let fence = |to| table.ask_at(to, Request::Fence(Fence { id, placeholder }, purpose));
            let fences: Vec<_> = destinations.into_iter().map(fence).collect();
            try_join_all(fences).await.map_err(TableError::before_switch)?;
        }
        Ok(deciding)
    }

    /// Call this just before a group continues from `replica`, which may lack fences or copied rows. Aborts the
    /// migrations and drops of the group's tables, and queues the deletion of the tables that have left the group, so
    /// that no later write can reach their rows.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`.
    pub async fn prepare_recovery(&self, group: GroupId, replica: &dyn Group) -> Result<(), TableError> {
        self.groups().main("")?.read().await?;
        for name in self.directory().tables_of_group(group) {
            self.abort_moves(&name).await?;
        }
        // The partitions of an earlier layout keep their placeholders after the switch.
        self.drop_leftovers().await?;
        self.queue_deletions(group, replica).await
    }

    /// Aborts any migration or drop of a table, or of the table that it is a partition of. Call this before
    /// recreating a RAM table whose replicas were lost, because its fence or its copied rows were lost with them.
    ///
    /// Returns `false` if the table is no longer needed, and must not be recreated.
    pub(in crate::admin) async fn abort_moves(&self, name: &str) -> Result<bool, TableError> {
        let main = self.job_log(name)?;
        main.read().await?;
        let whole = parent_of(name).filter(|_| self.directory().is_partition(name)).map(|(whole, _)| whole);
        for changed in [name].into_iter().chain(whole) {
            let attempt = main.jobs().borrow().of_table(changed).and_then(|job| Some(job.attempt()?.id));
            if let Some(attempt) = attempt {
                let verdict = Verdict::interrupted(format!("replicas of {name} were lost"));
                main.change_job(JobChange::End(attempt, verdict)).await?;
            }
            let placeholder = self.directory().placeholder_named(changed);
            if let Some((table, fence)) =
                main.fences().into_iter().find(|(table, _)| Some(*table) == placeholder)
            {
                match main.change_guarded(GuardedChange::Unfence { table, fence: fence.id }).await {
                    Err(StoreError::NoTable(_)) => return Ok(false),
                    aborted => aborted?,
                }
            }
        }
        Ok(!self.directory().is_outside_layout(name))
    }

    /// Fences the rows of a replica, whose placeholder has the deciding fence.
    pub(crate) async fn fence_rows(
        &self,
        replica: &TableVersion,
        fence: Fence,
        purpose: FencePurpose,
    ) -> Result<Reply, TableError> {
        // The request identifies the rows by name. If it was delayed, that name may now belong to a newer table.
        self.router.moves.agreed().await?;
        if !fence.placeholder.is_some_and(|placeholder| self.router.moves.has_placeholder(placeholder)) {
            return Err(TableError::Transforming(replica.name()));
        }
        match purpose {
            FencePurpose::Discard => replica.check_replaceable()?,
            FencePurpose::Move => replica.check_exists()?,
        }
        let group = self.groups().of_store(replica.store()).ok_or(StoreError::Closed)?;
        await_queued_commits(&*group).await;
        let change = GuardedChange::Fence { table: replica.id(), fence };
        let mut fenced = replica.replica().change_guarded(change.clone()).await;
        if matches!(fenced, Err(StoreError::WriteLocked(_))) {
            self.lift_earlier_lock(replica, &*group, purpose).await?;
            fenced = replica.replica().change_guarded(change).await;
        }
        fenced.map(|()| Reply::Flag(true)).map_err(|cause| fence_refused(&replica.name(), cause))
    }

    /// Lifts the fence of an aborted change. To discard the rows, also lifts any lock that the main group does not decide.
    async fn lift_earlier_lock(
        &self,
        replica: &TableVersion,
        group: &dyn Group,
        purpose: FencePurpose,
    ) -> Result<(), TableError> {
        let table = replica.id();
        let lifted = match group.fences().into_iter().find(|(fenced, _)| *fenced == table) {
            Some((_, earlier)) if earlier.placeholder.is_some() => {
                lift_if_aborted(&*self.groups().main(&replica.name())?, group, table, earlier).await
            }
            _ if purpose == FencePurpose::Move => Ok(()),
            Some((_, earlier)) => {
                group.change_guarded(GuardedChange::Unfence { table, fence: earlier.id }).await
            }
            None => replica.set_version(replica.next_schema_version(), false).await,
        };
        lifted.map_err(|cause| fence_refused(&replica.name(), cause))
    }
}

/// Waits for the commits that are queued behind row locks, because a fence would overtake them. Those from before the
/// table was marked as moving have bypassed the router, so nothing would retry them.
async fn await_queued_commits(group: &dyn Group) {
    let (position, deadline) = (group.position(), Instant::now() + LOCK_WAIT);
    let is_earlier = |work: &Unfinished| work.stage == Stage::Queued && work.index <= position;
    while group.unfinished().iter().any(is_earlier) && Instant::now() < deadline {
        sleep(QUEUE_CHECK_INTERVAL).await;
    }
}

impl MoveFence {
    /// Blocks writes to a table, for a switch in its own group.
    pub(super) async fn in_own_group(admin: &Admin, table: &TableVersion) -> Result<Self, TableError> {
        if let Some(group) = admin.groups().of_store(table.store()) {
            await_queued_commits(&*group).await;
        }
        Self::set(table.local()?.replica().clone(), table.id(), table.name(), random_number()).await
    }

    /// Fences one table or placeholder, but not the rows that a placeholder refers to.
    pub(in crate::admin) async fn set(
        group: Arc<dyn Replica>,
        table: TableId,
        name: String,
        id: u64,
    ) -> Result<Self, TableError> {
        let fence = Self { id, group, table, name, has_switched: false };
        let change = GuardedChange::Fence { table, fence: Fence { id, placeholder: None } };
        let fenced = fence.group.change_guarded(change).await;
        fenced.map_err(|cause| fence_refused(&fence.name, cause).before_switch())?;
        Ok(fence)
    }

    /// Replaces the fenced table with one that this node has reserved in the same group.
    pub(in crate::admin) async fn switch(
        &mut self,
        table: TableId,
        definition: Vec<u8>,
    ) -> Result<(), TableError> {
        self.decide(GuardedChange::Replace { table, definition, replaces: self.table, fence: self.id }).await
    }

    /// Gives the fenced table the rows of one that this node has reserved in the same group.
    pub(super) async fn replace_rows(&mut self, table: TableId) -> Result<(), TableError> {
        self.decide(GuardedChange::ReplaceRows { table, replaces: self.table, fence: self.id }).await
    }

    /// The fenced table, for a joint switch.
    pub(super) fn predecessor(&self) -> Predecessor {
        Predecessor { table: self.table, fence: self.id, keeps_id: is_numbered(self.table) }
    }

    /// Drops the fenced table.
    pub(in crate::admin) async fn drop_table(mut self) -> Result<(), TableError> {
        self.decide(GuardedChange::DropFenced { table: self.table, fence: self.id }).await
    }

    async fn decide(&mut self, switch: GuardedChange) -> Result<(), TableError> {
        let switched = self.group.change_guarded(switch).await;
        self.has_switched = switched.is_ok();
        switched.map_err(|refused| match refused {
            StoreError::Cancelled => TableError::NoQuorum(StoreError::NoQuorum(format!(
                "the change of table {:?} was aborted because this node was unreachable, a replica was lost or the table was dropped; the change had no effect, retry it",
                self.name
            ))),
            other => other.into(),
        })
    }
}

impl Drop for MoveFence {
    fn drop(&mut self) {
        if !self.has_switched {
            // This follows any switch in the log, so it has no effect if the switch is applied.
            drop(self.group.change_guarded(GuardedChange::Unfence { table: self.table, fence: self.id }));
        }
    }
}

fn fence_refused(name: &str, cause: StoreError) -> TableError {
    match cause {
        StoreError::WriteLocked(_) | StoreError::NoTable(_) => TableError::Transforming(name.to_owned()),
        other => other.into(),
    }
}
