//! Maintains the trees of a disk-only replica. Does nothing for an in-memory replica.

use raft::eraftpb::{Message, MessageType};

use mnemon_store::TableFiles;

use super::Engine;
use crate::error::GroupError;
use crate::snapshots::Job;

/// Ticks between attempts to flush on a full disk.
const RETRY_TICKS: u64 = 20;

impl Engine {
    /// Stops the replica if its trees have failed, and starts a compaction if one is due.
    pub(super) fn maintain_trees(&mut self) -> Result<(), GroupError> {
        let store = &self.context.shared.store;
        store.check_trees()?;
        if store.claim_compaction() {
            self.jobs.push(Job::Compact);
        }
        Ok(())
    }

    pub(super) fn retry_flush(&self) {
        let store = &self.context.shared.store;
        if self.ticks.is_multiple_of(RETRY_TICKS) && store.trees_no_space_cause().is_some() {
            // The store records the error.
            drop(store.flush_trees());
        }
    }

    /// Whether a message must be dropped, because the changes of its entries could not be flushed. The leader
    /// sends them again.
    pub(super) fn lacks_space_for(&self, message: &Message) -> bool {
        message.get_msg_type() == MessageType::MsgAppend && self.context.shared.store.is_stalled()
    }

    /// Whether a restart would have to rebuild the trees from the checkpoints of a received snapshot.
    pub(super) fn has_unsaved_trees(&self) -> bool {
        let files = &self.journal.directory.manifest().checkpoints;
        self.context.shared.store.is_disc_only() && TableFiles::list(files).next().is_some()
    }

    /// Must not be called while a local snapshot is waiting to be published.
    pub(super) fn remove_unused_trees(&self) {
        if let Err(cause) = self.context.shared.store.remove_unused_trees(&self.base.tables) {
            tracing::warn!(group = self.group().0, %cause, "cannot delete obsolete rows; the next snapshot retries");
        }
    }
}
