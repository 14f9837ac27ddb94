//! Saves histories with a checkpoint or a snapshot.
//!
//! The headers are part of the list of tables, because the stamps of later commits depend on them. The changes are in
//! one file per table. A file that is missing or damaged only moves the history's start, as trimming does.

use std::sync::Arc;

use mnemon_disc::checkpoint::{CheckpointHeader, CheckpointOptions, CheckpointWriter};
use mnemon_disc::{CheckpointRef, Disc, Headroom, NodeId};

use super::{Change, Header, History, HistoryCell, KeptChange, Position};
use crate::checkpoint::failed;
use crate::copy::TableReplica;
use crate::encoding;
use crate::error::StoreError;
use crate::event::TableId;
use crate::stamp::Stamp;

/// The size of the changes in one entry of a file, and of the pieces of a larger entry.
const ENTRY_BYTES: usize = 64 << 10;

/// The histories of some tables at one moment.
pub(crate) struct Histories(Vec<(TableId, History)>);

/// A history's part of the list of tables: its table, its header, and whether it has changes.
pub(super) type Listed = (TableId, Header, bool);

/// The changes that a history still has to load.
#[derive(Clone, Copy)]
pub(crate) struct SavedHistory {
    header: Header,
    file: Option<CheckpointRef>,
}

fn file_id(table: TableId) -> u64 {
    u64::from(table.0) | CheckpointRef::HISTORY
}

impl Histories {
    /// Includes at least the commits that have begun before this call.
    pub(crate) fn of<'c>(copies: impl IntoIterator<Item = &'c Arc<TableReplica>>) -> Self {
        let history = |copy: &Arc<TableReplica>| {
            copy.history_usage()?;
            copy.quiesce();
            Some((copy.id(), copy.history.history.lock().clone()?))
        };
        Self(copies.into_iter().filter_map(history).collect())
    }

    /// Appends the headers to a list of tables. Without histories, it appends nothing.
    pub(crate) fn append_headers(&self, tables: Vec<u8>) -> Result<Vec<u8>, StoreError> {
        let listed =
            |(table, history): &(TableId, History)| (*table, history.header, !history.changes.is_empty());
        let all: Vec<Listed> = self.0.iter().map(listed).collect();
        if all.is_empty() { Ok(tables) } else { encoding::append(&all, tables) }
    }

    /// Writes the histories that have changed since `known`, and returns all files. Leaves out those that do not fit.
    pub(crate) fn write(
        &self,
        known: &[CheckpointRef],
        disc: &Arc<dyn Disc>,
        node: NodeId,
    ) -> Result<Vec<CheckpointRef>, StoreError> {
        let (mut files, disc): (_, Arc<dyn Disc>) = (Vec::new(), Headroom::new(disc.clone()));
        for (table, history) in self.0.iter().filter(|(_, history)| !history.changes.is_empty()) {
            let (table, clock) = (file_id(*table), history.header.revision);
            let current = known.iter().find(|file| (file.table, file.clock) == (table, clock));
            let header = CheckpointHeader { table, clock, node, meta: Vec::new() };
            match current.map_or_else(|| write(history, &header, &disc), |file| Ok(*file)) {
                Err(StoreError::DiscFull(_)) => {}
                file => files.push(file?),
            }
        }
        Ok(files)
    }
}

/// The first entry has the epoch and the start. A replica may keep its own file in place of a received one.
fn write(
    history: &History,
    header: &CheckpointHeader,
    disc: &Arc<dyn Disc>,
) -> Result<CheckpointRef, StoreError> {
    let mut file =
        CheckpointWriter::create(disc.clone(), header, CheckpointOptions::default()).map_err(failed)?;
    file.push(&encoding::append(&(history.header.epoch, history.header.start), Vec::new())?)
        .map_err(failed)?;
    let mut changes = history.changes.after(&Position::default()).peekable();
    while changes.peek().is_some() {
        let entry = KeptChange::encode_some(&mut changes, ENTRY_BYTES / 2)?;
        let mut pieces = entry.chunks(ENTRY_BYTES);
        while let Some(piece) = pieces.next() {
            file.push_piece(piece, pieces.len() == 0).map_err(failed)?;
        }
    }
    let written = file.finish().map_err(failed)?;
    Ok(CheckpointRef {
        table: header.table,
        clock: header.clock,
        entries: written.entries,
        bytes: written.bytes,
    })
}

impl SavedHistory {
    /// Adds the saved changes to a history, unless it has been replaced since its header was installed.
    pub(crate) fn load(&self, cell: &HistoryCell, disc: &dyn Disc, node: NodeId) {
        let is_same =
            cell.history.lock().as_ref().is_some_and(|history| history.header.epoch == self.header.epoch);
        if is_same && !matches!(self.read(cell, disc, node), Ok(true)) {
            cell.lose_until(self.header.newest);
        }
    }

    /// Returns whether the file belongs to this history.
    fn read(&self, cell: &HistoryCell, disc: &dyn Disc, node: NodeId) -> Result<bool, StoreError> {
        let Some(file) = self.file else { return Ok(false) };
        let (file, mut is_first) = (file.open(disc, node).map_err(failed)?, true);
        for number in 0..file.blocks() {
            let block = file.read_block(number).map_err(failed)?;
            for entry in file.entries_of(&block) {
                let entry = entry.joined().map_err(failed)?;
                if std::mem::take(&mut is_first) {
                    let (epoch, start): (u64, Stamp) =
                        encoding::decode(&entry).map_err(StoreError::Encoding)?;
                    if epoch != self.header.epoch {
                        return Ok(false);
                    }
                    cell.lose_until(start);
                } else {
                    let changes = Change::decode_all(&entry)?;
                    cell.change(|history| history.add_all(&changes));
                }
            }
        }
        Ok(!is_first)
    }
}

/// The headers in a list of tables.
pub(crate) struct Headers(Vec<Listed>);

impl Headers {
    /// Reads what [`Histories::append_headers`] has written.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, StoreError> {
        let listed = if bytes.is_empty() { Ok(Vec::new()) } else { encoding::decode(bytes) };
        listed.map(Self).map_err(StoreError::Encoding)
    }

    /// Gives a closed or new replica its listed history, without changes. Returns what remains to be loaded.
    pub(crate) fn install(&self, copy: &TableReplica, files: &[CheckpointRef]) -> Option<SavedHistory> {
        let listed = self.0.iter().find(|(table, ..)| *table == copy.id());
        copy.history.replace_with(|cell| *cell = listed.map(|(_, header, _)| History::new(*header)));
        let &(_, header, _) = listed.filter(|(.., has_changes)| *has_changes)?;
        Some(SavedHistory {
            header,
            file: files.iter().find(|file| file.table == file_id(copy.id())).copied(),
        })
    }

    /// The highest stamp of any history.
    pub(crate) fn newest(&self) -> Stamp {
        self.0.iter().map(|(_, header, _)| header.newest).max().unwrap_or_default()
    }
}

impl TableReplica {
    /// The memory of the history, if the next checkpoint has to write it.
    pub(crate) fn unsaved_history_bytes(&self, files: &[CheckpointRef]) -> u64 {
        let history = self.history.history.lock();
        let is_saved = |history: &History| {
            files.iter().any(|file| (file.table, file.clock) == (file_id(self.id()), history.header.revision))
        };
        history.as_ref().filter(|history| !is_saved(history)).map_or(0, |history| history.changes.bytes())
    }
}
