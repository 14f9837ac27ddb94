//! An operation's view of one locked row. Every row change goes through this module, which keeps indexes,
//! before-images, expiry, eviction, counters, history and events consistent with the rows.

use parking_lot::RwLockWriteGuard;
use smallvec::SmallVec;

use crate::apply::apply;
use crate::collection::Collection;
use crate::copy::TableReplica;
use crate::event::{Cause, Change, FieldChange, Reporting};
use crate::history::Recording;
use crate::index::{self, Index};
use crate::key_event::KeyEvents;
use crate::key_event::naming::{self, Outline, Write};
use crate::kind::Kind;
use crate::large::{self, LargeRows};
use crate::op::{Op, OpError, Outcome};
use crate::row::{IfShared, Row, StringEdit};
use crate::row_slot::RowSlot;
use crate::rows::HashedKey;
use crate::shard::Shard;
use crate::snapshot::VersionRetention;
use crate::stamp::Stamp;
use crate::versioned::Versioned;

/// An index with its lock held.
pub(crate) type LockedIndex<'g> = (&'g Index, RwLockWriteGuard<'g, Versioned>);
/// All indexes of a table, locked.
pub(crate) type LockedIndexes<'g> = SmallVec<LockedIndex<'g>, 2>;

/// State shared by all operations of one commit.
pub(crate) struct CommitContext {
    /// The commit's clock; the version of the rows it writes.
    pub(crate) version: u64,
    pub(crate) now_ms: u64,
    /// Which before-images to keep, if a snapshot is open.
    pub(crate) keeping: Option<VersionRetention>,
    /// Collects the changes to watched tables.
    pub(crate) changes: Vec<Change>,
    /// Report the changes of all tables, watched or not.
    pub(crate) report_all: bool,
    /// The number of swaps that the commit has made so far.
    pub(crate) swaps: u32,
    /// Values too large to be copied or freed under the locks.
    pub(crate) large: Option<Box<LargeRows>>,
    /// Before an [`Op::Reinsert`], the result of the deletion that precedes it.
    pub(crate) removed: Option<Option<Row>>,
    /// Present if a table of the commit has history.
    pub(crate) recording: Option<Box<Recording>>,
}

impl CommitContext {
    pub(crate) fn new(version: u64, now_ms: u64, keeping: Option<VersionRetention>) -> Self {
        let (changes, report_all, swaps, large, removed, recording) = Default::default();
        Self { version, now_ms, keeping, changes, report_all, swaps, large, removed, recording }
    }

    #[inline]
    pub(crate) fn stamp(&self) -> Stamp {
        self.recording.as_ref().map_or(Stamp::NONE, |recording| recording.stamp)
    }

    /// Prepares for an operation. `previous` is the outcome of the one directly before it, if that was on the same table.
    #[inline]
    pub(crate) fn follow(&mut self, op: &Op<'_>, previous: Option<&Result<Outcome, OpError>>) {
        if let (Op::Reinsert { .. }, Some(Ok(Outcome::Removed(row)))) = (op.unnamed(), previous) {
            self.removed = Some(row.clone());
        }
    }

    /// Whether an open snapshot may see a row of this version.
    fn is_seen(&self, version: u64) -> bool {
        self.keeping.is_some_and(|keeping| keeping.wants(version))
    }
}

/// The slot of one key, locked for writing.
pub(crate) struct RowGuard<'c, 'g> {
    pub(crate) copy: &'c TableReplica,
    pub(crate) shard: &'c mut Shard,
    pub(crate) indexes: &'c mut [LockedIndex<'g>],
    pub(crate) at: HashedKey<'c>,
    pub(crate) context: &'c mut CommitContext,
    pub(crate) reporting: Reporting,
}

impl RowSlot for RowGuard<'_, '_> {
    fn key(&self) -> &[u8] {
        self.at.key
    }

    fn kind(&self) -> Kind {
        self.copy.spec().kind
    }

    fn version(&self) -> u64 {
        self.context.version
    }

    fn now_ms(&self) -> u64 {
        self.context.now_ms
    }

    fn reports_rows(&self) -> bool {
        self.reporting.has_rows()
    }

    fn record_access(&self, row: &Row) {
        self.copy.record_access(row);
    }

    fn begin_write(&mut self, op: &Op<'_>) {
        self.shard.leases.end(self.at.key, op);
        self.shard.trackers.record(self.at.key);
    }

    fn wake(&self) {
        self.copy.arrivals.notify_key(self.at.key);
    }

    fn expire(&mut self) -> bool {
        if self.shard.expiring() > 0
            && let Some(row) = self.shard.get(self.at)
        {
            if !row.is_expired(self.context.now_ms) {
                return row.count_expired_fields(self.context.now_ms) > 0;
            }
            let expired = self.remove(Cause::Expired);
            self.free(expired);
        }
        false
    }

    /// Whether a write can skip reading the old row: the table is not a bag and has no indexes or
    /// subscribers.
    fn is_plain_set(&self) -> bool {
        self.copy.spec().kind != Kind::Bag && self.reporting == Reporting::Off && self.indexes.is_empty()
    }

    fn row(&self) -> Option<&Row> {
        self.shard.get(self.at)
    }

    /// Returns the row if its bytes may be modified in place: no index or subscriber depends on it, no open
    /// snapshot can see it, and it has no expiry.
    fn row_in_place(&mut self) -> Option<&mut Row> {
        if self.kind() == Kind::Bag || self.needs_rows() {
            return None;
        }
        let seen_up_to = self.context.keeping.map_or(0, |keeping| keeping.seen_up_to);
        let row = self.shard.rows.rows.get_mut(self.at)?;
        (row.version() > seen_up_to && row.expires_at().is_none()).then_some(row)
    }

    /// Writes a byte value, in place if possible. That avoids allocating a row and touching a cold cache
    /// line.
    fn put_bytes(&mut self, body: &[u8], expires_at: Option<u64>) {
        let version = self.context.version;
        if let Some(row) = large::built(&mut self.context.large, version, expires_at, self.at.key, body) {
            let old = self.put(row);
            return self.free(old);
        }
        let copy = self.copy;
        let in_place = if expires_at.is_none() { self.row_in_place() } else { None };
        if let Some(row) = in_place
            && row.overwrite(version, body)
        {
            // Every replica applies the write, so it needs no read hint.
            if copy.is_bounded() {
                row.record_read();
            }
        } else {
            let old = self.put(Row::bytes(version, expires_at, self.at.key, body));
            self.free(old);
        }
    }

    fn replace_bytes(&mut self, body: &[u8], expires_at: Option<u64>) -> Option<Row> {
        let (version, key) = (self.context.version, self.at.key);
        let built = large::built(&mut self.context.large, version, expires_at, key, body);
        self.put(built.unwrap_or_else(|| Row::bytes(version, expires_at, key, body)))
    }

    /// Frees a replaced row. A large row is freed after the locks are released.
    fn free(&mut self, old: Option<Row>) {
        if let Some(old) = old {
            large::free(&mut self.context.large, old);
        }
    }

    fn put(&mut self, row: Row) -> Option<Row> {
        let watched = self.needs_rows().then(|| row.clone());
        let before = self.shard.bytes();
        let can_expire = row.can_expire();
        let old = self.shard.put(self.at, row, self.context.keeping);
        // Either row may have expired already.
        self.record_key_change(can_expire || old.as_ref().is_none_or(Row::can_expire));
        self.count(i64::from(old.is_none()), before);
        self.wake_consumers(old.as_ref());
        if let Some(new) = watched {
            self.reindex(old.as_ref(), Some(&new));
            self.report(Cause::Write, old.as_ref(), Some(new));
        }
        old
    }

    fn remove(&mut self, cause: Cause) -> Option<Row> {
        let before = self.shard.bytes();
        let old = self.shard.remove(self.at, self.context.keeping, self.context.version)?;
        self.record_key_change(!old.is_expired(self.context.now_ms));
        self.count(-1, before);
        self.wake_consumers(Some(&old));
        self.reindex(Some(&old), None);
        self.report(cause, Some(&old), None);
        Some(old)
    }

    fn change_collection<R>(
        &mut self,
        empty: impl FnOnce() -> Collection,
        change: impl FnOnce(&mut Collection) -> R,
        fields: impl FnOnce() -> Vec<FieldChange>,
    ) -> R {
        let mut is_hash = false;
        let result = self.edit_collection(empty, |value| {
            is_hash = matches!(value, Collection::Hash(_));
            change(value)
        });
        if is_hash && self.reports_rows() {
            self.report_fields(fields());
        }
        result
    }

    fn change_string(&mut self, len: usize, mut change: impl FnMut(&mut StringEdit<'_>)) {
        let name = (self.context.version, self.at.key);
        let in_place = self.row_in_place().filter(|row| row.body_len() >= len);
        if in_place.is_some_and(|row| row.alter(name.0, |bytes| change(&mut StringEdit::of(bytes)))) {
            return;
        }
        let can_edit =
            |row: &Row| row.editable_len(IfShared::Copy) > 0 && !self.context.is_seen(row.version());
        if self.needs_rows() || !self.row().is_some_and(can_edit) {
            let old =
                self.put(Row::with_changed_string(self.row().cloned(), name, len, IfShared::Copy, change));
            return self.free(old);
        }
        let before = self.shard.bytes();
        let new = Row::with_changed_string(self.shard.take(self.at), name, len, IfShared::Copy, change);
        self.shard.put(self.at, new, self.context.keeping);
        self.count(0, before);
    }

    fn removed_row(&mut self, _: Option<&Row>) -> Result<Option<Row>, OpError> {
        self.context.removed.take().ok_or(OpError::Missing)
    }

    fn change_in_place<R, F>(
        &mut self,
        is_wanted: impl FnOnce(&Collection) -> bool,
        change: F,
    ) -> Result<R, F>
    where
        F: FnOnce(&mut Collection) -> R,
    {
        self.edit_in_place(is_wanted, change)
    }
}

impl RowGuard<'_, '_> {
    /// Applies an operation, and records its change if the table has history.
    #[inline]
    pub(crate) fn apply(&mut self, op: &Op<'_>) -> Result<Outcome, OpError> {
        if self.context.recording.is_some() { self.apply_recorded(op) } else { self.apply_reported(op) }
    }

    #[inline(never)]
    fn apply_recorded(&mut self, op: &Op<'_>) -> Result<Outcome, OpError> {
        if op.is_read() || !self.copy.history.is_recording() {
            return self.apply_reported(op);
        }
        let old = self.row().map(Row::preserved);
        let outcome = self.apply_reported(op);
        let new = self.row().cloned();
        let cause = match (&old, &new, op.unnamed()) {
            (_, Some(new), _) => (new.version() == self.context.version).then_some(Cause::Write),
            (None, None, _) => None,
            (Some(old), None, _) if old.is_expired(self.context.now_ms) => Some(Cause::Expired),
            (Some(_), None, Op::Delete { cause, .. }) => Some(*cause),
            (Some(_), None, _) => Some(Cause::Delete),
        };
        if let Some((recording, cause)) = self.context.recording.as_mut().zip(cause) {
            recording.push(self.copy.id(), cause, old, new);
        }
        outcome
    }

    /// Applies an operation, and reports its events if the table has subscribers of keys.
    #[inline]
    fn apply_reported(&mut self, op: &Op<'_>) -> Result<Outcome, OpError> {
        if self.reporting.has_keys() && !op.is_read() { self.apply_with_events(op) } else { apply(self, op) }
    }

    #[cold]
    fn apply_with_events(&mut self, op: &Op<'_>) -> Result<Outcome, OpError> {
        let now_ms = self.context.now_ms;
        // Every write first removes an expired row, even if it then fails.
        let expired =
            self.row().filter(|row| row.is_expired(now_ms)).map(|row| naming::of_expired(row, now_ms));
        let before = Outline::of(self.row().filter(|_| expired.is_none()), op, now_ms);
        self.report_key(expired);
        let outcome = apply(self, op);
        let row = self.row();
        let after = Outline::of(row, op, now_ms);
        let events = match &outcome {
            Ok(outcome) => Write { op, outcome, before, after, row }.events(),
            Err(_) => naming::of_failure(&before, &after),
        };
        self.report_key(events);
        outcome
    }

    /// Whether an index or a subscriber needs the row before and after each change.
    #[inline]
    fn needs_rows(&self) -> bool {
        self.reports_rows() || !self.indexes.is_empty()
    }

    /// Modifies the row's collection, and reports the change if subscribers need it as whole rows.
    fn edit_collection<R>(
        &mut self,
        empty: impl FnOnce() -> Collection,
        change: impl FnOnce(&mut Collection) -> R,
    ) -> R {
        let reports_rows = self.reports_rows();
        let change = match self.edit_in_place(|_| true, change) {
            Ok(result) => return result,
            Err(change) => change,
        };
        let needs_old = self.row().is_some_and(|row| {
            let is_hash = || matches!(row.as_collection().as_deref(), Some(Collection::Hash(_)));
            // A packed collection is copied in any case.
            row.is_packed()
                || self.context.is_seen(row.version())
                || !self.indexes.is_empty()
                || reports_rows && !is_hash()
        });
        let before = self.shard.bytes();
        let old = if needs_old { self.row().cloned() } else { self.shard.take(self.at) };
        let existed = old.is_some();
        let kept = needs_old.then(|| old.clone()).flatten();
        let change = |value: &mut Collection| (change(value), matches!(value, Collection::Hash(_)));
        let ((result, is_hash), new) =
            Row::with_changed_collection(old, (self.context.version, self.at.key), empty, change);
        match &new {
            Some(row) => drop(self.shard.put(self.at, row.clone(), self.context.keeping)),
            None => drop(self.shard.remove(self.at, self.context.keeping, self.context.version)),
        }
        self.record_key_change(new.is_some() != existed);
        self.count(i64::from(new.is_some()) - i64::from(existed), before);
        self.reindex(kept.as_ref(), new.as_ref());
        if reports_rows && !is_hash {
            self.report(if new.is_some() { Cause::Write } else { Cause::Delete }, kept.as_ref(), new);
        }
        result
    }

    /// Modifies the row's collection in place if `is_wanted` accepts it, no index or subscriber depends on
    /// it, and it is not shared. This avoids building a new row for each field change.
    fn edit_in_place<R, F>(&mut self, is_wanted: impl FnOnce(&Collection) -> bool, change: F) -> Result<R, F>
    where
        F: FnOnce(&mut Collection) -> R,
    {
        if self.needs_rows() {
            return Err(change);
        }
        let before = self.shard.bytes();
        let (keeping, version) = (self.context.keeping, self.context.version);
        let seen_up_to = keeping.map_or(0, |keeping| keeping.seen_up_to);
        let (result, is_empty) =
            self.shard.change_collection(self.at, seen_up_to, version, is_wanted, change)?;
        if is_empty {
            self.shard.remove(self.at, keeping, version);
        }
        self.record_key_change(is_empty);
        self.count(-i64::from(is_empty), before);
        Ok(result)
    }

    /// Wakes the blocked consumers of a stream that was removed or replaced, because their groups are gone.
    #[inline]
    fn wake_consumers(&self, old: Option<&Row>) {
        if old.and_then(Row::unpacked).is_some_and(|old| matches!(**old, Collection::Stream(_))) {
            self.wake();
        }
    }

    #[inline]
    fn record_key_change(&mut self, has_changed: bool) {
        if has_changed {
            self.shard.rows.last_key_change = self.context.version;
        }
    }

    fn count(&self, entries: i64, bytes_before: usize) {
        self.copy.count(entries, self.shard.bytes() as i64 - bytes_before as i64);
    }

    fn reindex(&mut self, old: Option<&Row>, new: Option<&Row>) {
        let (keeping, version) = (self.context.keeping, self.context.version);
        for (index, entries) in self.indexes.iter_mut() {
            index::replace(index, entries, old, new, keeping, version);
        }
    }

    fn report(&mut self, cause: Cause, old: Option<&Row>, new: Option<Row>) {
        if self.reports_rows() {
            let table = self.copy.id();
            self.context.changes.push(Change::Row { table, cause, old: old.cloned(), new });
        }
    }

    fn report_fields(&mut self, fields: Vec<FieldChange>) {
        // A change to expiry times alone is not reported.
        if fields.is_empty() {
            return;
        }
        self.context.changes.push(Change::Fields { table: self.copy.id(), key: self.at.key.into(), fields });
    }

    fn report_key(&mut self, events: Option<KeyEvents>) {
        if let Some(events) = events {
            self.context.changes.push(Change::Key { table: self.copy.id(), key: self.at.key.into(), events });
        }
    }
}
