//! The file of a backup: a log that Erlang's `disk_log` has written in its internal format.
//!
//! | bytes | what |
//! |---|---|
//! | 0–3 | `01 02 03 04` |
//! | 4–7 | `63 58 4D 0B` when the log was closed, `06 07 08 09` while it is open |
//! | 8– | items: length in 4 bytes, mark in 4 bytes, from 65,528 bytes on an MD5 sum of the length, then a term |
//!
//! Numbers are big-endian. Old Erlang releases write a different mark and no checksums.

use std::io::{ErrorKind, Read, copy, sink};

use crate::error::{MnesiaError, Result};

const LOG: [u8; 4] = [1, 2, 3, 4];
const CLOSED: [u8; 4] = [99, 88, 77, 11];
const OPENED: [u8; 4] = [6, 7, 8, 9];
const ITEM: [u8; 4] = *b"bWLA";
const OLD_ITEM: [u8; 4] = [12, 33, 44, 55];
/// Items of at least this length carry a checksum of their length. The checksum is not verified, because a
/// wrong length is detected anyway: the next item does not start with the expected marker bytes.
const CHECKSUM_MIN_BYTES: u32 = 65_528;
const CHECKSUM_BYTES: u64 = 16;

/// The maximum number of bytes read of an item. A longer record is reported but not imported.
pub(crate) const ITEM_BYTES_MAX: u64 = 64 << 20;

/// Reads items one after another.
#[derive(Debug)]
pub(crate) struct Log<R> {
    input: R,
    offset: u64,
}

impl<R: Read> Log<R> {
    pub(crate) fn open(mut input: R) -> Result<Self> {
        let mut head = [0; 8];
        let no_log = || MnesiaError::NotBackup("it does not start with a disk_log header".to_owned());
        input.read_exact(&mut head).map_err(|cause| match cause.kind() {
            ErrorKind::UnexpectedEof => no_log(),
            _ => cause.into(),
        })?;
        match (head.first_chunk(), head.last_chunk()) {
            (Some(&LOG), Some(&CLOSED)) => Ok(Self { input, offset: 8 }),
            (Some(&LOG), Some(&OPENED)) => Err(MnesiaError::NotClosed),
            _ => Err(no_log()),
        }
    }

    /// How many bytes have been read.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// Reads the next item into `item`, at most [`ITEM_BYTES_MAX`] of it, and returns its length; `None` at the end.
    pub(crate) fn read_item(&mut self, item: &mut Vec<u8>) -> Result<Option<u64>> {
        let start = self.offset;
        item.clear();
        if self.take(8, item)? == 0 {
            return Ok(None);
        }
        let (Some(length), Some(mark)) =
            (item.first_chunk(), item.get(4..).and_then(|rest| rest.first_chunk()))
        else {
            return Err(MnesiaError::Truncated { offset: self.offset });
        };
        let length = u32::from_be_bytes(*length);
        let sum = match *mark {
            ITEM if length >= CHECKSUM_MIN_BYTES => CHECKSUM_BYTES,
            ITEM | OLD_ITEM => 0,
            _ => {
                return Err(MnesiaError::Damaged {
                    offset: start,
                    what: "expected the start of a record".to_owned(),
                });
            }
        };
        item.clear();
        let summed = self.take(sum, item)?;
        item.clear();
        let length = u64::from(length);
        let read = self.take(length.min(ITEM_BYTES_MAX), item)?;
        let passed = copy(&mut self.input.by_ref().take(length - read), &mut sink())?;
        self.offset += passed;
        if summed < sum || read + passed < length {
            return Err(MnesiaError::Truncated { offset: self.offset });
        }
        Ok(Some(length))
    }

    /// Appends up to `count` bytes, allocating only for data that is actually read.
    fn take(&mut self, count: u64, into: &mut Vec<u8>) -> Result<u64> {
        let read = self.input.by_ref().take(count).read_to_end(into)? as u64;
        self.offset += read;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A closed log of these items.
    fn log(items: &[&[u8]]) -> Vec<u8> {
        let mut bytes = [LOG, CLOSED].concat();
        for item in items {
            let length = u32::try_from(item.len()).unwrap();
            bytes.extend_from_slice(&length.to_be_bytes());
            bytes.extend_from_slice(&ITEM);
            if length >= CHECKSUM_MIN_BYTES {
                bytes.extend_from_slice(&[7; CHECKSUM_BYTES as usize]);
            }
            bytes.extend_from_slice(item);
        }
        bytes
    }

    fn read(bytes: &[u8]) -> Result<Vec<Vec<u8>>> {
        let mut log = Log::open(bytes)?;
        let (mut items, mut item) = (Vec::new(), Vec::new());
        while let Some(length) = log.read_item(&mut item)? {
            assert_eq!(item.len() as u64, length.min(ITEM_BYTES_MAX));
            items.push(item.clone());
        }
        assert_eq!(log.offset(), bytes.len() as u64);
        Ok(items)
    }

    #[test]
    fn items_are_read_whatever_their_length() {
        let lengths = [0, 1, CHECKSUM_MIN_BYTES as usize - 1, CHECKSUM_MIN_BYTES as usize, 200_000];
        let items = lengths.map(|length| vec![9; length]);
        let items: Vec<&[u8]> = items.iter().map(Vec::as_slice).collect();
        assert_eq!(read(&log(&items)).unwrap(), items);
    }

    #[test]
    fn old_item_markers_are_accepted() {
        let mut bytes = log(&[b"one"]);
        bytes[12..16].copy_from_slice(&OLD_ITEM);
        assert_eq!(read(&bytes).unwrap(), [b"one"]);
    }

    #[test]
    fn the_rest_of_an_oversized_item_is_skipped() {
        let long = vec![1; ITEM_BYTES_MAX as usize + 10];
        let items = read(&log(&[&long, b"next"])).unwrap();
        assert_eq!((items[0].len() as u64, items[1].as_slice()), (ITEM_BYTES_MAX, &b"next"[..]));
    }

    #[test]
    fn truncation_inside_an_item_is_reported() {
        let long = vec![1; CHECKSUM_MIN_BYTES as usize];
        let whole = log(&[b"first", &long]);
        let second = 8 + 8 + 5;
        for end in (9..second).chain([second + 3, second + 8, second + 12, second + 24, whole.len() - 1]) {
            let cut = read(&whole[..end]).unwrap_err();
            assert!(matches!(cut, MnesiaError::Truncated { offset } if offset == end as u64), "{end}: {cut}");
        }
    }

    #[test]
    fn open_foreign_and_damaged_logs_are_rejected() {
        let mut open = log(&[]);
        open[4..].copy_from_slice(&OPENED);
        assert!(matches!(read(&open), Err(MnesiaError::NotClosed)));
        for other in [&b""[..], b"short", b"a text that is long enough"] {
            assert!(matches!(read(other), Err(MnesiaError::NotBackup(_))), "{other:?}");
        }
        let mut damaged = log(&[b"first", b"second"]);
        damaged[8 + 8 + 5 + 5] ^= 1;
        assert!(matches!(read(&damaged), Err(MnesiaError::Damaged { offset: 21, .. })));
    }
}
