//! The commit path for several rows, checks or tables: lock, validate, advance the clock, apply, publish,
//! unlock.

mod dry_run;
mod long;
mod row;
mod scanned;
mod swap;
mod switch;
mod unique;

use long::LongCommit;
use row::still_holds;
pub(crate) use swap::Swaps;

use std::sync::Arc;

use smallvec::SmallVec;

use crate::commit::{Applied, Check, Commit, TableOp};
use crate::copy::TableReplica;
use crate::disc_only::{DiscOnlyRows, LoadedKey};
use crate::error::StoreError;
use crate::event::{Change, Reporting, TableId};
use crate::hash_rows::HashRows;
use crate::index::Index;
use crate::journal::{Appended, PendingEntry, purpose_of};
use crate::large::LargeRows;
use crate::lock::{LockRequest, ShardLocks, lock_indexes};
use crate::op::{Op, OpError, Outcome};
use crate::precondition::Precondition;
use crate::prefetch::{KEYS_MAX, ROWS_MIN};
use crate::row::Row;
use crate::row_guard::{CommitContext, LockedIndexes, RowGuard};
use crate::rows::{HashedKey, Rows};
use crate::shard::ClearedShard;
use crate::stamp::Stamp;
use crate::store::{Store, Tables};

/// The replicas that a commit touches, sorted by table ID, which is the lock order.
type Copies<'c> = SmallVec<&'c TableReplica, 2>;

/// The location of the row for an operation or check. It is computed once, because hashing a key costs as
/// much as comparing one.
#[derive(Clone, Copy)]
struct RowLocation {
    /// The index of the replica in the commit's list.
    copy: usize,
    /// The key's hash, or 0 if there is no key.
    hash: u64,
    /// The key's shard, or 0 if there is no key.
    shard: usize,
}

/// The replicas and rows that a commit touches.
struct RowLocations<'c> {
    copies: Copies<'c>,
    checks: SmallVec<RowLocation, 4>,
    ops: SmallVec<RowLocation, 2>,
}

/// A commit's locks.
struct LockSet<'g, 'i> {
    copies: &'g [&'g TableReplica],
    shards: ShardLocks<'g>,
    /// The locked indexes of each replica, in the order of `copies`. Empty if none of the commit's tables has
    /// an index.
    indexes: Vec<LockedIndexes<'i>>,
}

impl Store {
    /// Validates a commit and applies it atomically. O(operations + rows checked).
    ///
    /// # Errors
    /// `Conflict` if the read set has changed, `NoTable`, `NoIndex`, `Loading`, `Damaged`. Nothing is applied
    /// after an error.
    pub fn commit(&self, commit: &Commit<'_>) -> Result<Applied, StoreError> {
        self.commit_logged(commit, Precondition::NONE).map(|(applied, _)| applied)
    }

    /// Like `commit`, but checks the precondition `given` for every operation, and also returns the log
    /// position to await. A precondition has a lease only in a single-operation commit.
    pub(crate) fn commit_logged(
        &self,
        commit: &Commit<'_>,
        given: Precondition<'_>,
    ) -> Result<(Applied, Appended), StoreError> {
        self.validate_and_apply(commit, given).inspect(|_| self.locks.release_after(commit))
    }

    /// Checks the explicit locks of local tables. Call it with the shards locked, so that a new holder's reads follow the commit.
    #[inline]
    fn check_local_locks(&self, commit: &Commit<'_>, any: &TableReplica) -> Result<(), StoreError> {
        if any.id().is_shared() { Ok(()) } else { self.locks.check(commit) }
    }

    #[inline]
    fn validate_and_apply(
        &self,
        commit: &Commit<'_>,
        given: Precondition<'_>,
    ) -> Result<(Applied, Appended), StoreError> {
        self.check_key_limit(commit)?;
        // Borrow the replicas: reference counting would make all commits on a table contend for one cache
        // line.
        let tables = self.tables();
        if let Some(answer) = self.commit_on_row(commit, &tables, given) {
            return answer;
        }
        let locations = RowLocations::find(commit, &tables)?;
        // Disk-only rows are read before the locks are taken, and pinned before anything is logged.
        let any_disc_only = locations.any_disc_only();
        let loaded_keys = if any_disc_only { self.load_row(commit, &locations)? } else { Vec::new() };
        let kinds = locations.ops.iter().map(|location| locations.copies[location.copy].spec().kind);
        let large = LargeRows::build(kinds.zip(commit.ops.iter().map(|op| &op.op)));
        let journal = self.journal();
        let long = LongCommit::begin(&self.counters, &locations.copies, commit.ops.len());
        let (pending_entry, shards) = loop {
            let copies = locations.ops.iter().map(|location| locations.copies[location.copy]);
            let pending_entry = journal
                .map_or(Ok(None), |journal| journal.pending_entry(commit, copies, &locations.copies))?;
            let shards = ShardLocks::take(&locations.copies, locations.needs(commit));
            if journal.is_none() || locations.writes_are_logged(commit, pending_entry.as_ref()) {
                break (pending_entry, shards);
            }
        };
        let lists = index_lists(&locations.copies);
        let indexes = lists.iter().map(|list| lock_indexes(list.as_deref())).collect();
        let mut held = LockSet { copies: &locations.copies, shards, indexes };
        held.check_open(commit, &locations)?;
        held.pin(&loaded_keys)?;
        held.check_reads(commit, &locations)?;
        locations.copies.first().map_or(Ok(()), |any| self.check_local_locks(commit, any))?;
        held.check_write_locks(commit, &locations.ops)?;
        held.check_prepared(commit, &locations, given)?;
        held.check_unique(commit, &locations.ops)?;
        held.prepare_swaps(commit, &locations, self.clock())?;
        if commit.with_before {
            self.announce_snapshot();
        }
        if commit.ops.iter().all(|op| op.op.is_read()) {
            return Ok((self.apply_reads(commit, &locations, &held), None));
        }
        let subscribed = locations.copies.iter().any(|copy| copy.is_subscribed());
        let has_history = locations.copies.iter().any(|copy| copy.history.is_recording());
        let sequence = self.sequence(subscribed || has_history);
        let mut context = self.context(commit.time_ms);
        context.recording = has_history.then(|| self.begin_recording(Some(commit), commit.time_ms));
        context.report_all = commit.with_before;
        context.large = large;
        let logged =
            match pending_entry.map(|entry| entry.note_stamped(context.version, context.stamp())).transpose()
            {
                Ok(logged) => logged.flatten(),
                Err(error) => {
                    if commit.with_before {
                        // Open and close the snapshot that `announce_snapshot` registered. Otherwise it would stay
                        // in the "opening" state forever.
                        drop(self.before(context.version, Vec::new()));
                    }
                    return Err(error);
                }
            };
        locations.copies.iter().for_each(|copy| copy.record_filling(context.version));
        let (mut cleared, mut changes, mut outcomes) = (Vec::new(), Vec::new(), SmallVec::new());
        for (place, (op, location)) in commit.ops.iter().zip(&locations.ops).enumerate() {
            held.prefetch(&locations.ops, place);
            let previous = outcomes.last().filter(|_| commit.ops[place - 1].table == op.table);
            context.follow(&op.op, previous);
            outcomes.push(held.apply(op, *location, &mut context, &mut cleared));
            if commit.with_before {
                let known = changes.len();
                changes.extend(context.changes[known..].iter().map(|change| (place, change.clone())));
            }
        }
        let before = commit.with_before.then(|| Box::new(self.before(context.version - 1, changes)));
        if !subscribed {
            context.changes.clear();
        }
        self.publish(sequence, &mut context, &locations.copies);
        held.release(&loaded_keys);
        drop((held, long));
        if any_disc_only {
            self.flush_if_over_threshold();
        }
        // All locks are released. Large rows that the commit replaced are freed when this function returns.
        ClearedShard::free(cleared);
        Ok((Applied { clock: context.version, outcomes, before, stamp: Stamp::NONE }, logged))
    }

    /// Applies a commit that writes nothing.
    fn apply_reads(
        &self,
        commit: &Commit<'_>,
        locations: &RowLocations<'_>,
        held: &LockSet<'_, '_>,
    ) -> Applied {
        let reads = commit.ops.iter().zip(&locations.ops);
        let outcomes = reads.map(|(op, location)| Ok(held.read(op, *location, commit.time_ms))).collect();
        let clock = self.clock();
        let before = commit.with_before.then(|| Box::new(self.before(clock, Vec::new())));
        Applied { clock, outcomes, before, stamp: Stamp::NONE }
    }

    /// Reads the commit's disk-only rows and waits for write buffer space for its changes.
    fn load_row<'k>(
        &self,
        commit: &'k Commit<'_>,
        locations: &RowLocations<'_>,
    ) -> Result<Vec<LoadedKey<'k>>, StoreError> {
        let mut loaded_keys = Vec::new();
        let mut look = |copy: usize, key: &'k [u8]| -> Result<(), StoreError> {
            let of = locations.copies[copy];
            if of.is_disc_only() && (of.is_open() || self.is_disc_only()) {
                loaded_keys.push(LoadedKey { copy, key, found_row: of.load_row(key)? });
            }
            Ok(())
        };
        for (check, location) in commit.checks.iter().zip(&locations.checks) {
            if let Some(key) = check.key() {
                look(location.copy, key)?;
            }
        }
        for (op, location) in commit.ops.iter().zip(&locations.ops) {
            if locations.copies[location.copy].is_disc_only() {
                locations.copies[location.copy].check_keys(&op.op)?;
            }
            if let Some(key) = op.op.key() {
                look(location.copy, key)?;
            }
        }
        self.wait_for_buffer_space(purpose_of(commit.ops.iter().map(|op| &op.op)))?;
        Ok(loaded_keys)
    }
}

/// Returns each replica's indexes, to be locked after the shards. Empty if no replica has an index.
fn index_lists(copies: &[&TableReplica]) -> Vec<Option<Arc<Vec<Arc<Index>>>>> {
    if copies.iter().all(|copy| !copy.has_indexes()) {
        return Vec::new();
    }
    copies.iter().map(|copy| copy.indexes_to_update()).collect()
}

impl<'c> RowLocations<'c> {
    fn find(commit: &Commit<'_>, tables: &'c Tables) -> Result<Self, StoreError> {
        let copies = copies_of(commit, tables)?;
        let location = |table: TableId, key: Option<&[u8]>| {
            let copy = copies
                .iter()
                .position(|copy| copy.id() == table)
                .expect("the commit's tables were all resolved");
            let Some(key) = key else { return RowLocation { copy, hash: 0, shard: 0 } };
            let at = copies[copy].at(key);
            RowLocation { copy, hash: at.hash, shard: copies[copy].shard_of(at) }
        };
        let mut checks: SmallVec<RowLocation, 4> = SmallVec::with_capacity(commit.checks.len());
        for check in &commit.checks {
            checks.push(location(check.table(), check.key()));
        }
        let mut ops = SmallVec::with_capacity(commit.ops.len());
        // The written key is usually the one that was just read, so reuse its location.
        let read = commit.checks.last().zip(checks.last()).filter(|(check, _)| check.key().is_some());
        for op in &commit.ops {
            let key = op.op.key();
            let known = read.filter(|(check, _)| check.table() == op.table && check.key() == key);
            ops.push(known.map_or_else(|| location(op.table, key), |(_, known)| *known));
        }
        Ok(Self { copies, checks, ops })
    }

    /// Whether the commit touches a disk-only table.
    fn any_disc_only(&self) -> bool {
        self.copies.iter().any(|copy| copy.is_disc_only())
    }

    /// Whether the prepared log entry covers every write that must be logged. This is checked under the locks,
    /// because a table may have become disk-backed since the entry was encoded.
    fn writes_are_logged(&self, commit: &Commit<'_>, pending_entry: Option<&PendingEntry<'_>>) -> bool {
        let writes = commit.ops.iter().zip(&self.ops).filter(|(op, _)| !op.op.is_read());
        let swapped = self.swaps(commit).map(|(_, other)| other);
        writes.map(|(_, location)| location.copy).chain(swapped).all(|place| {
            let copy = self.copies[place];
            copy.disc().is_none() || pending_entry.is_some_and(|pending_entry| pending_entry.is_of(copy))
        })
    }

    /// The shards that the commit reads and writes.
    fn needs(&self, commit: &Commit<'_>) -> SmallVec<LockRequest, 4> {
        let mut needs: SmallVec<LockRequest, 4> = SmallVec::new();
        let mut add = |location: &RowLocation, has_key: bool, write: bool| {
            let RowLocation { copy, shard, .. } = *location;
            // Disk-only rows are pinned even for reads, which needs the write lock.
            let write = write || self.copies[copy].is_disc_only();
            if !has_key {
                let all = 0..self.copies[copy].shard_count();
                needs.extend(all.map(|shard| LockRequest { copy, shard, write }));
            } else if let Some(last) =
                needs.last_mut().filter(|last| (last.copy, last.shard) == (copy, shard))
            {
                last.write |= write;
            } else {
                needs.push(LockRequest { copy, shard, write });
            }
        };
        for (op, location) in commit.ops.iter().zip(&self.ops) {
            add(location, op.op.key().is_some(), !op.op.is_read());
        }
        for (_, copy) in self.swaps(commit) {
            add(&RowLocation { copy, hash: 0, shard: 0 }, false, true);
        }
        for (check, location) in commit.checks.iter().zip(&self.checks) {
            match check {
                Check::Key { .. } => add(location, true, false),
                // An index scan needs only the index lock, because writers hold both the shard and index
                // locks.
                Check::Scan { index: None, .. } | Check::Listing { .. } => add(location, false, false),
                Check::Scan { .. }
                | Check::Schema { .. }
                | Check::Swapped { .. }
                | Check::Definition { .. }
                | Check::Locked { .. }
                | Check::Locks { .. }
                | Check::Stamp { .. }
                | Check::Request { .. }
                | Check::Pipeline { .. }
                | Check::Successor { .. }
                | Check::Unused { .. }
                | Check::SchemaEpoch { .. } => {}
            }
        }
        needs
    }
}

fn copies_of<'c>(commit: &Commit<'_>, tables: &'c Tables) -> Result<Copies<'c>, StoreError> {
    let mut copies: Copies<'c> = SmallVec::new();
    let swapped = commit.ops.iter().filter_map(|op| op.op.other_table());
    let ids = commit.ops.iter().map(|op| op.table).chain(commit.checks.iter().map(Check::table));
    for id in ids.chain(swapped) {
        // Search from the end: a commit usually touches one table, or names each table several times in a row.
        if copies.iter().rev().any(|copy| copy.id() == id) {
            continue;
        }
        copies.push(tables.get(&id).map(|copy| &**copy).ok_or(StoreError::NoTable(id))?);
    }
    copies.sort_unstable_by_key(|copy| copy.id());
    Ok(copies)
}

impl LockSet<'_, '_> {
    /// Rejects checks and reads on a replica that is loading or damaged. A damaged replica can still be
    /// cleared.
    fn check_open(&self, commit: &Commit<'_>, locations: &RowLocations<'_>) -> Result<(), StoreError> {
        for (place, copy) in self.copies.iter().enumerate() {
            let Err(refusal) = copy.check_open() else { continue };
            let mut ops =
                commit.ops.iter().zip(&locations.ops).filter(|(_, location)| location.copy == place);
            let mut checks =
                commit.checks.iter().zip(&locations.checks).filter(|(_, location)| location.copy == place);
            let is_cleared = ops.all(|(op, _)| matches!(op.op, Op::Clear))
                && checks.all(|(check, _)| {
                    matches!(
                        check,
                        Check::Schema { .. }
                            | Check::SchemaEpoch { .. }
                            | Check::Locks { .. }
                            | Check::Stamp { .. }
                    )
                });
            if copy.is_loading() || !is_cleared {
                return Err(refusal);
            }
        }
        Ok(())
    }

    /// Pins the disk-only rows that the commit reads or changes in memory, so that accessing them cannot fail
    /// later.
    fn pin(&mut self, loaded_keys: &[LoadedKey<'_>]) -> Result<(), StoreError> {
        self.release(loaded_keys);
        for LoadedKey { copy, key, found_row } in loaded_keys {
            let brought = self.disc_only_shard(*copy).map(|rows| rows.pin(key, found_row));
            if let Some(Err(cause)) = brought {
                return Err(self.copies[*copy].read_failed(&cause));
            }
        }
        Ok(())
    }

    fn release(&mut self, loaded_keys: &[LoadedKey<'_>]) {
        for loaded in loaded_keys {
            if let Some(rows) = self.disc_only_shard(loaded.copy) {
                rows.release();
            }
        }
    }

    fn disc_only_shard(&mut self, copy: usize) -> Option<&mut DiscOnlyRows> {
        match &mut self.shards.get_mut(copy, 0)?.rows.rows {
            Rows::DiscOnly(rows) => Some(rows),
            _ => None,
        }
    }

    /// Rejects writes to a write-locked table, unless the commit includes a schema version check for that
    /// table.
    fn check_write_locks(&self, commit: &Commit<'_>, locations: &[RowLocation]) -> Result<(), StoreError> {
        if self.copies.iter().all(|copy| !copy.is_write_locked()) {
            return Ok(());
        }
        let knows = |table| {
            commit.checks.iter().any(|check| matches!(check, Check::Schema { .. }) && check.table() == table)
        };
        let writes = commit.ops.iter().zip(locations).filter(|(op, _)| !op.op.is_read());
        let mut sealed = writes.filter(|(_, location)| self.copies[location.copy].is_write_locked());
        sealed
            .find(|(op, _)| !knows(op.table))
            .map_or(Ok(()), |(op, _)| Err(StoreError::WriteLocked(op.table)))
    }

    /// Rejects writes prepared under an outdated schema, and cache fills whose lease is no longer valid.
    fn check_prepared(
        &self,
        commit: &Commit<'_>,
        locations: &RowLocations<'_>,
        given: Precondition<'_>,
    ) -> Result<(), StoreError> {
        for (check, location) in commit.checks.iter().zip(&locations.checks) {
            check.check_epoch(self.copies[location.copy])?;
        }
        for (op, location) in commit.ops.iter().zip(&locations.ops) {
            let copy = self.copies[location.copy];
            match op.op.key().zip(self.shards.get(location.copy, location.shard)) {
                Some((key, shard)) => given.check(copy, shard, key)?,
                None => copy.check_epoch(given.schema_epoch)?,
            }
        }
        Ok(())
    }

    fn check_reads(&self, commit: &Commit<'_>, locations: &RowLocations<'_>) -> Result<(), StoreError> {
        let mut checks = commit.checks.iter().zip(&locations.checks);
        checks.try_for_each(|(check, location)| self.validate(check, *location, commit.time_ms))
    }

    fn validate(&self, check: &Check<'_>, location: RowLocation, now_ms: u64) -> Result<(), StoreError> {
        let table = check.table();
        let place = location.copy;
        let conflict = |key: Option<&[u8]>| StoreError::Conflict { table, key: key.map(Into::into) };
        match check {
            Check::Scan { index, from, to, seen, .. } => {
                let now = match index {
                    Some(index) => self.index_scan(place, index, from, to, now_ms)?,
                    None => self.row_scan(place, from, to, now_ms, seen.len())?,
                };
                if scanned::same(now, seen) { Ok(()) } else { Err(conflict(None)) }
            }
            Check::Listing { clock, .. } => {
                let numbers = 0..self.copies[place].shard_count();
                let mut shards = numbers.filter_map(|number| self.shards.get(place, number));
                let holds = shards.all(|shard| shard.rows.last_key_change <= *clock);
                if holds { Ok(()) } else { Err(conflict(None)) }
            }
            _ => {
                let live = check.key().and_then(|key| self.live(location, key, now_ms));
                let holds = still_holds(check, self.copies[place], live, now_ms);
                if holds { Ok(()) } else { Err(conflict(check.key())) }
            }
        }
    }

    fn live(&self, location: RowLocation, key: &[u8], now_ms: u64) -> Option<&Row> {
        let shard = self.shards.get(location.copy, location.shard)?;
        shard.get(HashedKey { hash: location.hash, key }).filter(|row| !row.is_expired(now_ms))
    }

    fn read(&self, op: &TableOp<'_>, location: RowLocation, now_ms: u64) -> Outcome {
        match op.op.key() {
            Some(key) => {
                let row = self.live(location, key, now_ms);
                row.iter().for_each(|row| self.copies[location.copy].record_access(row));
                Outcome::Row(row.and_then(|row| row.clone().live_at(now_ms)))
            }
            None => Outcome::Int(self.count(location.copy)),
        }
    }

    /// Overlaps the cache misses of the next operations, if a group of them begins at `place`.
    #[inline]
    fn prefetch(&self, ops: &[RowLocation], place: usize) {
        let shard = |at: &RowLocation| self.shards.get(at.copy, at.shard);
        let is_large = |at: &RowLocation| {
            shard(at).is_some_and(|shard| shard.len() * self.copies[at.copy].shard_count() >= ROWS_MIN)
        };
        if place.is_multiple_of(KEYS_MAX)
            && let next @ [first, _, _, ..] = &ops[place..]
            && is_large(first)
        {
            for address in [HashRows::chunk_address, HashRows::row_address] {
                for at in next.iter().take(KEYS_MAX) {
                    shard(at).inspect(|shard| shard.rows.rows.prefetch_at(at.hash, address));
                }
            }
        }
    }

    /// Counts the rows of a replica whose shards are all locked.
    fn count(&self, place: usize) -> i64 {
        let shards = 0..self.copies[place].shard_count();
        shards.filter_map(|shard| self.shards.get(place, shard)).map(|shard| shard.len() as i64).sum()
    }

    fn apply(
        &mut self,
        op: &TableOp<'_>,
        location: RowLocation,
        context: &mut CommitContext,
        cleared: &mut Vec<ClearedShard>,
    ) -> Result<Outcome, OpError> {
        let copy = self.copies[location.copy];
        let Some(key) = op.op.key() else {
            if op.op.is_read() {
                return Ok(self.read(op, location, context.now_ms));
            }
            if let Op::Swap { with } = op.op {
                return Ok(self.swap_rows(location.copy, with, context));
            }
            return Ok(self.clear(location.copy, context, cleared));
        };
        let at = HashedKey { hash: location.hash, key };
        let reporting =
            if context.report_all { copy.reporting().union(Reporting::Rows) } else { copy.reporting() };
        let indexes = self.indexes.get_mut(location.copy).map(|all| &mut **all).unwrap_or_default();
        match self.shards.get_mut(location.copy, location.shard) {
            Some(shard) => RowGuard { copy, shard, indexes, at, context, reporting }.apply(&op.op),
            // The shard is only read-locked, so the operation is a read.
            None => Ok(self.read(op, location, context.now_ms)),
        }
    }

    fn clear(
        &mut self,
        place: usize,
        context: &mut CommitContext,
        cleared: &mut Vec<ClearedShard>,
    ) -> Outcome {
        let copy = self.copies[place];
        if let Some(recording) = &mut context.recording {
            let shards = (0..copy.shard_count()).filter_map(|number| self.shards.get(place, number));
            recording.clear(copy, &Vec::from_iter(shards));
        }
        let mut count = 0;
        for number in 0..copy.shard_count() {
            if let Some(shard) = self.shards.get_mut(place, number) {
                count += shard.len() as i64;
                copy.count(-(shard.len() as i64), -(shard.bytes() as i64));
                cleared.push(shard.clear(context.keeping, context.version));
            }
        }
        for (_, entries) in self.indexes.get_mut(place).into_iter().flatten() {
            let rows = entries.clear(context.keeping, context.version, 0);
            cleared.push(ClearedShard::of_index(rows));
        }
        copy.clear_damage();
        copy.arrivals.notify_all_keys();
        if context.report_all || copy.is_subscribed() {
            context.changes.push(Change::Cleared { table: copy.id() });
        }
        Outcome::Int(count)
    }
}
