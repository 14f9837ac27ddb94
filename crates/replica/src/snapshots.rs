//! The slow jobs of a replica, and their results.
//!
//! Jobs run outside the engine, so they do not block the group. The engine is notified of the result.

use std::io;
use std::sync::Arc;

use mnemon_disc::{CheckpointRef, Disc, NodeId};
use mnemon_store::{GroupId, GroupSnapshot, Store, StoreError};
use raft::eraftpb::Entry;

use crate::catch_up::SnapshotOffer;
use crate::directory::{SnapshotMeta, UnpublishedSnapshot};
use crate::engine::Links;
use crate::error::TransferError;
use crate::log_memory::ReadPermit;
use crate::members::MemberId;
use crate::retention::LogRead;
use crate::spill::{Chunk, SpillWrite};
use crate::staging::Staging;
use crate::transfer::SendSnapshotJob;

/// Slow work that runs on a separate thread.
pub(crate) enum Job {
    Write(Box<Writing>),
    /// Like `Write`, but reuses only the files that pass their checksums.
    Repair(Box<Writing>),
    /// Sends a snapshot, if its receiver accepts the offer.
    Send(Box<SendSnapshotJob>, Option<SnapshotOffer>),
    Read(LogRead, ReadPermit),
    Spill(SpillWrite),
    /// Compacts the trees of a disk-only replica.
    Compact,
}

/// The result of a job.
pub(crate) enum Done {
    Written(Result<Box<UnpublishedSnapshot>, StoreError>),
    Sent { to: MemberId, transfer: u64, result: Result<(), TransferError> },
    Read(Result<Vec<Entry>, String>),
    Spilled(io::Result<Vec<Chunk>>),
    Compacted,
}

impl Job {
    pub(crate) fn run(self, store: &Store, links: &dyn Links) -> Done {
        match self {
            Self::Write(writing) => Done::Written(writing.run(store).map(Box::new)),
            Self::Repair(mut writing) => {
                let damaged = writing.exclude_damaged_files(links.group());
                let written =
                    writing.run(store).inspect(|snapshot| drop(snapshot.files.damaged.set(damaged)));
                Done::Written(written.map(Box::new))
            }
            Self::Read(read, _permit) => Done::Read(read.run().inspect_err(|cause| {
                tracing::warn!(
                    group = links.group().0,
                    cause,
                    "cannot read the Raft log; sending a snapshot instead"
                );
            })),
            Self::Spill(write) => Done::Spilled(write.run()),
            Self::Compact => {
                if let Err(cause) = store.compact_trees() {
                    tracing::warn!(group = links.group().0, %cause, "cannot compact the rows of a disk-only replica");
                }
                Done::Compacted
            }
            Self::Send(sending, offer) => {
                let (to, transfer, node) =
                    (MemberId(sending.message.to), sending.transfer, sending.node.clone());
                let accepted = offer.map_or(Ok(()), |offer| links.offer_snapshot(to, offer));
                let sent = accepted.and_then(|()| sending.run(links, store.limits()));
                if let Err(cause) = &sent {
                    tracing::warn!(group = links.group().0, node, %cause, "cannot send a snapshot; retrying");
                }
                Done::Sent { to, transfer, result: sent }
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

impl Writing {
    /// Removes the tables with unreadable files from `known`, so that they are written again. Returns those files.
    fn exclude_damaged_files(&mut self, group: GroupId) -> Vec<CheckpointRef> {
        let (disc, node) = &self.place;
        let is_damaged = |file: &CheckpointRef| {
            let verified = file.open(&**disc, *node).and_then(|checkpoint| checkpoint.verify());
            verified
                .inspect_err(
                    |cause| tracing::warn!(group = group.0, %cause, "rewriting a snapshot file from memory"),
                )
                .is_err()
        };
        let damaged = Vec::from_iter(self.known.iter().copied().filter(is_damaged));
        self.known.retain(|file| damaged.iter().all(|other| table_of(other) != table_of(file)));
        damaged
    }
}

fn table_of(file: &CheckpointRef) -> u64 {
    file.table & !CheckpointRef::PATCH
}

/// The memory that the rows of all tables take, or would take.
pub(crate) fn row_bytes(store: &Store) -> u64 {
    store.copies().iter().map(|copy| copy.row_bytes() as u64).sum()
}

/// Estimates the size of a snapshot's files at their receiver, which gets each table without a patch.
pub(crate) fn received_bytes(files: &[CheckpointRef], store: &Store) -> u64 {
    let mut bytes: u64 = files.iter().map(|file| file.bytes).sum();
    for copy in store.copies() {
        let own = || files.iter().filter(|file| table_of(file) == u64::from(copy.id().0));
        if own().count() > 1 {
            let (size, entries) =
                own().fold((0, 0), |(size, entries), file| (size + file.bytes, entries + file.entries));
            bytes -= size / entries.max(1) * entries.saturating_sub(copy.len() as u64);
        }
    }
    bytes
}
