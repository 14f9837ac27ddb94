//! The terms and membership changes of the committed entries that only the disk holds.

use std::collections::VecDeque;

use raft::eraftpb::{Entry, EntryType};

/// A range of evicted entries. Its size depends on the number of terms and membership changes, not of entries.
#[derive(Clone)]
pub(crate) struct Evicted {
    /// Index and term of the entry before the range.
    before: (u64, u64),
    /// The last index of each term in the range, and that term.
    terms: VecDeque<(u64, u64)>,
    changes: VecDeque<Entry>,
}

impl Evicted {
    pub(super) fn after(before: (u64, u64)) -> Self {
        Self { before, terms: VecDeque::new(), changes: VecDeque::new() }
    }

    /// The index before the range.
    pub(super) fn start(&self) -> u64 {
        self.before.0
    }

    pub(super) fn push(&mut self, entry: Entry) {
        match self.terms.back_mut().filter(|(_, term)| *term == entry.term) {
            Some((last, _)) => *last = entry.index,
            None => self.terms.push_back((entry.index, entry.term)),
        }
        if entry.get_entry_type() != EntryType::EntryNormal {
            self.changes.push_back(entry);
        }
    }

    /// Removes the entries up to `until`, which must not be after the range.
    pub(super) fn forget(&mut self, until: u64) {
        let Some(term) = self.term(until) else { return };
        self.before = (until, term);
        self.terms.retain(|(last, _)| *last > until);
        self.changes.retain(|change| change.index > until);
    }

    /// The term of an entry in the range, or of the one before it.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        if index <= self.before.0 {
            return (index == self.before.0).then_some(self.before.1);
        }
        self.terms.get(self.terms.partition_point(|(last, _)| *last < index)).map(|(_, term)| *term)
    }

    pub(super) fn member_changes(&self) -> impl Iterator<Item = &Entry> {
        self.changes.iter()
    }
}
