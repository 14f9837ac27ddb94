//! Leases prevent stale cache fills. A lease is the right to fill an absent row with a record from an
//! external source, which may be outdated by the time it arrives.
//!
//! A reader takes a lease, checks the row again, and loads the record. Any write, delete or clear of the key
//! in between invalidates the lease, even a delete of an absent row, and the record is then rejected. Expiry
//! and eviction do not invalidate it: the removed row either counted as absent when the lease was taken, or
//! was written later, which has already invalidated the lease. A lease is local to one replica and is not
//! part of any commit or log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::StoreError;
use crate::copy::TableReplica;
use crate::event::Cause;
use crate::op::Op;

/// The right to fill an absent row. It is released on drop.
#[derive(Debug)]
pub struct Lease {
    copy: Arc<TableReplica>,
    key: Box<[u8]>,
    number: u64,
}

/// The leases of a shard, by key.
#[derive(Default)]
pub(crate) struct Leases(BTreeMap<Box<[u8]>, u64>);

impl Leases {
    /// Whether nothing was written under the lease's key since it was taken.
    pub(crate) fn holds(&self, lease: &Lease) -> bool {
        self.0.get(&lease.key) == Some(&lease.number)
    }

    /// Invalidates the lease of a key that an operation writes.
    #[inline]
    pub(crate) fn end(&mut self, key: &[u8], op: &Op<'_>) {
        if !self.0.is_empty() && !matches!(op, Op::Delete { cause: Cause::Expired | Cause::Evicted, .. }) {
            self.0.remove(key);
        }
    }

    pub(crate) fn end_all(&mut self) {
        self.0.clear();
    }
}

impl TableReplica {
    /// Takes the lease of a key, invalidating any lease held by another reader. Read the row after this call,
    /// not before.
    #[must_use]
    pub fn lease(self: &Arc<Self>, key: &[u8]) -> Lease {
        let number = self.leases_taken.fetch_add(1, Ordering::Relaxed);
        self.shard(self.at(key)).write().leases.0.insert(key.into(), number);
        Lease { copy: self.clone(), key: key.into(), number }
    }

    /// Invalidates the lease of a key that was changed on another replica.
    pub fn end_lease(&self, key: &[u8]) {
        self.shard(self.at(key)).write().leases.0.remove(key);
    }

    /// Invalidates all leases, because the table was cleared on another replica.
    pub fn end_all_leases(&self) {
        self.shards.iter().for_each(|shard| shard.write().leases.end_all());
    }
}

impl Lease {
    /// Returns the replica that the lease was taken on.
    #[must_use]
    pub fn copy(&self) -> &Arc<TableReplica> {
        &self.copy
    }

    /// Whether the lease is still valid, meaning that its key has not been written since. Takes one short
    /// lock.
    #[must_use]
    pub fn holds(&self) -> bool {
        self.copy.shard(self.copy.at(&self.key)).read().leases.holds(self)
    }

    /// Like [`holds`](Self::holds), but returns an error.
    ///
    /// # Errors
    /// `Conflict` if the lease is no longer valid.
    pub fn check(&self) -> Result<(), StoreError> {
        let conflict = || StoreError::Conflict { table: self.copy.id(), key: Some(self.key.clone()) };
        self.holds().then_some(()).ok_or_else(conflict)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut shard = self.copy.shard(self.copy.at(&self.key)).write();
        if shard.leases.holds(self) {
            shard.leases.0.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::TableOptions;
    use crate::kind::Kind;
    use crate::{Expiry, ManualClock, Precondition, Store, StoreConfig, TableId, When};

    fn put(body: &'static [u8], expiry: Expiry) -> Op<'static> {
        Op::Put {
            key: b"k"[..].into(),
            body: body.into(),
            expiry,
            when: When::Always,
            over_bytes_only: false,
        }
    }

    fn delete(cause: Cause) -> Op<'static> {
        Op::Delete { key: b"k"[..].into(), cause, version: 0 }
    }

    #[test]
    fn a_lease_ends_with_the_first_write_of_its_key() {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        for (table, kind) in [(TableId(1), Kind::Set), (TableId(2), Kind::OrderedSet)] {
            let copy = store.create(table, TableOptions::new(kind)).unwrap();
            let fill = |lease: &Lease| {
                let given = Precondition { lease: Some(lease), ..Precondition::NONE };
                store.commit_prepared(&copy, given, 5, &put(b"loaded", Expiry::Never)).map(drop)
            };
            let write = |op: &Op<'_>| drop(store.commit_one(&copy, 5, op).unwrap().1.unwrap());
            // Each of these invalidates the lease, even if there is nothing to delete.
            for op in [put(b"new", Expiry::Never), delete(Cause::Delete), Op::Clear] {
                let lease = copy.lease(b"k");
                assert!(lease.holds());
                write(&op);
                assert!(!lease.holds());
                assert!(matches!(fill(&lease), Err(StoreError::Conflict { .. })), "{op:?}");
                write(&delete(Cause::Delete));
            }
            // A row that had already expired is deleted while the lease is held.
            write(&put(b"old", Expiry::At(5)));
            let (first, lease) = (copy.lease(b"k"), copy.lease(b"k"));
            write(&delete(Cause::Expired));
            assert!(!first.holds() && lease.holds());
            drop(first);
            fill(&lease).unwrap();
            assert!(!lease.holds(), "the row is filled");
            drop(lease);
            assert!(copy.shards.iter().all(|shard| shard.read().leases.0.is_empty()));
        }
    }
}
