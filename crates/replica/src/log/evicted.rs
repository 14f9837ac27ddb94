//! The terms and membership changes of the committed entries that only the disk holds.

use std::collections::VecDeque;

use raft::eraftpb::{Entry, EntryType};

use crate::log_position::LogPosition;

/// A range of evicted entries. Its size depends on the number of terms and membership changes, not of entries.
#[derive(Clone)]
pub(crate) struct Evicted {
    /// The entry before the range.
    before: LogPosition,
    /// The last entry of each term in the range.
    terms: VecDeque<LogPosition>,
    changes: VecDeque<Entry>,
}

impl Evicted {
    pub(super) fn after(before: LogPosition) -> Self {
        Self { before, terms: VecDeque::new(), changes: VecDeque::new() }
    }

    /// The index before the range.
    pub(super) fn start(&self) -> u64 {
        self.before.index
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.terms.pop_back_if(|last| last.term == entry.term);
        self.terms.push_back(LogPosition::of(&entry));
        if entry.get_entry_type() != EntryType::EntryNormal {
            self.changes.push_back(entry);
        }
    }

    /// Removes the entries up to `until`, which must not be after the range.
    pub(super) fn forget(&mut self, until: u64) {
        let Some(term) = self.term(until) else { return };
        self.before = LogPosition { term, index: until };
        self.terms.retain(|last| last.index > until);
        self.changes.retain(|change| change.index > until);
    }

    /// The term of an entry in the range, or of the one before it.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        if index <= self.before.index {
            return (index == self.before.index).then_some(self.before.term);
        }
        self.terms.get(self.terms.partition_point(|last| last.index < index)).map(|last| last.term)
    }

    pub(super) fn member_changes(&self) -> impl Iterator<Item = &Entry> {
        self.changes.iter()
    }
}
