//! Records which commits filled a table while it was locked.
//!
//! A successor is filled while clients still write its predecessor, so the versions of old and new rows interleave. These
//! clocks distinguish them.

use parking_lot::Mutex;

use crate::copy::TableReplica;

/// The clocks of all commits since the table was locked empty. `None` if it may have rows from other commits.
#[derive(Default)]
pub(crate) struct Filling(Mutex<Option<Vec<u64>>>);

impl TableReplica {
    /// Called before an unlocked table is locked.
    pub(crate) fn begin_filling(&self) {
        *self.filling.0.lock() = (self.is_open() && self.is_empty()).then(Vec::new);
    }

    /// Called for every commit that may write to the table while it is locked.
    #[inline]
    pub(crate) fn record_filling(&self, clock: u64) {
        if self.is_write_locked()
            && let Some(clocks) = &mut *self.filling.0.lock()
        {
            clocks.push(clock);
        }
    }

    /// Takes the clocks of the commits that filled the table while it was locked, in ascending order. The result is
    /// empty if they are unknown, because the rows came from a snapshot.
    #[must_use]
    pub fn take_filling(&self) -> Vec<u64> {
        let mut clocks = self.filling.0.lock().take().unwrap_or_default();
        clocks.sort_unstable();
        clocks
    }
}
