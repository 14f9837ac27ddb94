//! What an operation relied on when it was prepared, and must still find when it is applied.
//!
//! A record is checked against its table's schema before any lock is taken, and its thread may pause there for longer than a
//! transformation of the table lasts. So the schema epoch is noted first, and the store compares it under the lock that the
//! operation takes anyway. What must stay true: an epoch begins after the new schema is in force and before plain writers are let in
//! again.

use std::sync::atomic::Ordering;

use crate::commit::Check;
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::lease::Lease;
use crate::shard::Shard;
use crate::store::Store;

/// What a single operation relied on when it was prepared.
#[derive(Clone, Copy, Debug)]
pub struct Precondition<'l> {
    /// What [`Store::schema_epoch`] said before the table's schema was looked at; [`u64::MAX`] when it was not.
    pub schema_epoch: u64,
    /// The operation fills a row that was absent.
    pub lease: Option<&'l Lease>,
}

impl Precondition<'_> {
    /// The operation relies on nothing.
    pub const NONE: Precondition<'static> = Precondition { schema_epoch: u64::MAX, lease: None };

    /// The operation was prepared by the schema of this epoch.
    #[must_use]
    pub fn of_epoch(schema_epoch: u64) -> Self {
        Self { schema_epoch, lease: None }
    }

    /// To be asked under the lock of the row's shard, after the gate.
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
    /// How often a table's records may have got another shape, or the table been closed for writers, so far. To be noted
    /// before a schema is looked at: see [`Precondition`] and [`crate::Check::SchemaEpoch`]. One read of memory that is seldom
    /// written.
    #[must_use]
    pub fn schema_epoch(&self) -> u64 {
        self.counters.schema_epoch.load(Ordering::SeqCst)
    }

    /// From here on the table refuses operations that were prepared earlier, with `WriteLocked`. What they must not rely on any more
    /// has to be changed before. Waits for the commits under way.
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
    /// To be asked where nobody else writes; a commit has it asked under its locks.
    ///
    /// # Errors
    /// `WriteLocked` for what was prepared before the copy's present epoch.
    #[inline]
    pub fn check_epoch(&self, epoch: u64) -> Result<(), StoreError> {
        if self.gate.prepared_since.load(Ordering::SeqCst) > epoch {
            return Err(StoreError::WriteLocked(self.id()));
        }
        Ok(())
    }
}

impl Check<'_> {
    /// As [`TableReplica::check_epoch`], for a check of that.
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
    use crate::{Check, Commit, ManualClock, Op, StoreConfig, TableId, TableOp};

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
        // An index, or another change that writers need not wait for.
        store.set_schema_version(&copy, 3, false);
        store.commit_prepared(&copy, Precondition::of_epoch(after), 1, &op).unwrap().1.unwrap();
    }
}
