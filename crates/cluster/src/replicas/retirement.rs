//! Retires the groups that have no tables, and deletes their replicas. Every change of the layout leaves some behind.
//!
//! Invariants:
//! - A group is retired only if no placeholder refers to it, and it has no rows, locks or decisions.
//! - A table is reserved before it enters a group. The main group refuses a retirement after a new reservation, and the
//!   table chooses another group if the retirement comes first.
//! - A member's view of the main group never goes back, so a group that it has seen and no longer lists is retired.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::volume;
use mnemon_replica::{Placed, RaftReplica};
use mnemon_store::{Group as _, GroupId, Replica as _};
use mnemon_table::TableError;
use tokio::time::{Instant, sleep};

use super::groups::GroupController;
use super::replica_files::remove_files;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// How long a complete group stays without tables. A table that has just chosen it needs much less.
const IDLE_LIMIT: Duration = Duration::from_secs(4);

/// The same for a group that lacks some replicas, for which a new table may be waiting.
const FORMING_LIMIT: Duration = Duration::from_secs(30);

/// The number of removed members whose records a group may keep.
const MAX_REMOVED_MEMBERS: usize = 4;

impl GroupController {
    /// Runs until the node stops.
    pub(crate) async fn retire_unused(self, main: Arc<RaftReplica>) {
        while let Err(cause) = self.delete_leftovers(&main).await {
            tracing::debug!(cause, "cannot delete the files of retired groups; retrying");
            sleep(CHECK_EVERY).await;
        }
        let mut idle = BTreeMap::<(GroupId, Duration), Instant>::new();
        loop {
            mnemon_platform::next_round(CHECK_EVERY).await;
            let groups = main.groups().borrow().clone();
            let limits = groups
                .iter()
                .filter_map(|(group, placed)| Some((*group, self.idle_limit(&main, *group, placed)?)));
            idle = limits.map(|key| (key, idle.get(&key).copied().unwrap_or_else(Instant::now))).collect();
            for ((group, _), _) in idle.iter().filter(|((_, limit), since)| since.elapsed() >= *limit) {
                if let Err(cause) = self.retire(&main, *group).await {
                    tracing::debug!(group = group.0, %cause, "cannot retire an unused group; retrying");
                }
            }
            for replica in self.copies.all().into_iter().map(|copy| copy.member) {
                if replica.is_leader() && replica.removed_members() > MAX_REMOVED_MEMBERS {
                    // After a failure, the next round tries again.
                    drop(replica.forget_removed_members().await);
                }
            }
        }
    }

    /// How long a group may stay as it is, if it seems unused and this node is the one to retire it.
    fn idle_limit(&self, main: &RaftReplica, group: GroupId, placed: &Placed) -> Option<Duration> {
        let is_complete = if placed.nodes.is_empty() || !placed.is_founded {
            // Such a group has no replica with tables, and no leader.
            main.is_leader().then_some(placed.nodes.is_empty())?
        } else {
            let replica = self.copies.get(group)?.member;
            (replica.is_leader() && replica.is_unused())
                .then(|| self.is_settled(group, Some(&replica), placed))?
        };
        self.catalog.directory().tables_of_group(group).is_empty().then_some(if is_complete {
            IDLE_LIMIT
        } else {
            FORMING_LIMIT
        })
    }

    async fn retire(&self, main: &RaftReplica, group: GroupId) -> Result<(), TableError> {
        let as_of = main.position();
        if self.catalog.directory().group_claims()?.iter().any(|(claimed, _)| *claimed == group) {
            return Ok(());
        }
        // The group gets no table after `as_of`, so it stays empty if it is empty now.
        let is_unused = match self.copies.get(group) {
            Some(copy) if copy.member.is_leader() => {
                copy.member.read().await.map(|()| copy.member.is_unused())?
            }
            _ => main.groups().borrow().get(&group).is_some_and(|of| of.nodes.is_empty() || !of.is_founded),
        };
        if is_unused && main.retire_group(group, as_of).await? {
            tracing::info!(group = group.0, "retired a replica group that has no tables");
        }
        Ok(())
    }

    /// Closes this node's replica of a retired group, and deletes all traces of it.
    pub(super) async fn delete_retired(&self, group: GroupId) -> Result<(), String> {
        if let Some(copy) = self.copies.get(group) {
            self.close(&copy).await?;
        }
        self.catalog.leave_group(group, false);
        self.copies.unreadable.write().remove(&group);
        self.copies.joining.write().remove(&group);
        self.copies.failed.forget(group);
        self.delete_files(group).await
    }

    async fn delete_files(&self, group: GroupId) -> Result<(), String> {
        debug_assert!(
            self.copies.get(GroupId::MAIN).is_none_or(|main| !main
                .member
                .groups()
                .borrow()
                .contains_key(&group)),
            "group {group} is not retired"
        );
        for path in [self.copies.directory(group), self.copies.learner_directory(group)] {
            if volume::current().exists(&path) {
                remove_files(path).await?;
            }
        }
        Ok(())
    }

    /// Deletes the directories of the groups that were retired while this node was down.
    async fn delete_leftovers(&self, main: &RaftReplica) -> Result<(), String> {
        let copies = self.copies.clone();
        let stored = mnemon_platform::spawn_blocking(move || copies.stored_groups()).await;
        // A starting node has not replayed the creation of all its groups yet.
        main.read().await.map_err(|cause| cause.to_string())?;
        for group in stored.map_err(|stopped| stopped.to_string())? {
            if !main.groups().borrow().contains_key(&group) && self.copies.get(group).is_none() {
                self.delete_files(group).await?;
            }
        }
        Ok(())
    }
}
