//! Finds and reads the entries in a journal by their Raft index.

use std::collections::VecDeque;

use mnemon_disc::Log;
use mnemon_disc::log::Content;
use mnemon_store::StoreError;
use raft::eraftpb::Entry;

use super::{LogRecord, STREAM};
use crate::entry::decode;
use crate::error::GroupError;
use crate::log::{Evicted, bytes_of};

/// Bytes of records between two marks.
const MARK_DISTANCE_BYTES: u64 = 1 << 20;

/// All entries from `index` on are in the records from `sequence` on.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub(super) index: u64,
    pub(super) sequence: u64,
    /// The value of `Marks::bytes` before that record.
    offset: u64,
}

/// A sparse index of a journal.
#[derive(Default)]
pub(super) struct Marks {
    marks: VecDeque<Mark>,
    /// The total size of all records so far.
    pub(super) bytes: u64,
}

impl Marks {
    /// The index of an empty journal.
    pub(super) fn starting_at(index: u64, sequence: u64) -> Self {
        Self { marks: [Mark { index, sequence, offset: 0 }].into(), bytes: 0 }
    }

    /// Counts a record, whose entries start at `first`.
    pub(super) fn record(&mut self, first: Option<u64>, sequence: u64, bytes: usize) {
        let is_far = self.marks.back().is_none_or(|last| self.bytes - last.offset >= MARK_DISTANCE_BYTES);
        if let Some(index) = first.filter(|_| is_far) {
            self.set(index, sequence);
        }
        self.bytes += bytes as u64;
    }

    /// Marks the next record, which replaces all entries from `index` on.
    pub(super) fn set(&mut self, index: u64, sequence: u64) {
        self.marks.truncate(self.marks.partition_point(|mark| mark.index < index));
        self.marks.push_back(Mark { index, sequence, offset: self.bytes });
    }

    /// The mark from which a search for entry `index` starts, or else the first one.
    pub(super) fn find(&self, index: u64) -> Option<Mark> {
        self.marks.get(self.marks.partition_point(|mark| mark.index <= index).saturating_sub(1)).copied()
    }

    /// The approximate size of the records with the entries after `index`.
    pub(super) fn bytes_after(&self, index: u64) -> u64 {
        self.find(index.saturating_add(1)).map_or(0, |mark| self.bytes - mark.offset)
    }

    pub(super) fn remove_before(&mut self, kept: Mark) {
        self.marks.drain(..self.marks.partition_point(|mark| mark.index < kept.index));
    }
}

/// A pending read of evicted entries.
pub(crate) struct JournalRead {
    pub(super) log: Log,
    pub(super) sequence: u64,
    pub(super) first: u64,
    pub(super) evicted: Evicted,
    pub(super) max_bytes: u64,
}

impl JournalRead {
    /// Returns at least one entry. Blocks on disk I/O, and holds one segment in memory at a time.
    pub(crate) fn run(self) -> Result<Vec<Entry>, GroupError> {
        let mut reader = self.log.read(self.sequence);
        let (mut found, mut bytes) = (Vec::new(), 0);
        while let Some(record) = reader.next_record()? {
            let Content::Entry(content) = &record.content else { continue };
            if record.stream != STREAM {
                continue;
            }
            for entry in decode::<LogRecord<'_>>(content)?.entries {
                let (entry, next) = (entry.into_entry(), self.first + found.len() as u64);
                // The journal also has entries that were replaced. Index and term identify the committed one.
                if entry.index != next || self.evicted.term(next) != Some(entry.term) {
                    continue;
                }
                bytes += bytes_of(&entry);
                found.push(entry);
                if bytes >= self.max_bytes || self.evicted.term(next + 1).is_none() {
                    return Ok(found);
                }
            }
        }
        let missing = self.first + found.len() as u64;
        Err(StoreError::Encoding(format!("entry {missing} is missing from the Raft log")).into())
    }
}
