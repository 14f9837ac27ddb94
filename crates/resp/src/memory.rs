//! The part of the [memory budget](mnemon_store::memory) that is specific to commands. Their commits reserve their own
//! memory. In addition, a full node refuses the commands that Redis marks as `denyoom` before it runs or queues them, and a
//! command reserves the values that it builds before its commit.

use mnemon_store::Row;
use mnemon_store::memory::{Reservation, Shortage};
use mnemon_table::{Table, TableError};

use crate::answer::Answer;
use crate::host::Host;
use crate::limit::Limit;

/// The text of the error reply. That for `maxmemory` is the one of Redis.
pub(crate) fn error_text(shortage: &Shortage) -> String {
    match shortage {
        Shortage { is_row_limit: true, node: None } => {
            "OOM command not allowed when used memory > 'maxmemory'.".to_owned()
        }
        _ => format!("OOM command not allowed: {shortage}"),
    }
}

/// Reserves memory for a value that a command is about to build.
///
/// # Errors
/// The error reply. A transaction or script that gets it commits nothing.
pub(crate) fn reserve(table: &Table, bytes: usize) -> Result<Reservation, Answer> {
    table.memory_budget().reserve(bytes).map_err(|cause| Answer::refused(&TableError::from(cause)))
}

/// The memory of a row, or 0 if it is absent.
pub(crate) fn row_bytes(row: &Option<Row>) -> usize {
    row.as_ref().map_or(0, Row::memory)
}

impl Host {
    /// Whether commands that allocate are being rejected.
    #[inline]
    #[must_use]
    pub fn is_over_memory(&self) -> bool {
        self.catalog.maintenance().memory().is_short()
    }

    /// The error for a command that allocates, if the node is full.
    pub(crate) fn oom_error(&self) -> Option<Answer> {
        self.catalog.maintenance().memory().shortage().map(|shortage| Answer::failure(error_text(&shortage)))
    }

    /// Applies the memory settings, and measures the room under them.
    pub fn check_max_memory(&self) {
        self.apply_memory_settings();
        self.catalog.maintenance().memory().measure();
    }

    /// Passes the memory settings to the budget, and counts its refusals.
    pub(crate) fn apply_memory_settings(&self) {
        let maintenance = self.catalog.maintenance();
        // Exclude `CONFIG SET`, or this could restore the previous limit or policy.
        self.tuning.while_unchanged(|bounds| {
            let (max, victims) = (bounds.max_memory, bounds.eviction_policy.victims);
            self.catalog.diagnostics.set_limits(bounds.slowlog_slower_than_us, max);
            maintenance
                .set_memory_limit(victims.map(|victims| (if max > 0 { max } else { u64::MAX }, victims)));
            maintenance.set_other_bytes(self.tracker.bytes());
            maintenance.memory().set_limits(max, bounds.memory_reserve);
        });
        let refusals = maintenance.memory().take_refusals();
        if refusals > 0 {
            self.stats.limits.hit_times(Limit::Memory, refusals, &"any", self.heartbeat_ms());
        }
    }
}
