//! The storage of this node's replica of a data group, from its creation to its deletion.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_disc::rows::ROWS_DIRECTORY;
use mnemon_disc::volume;
use mnemon_replica::{GroupClock, GroupDirectory, Placed, RaftReplica, ReplicaStorage, Setup};
use mnemon_store::{GroupId, Store};

use super::groups::GroupController;
use crate::membership::joining::blocking;
use crate::network::group_links::{GroupCopy, GroupLinks};

impl GroupController {
    /// An empty store for a replica, and its clock.
    pub(super) fn new_store(&self, group: GroupId, placed: &Placed) -> (Store, Arc<GroupClock>) {
        let clock = Arc::new(GroupClock::new({
            let catalog = Arc::downgrade(&self.catalog);
            let started_ms = self.catalog.now_ms();
            move || catalog.upgrade().map_or(started_ms, |catalog| catalog.now_ms())
        }));
        let rows = self.copies.directory(group).join(ROWS_DIRECTORY);
        let mut store = if placed.storage.on(self.peers.own().0) == Some(ReplicaStorage::DiscOnly) {
            self.catalog.disc_only_group_store(Box::new(clock.clone()), &rows)
        } else {
            Store::new(self.catalog.group_store(Box::new(clock.clone())))
        };
        if placed.storage.has_disc_only_replica() {
            store.limit_keys();
        }
        (store, clock)
    }

    /// Opens and starts the replica in a directory.
    pub(crate) async fn open(
        &self,
        group: GroupId,
        directory: GroupDirectory,
        (store, clock): (Store, Arc<GroupClock>),
        in_ram: bool,
    ) -> Result<Arc<RaftReplica>, String> {
        let main = self.copies.get(GroupId::MAIN).ok_or("this node is stopping")?;
        let links = Arc::new(GroupLinks::of_data_group(&main, group));
        let setup = Setup {
            store,
            links: links.clone(),
            watcher: Some(self.catalog.follower()),
            clock: Some(clock),
            timing: self.timing,
            in_ram,
        };
        let skipped = self.copies.failed.skipped.lock().remove(&group).unwrap_or_default();
        let opening =
            self.open_step(group, move || RaftReplica::open(directory, setup)?.load(&skipped)).await?;
        let member = opening.member().clone();
        links.set_own(member.membership().member);
        let copy = GroupCopy::new(member.clone(), links);
        if self.copies.insert(copy.clone()) {
            self.catalog.write_directory().add_group(member.clone());
            let started = self.open_step(group, move || opening.start()).await;
            if started.is_err() && in_ram {
                // A replica that failed to start could never report its log position during a recovery, so
                // delete it.
                self.end(&copy).await?;
            } else if started.is_err() {
                // The next step tries again.
                self.close(&copy).await?;
            }
            started?;
        }
        self.copies.failed.without_space.lock().remove(&group);
        Ok(member)
    }

    pub(super) async fn remove_directory(&self, group: GroupId) -> Result<(), String> {
        debug_assert!(self.copies.get(group).is_none(), "the files of a running replica are deleted");
        let path = self.copies.directory(group);
        self.copies.deletions.fetch_add(1, Ordering::SeqCst);
        remove_files(path).await
    }
}

pub(super) async fn remove_files(path: PathBuf) -> Result<(), String> {
    let removed = mnemon_platform::spawn_blocking(move || volume::current().remove(&path)).await;
    removed.map_err(|stopped| stopped.to_string())?.map_err(|cause| cause.to_string())
}

/// Creates a directory whose existence is its only content.
pub(crate) async fn create_marker(path: PathBuf) -> Result<(), String> {
    blocking(move || Ok(volume::current().open(&path).map(drop)?)).await
}
