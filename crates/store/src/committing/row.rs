//! The fast path for single-row commits, which takes one shard lock and builds no lock list. It serves plain
//! writes, and transactions that write the one row they read.

use super::unique;
use crate::commit::{Applied, Check, Commit};
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::event::Reporting;
use crate::journal::Appended;
use crate::kind::Kind;
use crate::large::LargeRows;
use crate::lock::lock_indexes;
use crate::op::{Expiry, Op, When};
use crate::precondition::Precondition;
use crate::replica::OpResult;
use crate::row::Row;
use crate::row_guard::RowGuard;
use crate::rows::HashedKey;
use crate::store::{Store, Tables};

/// Whether a commit writes one row and checks only that row and table-level properties.
fn is_on_one_row(commit: &Commit<'_>) -> bool {
    let [op] = &*commit.ops else { return false };
    let Some(key) = op.op.key().filter(|_| !op.op.is_read()) else { return false };
    !commit.with_before
        && commit.checks.iter().all(|check| {
            let of_row = match check {
                Check::Key { key: read, .. } => **read == *key,
                Check::Schema { .. }
                | Check::Swapped { .. }
                | Check::SchemaEpoch { .. }
                | Check::Definition { .. }
                | Check::Locked { .. }
                | Check::Locks { .. }
                | Check::Pipeline { .. }
                | Check::Stamp { .. }
                | Check::Request { .. } => true,
                Check::Scan { .. }
                | Check::Listing { .. }
                | Check::Unused { .. }
                | Check::Successor { .. } => false,
            };
            of_row && check.table() == op.table
        })
}

/// Whether a row check or table-level check still holds. Scans and listings cannot be evaluated here.
pub(super) fn still_holds(check: &Check<'_>, copy: &TableReplica, live: Option<&Row>, now_ms: u64) -> bool {
    match check {
        Check::Key { version, .. } => live.map_or(0, |row| row.read_version_at(now_ms)) == *version,
        Check::Schema { version, .. } => copy.schema_version() == *version,
        Check::Swapped { clock, .. } => copy.swapped() == *clock,
        Check::Definition { digest, .. } => copy.definition_digest() == *digest,
        Check::Locked { .. }
        | Check::Request { .. }
        | Check::Pipeline { .. }
        | Check::Successor { .. }
        | Check::Stamp { .. } => true,
        // These are evaluated separately, because they fail with other errors.
        Check::SchemaEpoch { .. } | Check::Unused { .. } | Check::Locks { .. } => true,
        Check::Scan { .. } | Check::Listing { .. } => false,
    }
}

impl Store {
    /// Returns the time for committing `op`. The clock is not read for an overwrite whose effect cannot depend on
    /// whether the old row has expired.
    #[inline]
    pub fn time_for(&self, copy: &TableReplica, op: &Op<'_>) -> u64 {
        let is_overwrite = matches!(
            op,
            Op::Put { when: When::Always, expiry: Expiry::Never | Expiry::At(_), over_bytes_only: false, .. }
        );
        let uses_old_row = copy.spec().kind == Kind::Bag
            || copy.is_subscribed()
            || copy.has_indexes()
            || copy.history.is_recording();
        if is_overwrite && !uses_old_row && !copy.id().is_shared() { self.recent_ms() } else { self.now_ms() }
    }

    /// Applies the commit if it affects a single in-memory row. Returns `None` otherwise.
    #[inline]
    pub(super) fn commit_on_row(
        &self,
        commit: &Commit<'_>,
        tables: &Tables,
        given: Precondition<'_>,
    ) -> Option<Result<(Applied, Appended), StoreError>> {
        if !is_on_one_row(commit) {
            return None;
        }
        let op = commit.ops.first()?;
        let copy = tables.get(&op.table).filter(|copy| !copy.is_disc_only())?;
        let at = copy.at(op.op.key()?);
        let answer = self.commit_row(copy, at, commit.time_ms, &op.op, Some(commit), given);
        Some(answer.map(|((clock, outcome), logged)| {
            (Applied { clock, outcomes: [outcome].into(), ..Applied::default() }, logged)
        }))
    }

    /// Applies an operation to an in-memory row if the checks of its commit still hold. They must refer to this row
    /// or its table.
    pub(crate) fn commit_row(
        &self,
        copy: &TableReplica,
        at: HashedKey<'_>,
        time_ms: u64,
        op: &Op<'_>,
        commit: Option<&Commit<'_>>,
        given: Precondition<'_>,
    ) -> Result<(OpResult, Appended), StoreError> {
        let checks = commit.map_or(&[][..], |commit| &commit.checks);
        let large = LargeRows::build(std::iter::once((copy.spec().kind, op)));
        let journal = self.journal();
        let (pending_entry, mut shard) = loop {
            let pending_entry =
                journal.map_or(Ok(None), |journal| journal.pending_entry_for_op(copy, time_ms, op))?;
            let shard = copy.shards[copy.shard_of(at)].write();
            // Recheck that no log entry is needed: the table may have become disk-backed in the meantime.
            if pending_entry.is_some() || journal.is_none() || copy.disc().is_none() {
                break (pending_entry, shard);
            }
        };
        if checks.is_empty() {
            // This cache miss overlaps with the one on the commit clock.
            shard.rows.rows.prefetch_bucket(at);
            copy.check_writable()?;
        } else {
            copy.check_open()?;
            let live = shard.get(at).filter(|row| !row.is_expired(time_ms));
            if let Some(broken) = checks.iter().find(|check| !still_holds(check, copy, live, time_ms)) {
                return Err(StoreError::Conflict { table: copy.id(), key: broken.key().map(Into::into) });
            }
            // A write-locked table accepts writes only from a commit that checks its schema version.
            if copy.is_write_locked() && !checks.iter().any(|check| matches!(check, Check::Schema { .. })) {
                return Err(StoreError::WriteLocked(copy.id()));
            }
            for check in checks {
                check.check_epoch(copy)?;
            }
            commit.map_or(Ok(()), |commit| self.check_local_locks(commit, copy))?;
        }
        given.check(copy, &shard, at.key)?;
        let indexes = copy.indexes_to_update();
        let mut indexes = lock_indexes(indexes.as_deref());
        if unique::has_unique(&indexes) {
            let live = shard.get(at).filter(|row| !row.is_expired(time_ms));
            unique::check_writes(copy, &indexes, std::iter::once((op, live)), &[], time_ms)?;
        }
        let reporting = copy.reporting();
        let has_history = copy.history.is_recording();
        let sequence = self.sequence(reporting != Reporting::Off || has_history);
        let mut context = self.context(time_ms);
        context.recording = has_history.then(|| self.begin_recording(commit, time_ms));
        context.large = large;
        let logged = match pending_entry {
            Some(pending_entry) => pending_entry.note_stamped(context.version, context.stamp())?,
            None => None,
        };
        if !checks.is_empty() {
            copy.record_filling(context.version);
        }
        let shard_ref = &mut shard;
        let mut guard =
            RowGuard { copy, shard: shard_ref, indexes: &mut indexes, at, context: &mut context, reporting };
        let outcome = guard.apply(op);
        self.publish(sequence, &mut context, &[copy]);
        drop(indexes);
        drop(shard);
        Ok(((context.version, outcome), logged))
    }
}
