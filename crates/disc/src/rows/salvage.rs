//! Recovers the intact rows of a damaged tree by reading its runs block by block, without the block indexes.
//!
//! Invariant: salvage never returns data with a bad checksum, or a value that was later overwritten or
//! deleted. The keys of a lost block are unknown, so keys in other runs that fall between its neighboring
//! blocks are skipped too. The list of runs is required, because it identifies the current runs and their
//! order.

#![expect(clippy::disallowed_methods, reason = "repairs run outside of a node")]

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{BufReader, Read, Seek, SeekFrom};
use std::path::Path;

use lsm_tree::coding::Decode;
use lsm_tree::table::Block;
use lsm_tree::table::block::{BlockType, Header};
use lsm_tree::{CompressionType, SeqNo};

use super::block::{self, Entry};
use super::contents::{self, Section};
use super::lsm::{RUNS_NAME, call_lsm, check_current};
use crate::error::DiscError;

/// An entry in the list of runs.
struct RunListEntry {
    number: u64,
    /// The offset added to the sequence numbers of the run's entries.
    seqno: SeqNo,
}

/// Visits the intact rows of the tree in this directory, in key order.
///
/// # Errors
/// Fails if the list of runs cannot be read. No rows are visited in that case.
pub(super) fn salvage(path: &Path, name: &str, visit: &mut dyn FnMut(&[u8], &[u8])) -> Result<(), DiscError> {
    let list = check_current(path, name)?;
    let mut runs: Vec<Run> = listed(path, name, &list)?
        .into_iter()
        .map(|listed| Run::open(&path.join(RUNS_NAME).join(listed.number.to_string()), listed.seqno))
        .collect();
    let mut heads = BinaryHeap::new();
    for (place, run) in runs.iter_mut().enumerate() {
        run.advance();
        heads.extend(run.next.as_ref().map(|next| Reverse((next.key.clone(), place))));
    }
    while let Some(Reverse((key, first))) = heads.pop() {
        // Collect this key's entries from all runs. The newest one wins.
        let mut places = vec![first];
        while let Some(place) = pop_if_same(&mut heads, &key) {
            places.push(place);
        }
        let is_known = runs.iter().all(|run| run.has_complete_data_for(&key));
        let mut newest: Option<Entry> = None;
        for place in places {
            let run = &mut runs[place];
            while run.next.as_ref().is_some_and(|next| next.key == key) {
                let entry = run.next.take();
                run.advance();
                if entry.as_ref().map(|entry| entry.seqno) > newest.as_ref().map(|newest| newest.seqno) {
                    newest = entry;
                }
            }
            heads.extend(run.next.as_ref().map(|next| Reverse((next.key.clone(), place))));
        }
        if let Some(Entry { value: Some(value), .. }) = newest.filter(|_| is_known) {
            visit(&key, &value);
        }
    }
    Ok(())
}

fn pop_if_same(heads: &mut BinaryHeap<Reverse<(Vec<u8>, usize)>>, key: &[u8]) -> Option<usize> {
    heads.peek().filter(|Reverse((next, _))| next == key)?;
    heads.pop().map(|Reverse((_, place))| place)
}

/// Reads the current runs from a list whose checksum has been verified.
fn listed(path: &Path, name: &str, list: &str) -> Result<Vec<RunListEntry>, DiscError> {
    let file = path.join(list);
    let shown = format!("rows/{name}/{list}");
    let bad = || DiscError::corrupt(&shown, 0, "its list of data files is invalid");
    let all = contents::sections(&file, &shown)?;
    let section = contents::section(&all, b"tables").ok_or_else(bad)?;
    let bytes = std::fs::read(&file).map_err(DiscError::io("read", &shown))?;
    let place =
        usize::try_from(section.offset).ok().zip(section.end().and_then(|end| usize::try_from(end).ok()));
    let listed = place.and_then(|(from, to)| bytes.get(from..to)).ok_or_else(bad)?;
    parse_list(listed).ok_or_else(bad)
}

fn parse_list(bytes: &[u8]) -> Option<Vec<RunListEntry>> {
    /// The size of one list entry: file number, checksum type, checksum and sequence number.
    const LISTED: usize = 8 + 1 + 16 + 8;
    let mut runs = Vec::new();
    let (levels, mut rest) = bytes.split_first()?;
    for _ in 0..*levels {
        let (parts, behind) = rest.split_first()?;
        rest = behind;
        for _ in 0..*parts {
            let (count, mut behind) = rest.split_first_chunk::<4>()?;
            for _ in 0..u32::from_le_bytes(*count) {
                let (of, next) = behind.split_first_chunk::<LISTED>()?;
                let number = u64::from_le_bytes(*of.first_chunk()?);
                let seqno = u64::from_le_bytes(*of.last_chunk()?);
                runs.push(RunListEntry { number, seqno });
                behind = next;
            }
            rest = behind;
        }
    }
    rest.is_empty().then_some(runs)
}

/// Validates the table of contents of each current run before the library opens it.
///
/// # Errors
/// `Corrupt`, `Missing`, `Io`.
pub(super) fn check_runs(path: &Path, name: &str, list: &str) -> Result<(), DiscError> {
    for RunListEntry { number, .. } in listed(path, name, list)? {
        let shown = format!("rows/{name}/{RUNS_NAME}/{number}");
        contents::sections(&path.join(RUNS_NAME).join(number.to_string()), &shown)?;
    }
    Ok(())
}

/// A sequential reader of one sorted run (a data file of the LSM tree).
struct Run {
    file: Option<BufReader<File>>,
    /// The end offset of the data blocks, if known.
    end: Option<u64>,
    at: u64,
    seqno: SeqNo,
    /// Entries of the block that is being read, in reverse.
    block: Vec<Entry>,
    next: Option<Entry>,
    /// Whether keys were lost before `next`, or up to the end of the run if `next` is `None`.
    has_gap: bool,
}

/// The result of reading at an offset in a run.
enum BlockRead {
    Entries(Vec<Entry>),
    /// A block of rows that cannot be read.
    Lost,
    End,
    /// The start of the next block cannot be determined.
    LostPosition,
}

impl Run {
    fn open(path: &Path, seqno: SeqNo) -> Self {
        let all = contents::sections(path, "a run").unwrap_or_default();
        let end = contents::section(&all, b"data").and_then(Section::end);
        let file = File::open(path).ok().map(BufReader::new);
        Self { file, end, at: 0, seqno, block: Vec::new(), next: None, has_gap: false }
    }

    /// Whether all of the run's entries for `key` are known. `key` must not precede the keys already read.
    fn has_complete_data_for(&self, key: &[u8]) -> bool {
        !self.has_gap || self.next.as_ref().is_some_and(|next| &*next.key <= key)
    }

    /// Advances to the next entry.
    fn advance(&mut self) {
        self.next = self.block.pop();
        if self.next.is_some() {
            self.has_gap = false;
            return;
        }
        self.has_gap = false;
        loop {
            match self.read_block() {
                BlockRead::Entries(entries) => {
                    self.block = entries;
                    self.block.reverse();
                    self.next = self.block.pop();
                    if self.next.is_some() {
                        return;
                    }
                }
                BlockRead::Lost => self.has_gap = true,
                BlockRead::End => return,
                BlockRead::LostPosition => {
                    self.has_gap = true;
                    self.file = None;
                    return;
                }
            }
        }
    }

    fn read_block(&mut self) -> BlockRead {
        if self.end == Some(self.at) {
            return BlockRead::End;
        }
        let Some(file) = &mut self.file else { return BlockRead::LostPosition };
        let mut head = vec![0; Header::serialized_len()];
        if file.seek(SeekFrom::Start(self.at)).and_then(|_| file.read_exact(&mut head)).is_err() {
            return BlockRead::LostPosition;
        }
        // The block header has a separate checksum.
        let Ok(header) = Header::decode_from(&mut &*head) else { return BlockRead::LostPosition };
        if header.block_type != BlockType::Data {
            return if self.end.is_none() { BlockRead::End } else { BlockRead::LostPosition };
        }
        let mut bytes = head;
        let len = u64::from(header.data_length);
        match file.take(len).read_to_end(&mut bytes) {
            Ok(read) if read as u64 == len => {}
            _ => return BlockRead::LostPosition,
        }
        self.at += bytes.len() as u64;
        let block = call_lsm("read", "a run", || Block::from_reader(&mut &*bytes, CompressionType::None));
        let entries = block.ok().and_then(|block| block::entries(&block.data));
        entries.map_or(BlockRead::Lost, |entries| {
            BlockRead::Entries(entries.into_iter().map(|entry| entry.with_seqno_offset(self.seqno)).collect())
        })
    }
}
