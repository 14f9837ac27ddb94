//! Compaction of a disk-only replica's trees, and the pauses that keep its writes from outrunning it.
//!
//! Compaction writes each row many times, so a bulk load is faster than it. A replica serves nothing while its thread
//! waits, so the thread pauses briefly and often, and for longer as the backlog grows.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use mnemon_platform::Condvar;
use parking_lot::Mutex;

use crate::checkpoint::failed;
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::store::Store;

/// The backlog, in batches, above which writes pause.
const BACKLOG_WITHOUT_PAUSES: u32 = 8;
/// The backlog at which a flush waits for the whole compaction, or runs it.
pub(super) const BACKLOG_MAX: u32 = 64;
/// The writer pauses after each of this many parts of a batch.
const PARTS: u32 = 64;
/// The pause per part is this, times the square of the excess backlog. The pauses add up to about four minutes before
/// the backlog reaches its maximum.
const PAUSE_UNIT: Duration = Duration::from_micros(64);

/// The state of a replica's background compaction.
#[derive(Default)]
pub(super) struct Compaction {
    is_due: AtomicBool,
    is_running: Mutex<bool>,
    ended: Condvar,
    /// The parts of the next batch for which the writer has paused.
    paced_parts: AtomicU32,
}

impl Compaction {
    pub(super) fn record_batch(&self) {
        self.is_due.store(true, Ordering::SeqCst);
        self.paced_parts.store(0, Ordering::Relaxed);
    }
}

fn pause(backlog: u32, parts: u32) -> Duration {
    PAUSE_UNIT * backlog.min(BACKLOG_MAX).saturating_sub(BACKLOG_WITHOUT_PAUSES).pow(2) * parts
}

impl Store {
    /// Whether a compaction is due and none is running. If so, the caller must run [`Store::compact_trees`].
    #[must_use]
    pub fn claim_compaction(&self) -> bool {
        self.replica_trees().is_some_and(|replica| {
            replica.compaction.is_due.load(Ordering::SeqCst)
                && !std::mem::replace(&mut *replica.compaction.is_running.lock(), true)
        })
    }

    /// Compacts the trees of a disk-only replica. Blocks the caller, and slows commits while it is behind them.
    ///
    /// # Errors
    /// `Disc`, `DiscFull`. The rows are unchanged.
    pub fn compact_trees(&self) -> Result<(), StoreError> {
        let Some(replica) = self.replica_trees() else { return Ok(()) };
        replica.compaction.is_due.store(false, Ordering::SeqCst);
        let compacted = self.copies().iter().try_for_each(|copy| self.compact_tree(copy, 1));
        *replica.compaction.is_running.lock() = false;
        replica.compaction.ended.notify_all();
        compacted
    }

    pub(super) fn compact_tree(&self, copy: &TableReplica, min_backlog: u32) -> Result<(), StoreError> {
        let Some(tree) = copy.tree().filter(|tree| tree.backlog() >= min_backlog) else { return Ok(()) };
        let space = self.space()?;
        let Some(_at_work) = space.work() else { return Ok(()) };
        tree.compact(&space.ended).map_err(failed)
    }

    /// Lets a running compaction catch up with the `bytes` that have accumulated for a batch of `batch_bytes`.
    pub(super) fn pace_writes(&self, compaction: &Compaction, bytes: usize, batch_bytes: usize) {
        let parts = bytes.saturating_mul(PARTS as usize) / batch_bytes.max(1);
        let parts = u32::try_from(parts).map_or(PARTS, |parts| parts.min(PARTS));
        let new_parts = parts.saturating_sub(compaction.paced_parts.fetch_max(parts, Ordering::Relaxed));
        if new_parts == 0 || !*compaction.is_running.lock() {
            return;
        }
        let backlog = self.copies().iter().filter_map(|copy| Some(copy.tree()?.backlog())).max();
        let pause = pause(backlog.unwrap_or(0), new_parts);
        if !pause.is_zero() {
            compaction.ended.wait_while_for(
                &mut compaction.is_running.lock(),
                |is_running| *is_running,
                pause,
            );
        }
    }
}
