//! Snapshot jobs: writing a snapshot to disk, sending it to another member, and receiving it there.
//!
//! These run outside the engine, so they do not block the group. The engine is notified of the result.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_disc::checkpoint::{Checkpoint, CheckpointHeader, CheckpointOptions, CheckpointWriter};
use mnemon_disc::{CheckpointRef, DataDirectory, Disc, DiscError, NodeId};
use mnemon_store::{GroupSnapshot, Store, StoreError};
use raft::eraftpb::Message;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;

use crate::directory::{SnapshotMeta, UnpublishedSnapshot};
use crate::engine::Links;
use crate::entry::{decode, encode};
use crate::error::GroupError;
use crate::wire::{Frame, decode_frame, encode_message};

/// One message of a snapshot transfer.
#[derive(Debug, Serialize, Deserialize)]
enum Part<'a> {
    /// The snapshot's metadata.
    Begin { transfer: u64, snapshot: Cow<'a, Bytes> },
    /// Rows of one table. A table's parts are sent consecutively.
    Rows {
        transfer: u64,
        table: u64,
        clock: u64,
        #[serde(borrow)]
        rows: Vec<&'a Bytes>,
    },
    /// The last part, with the Raft message that makes the member install the snapshot.
    End { transfer: u64, message: Cow<'a, Bytes> },
}

/// Slow work that runs on a separate thread.
pub(crate) enum Job {
    Write(Box<Writing>),
    Send(Box<SendSnapshotJob>),
}

/// The result of a job.
pub(crate) enum Done {
    Written(Result<Box<UnpublishedSnapshot>, StoreError>),
    Sent { to: u64, has_arrived: bool },
}

impl Job {
    pub(crate) fn run(self, store: &Store, links: &dyn Links) -> Done {
        match self {
            Self::Write(writing) => Done::Written(writing.run(store).map(Box::new)),
            Self::Send(sending) => {
                let (to, node) = (sending.message.to, sending.node.clone());
                let sent = sending.run(links);
                if let Err(cause) = &sent {
                    tracing::warn!(group = links.group(), node, %cause, "cannot send a snapshot; retrying");
                }
                Done::Sent { to, has_arrived: sent.is_ok() }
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
    fn run(self, store: &Store) -> Result<UnpublishedSnapshot, StoreError> {
        let (disc, node) = &self.place;
        let checkpoints = store.write_snapshot(&self.tables, &self.known, disc, *node)?;
        Ok(UnpublishedSnapshot { snapshot: self.snapshot, checkpoints })
    }
}

/// A job that sends the current snapshot to a lagging member. Its files stay readable if a newer snapshot
/// replaces it.
pub(crate) struct SendSnapshotJob {
    /// The name of the receiving node, for log messages.
    node: String,
    message: Message,
    snapshot: Vec<u8>,
    tables: Vec<(CheckpointRef, Checkpoint)>,
}

impl SendSnapshotJob {
    /// # Errors
    /// `Disc`; `Damaged` if the message refers to an older snapshot.
    pub(crate) fn new(directory: &DataDirectory, message: Message, node: String) -> Result<Self, GroupError> {
        let manifest = directory.manifest();
        let snapshot = SnapshotMeta::read(&manifest.meta)?;
        if snapshot.index != message.get_snapshot().get_metadata().index {
            return Err(GroupError::Damaged("the snapshot was replaced by a newer one".to_owned()));
        }
        let open = |of: &CheckpointRef| Ok((*of, directory.checkpoint(of)?));
        let tables = manifest.checkpoints.iter().map(open).collect::<Result<_, DiscError>>()?;
        Ok(Self { node, message, snapshot: manifest.meta.clone(), tables })
    }

    fn run(self, links: &dyn Links) -> Result<(), String> {
        // The index can serve as the transfer ID, because two transfers of one snapshot are identical.
        let transfer = self.message.get_snapshot().get_metadata().index;
        let send = |part: &Part<'_>| {
            let part = encode(part).map_err(|cause| cause.to_string())?;
            links.send_part(self.message.to, part)
        };
        send(&Part::Begin { transfer, snapshot: Cow::Borrowed(Bytes::new(&self.snapshot)) })?;
        for (of, checkpoint) in &self.tables {
            let (table, clock) = (of.table, of.clock);
            send(&Part::Rows { transfer, table, clock, rows: Vec::new() })?;
            for number in 0..checkpoint.blocks() {
                let block = checkpoint.read_block(number).map_err(|cause| cause.to_string())?;
                let rows = block.entries().map(Bytes::new).collect();
                send(&Part::Rows { transfer, table, clock, rows })?;
            }
        }
        let message = encode_message(0, &self.message).ok_or("cannot encode the snapshot message")?;
        send(&Part::End { transfer, message: Cow::Borrowed(Bytes::new(&message)) })
    }
}

/// A completely received snapshot, with the Raft message that installs it.
pub(crate) struct ReceivedSnapshot {
    pub(crate) snapshot: UnpublishedSnapshot,
    pub(crate) message: Box<Message>,
    /// The number of snapshots that had been published when the transfer began. If it has changed since, this
    /// snapshot's files were deleted.
    pub(crate) published: u64,
}

/// A snapshot that is being received.
struct IncomingSnapshot {
    transfer: u64,
    snapshot: SnapshotMeta,
    checkpoints: Vec<CheckpointRef>,
    writer: Option<(u64, u64, CheckpointWriter)>,
    published: u64,
}

/// Receives snapshots from other members, one at a time.
pub(crate) struct SnapshotReceiver {
    place: (Arc<dyn Disc>, NodeId),
    arriving: Option<IncomingSnapshot>,
}

impl SnapshotReceiver {
    pub(crate) fn new(place: (Arc<dyn Disc>, NodeId)) -> Self {
        Self { place, arriving: None }
    }

    /// Stores a part sent by member `from`. Returns the snapshot after its last part.
    ///
    /// # Errors
    /// `Damaged` if the part does not belong to the current transfer; `Disc`. The sender then restarts the
    /// transfer.
    pub(crate) fn take(
        &mut self,
        from: u64,
        part: &[u8],
        published: u64,
    ) -> Result<Option<ReceivedSnapshot>, GroupError> {
        match decode(part)? {
            Part::Begin { transfer, snapshot } => {
                let snapshot = SnapshotMeta::read(&snapshot)?;
                let arriving =
                    IncomingSnapshot { transfer, snapshot, checkpoints: Vec::new(), writer: None, published };
                self.arriving = Some(arriving);
                Ok(None)
            }
            Part::Rows { transfer, table, clock, rows } => {
                let place = (self.place.0.clone(), self.place.1);
                self.current(transfer)?.take_rows((table, clock), &rows, place)?;
                Ok(None)
            }
            Part::End { transfer, message } => {
                self.current(transfer)?.finish_table()?;
                let Some(arriving) = self.arriving.take() else { return Ok(None) };
                let Frame::Raft { message, .. } = decode_frame(from, &message)? else { return Ok(None) };
                let IncomingSnapshot { snapshot, checkpoints, published, .. } = arriving;
                Ok(Some(ReceivedSnapshot {
                    snapshot: UnpublishedSnapshot { snapshot, checkpoints },
                    message,
                    published,
                }))
            }
        }
    }

    fn current(&mut self, transfer: u64) -> Result<&mut IncomingSnapshot, GroupError> {
        let current = self.arriving.as_mut().filter(|arriving| arriving.transfer == transfer);
        current.ok_or_else(|| {
            GroupError::Damaged("the snapshot transfer was replaced by another one".to_owned())
        })
    }
}

impl IncomingSnapshot {
    fn take_rows(
        &mut self,
        (table, clock): (u64, u64),
        rows: &[&Bytes],
        (disc, node): (Arc<dyn Disc>, NodeId),
    ) -> Result<(), GroupError> {
        if self.writer.as_ref().is_none_or(|(current, _, _)| *current != table) {
            self.finish_table()?;
            let header = CheckpointHeader { table, clock, node, meta: Vec::new() };
            let writer = CheckpointWriter::create(disc, &header, CheckpointOptions::default())?;
            self.writer = Some((table, clock, writer));
        }
        if let Some((_, _, writer)) = &mut self.writer {
            rows.iter().try_for_each(|row| writer.push(row))?;
        }
        Ok(())
    }

    fn finish_table(&mut self) -> Result<(), GroupError> {
        if let Some((table, clock, writer)) = self.writer.take() {
            let written = writer.finish()?;
            let (entries, bytes) = (written.entries, written.bytes);
            self.checkpoints.push(CheckpointRef { table, clock, entries, bytes });
        }
        Ok(())
    }
}
