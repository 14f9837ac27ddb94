//! A shard's recent deletions, used to detect that an absent key existed in between (the ABA problem).
//!
//! A row that was created and deleted again leaves no version to compare. A few deletions are remembered by
//! key hash. For older ones, the result is conservative.

/// The number of recent deletions that a shard remembers.
const MAX_RECENT_REMOVALS: usize = 32;

/// A shard's recent deletions. Allocates nothing before the first one.
#[derive(Default)]
pub(crate) struct Removals {
    /// A ring buffer of key hashes and commit clocks. Once it is full, the oldest entry is at `next`.
    last: Vec<(u64, u64)>,
    next: usize,
    /// The clock of the newest deletion that is no longer remembered.
    forgotten: u64,
}

impl Removals {
    pub(crate) fn note(&mut self, hash: u64, clock: u64) {
        if self.last.len() < MAX_RECENT_REMOVALS {
            self.last.reserve_exact(MAX_RECENT_REMOVALS - self.last.len());
            self.last.push((hash, clock));
            return;
        }
        if let Some(place) = self.last.get_mut(self.next) {
            let (_, oldest) = std::mem::replace(place, (hash, clock));
            self.forgotten = self.forgotten.max(oldest);
        }
        self.next = (self.next + 1) % MAX_RECENT_REMOVALS;
    }

    /// Records that all rows were deleted at once.
    pub(crate) fn record_clear(&mut self, clock: u64) {
        self.last.clear();
        self.next = 0;
        self.forgotten = clock;
    }

    /// Whether a commit after `clock` may have deleted a row with this hash. There are no false negatives.
    pub(crate) fn any_since(&self, hash: u64, clock: u64) -> bool {
        self.forgotten > clock || self.last.iter().any(|(known, at)| *known == hash && *at > clock)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_is_tracked_by_key_until_the_buffer_wraps() {
        let mut removals = Removals::default();
        removals.note(7, 10);
        assert!(removals.any_since(7, 9) && !removals.any_since(7, 10) && !removals.any_since(8, 9));
        for clock in 11..11 + MAX_RECENT_REMOVALS as u64 {
            removals.note(8, clock);
        }
        // The deletion has left the ring buffer, so a query with an earlier clock conservatively returns `true`.
        assert!(removals.any_since(7, 9) && removals.any_since(9, 9));
        assert!(!removals.any_since(7, 10));
    }

    #[test]
    fn clearing_removes_every_key() {
        let mut removals = Removals::default();
        removals.note(7, 10);
        removals.record_clear(12);
        assert!(removals.any_since(1, 11) && !removals.any_since(7, 12));
    }
}
