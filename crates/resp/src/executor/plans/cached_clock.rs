//! Shares one clock reading among many pipelined writes, because reading the clock costs as much as a write.
//!
//! Invariant: a command never uses a time from before its own batch. A client therefore never sees a row that
//! another client saw expire before the command was sent.

use mnemon_table::TableVersion;

/// Writes that may share one reading of the clock.
const WRITES_PER_CLOCK_READ: u8 = 64;

/// The cached clock of one executor.
#[derive(Debug, Default)]
pub(crate) struct CachedClock {
    in_batch: bool,
    /// Number of writes that may still use the last clock reading.
    left: u8,
}

impl CachedClock {
    /// Starts a batch of commands that arrived together. They may share clock readings until the next batch.
    pub(crate) fn begin_batch(&mut self) {
        self.in_batch = true;
        self.left = 0;
    }

    /// The time for the next write. Outside a batch, always the current time.
    #[inline]
    pub(crate) fn now_ms(&mut self, table: &TableVersion) -> u64 {
        if self.left > 0 {
            self.left -= 1;
            return table.recent_ms();
        }
        if self.in_batch {
            self.left = WRITES_PER_CLOCK_READ - 1;
        }
        table.now_ms()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_store::ManualClock;
    use mnemon_table::Catalog;

    use super::*;

    #[test]
    fn the_clock_is_cached_only_within_a_batch() {
        let clock = Arc::new(ManualClock::at(1));
        let catalog = Catalog::local(Box::new(clock.clone()));
        let table = catalog.database(0);
        let mut cached_clock = CachedClock::default();
        let readings = |cached_clock: &mut CachedClock, count: usize| -> Vec<u64> {
            let read = |_| {
                clock.advance(1);
                cached_clock.now_ms(table)
            };
            (0..count).map(read).collect()
        };
        assert_eq!(readings(&mut cached_clock, 3), [2, 3, 4], "no batch");
        cached_clock.begin_batch();
        assert_eq!(readings(&mut cached_clock, 3), [5, 5, 5]);
        cached_clock.begin_batch();
        assert_eq!(readings(&mut cached_clock, 2), [8, 8]);
        let many = readings(&mut cached_clock, 2 * usize::from(WRITES_PER_CLOCK_READ));
        assert!(many.windows(2).all(|pair| pair[0] <= pair[1]) && many.iter().any(|&ms| ms > 8));
    }
}
