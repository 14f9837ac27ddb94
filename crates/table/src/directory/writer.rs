//! Changes the directory.
//!
//! Invariants:
//! - Readers see all of a change or none of it. Whatever makes them look again runs after the publication.
//! - The directory reflects exactly what this node's replica of a group has applied, regardless of which node
//!   requested the change. Only a group's [`SchemaWatcher`] therefore adds or removes a replicated table.

mod eventual;
mod following;
mod handles;
mod name_conflicts;
mod placeholders;

use std::ops::{Deref, DerefMut};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use mnemon_store::{Group, SchemaWatcher, Store, TableId};
use parking_lot::MutexGuard;

use super::encoding::{ASIDE, aside};
use super::{Directory, Entry, Groups, PARTITIONS, SharedDirectory};
use crate::router::Extent;
use crate::table::Table;

/// A change of the directory, which is published when this is dropped. It excludes other changes, and reads its own.
pub struct DirectoryWriter<'d> {
    shared: &'d SharedDirectory,
    draft: Directory,
    is_changed: bool,
    afterwards: Vec<Box<dyn FnOnce()>>,
    _writing: MutexGuard<'d, ()>,
}

impl Deref for DirectoryWriter<'_> {
    type Target = Directory;

    fn deref(&self) -> &Directory {
        &self.draft
    }
}

impl DerefMut for DirectoryWriter<'_> {
    fn deref_mut(&mut self) -> &mut Directory {
        self.is_changed = true;
        &mut self.draft
    }
}

impl Drop for DirectoryWriter<'_> {
    fn drop(&mut self) {
        if self.is_changed {
            self.shared.publish(self.draft.clone());
        }
        self.afterwards.drain(..).for_each(|step| step());
        if self.is_changed {
            self.shared.notify();
        }
    }
}

impl<'d> DirectoryWriter<'d> {
    pub(super) fn new(shared: &'d SharedDirectory, draft: Directory, writing: MutexGuard<'d, ()>) -> Self {
        Self { shared, draft, is_changed: false, afterwards: Vec::new(), _writing: writing }
    }

    fn update<R>(&mut self, name: &str, change: impl FnOnce(&mut Entry) -> R) -> R {
        let entry = self.entries.entry(name.to_owned()).or_default();
        let result = change(entry);
        debug_assert!(
            entry.partitions.is_none() || entry.placeholder.is_some_and(|of| of.group == PARTITIONS),
            "only the placeholder of a partitioned table has a layout"
        );
        debug_assert!(
            entry.replica.as_ref().is_none_or(|table| table.name() == name),
            "a table has one name"
        );
        if entry.is_empty() {
            self.entries.remove(name);
        }
        result
    }

    /// Sets or removes this node's replica of a user table.
    pub(crate) fn set_replica(&mut self, name: &str, replica: Option<Arc<Table>>) {
        let id = replica.as_ref().map(|table| table.first_version().id());
        if let Some(old) = self.update(name, |entry| std::mem::replace(&mut entry.replica, replica)) {
            self.replica_ids.remove(&(old.first_version().id(), name.to_owned()));
        }
        self.replica_ids.extend(id.map(|id| (id, name.to_owned())));
    }

    pub(crate) fn set_reserved(&mut self, name: &str, is_reserved: bool) {
        if is_reserved {
            self.reserved.insert(name.to_owned());
        } else if self.reserved.remove(name).is_some() && name.ends_with(ASIDE) {
            self.end_move(name);
        }
    }

    /// Records that a table's successor is reserved in its own group. Until that reservation ends, the writes to this
    /// node's replica go through the router, which holds them during the switch.
    pub(crate) fn begin_staging(&mut self, name: &str, store: &Store) {
        self.set_reserved(&aside(name), true);
        if self.handle_here(name).is_some_and(|table| std::ptr::eq(table.store(), store)) {
            self.router.moves.begin(&aside(name), Extent::Group);
        }
    }

    fn notify_watchers(&mut self) {
        self.is_changed = true;
    }

    /// Runs a step after the publication, and before the next change.
    fn afterwards(&mut self, step: impl FnOnce() + 'static) {
        self.afterwards.push(Box::new(step));
    }

    /// Ends the subscriptions to a replica.
    pub(crate) fn close_feed(&mut self, table: TableId) {
        let feed = self.local.feed.clone();
        self.afterwards(move || feed.close(table));
    }

    /// A waiting writer must see either the running move or the new location.
    fn end_move(&mut self, name: &str) {
        let (router, name) = (self.router.clone(), name.to_owned());
        self.afterwards(move || router.moves.end(&name));
    }

    /// Registers a group. Start its engine afterwards; the engine then reports the group's tables. The main group
    /// must be the first.
    pub fn add_group(&mut self, group: Arc<dyn Group>) {
        self.shared.has_groups.store(true, Ordering::Relaxed);
        if self.groups.is_empty() {
            self.router.moves.set_main(&group);
        }
        self.groups = Groups(self.groups.iter().cloned().chain([group]).collect());
    }

    /// Detaches all groups. Their tables return errors from now on.
    pub fn remove_groups(&mut self) {
        self.groups = Groups::default();
    }

    /// Marks the directory as incomplete until its replication groups and their tables have been added.
    pub fn expect_groups(&mut self) {
        self.awaits_groups = true;
    }

    /// Ends the state that `expect_groups` has begun.
    pub(crate) fn mark_complete(&mut self) {
        self.awaits_groups = false;
    }
}

/// Applies a group's schema changes. The reference is weak, so the group does not keep the tables alive.
struct Watcher(Weak<SharedDirectory>);

impl SharedDirectory {
    /// Returns the watcher through which a group's engine reports the changes of its tables.
    pub(crate) fn watcher(self: &Arc<Self>) -> Arc<dyn SchemaWatcher> {
        Arc::new(Watcher(Arc::downgrade(self)))
    }
}

impl Watcher {
    fn apply(&self, change: impl FnOnce(&mut DirectoryWriter<'_>)) {
        let Some(directory) = self.0.upgrade() else { return };
        let mut writer = directory.write();
        let router = writer.router.clone();
        router.schema_changes.fetch_add(1, Ordering::SeqCst);
        change(&mut writer);
        writer.afterwards(move || _ = router.schema_changes.fetch_add(1, Ordering::SeqCst));
    }
}

impl SchemaWatcher for Watcher {
    fn table_changed(&self, store: &Store, table: TableId) {
        self.apply(|writer| writer.follow(store, table));
    }

    fn table_replaced(&self, store: &Store, old: TableId, new: TableId) {
        self.apply(|writer| writer.follow_replacement(store, old, new));
    }

    fn table_reserved(&self, store: &Store, table: TableId, name: &str) {
        self.apply(|writer| writer.make_way(store, table, name));
    }

    fn reservation_ended(&self, store: &Store, _: TableId, name: &str) {
        self.apply(|writer| writer.take_back_way(store, name));
    }
}

impl std::fmt::Debug for DirectoryWriter<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("DirectoryWriter").field(&self.draft).finish()
    }
}

#[cfg(test)]
mod tests;
