//! Finishes the transactions of failed coordinators.
//!
//! Every step here is safe at any time and on any node, so the timeouts affect only progress.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use mnemon_store::GroupId;
use mnemon_store::two_phase::{Stage, Step, StepResult, Unfinished};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use crate::catalog::Catalog;
use crate::error::TableError;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a coordinator may be silent.
const ABANDONED_AFTER: Duration = Duration::from_secs(1);
/// How long a request waits for locks. It is shorter than the default quorum wait, after which the outcome of a write
/// would be unknown.
pub(crate) const LOCK_WAIT: Duration = Duration::from_secs(4);

/// When some unfinished work was first seen, and the task that finishes it.
type Observed = (Instant, Option<AbortHandle>);

/// A table in which a prepared transaction has locked rows.
#[derive(Debug)]
pub struct LockedTable {
    /// The name of the table or partition.
    pub name: String,
    /// The group whose decision the transaction waits for.
    pub primary: GroupId,
    /// How long the rows have been locked.
    pub age: Duration,
}

impl LockedTable {
    /// The locks in this node's replicas that are older than `min_age`.
    #[must_use]
    pub fn older_than(catalog: &Catalog, min_age: Duration) -> Vec<Self> {
        let (Some(cluster), mut locked) = (catalog.router.cluster(), Vec::new()) else { return Vec::new() };
        for group in cluster.groups_here().into_iter().filter_map(|number| cluster.replica(number)) {
            for work in group.unfinished() {
                let Stage::Prepared(id, primary) = work.stage else { continue };
                let held = group.store().pending.read().age_and_tables(id);
                let Some((age, tables)) = held.filter(|(age, _)| *age > min_age) else { continue };
                let tables = tables.into_iter().filter_map(|id| catalog.directory().table_with_id(id));
                locked.extend(tables.map(|table| Self { name: table.name(), primary, age }));
            }
        }
        locked
    }
}

impl Catalog {
    /// Finishes abandoned transactions in the groups that this node leads, and deletes old receipts. Runs until it is
    /// dropped.
    pub fn recover_transactions(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (mut observed, mut tasks) = (BTreeMap::new(), JoinSet::new());
            loop {
                mnemon_platform::next_round(CHECK_INTERVAL).await;
                while let Some(ended) = tasks.try_join_next() {
                    if let Ok(Err(cause)) = ended {
                        tracing::debug!(%cause, "could not finish an abandoned transaction; will retry");
                    }
                }
                observed = self.start_overdue(observed, &mut tasks);
            }
        })
    }

    /// Followers measure the ages too, so that an election does not restart them.
    fn start_overdue(
        self: &Arc<Self>,
        mut before: BTreeMap<(GroupId, Unfinished), Observed>,
        tasks: &mut JoinSet<Result<StepResult, TableError>>,
    ) -> BTreeMap<(GroupId, Unfinished), Observed> {
        let mut observed = BTreeMap::new();
        let Some(cluster) = self.router.cluster() else { return observed };
        for number in cluster.groups_here() {
            let Some(group) = cluster.replica(number) else { continue };
            group.store().receipts.expire(mnemon_platform::since_boot());
            let mut has_expired_queue = false;
            // One step expires all commits up to the latest that is overdue.
            for work in group.unfinished().into_iter().rev() {
                let (is_queued, key) = (work.stage == Stage::Queued, (number, work));
                let Entry::Vacant(entry) = observed.entry(key) else { continue };
                let (since, mut task) = before.remove(entry.key()).unwrap_or((Instant::now(), None));
                let is_overdue = since.elapsed() >= if is_queued { LOCK_WAIT } else { ABANDONED_AFTER };
                let is_due = is_overdue && !(is_queued && std::mem::replace(&mut has_expired_queue, true));
                if is_due && group.is_leader() && task.as_ref().is_none_or(AbortHandle::is_finished) {
                    task = Some(tasks.spawn(self.clone().finish_abandoned(entry.key().clone())));
                }
                entry.insert((since, task));
            }
        }
        observed
    }

    async fn finish_abandoned(
        self: Arc<Self>,
        (group, work): (GroupId, Unfinished),
    ) -> Result<StepResult, TableError> {
        let last = match work.stage {
            Stage::Queued => Step::Expire(work.index),
            Stage::Locked(id) => Step::Unlock(id),
            Stage::Prepared(id, primary) => {
                Step::resolve(id, self.step_unless_lost(primary, Step::Inquire(id)).await?)
            }
            Stage::Decided(id, stamp, prepared) => {
                let resolve = |group| self.step_unless_lost(group, Step::resolve(id, Some(stamp)));
                try_join_all(prepared.into_iter().map(resolve)).await?;
                Step::Forget(id)
            }
        };
        self.step(group, last).await
    }

    /// Like `step`, but returns "no" for a group whose replicas are all permanently gone.
    async fn step_unless_lost(&self, group: GroupId, step: Step) -> Result<StepResult, TableError> {
        let is_lost = || {
            self.router
                .cluster()
                .is_some_and(|cluster| cluster.redundancy(group).is_some_and(|of| !of.has_nodes))
        };
        if is_lost() {
            // This node may not have learned of the group yet.
            self.router.moves.agreed().await?;
            if is_lost() {
                tracing::warn!(
                    group = group.0,
                    "a transaction used a group that has lost all its replicas, and may be applied only in part"
                );
                return Ok(None);
            }
        }
        self.step_on_any_replica(group, step).await
    }
}
