//! Measures a node's room for writes, and decides when freed memory is returned to the operating system.

use std::sync::Arc;
use std::time::Duration;

use mnemon_platform::since_boot;
use mnemon_platform::system::ProcessMemory;

use super::ledger::{Room, UNLIMITED, signed};

/// The number of maintenance passes between the measurements of an idle node, and between releases.
const PASSES_PER_PERIOD: u64 = 10;
/// The number of periods in which threads are asked to release memory. Large values are freed in the background.
const RELEASE_PERIODS: u8 = 3;

/// The time between checks while rows are loaded.
const LOADING_INTERVAL: Duration = Duration::from_millis(10);

/// The source of a process's memory figures. A function that returns them is one.
pub trait MemoryGauge: Send + Sync + 'static {
    /// The current figures, or `None` if there is no known limit.
    fn read(&self) -> Option<ProcessMemory>;

    /// Returns freed memory to the operating system, as far as the calling thread can.
    fn release(&self) {}
}

impl<F: Fn() -> Option<ProcessMemory> + Send + Sync + 'static> MemoryGauge for F {
    fn read(&self) -> Option<ProcessMemory> {
        self()
    }
}

/// The figures of the operating system. The function makes the program's allocator return freed memory.
#[derive(Clone, Copy, Debug)]
pub struct SystemMemory(pub fn());

impl MemoryGauge for SystemMemory {
    fn read(&self) -> Option<ProcessMemory> {
        ProcessMemory::read()
    }

    fn release(&self) {
        self.0();
    }
}

/// The counted size of a node's rows, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RowUsage {
    /// All rows.
    pub total: u64,
    /// The rows that the eviction policy cannot remove.
    pub unevictable: u64,
}

/// The rows of a node. Called on the thread of a write, which holds no lock of a table.
pub trait RowSource: Send + Sync {
    /// Their current size.
    fn usage(&self) -> RowUsage;

    /// Whether there is an eviction policy.
    fn evicts(&self) -> bool;

    /// Evicts this many bytes, unless fewer can be evicted. Returns whether it has.
    fn evict(&self, bytes: u64) -> bool;
}

/// The default reserve for a memory limit: 5%, clamped to a fixed range.
#[must_use]
pub fn default_reserve(limit: u64) -> u64 {
    (limit / 20).clamp(64 << 20, 1 << 30).min(limit / 4)
}

/// The work of one maintenance pass.
pub(super) struct Pass {
    pub(super) measures: bool,
    pub(super) releases: bool,
    /// Whether the threads that create rows must release their memory too.
    pub(super) asks_threads: bool,
}

pub(super) struct Meter {
    pub(super) gauge: Arc<dyn MemoryGauge>,
    max_row_bytes: u64,
    reserve_bytes: Option<u64>,
    pub(super) row_ceiling: Option<u64>,
    /// The size of the rows and of the process when the allocator last retained no memory of deleted rows.
    peak: (u64, u64),
    /// Whether less than half of the memory was free.
    is_low: bool,
    /// Whether the process had no room.
    is_short: bool,
    /// The memory of deleted rows when the threads were last asked to release it.
    retained: u64,
    release_periods: u8,
    passes: u64,
    next_loading_check: Duration,
}

impl Default for Meter {
    fn default() -> Self {
        Self {
            gauge: Arc::new(SystemMemory(|| ())),
            max_row_bytes: 0,
            reserve_bytes: None,
            row_ceiling: None,
            peak: (0, 0),
            is_low: false,
            is_short: false,
            retained: 0,
            release_periods: 0,
            passes: 0,
            next_loading_check: Duration::ZERO,
        }
    }
}

impl Meter {
    /// Returns whether the limits have changed.
    pub(super) fn set_limits(&mut self, max_row_bytes: u64, reserve_bytes: u64) -> bool {
        let before = (self.max_row_bytes, self.reserve_bytes);
        (self.max_row_bytes, self.reserve_bytes) = (max_row_bytes, Some(reserve_bytes));
        before != (self.max_row_bytes, self.reserve_bytes)
    }

    /// The gauge, if it is time for a loading thread to read it.
    pub(super) fn gauge_if_due(&mut self) -> Option<Arc<dyn MemoryGauge>> {
        let now = since_boot();
        (now >= self.next_loading_check).then(|| {
            self.next_loading_check = now + LOADING_INTERVAL;
            self.gauge.clone()
        })
    }

    pub(super) fn record_refusal(&mut self) {
        self.release_periods = self.release_periods.max(1);
    }

    /// An allocator may keep freed memory for as long as the process is idle, and other nodes refuse writes by this
    /// node's reports. Memory is therefore released whenever it is low, and not only for a write.
    pub(super) fn plan_pass(&mut self, is_active: bool) -> Pass {
        let begins_period = self.passes.is_multiple_of(PASSES_PER_PERIOD);
        self.passes += 1;
        let is_needed = self.is_short || self.release_periods > 0;
        self.release_periods = self.release_periods.saturating_sub(u8::from(begins_period));
        // Passes run on changing threads of a pool, some of which have loaded rows.
        let releases = is_needed || begins_period && self.is_low;
        Pass {
            measures: is_active || begins_period || releases,
            releases,
            asks_threads: begins_period && is_needed,
        }
    }

    pub(super) fn read(&mut self, rows: Option<&dyn RowSource>) -> Room {
        let mut room = self.read_once(rows);
        if room.for_small_writes() <= 0 && !self.is_short {
            self.gauge.release();
            room = self.read_once(rows);
        }
        self.is_short = room.for_small_writes() <= 0;
        room
    }

    fn read_once(&mut self, rows: Option<&dyn RowSource>) -> Room {
        let memory = self.gauge.read().filter(|_| self.reserve_bytes != Some(0));
        let evicts = rows.is_some_and(RowSource::evicts);
        let is_low = memory.is_some_and(|memory| memory.free < memory.limit / 2);
        let is_counted = self.max_row_bytes > 0 || evicts || is_low || self.is_low;
        let usage = rows.filter(|_| is_counted).map(RowSource::usage).unwrap_or_default();
        let rows = match self.max_row_bytes {
            0 => UNLIMITED,
            max => signed(max) - signed(usage.unevictable),
        };
        let mut room = Room { free: UNLIMITED, reusable: 0, reserve: 0, rows, evicts };
        (self.is_low, self.row_ceiling) = (is_low, None);
        let Some(ProcessMemory { limit, free, held }) = memory else { return room };
        let reserve = self.reserve_bytes.unwrap_or_else(|| default_reserve(limit));
        let retained = self.retained_by_allocator(usage.total, held, reserve);
        room.reserve = signed(reserve);
        // The extra quarter keeps the state from flipping with every deleted row.
        room.free = signed(free) - room.reserve - if self.is_short { room.reserve / 4 } else { 0 };
        if held < limit / 4 {
            // Other processes are using up the memory, so refusing small writes would not help.
            room.free = room.free.max(signed(free / 2));
            return room;
        }
        // The retained memory is an estimate, which is not trusted once the reserve is nearly gone.
        room.reusable = if free > reserve / 4 { signed(retained) } else { 0 };
        let margin = signed(reserve.saturating_mul(2).min(limit / 8));
        let ceiling = signed(usage.total) + room.for_small_writes() - margin;
        self.row_ceiling = evicts.then_some(ceiling.max(0).unsigned_abs());
        room
    }

    /// The bytes by which the rows have shrunk more than the process.
    fn retained_by_allocator(&mut self, rows: u64, held: u64, reserve: u64) -> u64 {
        let (peak_rows, peak_held) = self.peak;
        let retained = peak_rows.saturating_sub(rows).saturating_sub(peak_held.saturating_sub(held));
        if retained == 0 {
            self.peak = (rows, held);
        }
        if retained > self.retained.saturating_add(reserve) {
            (self.retained, self.release_periods) = (retained, RELEASE_PERIODS);
        }
        self.retained = self.retained.min(retained);
        retained
    }
}
