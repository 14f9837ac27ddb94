//! Runs this node's RAM replica of a group whose other replicas are on disk. Such a *RAM learner* never votes.
//!
//! Invariants:
//! - A learner loses its log when it closes, so each one joins under a new member ID.
//! - A learner from which the group must recover first becomes a disk replica: it saves its rows in the group's
//!   directory, closes, and has the main group record the change. That directory is never deleted here once it is
//!   complete, so an outdated placement does no harm.

use std::sync::atomic::Ordering;

use mnemon_disc::{random_uuid, volume};
use mnemon_replica::{GroupDirectory, MemberId, Placed, RaftReplica};
use mnemon_store::{GroupId, Replica as _};

use crate::membership::joining::blocking;
use crate::network::group_links::GroupCopy;
use crate::replicas::groups::GroupController;
use crate::replicas::replica_files::remove_files;

impl GroupController {
    /// Takes the next step for a mixed group in which this node has a RAM replica, or none.
    pub(crate) async fn reconcile_ram_learner(
        &self,
        main: &RaftReplica,
        group: GroupId,
        placed: &Placed,
    ) -> Result<(), String> {
        let Some(copy) = self.copies.get(group) else {
            return self.open_learner(main, group, placed).await;
        };
        let is_wanted = placed.nodes.contains(&self.peers.own().0);
        if is_wanted {
            self.offer_to_clients(&copy);
        }
        let has_failed = matches!(copy.member.closed(), Some(Some(_)));
        let now = copy.member.status().borrow().clone();
        let has_no_source = copy.member.awaits_first_snapshot()
            && now.leader.is_none()
            && self.is_lost(main, &copy, &now, placed).await?;
        if has_failed || has_no_source || self.was_removed(&copy, is_wanted).await {
            return self.close_learner(&copy).await;
        }
        if self.survey_if_most_advanced(main, &copy, placed).await?.is_some() {
            let path = self.copies.directory(group);
            let directory = blocking(move || GroupDirectory::open(&path, random_uuid)).await?;
            if directory.membership().is_none() {
                copy.member.save_to(directory).await.map_err(|cause| cause.to_string())?;
            }
            let tables = self.catalog.directory().tables_of_group(group).join(", ");
            tracing::warn!(
                group = group.0,
                tables,
                "the current disk replicas are lost; this node's RAM replica is now stored on disk"
            );
            self.close_learner(&copy).await?;
        }
        Ok(())
    }

    async fn close_learner(&self, copy: &GroupCopy) -> Result<(), String> {
        self.copies.deletions.fetch_add(1, Ordering::SeqCst);
        self.close(copy).await?;
        self.remove_learner_directory(copy.links.group()).await
    }

    async fn remove_learner_directory(&self, group: GroupId) -> Result<(), String> {
        let path = self.copies.learner_directory(group);
        if volume::current().exists(&path) { remove_files(path).await } else { Ok(()) }
    }

    /// Joins the group if this node is assigned to it, or finishes the change to a disk replica.
    async fn open_learner(&self, main: &RaftReplica, group: GroupId, placed: &Placed) -> Result<(), String> {
        self.remove_learner_directory(group).await?;
        let own = self.peers.own().0;
        let is_due = placed.is_founded && placed.nodes.contains(&own) || self.copies.has_directory(group);
        if !is_due || placed.storage.on(own).is_none() {
            return Ok(());
        }
        // A starting node replays the main group's log, so a later entry may have made this a disk replica.
        main.read().await.map_err(|cause| cause.to_string())?;
        if main.groups().borrow().get(&group) != Some(placed) {
            return Ok(());
        }
        if self.copies.has_directory(group) {
            let path = self.copies.directory(group);
            return match blocking(move || Ok(GroupDirectory::open(&path, random_uuid)?.membership())).await? {
                Some(_) => {
                    main.replica_was_saved(group, own).await.map(drop).map_err(|cause| cause.to_string())
                }
                None => self.remove_directory(group).await,
            };
        }
        if !self.request_own_removal(group, placed).await {
            let is_lost = self.abandon_if_lost(main, group, placed).await?;
            return if is_lost {
                Ok(())
            } else {
                Err("waiting for the disk replicas of the group".to_owned())
            };
        }
        let path = self.copies.learner_directory(group);
        let mut directory = blocking(move || GroupDirectory::open(&path, random_uuid)).await?;
        debug_assert!(directory.membership().is_none(), "a learner would use its member ID again");
        let member = self.as_member(MemberId::NONE, own).ok_or("this node is not in the cluster")?;
        let (store, clock) = self.new_store(group, placed);
        self.join(&mut directory, &store, group, placed, member).await?;
        self.open(group, directory, (store, clock), true).await.map(drop)
    }
}
