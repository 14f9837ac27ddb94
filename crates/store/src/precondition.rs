//! Assumptions made when an operation was prepared, which must still hold when it is applied.
//!
//! A record is validated against its table's schema before any lock is taken, and the thread may then stall
//! for longer than a whole table transformation. The caller therefore reads the schema epoch first, and the
//! store compares it under the lock that the operation takes anyway. Invariant: an epoch starts after the new
//! schema takes effect and before plain writers are admitted again.

use std::sync::atomic::Ordering;

use crate::commit::Check;
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::event::TableId;
use crate::lease::Lease;
use crate::receipts::RequestId;
use crate::shard::Shard;
use crate::store::Store;

/// The assumptions made when a single operation was prepared.
#[derive(Clone, Copy, Debug)]
pub struct Precondition<'l> {
    /// The value of [`Store::schema_epoch`] before the table's schema was read, or [`u64::MAX`] if it was not
    /// read.
    pub schema_epoch: u64,
    /// The lease, if the operation fills an absent row.
    pub lease: Option<&'l Lease>,
    /// Stands for [`Check::of_request`]. Only a Raft replica evaluates it.
    pub request: Option<&'l RequestId>,
    /// Identifies the connection that has sent the operation without awaiting its earlier ones, or 0. While one of them waits
    /// for a lock on the same table in a Raft group, so does this one.
    pub pipeline: u64,
}

impl Precondition<'_> {
    /// No preconditions.
    pub const NONE: Precondition<'static> =
        Precondition { schema_epoch: u64::MAX, lease: None, request: None, pipeline: 0 };

    /// Added to [`pipeline`](Self::pipeline), makes an operation wait for the earlier ones on any table of its group.
    /// Needs format level 19.
    pub const ACROSS_TABLES: u64 = 1 << 63;

    /// The precondition for an operation prepared under the schema of this epoch.
    #[must_use]
    pub fn of_epoch(schema_epoch: u64) -> Self {
        Self { schema_epoch, ..Self::NONE }
    }

    /// Checks the precondition. Call this under the row's shard lock, after checking that the table is
    /// writable.
    #[inline]
    pub(crate) fn check(&self, copy: &TableReplica, shard: &Shard, key: &[u8]) -> Result<(), StoreError> {
        copy.check_epoch(self.schema_epoch)?;
        match self.lease {
            Some(lease) if !shard.leases.holds(lease) => {
                Err(StoreError::Conflict { table: copy.id(), key: Some(key.into()) })
            }
            _ => Ok(()),
        }
    }
}

impl Store {
    /// Returns a counter that advances whenever a table's record layout may have changed or a table was
    /// write-locked. Read it before reading a schema; see [`Precondition`] and [`crate::Check::SchemaEpoch`].
    /// Costs one load of a rarely written atomic.
    #[must_use]
    pub fn schema_epoch(&self) -> u64 {
        self.counters.schema_epoch.load(Ordering::SeqCst)
    }

    /// Calls [`TableReplica::check_epoch`] on the table's current replica.
    ///
    /// # Errors
    /// `NoTable`, `WriteLocked`.
    pub fn check_epoch(&self, table: TableId, epoch: u64) -> Result<(), StoreError> {
        let tables = self.tables();
        let Some(copy) = tables.get(&table) else { return Err(StoreError::NoTable(table)) };
        copy.check_epoch(epoch)
    }

    /// Makes the table reject previously prepared operations with `WriteLocked`. Any state that they depended
    /// on must be changed before this call. Waits for running commits.
    pub fn begin_schema_epoch(&self, copy: &TableReplica) {
        self.advance_schema_epoch(copy);
        copy.quiesce();
    }

    pub(crate) fn advance_schema_epoch(&self, copy: &TableReplica) {
        let epoch = self.counters.schema_epoch.fetch_add(1, Ordering::SeqCst) + 1;
        copy.gate.prepared_since.fetch_max(epoch, Ordering::SeqCst);
    }
}

impl TableReplica {
    /// A hash of the table's definition, which is the same on all replicas.
    #[must_use]
    pub fn definition_digest(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&self.definition())
    }

    /// Checks that an operation prepared in schema epoch `epoch` is still valid. Writers must be excluded
    /// during the call, as they are under a commit's locks.
    ///
    /// # Errors
    /// `WriteLocked` if `epoch` is older than the replica's current epoch.
    #[inline]
    pub fn check_epoch(&self, epoch: u64) -> Result<(), StoreError> {
        if self.gate.prepared_since.load(Ordering::SeqCst) > epoch {
            return Err(StoreError::WriteLocked(self.id()));
        }
        Ok(())
    }
}

impl Check<'_> {
    /// Calls [`TableReplica::check_epoch`] if this is a schema epoch check.
    #[inline]
    pub(crate) fn check_epoch(&self, copy: &TableReplica) -> Result<(), StoreError> {
        if let Self::SchemaEpoch { epoch, .. } = self { copy.check_epoch(*epoch) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::TableOptions;
    use crate::kind::Kind;
    use crate::{Check, Commit, ManualClock, Op, StoreConfig, TableOp};

    #[test]
    fn an_operation_that_was_prepared_before_a_write_lock_is_refused_after_it() {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        let copy = store.create(TableId(1), TableOptions::new(Kind::Set)).unwrap();
        let other = store.create(TableId(2), TableOptions::new(Kind::Set)).unwrap();
        let op = Op::Increment { key: b"k"[..].into(), by: 1 };
        let several = |epoch| {
            let op = |key: &'static [u8]| TableOp {
                table: TableId(1),
                op: Op::Increment { key: key.into(), by: 1 },
            };
            let checks = vec![Check::SchemaEpoch { table: TableId(1), epoch }];
            Commit { time_ms: 1, checks, ops: vec![op(b"a"), op(b"b")], with_before: false }
        };
        let before = store.schema_epoch();
        store.set_schema_version(&copy, 1, true);
        let during = store.schema_epoch();
        store.set_schema_version(&copy, 2, false);
        let after = store.schema_epoch();
        let sealed = Some(StoreError::WriteLocked(TableId(1)));
        for epoch in [before, during] {
            let given = Precondition::of_epoch(epoch);
            assert_eq!(store.commit_prepared(&copy, given, 1, &op).err(), sealed);
            assert_eq!(store.commit(&several(epoch)).err(), sealed);
            let mut one = several(epoch);
            one.ops.pop();
            assert_eq!(store.commit(&one).err(), sealed);
            store.commit_prepared(&other, given, 1, &op).unwrap().1.unwrap();
        }
        store.commit_prepared(&copy, Precondition::of_epoch(after), 1, &op).unwrap().1.unwrap();
        store.commit(&several(after)).unwrap();
        // A change that does not block writers, such as adding an index.
        store.set_schema_version(&copy, 3, false);
        store.commit_prepared(&copy, Precondition::of_epoch(after), 1, &op).unwrap().1.unwrap();
    }
}
