//! The recent changes of a replica, ordered by [`Stamp`].
//!
//! Invariants:
//! - A history has every change with a stamp above its `start`, as one net change per key and commit.
//! - All replicas of a group derive the same changes, stamps and epoch. Each trims on its own, so their starts differ.
//! - No change is added at or below a stamp that a [`HistoryView`] has reported as closed.

mod change;
mod files;
mod log;
mod recording;
mod steps;
mod view;

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::stamp::Stamp;
use log::ChangeLog;

pub use change::{Change, Position};
pub(crate) use files::{Headers, Histories, SavedHistory};
pub use log::KeptChange;
pub(crate) use recording::Recording;
pub use steps::HistoryStep;
pub use view::{HistoryStatus, HistoryView, PageLimits, RowsPage};

/// How much history a replica keeps. The limit that is reached first applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryLimits {
    /// The age of the oldest change, in milliseconds.
    pub age_ms: u64,
    /// The memory of all changes.
    pub bytes: u64,
}

/// The state of a history apart from its changes. Its encoding is part of manifests and snapshots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Header {
    /// A random number that changes whenever the stamps may no longer mean the same changes.
    epoch: u64,
    /// The changes up to this stamp are gone, or were never recorded.
    start: Stamp,
    /// No change has a higher stamp.
    newest: Stamp,
    limits: HistoryLimits,
    /// The number of the table's setting from which the limits come.
    setting: u64,
    /// Counts additions, equally on all replicas. It names the file with the changes.
    revision: u64,
    /// Whether a migration is filling the table. Its commits are not changes.
    is_receiving: bool,
}

/// A history. Cloning it takes O(1) time.
#[derive(Clone)]
struct History {
    header: Header,
    changes: ChangeLog,
    /// Whether the limit on bytes has caused the last trimming.
    is_full: bool,
    /// A restart finds the changes up to this stamp without replaying their commits.
    saved: Stamp,
}

/// The history of a replica, if it has one.
#[derive(Default)]
pub(crate) struct HistoryCell {
    /// Changes only while all shards are locked.
    is_recording: AtomicBool,
    is_receiving: AtomicBool,
    history: Mutex<Option<History>>,
    changed: Notify,
}

impl History {
    fn new(header: Header) -> Self {
        Self { header, changes: ChangeLog::default(), is_full: false, saved: header.newest }
    }

    /// Adds the changes above its start, in place of any with the same stamp and key.
    fn add_all(&mut self, changes: &[Change]) {
        let is_in_order = |one: &Change, next: &Change| (one.stamp, one.key()) < (next.stamp, next.key());
        changes.chunk_by(is_in_order).for_each(|run| self.add_in_order(run));
    }

    /// Like `add_all`, for changes that are ordered by stamp and key.
    fn add_in_order(&mut self, changes: &[Change]) {
        let Some(last) = changes.last() else { return };
        self.header.newest = self.header.newest.max(last.stamp);
        self.changes.insert(&changes[changes.partition_point(|change| change.stamp <= self.header.start)..]);
        self.trim_bytes();
    }

    fn trim_bytes(&mut self) {
        while self.changes.bytes() > self.header.limits.bytes && self.remove_oldest_if(|_| true) {
            self.is_full = true;
        }
    }

    fn trim_age(&mut self, now_ms: u64) {
        let age_ms = self.header.limits.age_ms;
        while self.remove_oldest_if(|stamp| stamp.time_ms().saturating_add(age_ms) < now_ms) {
            self.is_full = false;
        }
    }

    /// Gives up all changes up to a stamp, including those that were not recorded.
    fn lose_until(&mut self, stamp: Stamp) {
        while self.remove_oldest_if(|oldest| oldest <= stamp) {}
        self.is_full &= stamp <= self.header.start;
        self.header.start = self.header.start.max(stamp);
        self.header.newest = self.header.newest.max(stamp);
    }

    /// Removes all changes of the oldest stamp.
    fn remove_oldest_if(&mut self, is_due: impl Fn(Stamp) -> bool) -> bool {
        let Some(stamp) = self.changes.remove_oldest_if(is_due) else { return false };
        while self.changes.remove_oldest_if(|next| next == stamp).is_some() {}
        self.header.start = stamp;
        true
    }
}

impl HistoryCell {
    /// Whether commits add their changes.
    #[inline]
    pub(crate) fn is_recording(&self) -> bool {
        self.is_recording.load(Ordering::SeqCst)
    }

    #[inline]
    pub(crate) fn is_receiving(&self) -> bool {
        self.is_receiving.load(Ordering::Relaxed)
    }

    /// Deletes the history.
    pub(crate) fn end(&self) {
        self.replace_with(|history| *history = None);
    }

    pub(crate) fn lose_until(&self, stamp: Stamp) {
        self.change(|history| history.lose_until(stamp));
    }

    /// Gives up the changes of commits that cannot be replayed, unless they were saved.
    pub(crate) fn lose_unsaved(&self, stamp: Stamp) {
        self.change(|history| {
            if history.saved < stamp {
                history.lose_until(stamp);
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut History)) {
        self.history.lock().as_mut().map(change);
    }

    /// Like `change`, but may also create or delete the history.
    fn replace_with(&self, change: impl FnOnce(&mut Option<History>)) {
        let mut history = self.history.lock();
        change(&mut history);
        let is_receiving = history.as_ref().map(|history| history.header.is_receiving);
        self.is_recording.store(is_receiving == Some(false), Ordering::SeqCst);
        self.is_receiving.store(is_receiving == Some(true), Ordering::SeqCst);
        self.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests;
