//! Decides whether commands that allocate may run. Rows must be within `maxmemory`, and the node keeps a
//! reserve of system memory free so that the operating system does not kill it.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize};

use mnemon_platform::system::ProcessMemory;

use crate::answer::Answer;

const ROWS: u8 = 1;
const MACHINE: u8 = 2;
/// Commands of at least this many bytes run only if there is enough free memory for the copies of their
/// value.
pub(crate) const LARGE: usize = 16 << 20;
/// System memory is checked once per this many MiB of client input.
const SYSTEM_CHECK_EVERY_MIB: usize = 16;
/// Copies of a value that are in memory at once during a write, including the one in the request.
const COPIES: u64 = 3;
/// Low system memory causes writes to be rejected only if this process uses at least `1 / MIN_SHARE_DIVISOR` of its
/// memory limit.
const MIN_SHARE_DIVISOR: u64 = 4;

const OVER_MAX: Answer = Answer::error("OOM command not allowed when used memory > 'maxmemory'.");
const NO_RESERVE: Answer = Answer::error(
    "OOM command not allowed: it would use memory that must stay free on the machine or in the cgroup \
     (memory-reserve); delete data or give the node more memory",
);

/// The last known memory state.
pub(crate) struct MemoryWatch {
    short: AtomicU8,
    /// Free bytes in excess of the reserve.
    room: AtomicU64,
    arrivals: AtomicUsize,
    /// Two sizes in bytes: the peak memory used by rows, and the memory of the whole process at that peak.
    most: [AtomicU64; 2],
    /// Memory that rows have freed but the allocator retains. New rows will reuse it.
    kept: AtomicU64,
}

impl Default for MemoryWatch {
    fn default() -> Self {
        let [room, kept] = [u64::MAX, 0].map(AtomicU64::new);
        let (short, arrivals) = (AtomicU8::new(0), AtomicUsize::new(0));
        Self { short, room, arrivals, most: [0; 2].map(AtomicU64::new), kept }
    }
}

impl MemoryWatch {
    #[inline]
    pub(crate) fn is_exhausted(&self) -> bool {
        self.short.load(Relaxed) != 0
    }

    /// The out-of-memory error, if any, for a command that allocates and has `bytes` bytes of arguments.
    pub(crate) fn refusal(&self, bytes: usize) -> Option<Answer> {
        let short = self.short.load(Relaxed);
        let takes = if bytes < LARGE { 0 } else { (bytes as u64).saturating_mul(COPIES - 1) };
        if short & ROWS != 0 {
            Some(OVER_MAX)
        } else {
            (short & MACHINE != 0 || takes > self.room.load(Relaxed)).then_some(NO_RESERVE)
        }
    }

    /// Counts one MiB of input, and returns whether system memory should be checked.
    pub(crate) fn record_input(&self) -> bool {
        self.arrivals.fetch_add(1, Relaxed).is_multiple_of(SYSTEM_CHECK_EVERY_MIB)
    }

    /// Records whether rows exceed `maxmemory`.
    pub(crate) fn record_row_limit(&self, are_over: bool) {
        self.set(ROWS, are_over);
    }

    /// Records the memory used by rows and by the whole process.
    pub(crate) fn record_usage(&self, rows: u64, held: u64) {
        let [most_rows, held_then] = &self.most;
        if rows >= most_rows.load(Relaxed) {
            most_rows.store(rows, Relaxed);
            held_then.store(held, Relaxed);
        }
        let left = most_rows.load(Relaxed).saturating_sub(rows);
        let returned = held_then.load(Relaxed).saturating_sub(held);
        self.kept.store(left.saturating_sub(returned), Relaxed);
    }

    /// Records the system's memory state. `reserve` is the number of bytes to keep free; 0 disables the
    /// check.
    pub(crate) fn record_system_memory(&self, memory: Option<ProcessMemory>, reserve: u64) {
        // If other processes are using up the memory, rejecting writes would not help.
        let own = memory.filter(|memory| reserve > 0 && memory.held >= memory.limit / MIN_SHARE_DIVISOR);
        let room_with =
            |kept| own.map_or(u64::MAX, |memory| memory.free.saturating_add(kept).saturating_sub(reserve));
        self.room.store(room_with(0), Relaxed);
        // Count memory that the allocator has retained from deleted rows as available, because small values
        // reuse it. That is an estimate, so stop counting it once only a quarter of the reserve is free.
        let kept = own.filter(|memory| memory.free > reserve / 4).map_or(0, |_| self.kept.load(Relaxed));
        let room = room_with(kept);
        // Hysteresis, so that the state does not flip with every deleted row.
        let was_short = self.short.load(Relaxed) & MACHINE != 0;
        self.set(MACHINE, room == 0 || was_short && room < reserve / 4);
    }

    fn set(&self, flag: u8, is_set: bool) {
        if (self.short.load(Relaxed) & flag != 0) != is_set {
            if is_set {
                self.short.fetch_or(flag, Relaxed);
            } else {
                self.short.fetch_and(!flag, Relaxed);
            }
        }
    }
}

/// The default reserve for a memory limit: 5%, clamped to a fixed range.
pub(crate) fn default_reserve(limit: u64) -> u64 {
    (limit / 20).clamp(32 << 20, 1 << 30).min(limit / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn is_exhausted_with(watch: &MemoryWatch, free: u64, held: u64) -> bool {
        watch.record_system_memory(
            Some(ProcessMemory { limit: 1024 * MIB, free: free * MIB, held: held * MIB }),
            100 * MIB,
        );
        watch.is_exhausted()
    }

    #[test]
    fn the_reserve_blocks_writes_with_hysteresis() {
        let watch = MemoryWatch::default();
        let short = [(200, 800), (100, 900), (110, 890), (130, 870), (110, 890)];
        assert_eq!(
            short.map(|(free, held)| is_exhausted_with(&watch, free, held)),
            [false, true, true, false, false]
        );
        assert!(!is_exhausted_with(&watch, 10, 100), "others use the memory");
        watch.record_system_memory(None, 100 * MIB);
        assert!(!watch.is_exhausted());
    }

    #[test]
    fn memory_freed_by_rows_counts_as_available() {
        let watch = MemoryWatch::default();
        watch.record_usage(800 * MIB, 900 * MIB);
        assert!(is_exhausted_with(&watch, 90, 900));
        watch.record_usage(400 * MIB, 900 * MIB);
        assert!(!is_exhausted_with(&watch, 90, 900) && watch.refusal(90 << 20).is_some());
        assert!(is_exhausted_with(&watch, 20, 970), "there was less than it seemed");
        watch.record_usage(400 * MIB, 500 * MIB);
        assert!(is_exhausted_with(&watch, 90, 500), "the system has it, and has given it to others");
    }

    #[test]
    fn a_large_value_needs_room_for_its_copies() {
        let watch = MemoryWatch::default();
        assert!(!is_exhausted_with(&watch, 300, 700));
        let is_refused = |mib: usize| watch.refusal(mib << 20).is_some();
        assert_eq!([0, 90, 110].map(is_refused), [false, false, true]);
    }

    #[test]
    fn small_machines_keep_a_quarter_at_most() {
        let reserves = [100, 512, 8 << 10, 1 << 20].map(|mib| default_reserve(mib * MIB) / MIB);
        assert_eq!(reserves, [25, 32, 409, 1024]);
    }
}
