//! One shard of a replica: a subset of its rows under one lock, with their expiry queue and eviction policy.

use mnemon_disc::DiscError;

use crate::change_tracker::Trackers;
use crate::collection::{Bag, Collection};
use crate::disc_only::DiscOnlyRows;
use crate::eviction::{Lengths, Policy, Probe, Queue, Search, Verdict};
use crate::expiry::ExpiryQueue;
use crate::freeing;
use crate::lease::Leases;
use crate::retired_rows::Drain;
use crate::row::Row;
use crate::rows::{HashedKey, Rows};
use crate::snapshot::VersionRetention;
use crate::versioned::Versioned;

/// A subset of a replica's rows.
pub(crate) struct Shard {
    pub(crate) rows: Versioned,
    expiry: ExpiryQueue,
    policy: Option<Policy>,
    /// The number of victims that have not been removed or kept yet. Every removal decrements it, so that a
    /// victim whose removal was lost is not counted forever. It may therefore be too low.
    pending_victims: usize,
    pub(crate) leases: Leases,
    pub(crate) trackers: Trackers,
    /// Bytes of the rows, as [`Row::memory`] counts them.
    bytes: usize,
    /// The records in the rows of a bag. Meaningless for disk-only rows.
    bag_records: usize,
}

fn bag_records(row: &Row) -> usize {
    row.as_bag().map_or(0, Bag::len)
}

/// Rows that were cleared, to be freed without a lock held.
pub(crate) struct ClearedShard {
    rows: Vec<Rows>,
    #[allow(dead_code, reason = "held only to be dropped later")]
    expiry: ExpiryQueue,
    bytes: usize,
}

impl ClearedShard {
    /// Frees the rows that a commit has cleared, in the background if there are many.
    pub(crate) fn free(cleared: Vec<Self>) {
        let rows = cleared.iter().flat_map(|shard| &shard.rows).map(Rows::len).sum();
        if freeing::is_large(rows) {
            let bytes = cleared.iter().map(|shard| shard.bytes).sum();
            freeing::free(cleared, bytes);
        }
    }

    pub(crate) fn of_index(rows: Vec<Rows>) -> Self {
        Self { rows, expiry: ExpiryQueue::default(), bytes: 0 }
    }
}

impl Shard {
    pub(crate) fn new(rows: Rows, policy: Option<Policy>) -> Self {
        let (expiry, leases, trackers) = Default::default();
        Self {
            rows: Versioned::new(rows),
            expiry,
            policy,
            pending_victims: 0,
            leases,
            trackers,
            bytes: 0,
            bag_records: 0,
        }
    }

    /// Creates the single shard of a disk-only table from its rows, expiry queue and size.
    pub(crate) fn disc_table(rows: DiscOnlyRows, expiry: DiscOnlyRows, bytes: usize) -> Self {
        let rows = Versioned::new(Rows::DiscOnly(Box::new(rows)));
        let expiry = ExpiryQueue::DiscOnly(Box::new(expiry));
        let (leases, trackers) = Default::default();
        Self { rows, expiry, policy: None, pending_victims: 0, leases, trackers, bytes, bag_records: 0 }
    }

    /// Returns the row map and the expiry map of a disk-only shard.
    pub(crate) fn disc_only_mut(&mut self) -> Option<(&mut DiscOnlyRows, &mut DiscOnlyRows)> {
        match (&mut self.rows.rows, &mut self.expiry) {
            (Rows::DiscOnly(rows), ExpiryQueue::DiscOnly(expiry)) => Some((rows, expiry)),
            _ => None,
        }
    }

    /// Returns the number of unflushed tombstones in a disk-only shard.
    pub(crate) fn tombstones(&self) -> usize {
        match (&self.rows.rows, &self.expiry) {
            (Rows::DiscOnly(rows), ExpiryQueue::DiscOnly(expiry)) => rows.tombstones() + expiry.tombstones(),
            _ => 0,
        }
    }

    /// Unpins the rows that were loaded from disk for a commit.
    pub(crate) fn release(&mut self) {
        if let Rows::DiscOnly(rows) = &mut self.rows.rows {
            rows.release();
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.rows.len()
    }

    /// The number of rows that will remain once the pending victims are removed.
    pub(crate) fn len_after_evictions(&self) -> usize {
        self.len().saturating_sub(self.pending_victims)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn bag_records(&self) -> usize {
        self.bag_records
    }

    /// Rows with a time to live or with expiring fields.
    pub(crate) fn expiring(&self) -> usize {
        self.expiry.len()
    }

    /// Rows with a time to live.
    pub(crate) fn with_ttl(&self) -> usize {
        self.expiry.with_ttl()
    }

    /// The bytes of the in-memory rows with a time to live.
    pub(crate) fn bytes_with_ttl(&self) -> usize {
        self.expiry.bytes_with_ttl()
    }

    /// Returns the earliest expiry time, or 0 for disk-only rows.
    pub(crate) fn next_due_ms(&self) -> Option<u64> {
        self.expiry.next_due_ms()
    }

    /// Returns the row, even if it has expired.
    #[inline]
    pub(crate) fn get(&self, at: HashedKey<'_>) -> Option<&Row> {
        self.rows.rows.get(at)
    }

    /// Inserts a row. If snapshots are open, `keeping` determines whether the old row is kept for them.
    pub(crate) fn put(
        &mut self,
        at: HashedKey<'_>,
        row: Row,
        keeping: Option<VersionRetention>,
    ) -> Option<Row> {
        self.bytes += row.memory();
        self.bag_records += bag_records(&row);
        let new = (row.can_expire() || self.policy.is_some()).then(|| row.clone());
        let old = self.rows.insert(at, row, keeping);
        if let Some(old) = &old {
            self.bytes = self.bytes.saturating_sub(old.memory());
            self.bag_records = self.bag_records.saturating_sub(bag_records(old));
            self.expiry.remove(old);
        }
        if let Some(new) = &new {
            self.expiry.add(new);
            if let Some(policy) = &mut self.policy {
                if policy.queues(new) && !old.as_ref().is_some_and(|old| policy.queues(old)) {
                    policy.inserted(at, new);
                }
                self.prune_policy();
            }
            // Overwriting a row counts as a use.
            new.set_heat(old.as_ref().map_or(0, |old| old.heat() + 1));
        }
        old
    }

    /// Modifies a row's collection in place if `is_wanted` accepts it. Returns `change` unused if the row is
    /// shared, for example with the expiry queue, or if an open snapshot can see it (its version is at most
    /// `seen_up_to`). If the collection ends up empty, the caller must remove the row.
    pub(crate) fn change_collection<R, F>(
        &mut self,
        at: HashedKey<'_>,
        seen_up_to: u64,
        version: u64,
        is_wanted: impl FnOnce(&Collection) -> bool,
        change: F,
    ) -> Result<(R, bool), F>
    where
        F: FnOnce(&mut Collection) -> R,
    {
        let row = self.rows.rows.get_mut(at).filter(|row| row.version() > seen_up_to);
        let Some(row) = row else { return Err(change) };
        let (before, records_before) = (row.memory(), bag_records(row));
        let result = row.change_collection(version, is_wanted, change)?;
        // The row was not shared, so it was not queued, but it may have gained its first expiring field.
        if row.has_field_expiry() {
            self.expiry.add(row);
        }
        if self.policy.is_some() {
            row.record_read();
        }
        self.bytes = (self.bytes + row.memory()).saturating_sub(before);
        self.bag_records = (self.bag_records + bag_records(row)).saturating_sub(records_before);
        Ok(result)
    }

    pub(crate) fn remove(
        &mut self,
        at: HashedKey<'_>,
        keeping: Option<VersionRetention>,
        version: u64,
    ) -> Option<Row> {
        let old = self.rows.remove(at, keeping, version)?;
        self.bytes = self.bytes.saturating_sub(old.memory());
        self.bag_records = self.bag_records.saturating_sub(bag_records(&old));
        self.expiry.remove(&old);
        self.pending_victims = self.pending_victims.saturating_sub(1);
        self.prune_policy();
        Some(old)
    }

    fn prune_policy(&mut self) {
        let rows = &self.rows.rows;
        match &mut self.policy {
            Some(Policy::Hashed(queues)) => queues.prune(rows.len(), |hash| find_hash(rows, *hash).is_some()),
            Some(Policy::Shared(queues)) if queues.needs_expiry => queues
                .prune(self.expiry.with_ttl(), |hash| {
                    find_hash(rows, hash).is_some_and(|row| row.expires_at().is_some())
                }),
            Some(Policy::Shared(queues)) => queues.prune(rows.len(), |hash| find_hash(rows, hash).is_some()),
            Some(Policy::Ordered(queues)) => queues.prune(rows.len(), |key| find_key(rows, key).is_some()),
            Some(Policy::NextToExpire) | None => {}
        }
    }

    /// Takes a row out of the map so that its value can be modified without copying it. The caller puts
    /// the changed row back under the same lock.
    pub(crate) fn take(&mut self, at: HashedKey<'_>) -> Option<Row> {
        let row = self.rows.rows.get(at)?.clone();
        // Without its expiry time, an eviction policy would queue the returning row again.
        let expires_at = row.expires_at().filter(|_| self.policy.is_some());
        let stand_in = Row::bytes(row.version(), expires_at, at.key, &[]);
        stand_in.set_heat(row.heat());
        self.expiry.remove(&row);
        self.bag_records = self.bag_records.saturating_sub(bag_records(&row));
        self.bytes = (self.bytes + stand_in.memory()).saturating_sub(row.memory());
        self.rows.rows.insert(at, stand_in);
        Some(row)
    }

    /// Invalidates the leases and trackers before all rows are replaced.
    fn begin_replacement(&mut self) {
        self.leases.end_all();
        self.trackers.invalidate();
    }

    pub(crate) fn clear(&mut self, keeping: Option<VersionRetention>, version: u64) -> ClearedShard {
        self.begin_replacement();
        self.bag_records = 0;
        let mut bytes = std::mem::take(&mut self.bytes);
        if let Rows::DiscOnly(rows) = &self.rows.rows {
            // A snapshot of disk-only rows holds only the unflushed part in memory.
            bytes = rows.pending_bytes();
        }
        if let Some(policy) = &mut self.policy {
            policy.clear();
            self.pending_victims = 0;
        }
        ClearedShard { rows: self.rows.clear(keeping, version, bytes), expiry: self.expiry.take(), bytes }
    }

    /// Swaps the contents of two shards. This counts as a deletion of every key, so earlier reads that found
    /// a key absent fail validation.
    pub(crate) fn swap_rows(&mut self, other: &mut Self, version: u64) {
        self.begin_replacement();
        other.begin_replacement();
        std::mem::swap(self, other);
        self.rows.last_removal = version;
        other.rows.last_removal = version;
    }

    /// Returns rows that have expired or have expired fields, earliest first. Empty for a disk-only shard.
    pub(crate) fn due(&self, now_ms: u64, limit: usize) -> Vec<Row> {
        self.expiry.due(now_ms, limit)
    }

    /// Returns the keys of expired disk-only rows, earliest first.
    pub(crate) fn due_keys(&self, now_ms: u64, limit: usize) -> Result<Vec<Box<[u8]>>, DiscError> {
        self.expiry.due_keys(now_ms, limit)
    }

    /// Returns the next row to evict, other than `spared`. A caller that does not remove it must call `keep`.
    pub(crate) fn victim(&mut self, search: Search, spared: Option<HashedKey<'_>>) -> Option<Row> {
        let rows = &self.rows.rows;
        let probe = |row: Option<&Row>| match (row, spared) {
            (None, _) => Probe::Gone,
            (Some(row), Some(spared)) if row.key() == spared.key => Probe::Protected,
            (Some(row), _) => Probe::Heat(row.heat()),
        };
        let victim = match self.policy.as_mut()? {
            Policy::NextToExpire => self.next_to_expire().cloned(),
            Policy::Shared(_) => None,
            Policy::Hashed(queues) => {
                let hash = queues.victim(
                    search,
                    |hash| probe(find_hash(rows, *hash)),
                    |hash, heat| cool(find_hash(rows, *hash), heat),
                )?;
                find_hash(rows, hash).cloned()
            }
            Policy::Ordered(queues) => {
                let key = queues.victim(
                    search,
                    |key| probe(find_key(rows, key)),
                    |key, heat| cool(find_key(rows, key), heat),
                )?;
                find_key(rows, &key).cloned()
            }
        }?;
        self.pending_victims += 1;
        Some(victim)
    }

    /// The row with the earliest expiry that is not a pending victim.
    pub(crate) fn next_to_expire(&self) -> Option<&Row> {
        let rows = self.expiry.rows().filter(|row| row.expires_at().is_some());
        matches!(self.policy, Some(Policy::NextToExpire)).then_some(rows)?.nth(self.pending_victims)
    }

    /// The rank of this shard in one of the node's queues.
    pub(crate) fn first_stamp(&self, queue: Queue) -> u64 {
        if let Some(Policy::Shared(queues)) = &self.policy { queues.first_stamp(queue) } else { u64::MAX }
    }

    /// Examines this shard's first entry in one of the node's queues.
    pub(crate) fn examine(&mut self, queue: Queue, is_ghost: impl FnOnce(u64) -> bool) -> Option<Verdict> {
        let Some(Policy::Shared(queues)) = &mut self.policy else { return None };
        queues.examine(queue, |hash| find_hash(&self.rows.rows, hash), is_ghost)
    }

    pub(crate) fn queue_lengths(&self) -> Lengths {
        self.policy.as_ref().map(Policy::lengths).unwrap_or_default()
    }

    /// Splits the shard into the parts that have one allocation per row, and frees the rest.
    pub(crate) fn into_drains(self) -> impl Iterator<Item = Drain> {
        let keys = self.policy.and_then(Policy::into_drain);
        [self.rows.rows.into_drain(), self.expiry.into_drain(), keys].into_iter().flatten()
    }

    /// Replaces the eviction policy, and returns the old one.
    pub(crate) fn replace_policy(&mut self, policy: Option<Policy>) -> Option<Policy> {
        self.pending_victims = 0;
        let replaced = std::mem::replace(&mut self.policy, policy);
        self.prune_policy();
        replaced
    }

    /// Adds a row that is older than the eviction policy to it.
    pub(crate) fn queue_for_eviction(&mut self, at: HashedKey<'_>, row: &Row, age: u32) {
        match self.policy.as_mut().filter(|policy| policy.queues(row)) {
            Some(Policy::Shared(queues)) => queues.push_old(at.hash, row, age),
            Some(policy) => policy.inserted(at, row),
            None => {}
        }
    }

    /// Returns a row to the eviction queue after it was selected for eviction but not removed.
    pub(crate) fn keep(&mut self, at: HashedKey<'_>) {
        if let Some(row) = self.rows.rows.get(at)
            && let Some(policy) = &mut self.policy
        {
            policy.inserted(at, row);
            self.pending_victims = self.pending_victims.saturating_sub(1);
        }
    }
}

fn find_hash(rows: &Rows, hash: u64) -> Option<&Row> {
    match rows {
        Rows::Hashed(rows) => rows.any_with_hash(hash),
        Rows::Ordered(_) | Rows::Index(_) | Rows::DiscOnly(_) => None,
    }
}

fn find_key<'r>(rows: &'r Rows, key: &[u8]) -> Option<&'r Row> {
    rows.get(HashedKey { hash: 0, key })
}

fn cool(row: Option<&Row>, heat: u8) {
    if let Some(row) = row {
        row.set_heat(heat);
    }
}
