//! Snapshot jobs and their results.
//!
//! Jobs run outside the engine, so they do not block the group. The engine is notified of the result.

use std::sync::Arc;

use mnemon_disc::{CheckpointRef, Disc, NodeId};
use mnemon_store::{GroupSnapshot, Store, StoreError};

use crate::directory::{SnapshotMeta, UnpublishedSnapshot};
use crate::engine::Links;
use crate::staging::Staging;
use crate::transfer::SendSnapshotJob;

/// Slow work that runs on a separate thread.
pub(crate) enum Job {
    Write(Box<Writing>),
    Send(Box<SendSnapshotJob>),
    /// Compacts the trees of a disk-only replica.
    Compact,
}

/// The result of a job.
pub(crate) enum Done {
    Written(Result<Box<UnpublishedSnapshot>, StoreError>),
    Sent { to: u64, transfer: u64, has_arrived: bool },
    Compacted,
}

impl Job {
    pub(crate) fn run(self, store: &Store, links: &dyn Links) -> Done {
        match self {
            Self::Write(writing) => Done::Written(writing.run(store).map(Box::new)),
            Self::Compact => {
                if let Err(cause) = store.compact_trees() {
                    tracing::warn!(group = links.group(), %cause, "cannot compact the rows of a disk-only replica");
                }
                Done::Compacted
            }
            Self::Send(sending) => {
                let (to, transfer, node) = (sending.message.to, sending.transfer, sending.node.clone());
                let sent = sending.run(links);
                if let Err(cause) = &sent {
                    tracing::warn!(group = links.group(), node, %cause, "cannot send a snapshot; retrying");
                }
                Done::Sent { to, transfer, has_arrived: sent.is_ok() }
            }
        }
    }
}

/// A job that writes a local snapshot.
pub(crate) struct Writing {
    pub(crate) snapshot: SnapshotMeta,
    pub(crate) tables: GroupSnapshot,
    pub(crate) known: Vec<CheckpointRef>,
    pub(crate) place: (Arc<dyn Disc>, NodeId),
}

impl Writing {
    pub(crate) fn run(self, store: &Store) -> Result<UnpublishedSnapshot, StoreError> {
        let files = Staging::new(&self.place, "local");
        let disc: Arc<dyn Disc> = files.clone();
        let checkpoints = store.write_snapshot(&self.tables, &self.known, &disc, self.place.1)?;
        Ok(UnpublishedSnapshot { snapshot: self.snapshot, checkpoints, files })
    }
}
