//! The write buffer shared by all disk-only tables: its memory limit, backpressure on commits, and flushing.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mnemon_disc::Purpose;
use mnemon_disc::rows::RowTrees;
use mnemon_platform::Condvar;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

use super::replicated::ReplicaTrees;
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::store::Store;

/// How long a commit waits for buffer space while the disk catches up. It does not wait if the disk has
/// failed.
const SPACE_WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Commits wait when the buffer exceeds this multiple of the flush threshold. For commits that only delete
/// rows, the factor is one higher.
const BACKPRESSURE_FACTOR: usize = 2;

/// The callback that requests a flush.
type Flusher = Box<dyn Fn() + Send + Sync>;

/// A store's row trees and the write buffer in front of them.
pub(crate) struct WriteBuffer {
    pub(crate) trees: Arc<dyn RowTrees>,
    pub(crate) pending: Arc<AtomicUsize>,
    /// The flush threshold.
    pending_bytes_max: usize,
    flusher: OnceLock<Flusher>,
    last: Mutex<Option<StoreError>>,
    freed: Condvar,
    /// Read-locked during background flushes and compactions.
    background_lock: RwLock<()>,
    /// Set when background flushes and compactions have been stopped.
    pub(super) ended: Arc<AtomicBool>,
    /// Set in the store of a disk-only replica.
    pub(super) replica: Option<Arc<ReplicaTrees>>,
    /// The budget that the local store passes to the node's disk-only replicas.
    pub(super) replica_budget: Arc<usize>,
}

impl WriteBuffer {
    pub(super) fn new(trees: Arc<dyn RowTrees>, pending_bytes_max: usize) -> Self {
        Self {
            trees,
            pending: Arc::default(),
            pending_bytes_max,
            flusher: OnceLock::new(),
            last: Mutex::new(None),
            freed: Condvar::new(),
            background_lock: RwLock::new(()),
            ended: Arc::default(),
            replica: None,
            replica_budget: Arc::new(pending_bytes_max),
        }
    }

    fn is_over(&self, times: usize) -> bool {
        self.pending.load(Ordering::Relaxed) > self.pending_bytes_max.saturating_mul(times)
    }

    /// Wakes the commits that are waiting for buffer space.
    fn wake_waiters(&self) {
        // Take the lock first, so that a waiter that has just found the buffer full cannot miss the
        // notification.
        drop(self.last.lock());
        self.freed.notify_all();
    }

    /// Starts background work on the trees. Returns `None` once such work has been stopped.
    pub(crate) fn work(&self) -> Option<RwLockReadGuard<'_, ()>> {
        let background_lock = self.background_lock.read();
        (!self.is_stopped()).then_some(background_lock)
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.ended.load(Ordering::SeqCst)
    }
}

impl Store {
    /// Sets the storage for disk-only tables, and the bytes of changes to buffer in memory before a flush.
    /// Commits wait at twice that amount. Call this before creating the first disk-only table. Only the first
    /// call has an effect.
    pub fn set_row_trees(&self, trees: Arc<dyn RowTrees>, pending_bytes_max: usize) {
        // A second call is a caller error. Keep the first storage, which may already hold rows.
        let _ = self.space.set(WriteBuffer::new(trees, pending_bytes_max));
    }

    /// Whether disk-only tables are available.
    #[must_use]
    pub fn has_rows_on_disc(&self) -> bool {
        self.space.get().is_some()
    }

    /// Sets a callback, which must not block, that requests a call to [`Store::flush_due`]. Without one, a
    /// commit that needs space flushes synchronously. Only the first call has an effect.
    pub fn set_flusher(&self, wake: impl Fn() + Send + Sync + 'static) {
        if let Some(space) = self.space.get() {
            // Ignore a second call: the write buffer has only one flush callback.
            let _ = space.flusher.set(Box::new(wake));
        }
    }

    /// Returns the bytes of unflushed changes to disk-only tables.
    #[must_use]
    pub fn pending_bytes(&self) -> usize {
        self.space.get().map_or(0, |space| space.pending.load(Ordering::Relaxed))
    }

    /// Permanently disables [`Store::flush_due`] and [`Store::compact_rows`] and waits for running calls, so
    /// that they cannot interfere with another store that opens the same rows. Checkpoints can still write.
    /// Blocks for at most one flush.
    pub fn stop_flushes_and_compactions(&self) {
        let Some(space) = self.space.get() else { return };
        space.ended.store(true, Ordering::SeqCst);
        drop(space.background_lock.write());
    }

    /// Flushes the tables with the most buffered changes until the buffer is below its threshold. Blocks.
    ///
    /// # Errors
    /// `DiscFull`, `Disc`.
    pub fn flush_due(&self) -> Result<(), StoreError> {
        let Some(space) = self.space.get() else { return Ok(()) };
        let Some(_at_work) = space.work() else { return Ok(()) };
        while space.is_over(1) {
            // A table that is being loaded is flushed by its loader.
            let copies = self.copies().into_iter().filter(|copy| !copy.is_loading());
            let most = copies
                .max_by_key(|copy| copy.disc_only_part().map_or(0, |disc_table| disc_table.pending.own()));
            let Some(copy) = most else { break };
            let before = space.pending.load(Ordering::Relaxed);
            let flushed = self.flush_rows(&copy);
            *space.last.lock() = flushed.as_ref().err().cloned();
            space.freed.notify_all();
            flushed?;
            if space.pending.load(Ordering::Relaxed) >= before {
                // Flushing is not shrinking the buffer: either writers refill it just as fast, or readers of a
                // cleared table still hold the memory.
                break;
            }
        }
        // A checkpoint or a table move may have freed space.
        space.wake_waiters();
        Ok(())
    }

    /// Stops counting the unflushed changes of a moved table against the write buffer. They will never be
    /// flushed, and are freed when the last reader finishes.
    pub fn release_pending_bytes(&self, moved: &TableReplica) {
        if let (Some(space), Some(disc_table)) = (self.space.get(), moved.disc_only_part()) {
            disc_table.pending.leave();
            space.wake_waiters();
        }
    }

    /// Flushes a table that is being loaded if the buffer is over its threshold. The table holds all commits
    /// up to `clock`. If the disk is full, the changes stay in memory, as they did before the restart.
    ///
    /// # Errors
    /// `Disc`.
    pub(crate) fn flush_loading(&self, copy: &TableReplica, clock: u64) -> Result<(), StoreError> {
        if !self.space.get().is_some_and(|space| space.is_over(1)) {
            return Ok(());
        }
        match self.flush_up_to(copy, || clock) {
            Err(StoreError::DiscFull(_)) | Ok(_) => Ok(()),
            Err(cause) => Err(cause),
        }
    }

    /// Waits until the write buffer has space for a commit. A commit that clears tables frees space and never
    /// waits.
    ///
    /// # Errors
    /// `DiscFull`, `Disc`. Nothing was applied.
    pub(crate) fn wait_for_buffer_space(&self, purpose: Purpose) -> Result<(), StoreError> {
        let from = match purpose {
            Purpose::Write => BACKPRESSURE_FACTOR,
            Purpose::Delete => BACKPRESSURE_FACTOR + 1,
            Purpose::Clear => return Ok(()),
        };
        let Some(space) = self.space.get().filter(|space| space.is_over(from)) else { return Ok(()) };
        match space.flusher.get() {
            None => self.flush_due(),
            Some(wake) => {
                wake();
                let mut last = space.last.lock();
                let waits = |last: &mut Option<StoreError>| last.is_none() && space.is_over(from);
                space.freed.wait_while_for(&mut last, waits, SPACE_WAIT_TIMEOUT);
                if space.is_over(from) {
                    Err(last.clone().unwrap_or_else(backpressure_error))
                } else {
                    Ok(())
                }
            }
        }
    }

    /// Triggers a flush after a commit if the buffer is over its threshold.
    pub(crate) fn flush_if_over_threshold(&self) {
        let Some(space) = self.space.get().filter(|space| space.is_over(1)) else { return };
        match space.flusher.get() {
            Some(wake) => wake(),
            // If the flush fails, the next commit that needs buffer space gets the error.
            None => drop(self.flush_due().and_then(|()| self.compact_rows())),
        }
    }

    /// Returns the storage for disk-only tables.
    ///
    /// # Errors
    /// `Disc` if none is configured.
    pub(crate) fn space(&self) -> Result<&WriteBuffer, StoreError> {
        let none = || StoreError::Disc("disk-only tables require a data directory".to_owned());
        self.space.get().ok_or_else(none)
    }
}

fn backpressure_error() -> StoreError {
    StoreError::DiscFull("writes to disk-only tables arrive faster than the disk can store them".to_owned())
}

impl fmt::Debug for WriteBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Space").field("trees", &self.trees).finish_non_exhaustive()
    }
}
