//! The write path of a Raft replica whose tables are all disk-only.
//!
//! The thread that applies entries also flushes them, so a slow disk delays an entry but never rejects it. On a full
//! disk, the changes stay in memory. Any other error is permanent: the store then refuses all commits, and its owner
//! must stop before it reports a result. `saved_trees.rs` handles snapshots, and `compaction.rs` compaction.

use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use mnemon_disc::rows::RowTrees;
use mnemon_disc::volume;
use parking_lot::Mutex;

use super::WriteBuffer;
use super::compaction::{BACKLOG_MAX, Compaction};
use crate::Commit;
use crate::config::StoreConfig;
use crate::error::StoreError;
use crate::store::Store;

/// The highest flush threshold. It limits how long a flush delays the replica.
const FLUSH_BYTES_MAX: usize = 8 << 20;
/// On a full disk, a replica with this many unflushed bytes accepts no more entries.
const STALL_BYTES: usize = 4 * FLUSH_BYTES_MAX;
/// On a full disk, a replica with this many unflushed bytes fails. Index builds and loads cannot be paused.
const FAILURE_BYTES: usize = 8 * STALL_BYTES;

/// The state that the tables of a disk-only replica share.
#[derive(Default)]
pub(crate) struct ReplicaTrees {
    /// The bytes of unflushed changes that all holders of this value divide equally.
    budget: Arc<usize>,
    /// Pending bytes that no flush can free, because readers hold them for cleared or dropped tables.
    unflushable: AtomicUsize,
    /// The highest generation of any tree. It is not per table, because table IDs can be reused.
    pub(super) generation: AtomicU64,
    pub(super) compaction: Compaction,
    no_space: Mutex<Option<String>>,
    failure: OnceLock<StoreError>,
}

impl ReplicaTrees {
    pub(super) fn next_generation(&self) -> u64 {
        self.generation.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Fails the replica permanently, and returns the first cause.
    pub(crate) fn fail(&self, cause: StoreError) -> StoreError {
        self.failure.get_or_init(|| cause).clone()
    }
}

impl Store {
    /// An empty store for a Raft replica that keeps all tables in `trees`, regardless of their options. The
    /// holders of `budget` divide that many bytes of unflushed changes among them.
    #[must_use]
    pub fn disc_only(config: StoreConfig, trees: Arc<dyn RowTrees>, budget: Arc<usize>) -> Self {
        // The buffer's own threshold is disabled, because it would reject commits.
        let mut space = WriteBuffer::new(trees, usize::MAX);
        space.replica = Some(Arc::new(ReplicaTrees { budget, ..ReplicaTrees::default() }));
        let mut store = Self::new(config);
        store.space = OnceLock::from(space);
        store
    }

    /// Like [`Store::disc_only`], with the trees in `directory`, and the block cache and budget of this store.
    #[must_use]
    pub fn disc_only_beside(&self, config: StoreConfig, directory: &Path) -> Self {
        let local = self.space.get();
        let trees = local.and_then(|local| local.trees.beside(directory));
        let trees = trees.unwrap_or_else(|| volume::current().row_trees(directory, FLUSH_BYTES_MAX as u64));
        let budget = local.map_or_else(|| Arc::new(FLUSH_BYTES_MAX), |local| local.replica_budget.clone());
        Self::disc_only(config, trees, budget)
    }

    /// Applies the key length limit of a tree to all tables. Every replica of a group with a disk-only replica must
    /// do this, so that they all reject the same commits and indexes.
    pub fn limit_keys(&mut self) {
        self.limits_keys = true;
    }

    #[inline]
    pub(crate) fn check_key_limit(&self, commit: &Commit<'_>) -> Result<(), StoreError> {
        if !self.limits_keys {
            return Ok(());
        }
        commit.ops.iter().try_for_each(|op| self.copy(op.table)?.check_keys(&op.op))
    }

    /// Whether this is the store of a disk-only replica.
    #[must_use]
    #[inline]
    pub fn is_disc_only(&self) -> bool {
        self.replica_trees().is_some()
    }

    #[inline]
    pub(crate) fn replica_trees(&self) -> Option<&ReplicaTrees> {
        self.space.get()?.replica.as_deref()
    }

    /// Checks that all results so far are the same as on the other replicas.
    ///
    /// # Errors
    /// The error that has failed this disk-only replica.
    #[inline]
    pub fn check_trees(&self) -> Result<(), StoreError> {
        self.replica_trees().and_then(|replica| replica.failure.get()).cloned().map_or(Ok(()), Err)
    }

    /// The cause, if the last flush failed for lack of space. Only [`Store::flush_trees`] retries it.
    #[must_use]
    pub fn trees_no_space_cause(&self) -> Option<String> {
        self.replica_trees()?.no_space.lock().clone()
    }

    /// Whether the replica should receive no more entries until it has disk space.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.pending_bytes() > STALL_BYTES && self.trees_no_space_cause().is_some()
    }

    /// Flushes a disk-only replica that has used up its share of the budget.
    ///
    /// # Errors
    /// Same as [`Store::check_trees`].
    #[inline]
    pub(crate) fn flush_trees_if_due(&self) -> Result<(), StoreError> {
        self.replica_trees().map_or(Ok(()), |replica| self.limit_pending_bytes(replica))
    }

    fn limit_pending_bytes(&self, replica: &ReplicaTrees) -> Result<(), StoreError> {
        let pending = self.pending_bytes();
        let flushable = pending.saturating_sub(replica.unflushable.fetch_min(pending, Ordering::Relaxed));
        let share = (*replica.budget / Arc::strong_count(&replica.budget)).min(FLUSH_BYTES_MAX);
        self.pace_writes(&replica.compaction, flushable, share);
        let threshold = if replica.no_space.lock().is_some() { FAILURE_BYTES } else { share };
        if flushable > threshold
            && let Err(cause) = self.flush_trees()
            && flushable > FAILURE_BYTES
        {
            return Err(replica.fail(cause));
        }
        self.check_trees()
    }

    /// Flushes all tables of a disk-only replica. Must be called by the thread that commits to the store. Blocks.
    ///
    /// # Errors
    /// `DiscFull`, after which the call can be repeated. Other errors fail the replica.
    pub fn flush_trees(&self) -> Result<(), StoreError> {
        let Some(replica) = self.replica_trees() else { return Ok(()) };
        self.check_trees()?;
        let flushed = self.copies().iter().try_for_each(|copy| {
            self.compact_tree(copy, BACKLOG_MAX)?;
            self.flush_rows(copy).map(drop)
        });
        match &flushed {
            Ok(()) => {
                *replica.no_space.lock() = None;
                replica.unflushable.store(self.pending_bytes(), Ordering::Relaxed);
            }
            Err(StoreError::DiscFull(cause)) => *replica.no_space.lock() = Some(cause.clone()),
            Err(cause) => return Err(replica.fail(cause.clone())),
        }
        flushed
    }
}
