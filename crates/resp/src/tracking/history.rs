//! Records recent changes in constant memory, for keys that are registered only after a script has read them.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use mnemon_table::DATABASES;

/// Keys share this many slots. A change of one key in a slot counts as a change of all.
const SLOTS: usize = 1 << 16;

/// A position in the sequence of changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub(crate) struct Moment(u64);

#[derive(Default)]
pub(super) struct History {
    now: Moment,
    /// The last change in each slot. Empty until a script needs it.
    slots: Vec<Moment>,
    /// The last time that changes of each database may have been missed.
    gaps: [Moment; DATABASES],
}

fn slot(database: usize, key: &[u8]) -> usize {
    let mut hasher = DefaultHasher::new();
    (database, key).hash(&mut hasher);
    hasher.finish() as usize % SLOTS
}

impl History {
    /// The current moment. All later changes are recorded.
    pub(super) fn start(&mut self) -> Moment {
        self.slots.resize(SLOTS, Moment::default());
        self.now
    }

    pub(super) fn record_change(&mut self, database: usize, key: &[u8]) {
        if !self.slots.is_empty() {
            self.now.0 += 1;
            self.slots[slot(database, key)] = self.now;
        }
    }

    pub(super) fn record_gap(&mut self, database: usize) {
        self.now.0 += 1;
        self.gaps[database] = self.now;
    }

    /// Whether a key may have changed after a result of [`Self::start`].
    pub(super) fn has_changed(&self, database: usize, key: &[u8], since: Moment) -> bool {
        self.gaps[database] > since || self.slots[slot(database, key)] > since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_has_changed_only_after_a_later_change_or_gap() {
        let mut history = History::default();
        let first = history.start();
        history.record_change(0, b"a");
        let second = history.start();
        history.record_gap(1);
        assert!(history.has_changed(0, b"a", first) && history.has_changed(1, b"b", second));
        assert!(!history.has_changed(0, b"a", second) && !history.has_changed(0, b"b", first));
    }
}
