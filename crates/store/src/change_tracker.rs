//! Tracks which keys of a replica are written, so that a copy made during those writes can catch up.
//!
//! A key is recorded under its shard's lock, before its row changes. A reader that takes the key and then reads the
//! row therefore sees the change. Unlike a subscription, a tracker holds no rows, cannot overflow, and lets writes
//! modify rows in place.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::copy::TableReplica;
use crate::error::StoreError;

/// A set of row keys.
pub type Keys = BTreeSet<Box<[u8]>>;

/// The keys written so far, or `None` once all rows have been replaced.
type Written = Arc<Mutex<Option<Keys>>>;

/// Collects the keys that are written to a replica, until it is dropped.
#[derive(Debug)]
pub struct ChangeTracker {
    copy: Arc<TableReplica>,
    written: Written,
}

/// The trackers of a shard.
#[derive(Default)]
pub(crate) struct Trackers(Vec<Written>);

impl Trackers {
    #[inline]
    pub(crate) fn record(&self, key: &[u8]) {
        if !self.0.is_empty() {
            self.record_in_all(key);
        }
    }

    #[cold]
    fn record_in_all(&self, key: &[u8]) {
        for written in &self.0 {
            if let Some(keys) = &mut *written.lock() {
                keys.insert(key.into());
            }
        }
    }

    /// Invalidates the trackers, because all rows are being replaced.
    pub(crate) fn invalidate(&mut self) {
        self.0.drain(..).for_each(|written| *written.lock() = None);
    }
}

impl TableReplica {
    /// Starts tracking writes. Read the rows after this call, not before.
    #[must_use]
    pub fn track_changes(self: &Arc<Self>) -> ChangeTracker {
        let written = Arc::new(Mutex::new(Some(Keys::new())));
        self.shards.iter().for_each(|shard| shard.write().trackers.0.push(written.clone()));
        ChangeTracker { copy: self.clone(), written }
    }
}

impl ChangeTracker {
    /// Returns the keys that may have been written or deleted since the previous call.
    #[must_use]
    pub fn take(&self) -> Keys {
        self.written.lock().as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Checks that no change has been missed. Call it after reading rows.
    ///
    /// # Errors
    /// `SnapshotExpired` if the rows were cleared, swapped or loaded from another replica.
    pub fn check(&self) -> Result<(), StoreError> {
        if self.written.lock().is_some() && self.copy.is_open() {
            return Ok(());
        }
        Err(StoreError::SnapshotExpired("the table was cleared or reloaded while it was being copied"))
    }
}

impl Drop for ChangeTracker {
    fn drop(&mut self) {
        for shard in &self.copy.shards {
            shard.write().trackers.0.retain(|written| !Arc::ptr_eq(written, &self.written));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cause, Commit, Kind, ManualClock, Op, Store, StoreConfig, TableId, TableOp, TableOptions};

    fn store() -> (Store, Arc<TableReplica>) {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        let [copy, _] = [1, 2].map(|id| store.create(TableId(id), TableOptions::new(Kind::Set)).unwrap());
        (store, copy)
    }

    fn apply(store: &Store, op: Op<'_>) {
        store.commit(&Commit { ops: vec![TableOp { table: TableId(1), op }], ..Commit::default() }).unwrap();
    }

    #[test]
    fn writes_and_deletes_are_reported_once() {
        let (store, copy) = store();
        let increment = |key: &'static [u8]| Op::Increment { key: key.into(), by: 1 };
        [b"a", b"b", b"c"].into_iter().for_each(|key| apply(&store, increment(key)));
        let tracker = copy.track_changes();
        store.commit_one(&copy, 1, &increment(b"a")).unwrap().1.unwrap();
        apply(&store, Op::Delete { key: b"b".into(), cause: Cause::Evicted, version: 0 });
        apply(&store, Op::Get { key: b"c".into() });
        assert_eq!(tracker.take(), Keys::from([b"a"[..].into(), b"b"[..].into()]));
        assert_eq!((tracker.take(), tracker.check()), (Keys::new(), Ok(())));
        drop(tracker);
        assert!(copy.shards.iter().all(|shard| shard.read().trackers.0.is_empty()));
    }

    #[test]
    fn replacing_all_rows_invalidates_a_tracker() {
        let (store, copy) = store();
        for op in [Op::Clear, Op::Swap { with: TableId(2) }] {
            let tracker = copy.track_changes();
            apply(&store, op);
            assert!(matches!(tracker.check(), Err(StoreError::SnapshotExpired(_))));
        }
    }
}
