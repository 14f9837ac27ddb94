//! Key lookup counts: `keyspace_hits` and `keyspace_misses` in `INFO`.
//!
//! Lookups are counted in the executor, which belongs to one thread, and added to the totals once per batch.
//! Reads inside `EXEC` and reads by write commands are not counted.

use mnemon_store::{OpError, Outcome};

/// Key hits and misses that have not yet been added to the server's totals.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Lookups {
    pub(crate) hits: u64,
    pub(crate) misses: u64,
}

impl Lookups {
    /// Counts one lookup.
    #[inline]
    pub(crate) fn note(&mut self, is_found: bool) {
        if is_found {
            self.hits += 1;
        } else {
            self.misses += 1;
        }
    }

    /// Counts the reads among several outcomes.
    pub(crate) fn note_all(&mut self, outcomes: &[Result<Outcome, OpError>]) {
        for outcome in outcomes {
            if let Ok(Outcome::Row(row)) = outcome {
                self.note(row.is_some());
            }
        }
    }

    /// Takes the counts; `None` when nothing was counted.
    #[inline]
    pub(crate) fn take(&mut self) -> Option<Self> {
        let counted = std::mem::take(self);
        (counted != Self::default()).then_some(counted)
    }
}
