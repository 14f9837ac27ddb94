//! The transfer of a snapshot to another member: its parts, and the loops that send and receive them.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_disc::checkpoint::{CheckpointHeader, CheckpointOptions, CheckpointWriter, Entry};
use mnemon_disc::{CheckpointRef, DataDirectory, Disc, Headroom, NodeId};
use mnemon_store::{Limits, SavedRows, SavedTable, Store, StoreError, TableFiles};
use raft::eraftpb::Message;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;

use crate::directory::{SnapshotMeta, UnpublishedSnapshot};
use crate::engine::Links;
use crate::entry::{decode, encode};
use crate::error::{GroupError, TransferError};
use crate::members::MemberId;
use crate::staging::Staging;
use crate::wire::{Frame, decode_frame, encode_message};

/// One message of a snapshot transfer. A sender never reuses a transfer ID for the same member.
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
    /// A piece of a large row, from level 19. A row's pieces are sent consecutively.
    Piece {
        transfer: u64,
        table: u64,
        clock: u64,
        #[serde(borrow)]
        bytes: &'a Bytes,
        is_last: bool,
    },
}

/// A job that sends the current snapshot to a lagging member. Its files stay readable if a newer snapshot
/// replaces it.
pub(crate) struct SendSnapshotJob {
    /// The name of the receiving node, for log messages.
    pub(crate) node: String,
    pub(crate) message: Message,
    pub(crate) transfer: u64,
    snapshot: Vec<u8>,
    /// The rows and the histories, each with the table ID and the clock of its file at the receiver.
    tables: Vec<((u64, u64), SavedTable)>,
    /// The tables that a disk-only replica has saved as trees.
    trees: Vec<SavedRows>,
}

impl SendSnapshotJob {
    /// # Errors
    /// `Disc`; `SnapshotSuperseded` if the message refers to an older snapshot.
    pub(crate) fn new(
        directory: &DataDirectory,
        store: &Store,
        message: Message,
        transfer: u64,
        node: String,
    ) -> Result<Self, GroupError> {
        let manifest = directory.manifest();
        let mut snapshot = SnapshotMeta::read(&manifest.meta)?;
        if snapshot.index != message.get_snapshot().get_metadata().index {
            return Err(GroupError::SnapshotSuperseded);
        }
        let open = |(table, of): (u64, TableFiles)| {
            Ok(((table, of.clock()), of.open(&**directory.disc(), directory.node())?))
        };
        let rows = TableFiles::list(&manifest.checkpoints).map(|of| (u64::from(of.table().0), of));
        let histories = manifest.checkpoints.iter().filter(|file| file.table & CheckpointRef::HISTORY != 0);
        let files = rows.chain(histories.map(|file| (file.table, TableFiles::from(*file))));
        let tables = files.map(open).collect::<Result<_, StoreError>>()?;
        let (snapshot, trees) = if store.is_disc_only() {
            let (exported, trees) = store.export_snapshot(&snapshot.tables)?;
            snapshot.tables = exported;
            (snapshot.to_bytes()?, trees)
        } else {
            (manifest.meta.clone(), Vec::new())
        };
        Ok(Self { node, message, transfer, snapshot, tables, trees })
    }

    pub(crate) fn run(self, links: &dyn Links, limits: &Limits) -> Result<(), TransferError> {
        let transfer = self.transfer;
        let sender = PartSender { links, to: MemberId(self.message.to), transfer, limits };
        sender.send(&Part::Begin { transfer, snapshot: Cow::Borrowed(Bytes::new(&self.snapshot)) })?;
        for &((table, clock), ref checkpoint) in &self.tables {
            sender.send(&Part::Rows { transfer, table, clock, rows: Vec::new() })?;
            for number in 0..checkpoint.blocks() {
                let sent = checkpoint.read_block(number, |rows| sender.send_rows((table, clock), rows));
                sent.map_err(TransferError::Unreadable)??;
            }
        }
        for mut tree in self.trees {
            while let Some(page) = tree.next_page().map_err(TransferError::Unreadable)? {
                let rows = Vec::from_iter(page.iter().map(|row| Entry::from(&row[..])));
                sender.send_rows((tree.table, tree.clock), &rows)?;
            }
        }
        let message = encode_message(0, &self.message).ok_or_else(|| {
            TransferError::Encoding(StoreError::Encoding("the snapshot message is invalid".to_owned()))
        })?;
        sender.send(&Part::End { transfer, message: Cow::Borrowed(Bytes::new(&message)) })
    }
}

/// Sends the parts of one transfer.
struct PartSender<'s> {
    links: &'s dyn Links,
    to: MemberId,
    transfer: u64,
    limits: &'s Limits,
}

impl PartSender<'_> {
    fn send(&self, part: &Part<'_>) -> Result<(), TransferError> {
        self.links.send_part(self.to, encode(part).map_err(TransferError::Encoding)?)
    }

    /// Sends small rows in batches, and large ones in pieces. It keeps their order, on which a history's file depends.
    fn send_rows(&self, (table, clock): (u64, u64), rows: &[Entry<'_>]) -> Result<(), TransferError> {
        let send_batch = |rows: Vec<&Bytes>| match rows.is_empty() {
            true => Ok(()),
            false => self.send(&Part::Rows { transfer: self.transfer, table, clock, rows }),
        };
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for row in rows {
            // If a row is stored in pieces, the cluster has reached their format level.
            let is_small =
                |image: &&[u8]| self.limits.allowed_piece_bytes().is_none_or(|most| image.len() <= most);
            let Some(image) = row.whole().filter(is_small) else {
                send_batch(std::mem::take(&mut batch))?;
                bytes = 0;
                self.send_pieces((table, clock), *row)?;
                continue;
            };
            if image.len() > self.limits.message_bytes() - 2 * self.limits.piece_bytes() {
                return Err(TransferError::RowTooLarge { bytes: image.len() });
            }
            batch.push(Bytes::new(image));
            bytes += image.len();
            if bytes >= self.limits.piece_bytes() {
                send_batch(std::mem::take(&mut batch))?;
                bytes = 0;
            }
        }
        send_batch(batch)
    }

    fn send_pieces(&self, (table, clock): (u64, u64), row: Entry<'_>) -> Result<(), TransferError> {
        let mut stored_pieces = row.pieces().peekable();
        while let Some(stored) = stored_pieces.next() {
            let stored =
                stored.map_err(|cause| TransferError::Unreadable(StoreError::Disc(cause.to_string())))?;
            let mut pieces = stored.chunks(self.limits.piece_bytes());
            while let Some(bytes) = pieces.next() {
                let is_last = pieces.len() == 0 && stored_pieces.peek().is_none();
                self.send(&Part::Piece {
                    transfer: self.transfer,
                    table,
                    clock,
                    bytes: Bytes::new(bytes),
                    is_last,
                })?;
            }
        }
        Ok(())
    }
}

/// A completely received snapshot, with the Raft message that installs it.
pub(crate) struct ReceivedSnapshot {
    pub(crate) snapshot: UnpublishedSnapshot,
    pub(crate) message: Box<Message>,
}

/// A snapshot that is being received.
struct IncomingSnapshot {
    /// The sender and its transfer ID.
    source: (MemberId, u64),
    snapshot: SnapshotMeta,
    checkpoints: Vec<CheckpointRef>,
    writer: Option<(u64, u64, CheckpointWriter)>,
    files: Arc<Staging>,
}

/// Receives snapshots from other members, one at a time. A new transfer supersedes an incomplete one.
pub(crate) struct SnapshotReceiver {
    place: (Arc<dyn Disc>, NodeId),
    arriving: Option<IncomingSnapshot>,
    /// Number of transfers started so far.
    started: u64,
}

impl SnapshotReceiver {
    pub(crate) fn new(place: (Arc<dyn Disc>, NodeId)) -> Self {
        Self { place, arriving: None, started: 0 }
    }

    /// Stores a part sent by member `from`. Returns the snapshot after its last part.
    ///
    /// # Errors
    /// `SnapshotSuperseded` if the part does not belong to the current transfer; `Store` if it is invalid;
    /// `Disc`. The sender then restarts the transfer.
    pub(crate) fn take(
        &mut self,
        from: MemberId,
        part: &[u8],
    ) -> Result<Option<ReceivedSnapshot>, GroupError> {
        match decode(part)? {
            Part::Begin { transfer, snapshot } => {
                let snapshot = SnapshotMeta::read(&snapshot).map_err(|cause| match cause {
                    // Invalid metadata from another member says nothing about this replica.
                    GroupError::Damaged(cause) => GroupError::Store(StoreError::Encoding(cause)),
                    other => other,
                })?;
                self.started += 1;
                let disc: Arc<dyn Disc> = Headroom::new(self.place.0.clone());
                let files = Staging::new(&(disc, self.place.1), &format!("received-{}", self.started));
                let source = (from, transfer);
                self.arriving =
                    Some(IncomingSnapshot { source, snapshot, checkpoints: Vec::new(), writer: None, files });
                Ok(None)
            }
            Part::Rows { transfer, table, clock, rows } => {
                let mut arriving = self.take_current((from, transfer))?;
                let writer = arriving.writer_for((table, clock), self.place.1)?;
                rows.iter().try_for_each(|row| writer.push(row))?;
                self.arriving = Some(arriving);
                Ok(None)
            }
            Part::Piece { transfer, table, clock, bytes, is_last } => {
                let mut arriving = self.take_current((from, transfer))?;
                arriving.writer_for((table, clock), self.place.1)?.push_piece(bytes, is_last)?;
                self.arriving = Some(arriving);
                Ok(None)
            }
            Part::End { transfer, message } => {
                let mut arriving = self.take_current((from, transfer))?;
                arriving.finish_table()?;
                let Frame::Raft { message, .. } = decode_frame(from, &message)? else { return Ok(None) };
                let IncomingSnapshot { snapshot, checkpoints, files, .. } = arriving;
                let snapshot = UnpublishedSnapshot { snapshot, checkpoints, files };
                Ok(Some(ReceivedSnapshot { snapshot, message }))
            }
        }
    }

    /// Discards the current transfer. Returns the space that the next one may use, if that is known.
    pub(crate) fn make_room(&mut self) -> Option<u64> {
        self.arriving = None;
        Headroom::new(self.place.0.clone()).free_bytes()
    }

    /// Discards the current transfer if its snapshot's index is at most `index`.
    pub(crate) fn discard_up_to(&mut self, index: u64) {
        drop(self.arriving.take_if(|arriving| arriving.snapshot.index <= index));
    }

    /// Removes the current transfer from the receiver, so that an error discards it with its files.
    fn take_current(&mut self, source: (MemberId, u64)) -> Result<IncomingSnapshot, GroupError> {
        self.arriving.take_if(|arriving| arriving.source == source).ok_or(GroupError::SnapshotSuperseded)
    }
}

impl IncomingSnapshot {
    /// The file of a table. The first call for a table completes the file of the previous one.
    fn writer_for(
        &mut self,
        (table, clock): (u64, u64),
        node: NodeId,
    ) -> Result<&mut CheckpointWriter, GroupError> {
        if self.writer.as_ref().is_some_and(|(current, _, _)| *current != table) {
            self.finish_table()?;
        }
        let (_, _, writer) = match &mut self.writer {
            Some(current) => current,
            none => {
                let header = CheckpointHeader { table, clock, node, meta: Vec::new() };
                let writer =
                    CheckpointWriter::create(self.files.clone(), &header, CheckpointOptions::default())?;
                none.insert((table, clock, writer))
            }
        };
        Ok(writer)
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

#[cfg(test)]
mod tests {
    use mnemon_disc::testing::FaultyDisc;
    use mnemon_testkit::formats::pin_postcard;
    use raft::eraftpb::MessageType;

    use super::*;
    use crate::directory::{GroupDirectory, place};
    use crate::state_machine::StateMachine;
    use crate::wire::{HardStateRecord, Voters};

    /// A receiver and its directory. Every transfer carries one table at the same clock.
    struct Fixture {
        disc: FaultyDisc,
        directory: DataDirectory,
        receiver: SnapshotReceiver,
    }

    impl Fixture {
        fn new() -> Self {
            let disc = FaultyDisc::new();
            let directory = DataDirectory::on(Arc::new(disc.clone()), || [1; 16]).unwrap();
            let receiver = SnapshotReceiver::new(place(&directory));
            Self { disc, directory, receiver }
        }

        fn begin(&mut self, (from, transfer): (MemberId, u64)) {
            let meta = SnapshotMeta {
                format: 1,
                cluster: 1,
                own: from,
                index: 9,
                term: 5,
                voters: Voters::first(&[MemberId(1), MemberId(2), MemberId(3)]),
                hard: HardStateRecord::default(),
                age: 0,
                machine: StateMachine::default(),
                locks: Default::default(),
                last_stamp: Default::default(),
                tables: Vec::new(),
            };
            let meta = meta.to_bytes().unwrap();
            let part = Part::Begin { transfer, snapshot: Cow::Borrowed(Bytes::new(&meta)) };
            self.receiver.take(from, &encode(&part).unwrap()).unwrap();
        }

        fn row(&mut self, (from, transfer): (MemberId, u64), row: &str) -> Result<(), GroupError> {
            let part = Part::Rows { transfer, table: 1, clock: 7, rows: vec![Bytes::new(row.as_bytes())] };
            self.receiver.take(from, &encode(&part).unwrap()).map(drop)
        }

        fn end(&mut self, (from, transfer): (MemberId, u64)) -> UnpublishedSnapshot {
            let mut message = Message { from: from.0, to: 1, ..Message::default() };
            message.set_msg_type(MessageType::MsgHeartbeat);
            let message = encode_message(0, &message).unwrap();
            let part = Part::End { transfer, message: Cow::Borrowed(Bytes::new(&message)) };
            self.receiver.take(from, &encode(&part).unwrap()).unwrap().unwrap().snapshot
        }

        fn receive(&mut self, source: (MemberId, u64), rows: &[&str]) -> UnpublishedSnapshot {
            self.begin(source);
            for row in rows {
                self.row(source, row).unwrap();
            }
            self.end(source)
        }

        fn published_rows(&self) -> Vec<String> {
            let checkpoint = self.directory.checkpoint(&self.directory.manifest().checkpoints[0]).unwrap();
            let block = checkpoint.read_block(0).unwrap();
            block.entries().map(|row| String::from_utf8_lossy(row).into_owned()).collect()
        }
    }

    #[test]
    fn parts_of_a_superseded_transfer_are_rejected() {
        for (old, new) in [((MemberId(2), 1), (MemberId(3), 1)), ((MemberId(2), 1), (MemberId(2), 2))] {
            let mut fixture = Fixture::new();
            fixture.begin(old);
            fixture.row(old, "a").unwrap();
            fixture.begin(new);
            fixture.row(new, "a").unwrap();
            assert!(matches!(fixture.row(old, "b"), Err(GroupError::SnapshotSuperseded)));
            fixture.row(new, "b").unwrap();
            fixture.end(new).publish(&mut fixture.directory, 1).unwrap();
            assert_eq!(fixture.published_rows(), ["a", "b"]);
        }
    }

    #[test]
    fn snapshots_with_the_same_file_names_do_not_affect_each_other() {
        let mut fixture = Fixture::new();
        let first = fixture.receive((MemberId(2), 1), &["a"]);
        let second = fixture.receive((MemberId(3), 1), &["a", "b"]);
        first.publish(&mut fixture.directory, 1).unwrap();
        assert_eq!(fixture.published_rows(), ["a"]);

        drop(fixture.receive((MemberId(2), 2), &["a", "b", "c"]));
        assert_eq!(fixture.published_rows(), ["a"]);

        fixture.directory.publish(1, Vec::new(), Vec::new()).unwrap();
        second.publish(&mut fixture.directory, 1).unwrap();
        assert_eq!(fixture.published_rows(), ["a", "b"]);
    }

    #[test]
    fn files_of_an_incomplete_transfer_are_deleted() {
        let mut fixture = Fixture::new();
        let before = fixture.disc.names();
        fixture.begin((MemberId(2), 1));
        fixture.row((MemberId(2), 1), "a").unwrap();
        fixture.receiver.discard_up_to(8);
        assert_ne!(fixture.disc.names(), before);

        let restarted = fixture.disc.copy();
        GroupDirectory::on(Arc::new(restarted.clone()), || [1; 16]).unwrap();
        assert_eq!(restarted.names(), before);

        fixture.receiver.discard_up_to(9);
        assert_eq!(fixture.disc.names(), before);
    }

    #[test]
    fn a_transfer_that_ends_within_a_row_is_discarded() {
        let mut fixture = Fixture::new();
        let before = fixture.disc.names();
        fixture.begin((MemberId(2), 1));
        let piece =
            Part::Piece { transfer: 1, table: 1, clock: 7, bytes: Bytes::new(b"half"), is_last: false };
        fixture.receiver.take(MemberId(2), &encode(&piece).unwrap()).unwrap();
        let end = Part::End { transfer: 1, message: Cow::Borrowed(Bytes::new(&[])) };
        assert!(matches!(
            fixture.receiver.take(MemberId(2), &encode(&end).unwrap()),
            Err(GroupError::Disc(_))
        ));
        assert_eq!(fixture.disc.names(), before);
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Part<'_>>("snapshot_part");
    }
}
