//! Decides when to rewrite a tree to drop deleted rows, and interrupts running compactions.
//!
//! The library triggers compaction by size only, so a tree could consist mostly of tombstones indefinitely.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lsm_tree::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use parking_lot::Mutex;

use super::Entries;

/// A tree is rewritten when one in this many entries is a tombstone. Each deletion then costs at most a few
/// row writes, amortized.
const TOMBSTONE_RATIO: u64 = 4;

impl Entries {
    /// Whether enough entries were deleted to justify rewriting the rest.
    #[must_use]
    pub fn is_compaction_due(self) -> bool {
        self.tombstones > 0 && self.tombstones.saturating_mul(TOMBSTONE_RATIO) >= self.all
    }

    /// Estimates how many of `bytes` remain after a rewrite. Each tombstone is dropped along with the row it
    /// shadows.
    fn remaining_after_rewrite(self, bytes: u64) -> u64 {
        let remaining_after_rewrite = self.all.saturating_sub(self.tombstones.saturating_mul(2));
        let part = u128::from(bytes) * u128::from(remaining_after_rewrite) / u128::from(self.all.max(1));
        u64::try_from(part).unwrap_or(u64::MAX)
    }

    /// Whether the disk has space for the new files, which are written before the old ones are removed. Half
    /// of the free space is left for the log.
    pub(super) fn has_space_for_rewrite(self, bytes: u64, directory: &Path) -> bool {
        free_bytes(directory) / 2 >= self.remaining_after_rewrite(bytes)
    }
}

/// The free space of a directory's file system. If it is unknown, any write is tried.
pub(super) fn free_bytes(directory: &Path) -> u64 {
    rustix::fs::statvfs(directory).map_or(u64::MAX, |disc| disc.f_bavail.saturating_mul(disc.f_frsize))
}

/// Interrupts a compaction between two rows, regardless of its size.
#[derive(Clone, Default)]
pub(super) struct Interrupt(Arc<Mutex<Arc<AtomicBool>>>);

impl Interrupt {
    /// Makes the next compaction stop when `ended` is set.
    pub(super) fn listen(&self, ended: &Arc<AtomicBool>) {
        *self.0.lock() = ended.clone();
    }
}

// A panic in the library cannot leave this type in an inconsistent state.
impl std::panic::RefUnwindSafe for Interrupt {}

impl Factory for Interrupt {
    fn name(&self) -> &'static str {
        "interrupt"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(InterruptFilter(self.0.lock().clone()))
    }
}

struct InterruptFilter(Arc<AtomicBool>);

impl CompactionFilter for InterruptFilter {
    fn filter_item(&mut self, _: ItemAccessor<'_>, _: &Context) -> lsm_tree::Result<Verdict> {
        if self.0.load(Ordering::Relaxed) {
            return Err(std::io::Error::from(std::io::ErrorKind::Interrupted).into());
        }
        Ok(Verdict::Keep)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rewrite_needs_space_only_for_live_rows() {
        let of = |all, tombstones| Entries { all, tombstones };
        assert_eq!(of(100, 0).remaining_after_rewrite(1 << 40), 1 << 40);
        assert_eq!(of(100, 25).remaining_after_rewrite(1 << 40), 1 << 39);
        assert_eq!(of(100, 50).remaining_after_rewrite(1 << 40), 0);
        assert_eq!(of(100, 100).remaining_after_rewrite(1 << 40), 0);
        assert_eq!(of(0, 0).remaining_after_rewrite(0), 0);
    }
}
