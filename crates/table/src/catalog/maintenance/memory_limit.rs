//! Keeps a node's rows within a memory limit by evicting keys from `db0` to `db15`.
//!
//! Each maintenance pass divides the memory that other rows leave into quotas: first among the databases, then among
//! the partitions of each. The largest shrink first. A replica with a quota evicts like a table with `MAXBYTES`.

use std::collections::BTreeMap;

use mnemon_store::Victims;
use parking_lot::Mutex;

use super::Maintenance;
use crate::directory::{DATABASE_NAMES, DATABASES};
use crate::local::{LocalRef, LocalTable};

/// A leader keeps this fraction of its quota free, so that followers with the same quota rarely have to evict too.
const LEADER_MARGIN_DIVISOR: u64 = 32;

#[derive(Default)]
pub(super) struct MemoryLimit {
    /// The limit in bytes, and the keys that are evicted above it.
    wanted: Mutex<Option<(u64, Victims)>>,
    /// Whether replicas may have quotas. Held while they are assigned.
    has_quotas: Mutex<bool>,
}

impl Maintenance {
    /// Makes the databases evict keys while the rows of all tables exceed a number of bytes. The previous limit ends
    /// at once, and the new one applies from the next maintenance pass.
    pub fn set_memory_limit(&self, limit: Option<(u64, Victims)>) {
        let previous = std::mem::replace(&mut *self.memory_limit.wanted.lock(), limit);
        if previous.is_some() && previous != limit {
            let _assigning = self.memory_limit.has_quotas.lock();
            self.directory.load().replicas().for_each(|table| table.copy().suspend_quota());
        }
    }

    /// The bytes of all tables from which the memory limit cannot evict. O(tables).
    #[must_use]
    pub fn unevictable_bytes(&self) -> u64 {
        let Some((_, victims)) = *self.memory_limit.wanted.lock() else { return self.unevictable_with(&[]) };
        self.unevictable_with(&self.measure_databases(victims))
    }

    fn unevictable_with(&self, databases: &[Vec<Usage>]) -> u64 {
        let measured = BTreeMap::from_iter(databases.iter().flatten().map(|of| (of.table.id(), of.fixed())));
        let mut bytes = 0;
        self.directory.load().replicas().for_each(|table| {
            bytes +=
                measured.get(&table.id()).copied().unwrap_or_else(|| table.copy().recent_memory() as u64);
        });
        bytes
    }

    /// Updates the quotas, and returns whether a replica exceeds its own.
    pub(super) fn assign_quotas(&self) -> bool {
        let mut has_quotas = self.memory_limit.has_quotas.lock();
        let Some((limit, victims)) = *self.memory_limit.wanted.lock() else {
            if std::mem::take(&mut *has_quotas) {
                self.directory
                    .load()
                    .replicas()
                    .for_each(|table| table.store().set_quota(table.copy(), None));
            }
            return false;
        };
        *has_quotas = true;
        let databases = self.measure_databases(victims);
        let sizes = |replicas: &[Usage]| {
            Vec::from_iter(replicas.iter().filter(|of| of.has_victims).map(|of| of.bytes))
        };
        let totals = databases.iter().map(|replicas| sizes(replicas).iter().sum()).collect();
        let per_database = level(totals, limit.saturating_sub(self.unevictable_with(&databases)));
        for replicas in &databases {
            let share = level(sizes(replicas), per_database);
            for usage @ Usage { table, .. } in replicas {
                let leads = !table.answers_at_once() && table.replica().deletes_expired();
                let margin = if leads { share / LEADER_MARGIN_DIVISOR } else { 0 };
                // The shares exclude the rows of a replica that has no victims yet.
                table.store().set_quota(table.copy(), Some((usage.fixed() + share - margin, victims)));
            }
        }
        databases.iter().flatten().any(|of| of.table.copy().is_over_bounds())
    }

    /// Measures this node's loaded, in-memory replicas of each database.
    fn measure_databases(&self, victims: Victims) -> Vec<Vec<Usage>> {
        let replicas = |number: usize| {
            let found: Vec<_> = match self.directory.load().partitions_of(DATABASE_NAMES[number]) {
                Some(of) => {
                    of.names().iter().filter_map(|name| self.directory.load().partition_here(name)).collect()
                }
                None => self.local.used_database(number).cloned().into_iter().collect(),
            };
            let is_in_memory = |table: &&LocalTable| table.copy().is_open() && !table.copy().is_disc_only();
            found
                .iter()
                .filter_map(|table| table.here())
                .filter(is_in_memory)
                .map(|table| Usage::measure(table, victims))
                .collect()
        };
        (0..DATABASES).map(replicas).collect()
    }
}

/// One reading of a replica. With separate readings, the first keys with a TTL could arrive in between and count as
/// unevictable.
struct Usage {
    table: LocalRef<'static>,
    bytes: u64,
    has_victims: bool,
}

impl Usage {
    fn measure(table: &LocalTable, victims: Victims) -> Self {
        let (bytes, has_expiring) = table.copy().recent_memory_and_expiry();
        Self {
            table: table.kept(),
            bytes: bytes as u64,
            has_victims: victims == Victims::All || has_expiring,
        }
    }

    /// The bytes that cannot be evicted.
    fn fixed(&self) -> u64 {
        if self.has_victims { 0 } else { self.bytes }
    }
}

/// The size to which the largest parts must shrink, or to which the largest may grow, for all to add up to `budget`.
fn level(mut sizes: Vec<u64>, mut budget: u64) -> u64 {
    sizes.sort_unstable();
    for (size, parts_left) in sizes.iter().zip((2..=sizes.len() as u64).rev()) {
        if *size > budget / parts_left {
            return budget / parts_left;
        }
        budget -= size;
    }
    budget
}

#[cfg(test)]
mod tests {
    use super::level;

    #[test]
    fn the_largest_parts_shrink_first() {
        assert_eq!(level(vec![], 100), 100);
        assert_eq!(level(vec![10, 20], 100), 90);
        assert_eq!(level(vec![200, 10], 100), 90);
        assert_eq!(level(vec![200, 10, 50], 100), 45);
        assert_eq!(level(vec![5, 5], 0), 0);
    }
}
