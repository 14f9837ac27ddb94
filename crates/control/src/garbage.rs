//! The main group's record of the rows that data groups have yet to delete.
//!
//! The entry that drops, replaces or releases a placeholder also records its rows as [`Garbage`]. The leader of their
//! group deletes them, and [reports](GarbageLog::report_collected) when no replica has them any more.
//!
//! Invariants:
//! - Rows are garbage only if the log proves that their placeholder is gone for good. A forced recovery can lose
//!   entries, so rows that the main group merely does not know may be the only copy, and are kept.
//! - Nothing else in the state machine depends on the records. A missing record only keeps rows, so it does not matter
//!   that a node of an older version omits them from its snapshots.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_store::{CommitResult, GroupId, StoreError, TableId};
use serde::{Deserialize, Serialize};

use crate::format_level::FormatLevel;

/// How many records are kept at a format level that has no entry to clear them.
const UNCLEARED_MAX: usize = 4_096;

/// The rows that were created for a placeholder which no longer exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Garbage {
    /// The data group that may have the rows.
    pub group: GroupId,
    /// The name of the table or partition.
    pub name: String,
    /// The former placeholder.
    pub placeholder: TableId,
    /// Whether the placeholder was open, and not only reserved.
    was_open: bool,
}

impl Garbage {
    /// The rows of a placeholder with this definition. `None` if the definition names no group.
    #[must_use]
    pub fn of(placeholder: TableId, definition: &[u8], was_open: bool) -> Option<Self> {
        #[derive(Deserialize)]
        struct Location {
            group: GroupId,
            name: String,
        }
        let Location { group, name } = serde_json::from_slice(definition).ok()?;
        Some(Self { group, name, placeholder, was_open })
    }
}

/// The replicated state of the deletions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletions {
    /// Oldest first.
    pending: Vec<Garbage>,
    /// The placeholders that were reserved at the last forced recovery. A lost entry may have opened them.
    in_doubt: BTreeSet<TableId>,
}

impl Deletions {
    /// The garbage that has not been collected.
    #[must_use]
    pub fn pending(&self) -> &[Garbage] {
        &self.pending
    }

    /// Records garbage, unless its rows may have been in use without this log knowing it.
    pub fn record(&mut self, garbage: Garbage, level: FormatLevel) {
        if self.in_doubt.remove(&garbage.placeholder) && !garbage.was_open {
            return;
        }
        if level < FormatLevel::SAFE_DEFAULTS && self.pending.len() >= UNCLEARED_MAX {
            self.pending.remove(0);
        }
        self.pending.push(garbage);
    }

    /// Clears the records whose rows are gone.
    pub fn clear(&mut self, is_gone: impl Fn(&Garbage) -> bool) {
        self.pending.retain(|garbage| !is_gone(garbage));
    }

    /// Applies a forced recovery. It spares the rows of all reservations, including those that have already ended,
    /// because that may have happened after the lost entries.
    pub fn recover(&mut self, reserved: BTreeSet<TableId>) {
        self.pending.retain(|garbage| garbage.was_open);
        self.in_doubt = reserved;
    }
}

/// The deletions in this node's replica of the main group.
pub trait GarbageLog {
    /// The deletions as this replica has applied them.
    fn deletions(&self) -> Arc<Deletions>;

    /// Clears the records of these placeholders. Needs [level 19](FormatLevel::SAFE_DEFAULTS).
    fn report_collected(&self, placeholders: Vec<TableId>) -> CommitResult<Result<(), StoreError>>;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn garbage(number: usize, was_open: bool) -> Garbage {
        let placeholder = TableId::of_group(GroupId::MAIN, u32::try_from(number).unwrap());
        Garbage::of(placeholder, br#"{"name":"t","kind":"set","group":3}"#, was_open).unwrap()
    }

    #[test]
    fn a_forced_recovery_spares_the_rows_of_reservations_but_not_of_dropped_tables() {
        let mut deletions = Deletions::default();
        deletions.record(garbage(1, true), FormatLevel::NEWEST);
        deletions.record(garbage(2, false), FormatLevel::NEWEST);
        deletions.recover([3, 4].map(|number| garbage(number, false).placeholder).into());
        for later in [garbage(3, false), garbage(4, true), garbage(5, false)] {
            deletions.record(later, FormatLevel::NEWEST);
        }
        assert_eq!(deletions.pending(), [garbage(1, true), garbage(4, true), garbage(5, false)]);
    }

    #[test]
    fn only_a_level_that_cannot_clear_records_discards_the_oldest() {
        for (level, first) in [(FormatLevel(18), 1), (FormatLevel::SAFE_DEFAULTS, 0)] {
            let mut deletions = Deletions::default();
            (0..=UNCLEARED_MAX).for_each(|number| deletions.record(garbage(number, true), level));
            assert_eq!(deletions.pending()[0], garbage(first, true));
        }
    }
}
