//! Selects the scheduled backups to remove.
//!
//! Invariants: a complete backup is removed only if enough newer complete ones exist, and one of them has a similar
//! size. The newest backup that contains an existing table is never removed.

use std::collections::HashSet;

use crate::names::{PARTIAL, is_partial, is_scheduled, scheduled, scheduled_ms};

/// A backup in the directory or in the object store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    /// The tables in it that still exist. Empty if unknown.
    pub(crate) tables: Vec<String>,
}

/// Which backups of one series are kept.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention<'s> {
    /// The node or cluster in the names of the backups.
    pub(crate) series: &'s str,
    pub(crate) keep: usize,
    /// Younger backups are kept even if there are more than `keep`.
    pub(crate) keep_for_ms: u64,
    pub(crate) now_ms: u64,
    /// Whether the newest backup has no rows, as on a node that has lost its disk.
    pub(crate) is_newest_empty: bool,
}

/// The changes that bring the object store up to date.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsiteUpdate {
    /// Whether the node's newest backup must be uploaded first.
    pub(crate) uploads: bool,
    /// The copies to remove.
    pub(crate) obsolete: Vec<String>,
}

impl Retention<'_> {
    /// The names of the backups to remove, oldest first.
    ///
    /// Backups dated in the future were taken with a wrong clock and count as the oldest. Otherwise they would
    /// displace every new backup.
    pub(crate) fn obsolete(&self, backups: &[Stored]) -> Vec<String> {
        let (now, keep) = (self.latest_name(), self.keep.max(1));
        let mut own = Vec::from_iter(backups.iter().filter(|backup| is_scheduled(self.series, &backup.name)));
        own.sort_unstable_by_key(|backup| (backup.name <= now, &backup.name));
        let (mut newer_complete, mut covered, mut removed) = (0, HashSet::new(), Vec::new());
        let (mut largest, mut largest_complete) = (0, 0);
        for (newer, Stored { name, bytes, tables }) in own.into_iter().rev().enumerate() {
            let has_more_data = |than: u64| *bytes > if self.is_newest_empty { than } else { 2 * than };
            let is_needed = if is_partial(name) {
                let has_other_table =
                    newer_complete == 0 && tables.iter().any(|table| !covered.contains(table));
                newer < keep || has_other_table || has_more_data(largest)
            } else {
                newer_complete += 1;
                let is_needed = newer_complete <= keep || has_more_data(largest_complete);
                largest_complete = largest_complete.max(*bytes);
                is_needed
            };
            largest = largest.max(*bytes);
            if is_needed || self.is_recent(name) {
                covered.extend(tables);
            } else {
                removed.push(name.clone());
            }
        }
        removed.reverse();
        removed
    }

    /// Compares the node's `newest` backup with the `copies` in the object store. Old copies are removed even if that
    /// backup is already there, because an earlier removal may have failed.
    pub(crate) fn plan_offsite(&self, newest: &Stored, copies: &[Stored]) -> OffsiteUpdate {
        let (now, uploads) = (self.latest_name(), copies.iter().all(|copy| copy.name != newest.name));
        // The node that uploaded a newer copy removes the old ones. Only an upload displaces copies dated in the
        // future, because this node's clock may be behind.
        let is_newer = |name: &str| is_scheduled(self.series, name) && *name > *newest.name;
        if copies.iter().any(|copy| is_newer(&copy.name) && (!uploads || copy.name <= now)) {
            return OffsiteUpdate::default();
        }
        let mut obsolete =
            self.obsolete(&Vec::from_iter(copies.iter().chain(uploads.then_some(newest)).cloned()));
        if !uploads && is_partial(&newest.name) {
            // This node may only have fetched the newest backup, so it cannot know which partial ones are still needed.
            obsolete.retain(|name| !is_partial(name));
        }
        OffsiteUpdate { uploads, obsolete }
    }

    fn is_recent(&self, name: &str) -> bool {
        let age_ms = scheduled_ms(self.series, name).and_then(|at_ms| self.now_ms.checked_sub(at_ms));
        age_ms.is_some_and(|age_ms| age_ms < self.keep_for_ms)
    }

    /// The greatest name that is not dated in the future.
    fn latest_name(&self) -> String {
        scheduled(self.series, self.now_ms) + PARTIAL
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn keeping(keep: usize, day: u64) -> Retention<'static> {
        Retention { series: "shop1", keep, keep_for_ms: 0, now_ms: day * DAY_MS, is_newest_empty: false }
    }

    fn complete(day: u64) -> Stored {
        Stored { name: scheduled("shop1", day * DAY_MS), ..Stored::default() }
    }

    fn partial(day: u64, tables: &[&str]) -> Stored {
        let tables = tables.iter().map(|table| (*table).to_owned()).collect();
        Stored { name: complete(day).name + PARTIAL, tables, bytes: 0 }
    }

    fn names(backups: &[Stored]) -> Vec<String> {
        backups.iter().map(|backup| backup.name.clone()).collect()
    }

    #[test]
    fn retention_removes_only_the_oldest_scheduled_backups_of_this_node() {
        let others = [scheduled("shop", 1), "before-upgrade".to_owned(), complete(0).name + "x"];
        let others = others.map(|name| Stored { name, ..Stored::default() });
        let backups = Vec::from_iter((0..5).map(complete).chain(others));
        assert_eq!(keeping(3, 4).obsolete(&backups), names(&backups[..2]));
        assert!(keeping(9, 4).obsolete(&backups).is_empty());
        assert_eq!(keeping(0, 4).obsolete(&backups).len(), 4);
    }

    #[test]
    fn a_future_dated_backup_does_not_displace_a_new_one() {
        let removed = keeping(2, 3).obsolete(&[1, 2, 3, 400, 500].map(complete));
        assert_eq!(removed, names(&[400, 500, 1].map(complete)));
    }

    #[test]
    fn partial_backups_displace_only_partial_ones() {
        let mut backups = vec![complete(1), complete(2)];
        backups.extend([3, 4, 5].map(|day| partial(day, &["users"])));
        assert_eq!(keeping(2, 5).obsolete(&backups), [partial(3, &[]).name]);
        backups.extend([6, 7].map(complete));
        assert_eq!(keeping(2, 7).obsolete(&backups), names(&backups[..5]));
    }

    #[test]
    fn the_newest_backup_of_a_table_is_kept_even_if_it_is_partial() {
        let both = ["users", "orders"];
        let backups = [partial(1, &both), partial(2, &both), partial(3, &["users"]), partial(4, &["users"])];
        assert_eq!(keeping(1, 4).obsolete(&backups), names(&[1, 3].map(|day| partial(day, &[]))));
    }

    #[test]
    fn recent_backups_are_kept_beyond_the_count() {
        let (backups, retention) = ([1, 2, 3, 4].map(complete), keeping(1, 4));
        assert_eq!(
            Retention { keep_for_ms: 2 * DAY_MS, ..retention }.obsolete(&backups),
            names(&backups[..2])
        );
    }

    #[test]
    fn a_node_that_has_lost_its_data_does_not_displace_the_last_good_copy() {
        let sized = |(day, bytes)| Stored { bytes, ..complete(day) };
        let small = [(1, 5_100), (2, 5_100), (3, 5_000), (4, 5_000)].map(sized);
        let empty = Retention { is_newest_empty: true, ..keeping(1, 4) };
        assert_eq!(empty.plan_offsite(&small[3], &small[..3]).obsolete, names(&[1, 3].map(complete)));
        assert_eq!(keeping(1, 4).obsolete(&small), names(&small[..3]));
        let damaged = [Stored { bytes: 5_100, ..partial(1, &[]) }, sized((4, 5_000))];
        assert!(empty.obsolete(&damaged).is_empty());
        let refilling = [(1, 90_000), (2, 99_000), (3, 6_000), (4, 7_000)].map(sized);
        assert_eq!(keeping(1, 4).obsolete(&refilling), names(&[1, 3].map(complete)));
    }

    #[test]
    fn old_offsite_copies_are_removed_even_if_the_newest_is_already_there() {
        let copies = [1, 2, 3].map(complete);
        let plan = |day| keeping(2, day).plan_offsite(&complete(day), &copies);
        assert_eq!(plan(3), OffsiteUpdate { uploads: false, obsolete: names(&copies[..1]) });
        assert_eq!(plan(4), OffsiteUpdate { uploads: true, obsolete: names(&copies[..2]) });
        assert_eq!(plan(2), OffsiteUpdate::default(), "a node whose clock is behind removes nothing");
    }
}
