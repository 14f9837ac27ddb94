//! Frees the log on a full disk, although some tables do not fit in a checkpoint.
//!
//! A few changes to a large table would otherwise keep the whole log, including the rows of dropped tables. Those changes
//! are therefore copied to the end of the log. Recovery ignores the copies of entries that it has already seen.
//!
//! Invariant: the copies replace the originals only if no newer entry of their tables precedes any of them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_disc::log::Content;
use mnemon_disc::{Durability, Purpose, StreamId};

use super::{CARRIED_STREAM, SYNC_TIMEOUT, failed};
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::journal::Journal;
use crate::journal::entry::{self, Entry};
use crate::{Op, Store};

/// Half of the largest segment that the log reserves for deletions.
const MAX_BYTES: usize = 8 << 20;
/// More than the log adds to each entry.
const OVERHEAD_BYTES: usize = 64;

/// A changed table that a checkpoint could not write.
pub(super) struct Unwritten<'c> {
    pub(super) copy: &'c TableReplica,
    /// The clock of its checkpoint file, or 0.
    pub(super) saved_clock: u64,
}

/// The end of a part of the log if `tables` can do without that part, and otherwise its start.
pub(super) fn first_needed(
    store: &Store,
    journal: &Journal,
    tables: &[Unwritten<'_>],
    part: Range<u64>,
) -> Result<u64, StoreError> {
    // The entries of a damaged table are copied in an order of their own.
    let may_carry = || !part.is_empty() && store.copies().iter().all(|copy| copy.damage().is_none());
    let is_free = tables.is_empty() || may_carry() && carry_forward(journal, tables, part.clone())?;
    Ok(if is_free { part.end } else { part.start.min(part.end) })
}

/// Copies the entries that `tables` need from a part of the log to its end. Returns whether that part can be purged.
fn carry_forward(journal: &Journal, tables: &[Unwritten<'_>], part: Range<u64>) -> Result<bool, StoreError> {
    let Ok(Some(entries)) = needed_entries(journal, tables, part) else { return Ok(false) };
    let reserve = |bytes| journal.log.reserve_for(Purpose::Delete, bytes, Duration::ZERO);
    // The space for deletions must not be spent on copies that cannot be completed.
    if !entries.are_latest(tables) || reserve(entries.bytes).is_err() {
        return Ok(false);
    }
    for entry in &entries.encoded {
        let Ok(room) = reserve(entry.len()) else { return Ok(false) };
        journal.log.append(room, CARRIED_STREAM, entry, Durability::None).map_err(failed)?;
    }
    Ok(entries.are_latest(tables))
}

/// The entries that some tables need, in their original order.
#[derive(Default)]
struct Entries {
    encoded: Vec<Vec<u8>>,
    clocks: BTreeSet<u64>,
    bytes: usize,
    /// The last commit of each table before the entries were read.
    last_logged: Vec<u64>,
}

impl Entries {
    fn are_latest(&self, tables: &[Unwritten<'_>]) -> bool {
        self.last_logged == last_logged(tables)
    }
}

/// Waits for running commits, so that each commit up to the result is in the log.
fn last_logged(tables: &[Unwritten<'_>]) -> Vec<u64> {
    let of_table = |table: &Unwritten<'_>| {
        let clock = table.copy.last_logged.load(Ordering::SeqCst);
        table.copy.quiesce();
        clock
    };
    tables.iter().map(of_table).collect()
}

/// Returns `None` if copying is impossible, or would free too little.
fn needed_entries(
    journal: &Journal,
    tables: &[Unwritten<'_>],
    part: Range<u64>,
) -> Result<Option<Entries>, StoreError> {
    let mut entries = Entries { last_logged: last_logged(tables), ..Entries::default() };
    journal.log.sync(SYNC_TIMEOUT).map_err(failed)?;
    let (mut reader, mut obsolete_bytes) = (journal.log.read(part.start), 0);
    while let Some(record) = reader.next_record().map_err(failed)? {
        let Content::Entry(bytes) = &record.content else { continue };
        if record.stream != StreamId::LOCAL && record.stream != CARRIED_STREAM {
            continue;
        }
        let (clock, Entry::Commit { time_ms, mut ops }) = entry::decode(bytes)? else { continue };
        let is_needed = |id| tables.iter().any(|table| table.copy.id() == id && clock > table.saved_clock);
        // The other tables may be swapped before the copy is appended, so it must not name them.
        ops.retain(|op| is_needed(op.table) || op.op.other_table().is_some_and(is_needed));
        if ops.is_empty() || !entries.clocks.insert(clock) {
            obsolete_bytes += bytes.len();
            continue;
        }
        entries.bytes += bytes.len() + OVERHEAD_BYTES;
        let has_swap = ops.iter().any(|op| matches!(op.op, Op::Swap { .. }));
        if record.sequence >= part.end || has_swap || entries.bytes > MAX_BYTES {
            return Ok(None);
        }
        entries.encoded.push(entry::encode_commit(clock, time_ms, &ops)?);
    }
    Ok((obsolete_bytes > 2 * entries.bytes).then_some(entries))
}
