//! The encoding of a journal entry: the commit clock, followed by the commit or schema change.
//!
//! Layout: clock (8 bytes, little endian), the postcard form of [`Entry`], and the stamp (8 bytes, little endian) if
//! there is one. The order of variants and fields is the format; `docs/internals/formats.md` gives its history.

use serde::{Deserialize, Serialize};

use crate::commit::TableOp;
use crate::encoding;
use crate::error::StoreError;
use crate::event::TableId;
use crate::history::HistoryStep;
use crate::op::Op;
use crate::replica::SchemaChange;
use crate::stamp::Stamp;

const CLOCK_LEN: usize = 8;
pub(super) const STAMP_LEN: usize = 8;
/// Initial buffer capacity. It fits most entries, so encoding rarely reallocates.
const INITIAL_CAPACITY: usize = 160;

/// A borrowed entry for encoding. It has the same serialized form as [`Entry`].
#[derive(Serialize)]
pub(super) enum EntryRef<'e, 'a> {
    Commit { time_ms: u64, ops: Vec<OpRef<'e, 'a>> },
    Schema(&'e SchemaChange),
    Switch { time_ms: u64, ops: Vec<OpRef<'e, 'a>>, changes: &'e [SchemaChange] },
    History { table: TableId, step: &'e HistoryStep },
}

/// A borrowed [`TableOp`], without the [name](Op::Named) of its event, which replay does not need.
#[derive(Serialize)]
pub(super) struct OpRef<'e, 'a> {
    pub(super) table: TableId,
    pub(super) op: &'e Op<'a>,
}

/// A decoded journal entry.
#[derive(Debug, PartialEq, Deserialize)]
pub(crate) enum Entry<'a> {
    /// Operations that were applied together.
    Commit {
        /// The commit's time.
        time_ms: u64,
        /// The operations on disk-backed tables, in order.
        #[serde(borrow)]
        ops: Vec<TableOp<'a>>,
    },
    /// A schema change.
    Schema(SchemaChange),
    /// A commit and schema changes that were applied together. In a cluster, it needs format level 19.
    Switch {
        /// The commit's time.
        time_ms: u64,
        /// The swaps of disk-backed tables.
        #[serde(borrow)]
        ops: Vec<TableOp<'a>>,
        /// The tables that were defined or replaced.
        changes: Vec<SchemaChange>,
    },
    /// A step of a table's history. In a cluster, it needs format level 19.
    History {
        /// The table.
        table: TableId,
        /// The step.
        step: HistoryStep,
    },
}

/// Encodes an entry, with a placeholder for the clock.
pub(super) fn encode(entry: &EntryRef<'_, '_>) -> Result<Vec<u8>, StoreError> {
    let mut bytes = Vec::with_capacity(INITIAL_CAPACITY);
    bytes.extend_from_slice(&[0; CLOCK_LEN]);
    encoding::append(entry, bytes)
}

pub(super) fn set_clock(bytes: &mut [u8], clock: u64) {
    if let Some(place) = bytes.get_mut(..CLOCK_LEN) {
        place.copy_from_slice(&clock.to_le_bytes());
    }
}

pub(super) fn append_stamp(bytes: &mut Vec<u8>, stamp: Stamp) {
    if stamp != Stamp::NONE {
        bytes.extend_from_slice(&stamp.0.to_le_bytes());
    }
}

/// The clock, the entry and its stamp.
///
/// # Errors
/// `Encoding`.
pub(crate) fn decode(bytes: &[u8]) -> Result<(u64, Entry<'_>, Stamp), StoreError> {
    let broken = |cause: String| StoreError::Encoding(format!("a log entry is invalid: {cause}"));
    let (clock, rest) =
        bytes.split_first_chunk::<CLOCK_LEN>().ok_or_else(|| broken("it is too short".to_owned()))?;
    let (entry, rest) = encoding::take(rest).map_err(broken)?;
    let stamp = rest.first_chunk::<STAMP_LEN>().map_or(0, |stamp| u64::from_le_bytes(*stamp));
    Ok((u64::from_le_bytes(*clock), entry, Stamp(stamp)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::TableOptions;
    use crate::kind::Kind;

    #[test]
    fn entries_come_back_from_their_bytes() {
        let op = Op::Increment { key: b"k"[..].into(), by: 7 };
        let to_note = EntryRef::Commit { time_ms: 5, ops: vec![OpRef { table: TableId(3), op: &op }] };
        let mut bytes = encode(&to_note).unwrap();
        set_clock(&mut bytes, 9);
        append_stamp(&mut bytes, Stamp(4));
        let ops = vec![TableOp { table: TableId(3), op: op.clone() }];
        assert_eq!(decode(&bytes).unwrap(), (9, Entry::Commit { time_ms: 5, ops }, Stamp(4)));

        let change = SchemaChange::Create { table: TableId(1), spec: TableOptions::new(Kind::Bag) };
        let bytes = encode(&EntryRef::Schema(&change)).unwrap();
        assert_eq!(decode(&bytes).unwrap(), (0, Entry::Schema(change), Stamp::NONE));
        assert!(decode(&bytes[..4]).is_err() && decode(&[0xff; 20]).is_err());
    }
}
