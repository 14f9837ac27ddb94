//! Selects the scheduled backups to remove.
//!
//! Invariants: a complete backup is removed only if enough newer complete ones exist. The newest backup that
//! contains an existing table is never removed.

use std::collections::HashSet;

use crate::names::{PARTIAL, is_partial, is_scheduled, scheduled};

/// A backup's name, and those of its tables that still exist.
pub(crate) type Contents = (String, Vec<String>);

/// The names of the node's scheduled backups that exceed `keep`, oldest first.
///
/// Backups dated in the future were taken with a wrong clock and count as the oldest. Otherwise they would
/// displace every new backup.
pub(crate) fn backups_to_remove(node: &str, backups: &[Contents], keep: usize, now_ms: u64) -> Vec<String> {
    let now = scheduled(node, now_ms) + PARTIAL;
    let mut own: Vec<&Contents> = backups.iter().filter(|(name, _)| is_scheduled(node, name)).collect();
    own.sort_unstable_by_key(|backup| (backup.0 <= now, backup.0.clone()));
    let (mut newer_complete, mut covered, mut removed) = (0, HashSet::new(), Vec::new());
    for (newer, (name, tables)) in own.into_iter().rev().enumerate() {
        let is_needed = if is_partial(name) {
            newer < keep.max(1) || newer_complete == 0 && tables.iter().any(|table| !covered.contains(table))
        } else {
            newer_complete += 1;
            newer_complete <= keep.max(1)
        };
        if is_needed {
            covered.extend(tables);
        } else {
            removed.push(name.clone());
        }
    }
    removed.reverse();
    removed
}

/// The changes that bring the object store up to date.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsiteUpdate {
    /// Whether the node's newest backup must be uploaded first.
    pub(crate) uploads: bool,
    /// The copies to remove.
    pub(crate) obsolete: Vec<String>,
}

/// Compares the node's `newest` backup with the `copies` in the object store. Old copies are removed even if that
/// backup is already there, because an earlier removal may have failed.
pub(crate) fn plan_offsite(
    node: &str,
    newest: &str,
    copies: &[String],
    keep: usize,
    now_ms: u64,
) -> OffsiteUpdate {
    let now = scheduled(node, now_ms) + PARTIAL;
    let uploads = copies.iter().all(|name| name != newest);
    // The node that uploaded a newer copy removes the old ones. Only an upload displaces copies dated in the future,
    // because this node's clock may be behind.
    let is_newer = |name: &String| is_scheduled(node, name) && name.as_str() > newest;
    if copies.iter().any(|name| is_newer(name) && (!uploads || *name <= now)) {
        return OffsiteUpdate::default();
    }
    let names = copies.iter().cloned().chain(uploads.then(|| newest.to_owned()));
    let contents: Vec<Contents> = names.map(|name| (name, Vec::new())).collect();
    let mut obsolete = backups_to_remove(node, &contents, keep, now_ms);
    if !uploads && is_partial(newest) {
        // This node may only have fetched the newest backup, so it cannot know which partial ones are still needed.
        obsolete.retain(|name| !is_partial(name));
    }
    OffsiteUpdate { uploads, obsolete }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn complete(day: u64) -> Contents {
        (scheduled("shop1", day * DAY_MS), Vec::new())
    }

    fn partial(day: u64, tables: &[&str]) -> Contents {
        (complete(day).0 + PARTIAL, tables.iter().map(|table| (*table).to_owned()).collect())
    }

    #[test]
    fn retention_removes_only_the_oldest_scheduled_backups_of_this_node() {
        let of = |ms| scheduled("shop1@10.0.0.1", ms);
        let others = [scheduled("shop1", 1), "before-upgrade".to_owned(), format!("{}x", of(0))];
        let names = (0..5).map(|day| of(day * DAY_MS)).chain(others);
        let backups: Vec<Contents> = names.map(|name| (name, Vec::new())).collect();
        let backups_to_remove = |keep| backups_to_remove("shop1@10.0.0.1", &backups, keep, 4 * DAY_MS);
        assert_eq!(backups_to_remove(3), [of(0), of(DAY_MS)]);
        assert!(backups_to_remove(9).is_empty());
        assert_eq!(backups_to_remove(0).len(), 4);
    }

    #[test]
    fn a_future_dated_backup_does_not_displace_a_new_one() {
        let removed = backups_to_remove("shop1", &[1, 2, 3, 400, 500].map(complete), 2, 3 * DAY_MS);
        assert_eq!(removed, [400, 500, 1].map(|day| complete(day).0));
    }

    #[test]
    fn partial_backups_displace_only_partial_ones() {
        let mut backups = vec![complete(1), complete(2)];
        backups.extend([3, 4, 5].map(|day| partial(day, &["users"])));
        assert_eq!(backups_to_remove("shop1", &backups, 2, 5 * DAY_MS), [partial(3, &[]).0]);
        backups.extend([6, 7].map(complete));
        let older: Vec<String> = backups[..5].iter().map(|(name, _)| name.clone()).collect();
        assert_eq!(backups_to_remove("shop1", &backups, 2, 7 * DAY_MS), older);
    }

    #[test]
    fn the_newest_backup_of_a_table_is_kept_even_if_it_is_partial() {
        let both = ["users", "orders"];
        let backups = [partial(1, &both), partial(2, &both), partial(3, &["users"]), partial(4, &["users"])];
        assert_eq!(
            backups_to_remove("shop1", &backups, 1, 4 * DAY_MS),
            [1, 3].map(|day| partial(day, &[]).0)
        );
    }

    #[test]
    fn old_offsite_copies_are_removed_even_if_the_newest_is_already_there() {
        let copies = [1, 2, 3].map(|day| complete(day).0);
        let plan = |day| plan_offsite("shop1", &complete(day).0, &copies, 2, day * DAY_MS);
        assert_eq!(plan(3), OffsiteUpdate { uploads: false, obsolete: copies[..1].to_vec() });
        assert_eq!(plan(4), OffsiteUpdate { uploads: true, obsolete: copies[..2].to_vec() });
        assert_eq!(plan(2), OffsiteUpdate::default(), "a node whose clock is behind removes nothing");
    }
}
