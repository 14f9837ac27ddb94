//! Keeps a node within a memory limit by evicting keys from `db0` to `db15`.
//!
//! Each maintenance pass measures the room that is left under the limit. Writes to the databases count against that
//! room, and evict once it is used up. The pass itself evicts for all other growth.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use mnemon_store::Victims;
use mnemon_store::memory::{RowSource, RowUsage};
use parking_lot::Mutex;

use super::Maintenance;
use crate::directory::DATABASE_NAMES;
use crate::local::{EXPIRY_PASS_MS, Evictor, LocalRef, LocalTable};

/// A leader keeps this fraction of the evictable bytes free.
const LEADER_MARGIN_DIVISOR: u64 = 32;
/// The tombstones of eventual databases may take this fraction of the limit.
const TOMBSTONE_DIVISOR: u64 = 4;
/// The most batches of victims that one pass tries to evict.
const PASS_BATCHES: usize = 10_000;
/// Loaded rows rank as if one row had been written since for each so many bytes of their database.
const BYTES_PER_AGE: usize = 256;
const MAX_AGE: usize = 1 << 30;
/// More room than writes can use between two passes.
const UNLIMITED: i64 = i64::MAX / 2;

#[derive(Default)]
pub(super) struct MemoryLimit {
    /// The limit in bytes, and the keys that are evicted above it.
    wanted: Mutex<Option<(u64, Victims)>>,
    /// Whether replicas may have victims. Held while the room is measured.
    is_applied: Mutex<bool>,
    /// The bytes outside of tables that count towards the limit.
    other_bytes: AtomicU64,
}

impl Maintenance {
    /// Makes the databases evict keys while the rows of all tables exceed a number of bytes, or nearly fill the
    /// process's memory. The previous limit ends at once, and the new one applies from the next maintenance pass.
    pub fn set_memory_limit(&self, limit: Option<(u64, Victims)>) {
        let previous = std::mem::replace(&mut *self.memory_limit.wanted.lock(), limit);
        if previous.is_some() && previous != limit {
            let _measuring = self.memory_limit.is_applied.lock();
            self.store().set_room(UNLIMITED, 0);
        }
    }

    /// Sets the bytes outside of tables that count towards the memory limit.
    pub fn set_other_bytes(&self, bytes: u64) {
        self.memory_limit.other_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The bytes that count towards the memory limit and that it cannot evict. O(tables).
    #[must_use]
    pub fn unevictable_bytes(&self) -> u64 {
        let Some((_, victims)) = *self.memory_limit.wanted.lock() else { return self.used_bytes() };
        let evictable = self.databases().filter(|replicas| !is_protected(replicas));
        let databases = BTreeSet::from_iter(evictable.flatten().map(|table| table.id()));
        self.bytes_with(|table| match databases.contains(&table.id()) {
            true => table.copy().recent_unevictable_memory(victims),
            false => table.copy().recent_memory(),
        })
    }

    fn used_bytes(&self) -> u64 {
        self.bytes_with(|table| table.copy().recent_memory())
    }

    fn bytes_with(&self, row_bytes: impl Fn(&LocalTable) -> usize) -> u64 {
        let mut bytes = self.memory_limit.other_bytes.load(Ordering::Relaxed);
        self.directory.load().replicas().for_each(|table| {
            bytes += row_bytes(table) as u64 + table.replica().tombstone_bytes(table.id());
            // An evicted row moves to the history, so a database reserves all that its history may take.
            let history = table.copy().history_usage();
            bytes +=
                history.map_or(0, |(limits, _, used)| if table.is_database() { limits.bytes } else { used });
        });
        bytes
    }

    /// Applies the current limit, and evicts for at most about 100 ms.
    pub(super) fn enforce_memory_limit(&self) {
        self.evict_excess(&self.measure_room(self.memory.row_ceiling()));
    }

    fn evict_excess(&self, tables: &[LocalRef<'static>]) {
        let Some(trigger) = tables.iter().max_by_key(|table| Evictor::excess(table)) else { return };
        let until_ms = self.store().monotonic_ms().saturating_add(EXPIRY_PASS_MS);
        for _ in 0..PASS_BATCHES {
            if !self.local.evictor.evict(trigger) || self.store().monotonic_ms() >= until_ms {
                break;
            }
        }
    }

    /// Returns the replicas that the limit evicts from.
    fn measure_room(&self, row_ceiling: Option<u64>) -> Vec<LocalRef<'static>> {
        let mut is_applied = self.memory_limit.is_applied.lock();
        let Some((limit, victims)) = *self.memory_limit.wanted.lock() else {
            if std::mem::take(&mut *is_applied) {
                self.local.evictor.set_tables(Vec::new(), Victims::All);
                self.directory.load().replicas().for_each(|table| {
                    table.store().set_victims(table.copy(), None, 0);
                    table.replica().limit_tombstones(table.id(), None);
                });
            }
            return Vec::new();
        };
        let limit = row_ceiling.map_or(limit, |ceiling| ceiling.min(limit));
        if !std::mem::replace(&mut *is_applied, true) {
            // Nothing may be evicted before all rows are ranked.
            self.store().set_room(UNLIMITED, 0);
        }
        let tables = Vec::from_iter(self.databases().flat_map(|replicas| rank(replicas, victims)));
        let eventual = Vec::from_iter(tables.iter().filter(|table| table.schema().is_eventual()));
        for table in &eventual {
            let bytes = limit / TOMBSTONE_DIVISOR / eventual.len() as u64;
            table.replica().limit_tombstones(table.id(), Some((bytes, victims)));
        }
        self.local.evictor.set_tables(tables.iter().map(|table| table.kept()).collect(), victims);
        let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(UNLIMITED).min(UNLIMITED);
        let margin = limit.saturating_sub(self.unevictable_bytes()) / LEADER_MARGIN_DIVISOR;
        self.store().set_room(signed(limit) - signed(self.used_bytes()), signed(margin));
        tables
    }

    /// For each database, this node's loaded replicas of it or of its partitions.
    fn databases(&self) -> impl Iterator<Item = Vec<LocalRef<'static>>> {
        DATABASE_NAMES.iter().enumerate().map(|(number, name)| {
            let directory = self.directory.load();
            let found: Vec<_> = match directory.partitions_of(name) {
                Some(of) => of.names().iter().filter_map(|name| directory.partition_here(name)).collect(),
                None => self.local.used_database(number).cloned().into_iter().collect(),
            };
            let loaded = found.iter().filter_map(|table| table.here()).filter(|table| table.copy().is_open());
            loaded.map(LocalTable::kept).collect()
        })
    }
}

impl RowSource for Maintenance {
    fn usage(&self) -> RowUsage {
        let total = self.used_bytes();
        RowUsage { total, unevictable: if self.evicts() { self.unevictable_bytes() } else { total } }
    }

    fn evicts(&self) -> bool {
        self.memory_limit.wanted.lock().is_some()
    }

    fn evict(&self, bytes: u64) -> bool {
        let Some(RowUsage { total, unevictable }) = self.evicts().then(|| self.usage()) else { return false };
        let Some(ceiling) = total.checked_sub(bytes).filter(|ceiling| *ceiling >= unevictable) else {
            return false;
        };
        self.evict_excess(&self.measure_room(Some(ceiling)));
        // The write itself may use the room again.
        self.measure_room(None);
        true
    }
}

/// Whether these are the replicas of a protected database.
fn is_protected(replicas: &[LocalRef<'static>]) -> bool {
    replicas.first().is_some_and(|table| crate::protection::is_protected(table))
}

/// Enables eviction ranking in a database's replicas. Returns the replicas that allow eviction.
fn rank(mut replicas: Vec<LocalRef<'static>>, victims: Victims) -> Vec<LocalRef<'static>> {
    // A node does not know the use of rows that it has loaded. Those of the largest database go first, which gives the
    // others time to be read.
    let evictable = |table: &LocalRef<'_>| {
        table.copy().recent_memory().saturating_sub(table.copy().recent_unevictable_memory(victims))
    };
    let age = (replicas.iter().map(evictable).sum::<usize>() / BYTES_PER_AGE).min(MAX_AGE) as u32;
    let is_protected = is_protected(&replicas);
    replicas.retain(|table| {
        // Victims that stay would keep all others from being chosen.
        let victims = (Evictor::can_evict_from(table) && !is_protected).then_some(victims);
        table.store().set_victims(table.copy(), victims, age) && victims.is_some()
    });
    replicas
}
