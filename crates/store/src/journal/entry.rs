//! The encoding of a journal entry: the commit clock, followed by the commit or schema change.
//!
//! Layout: clock (8 bytes, little endian), then the postcard form of [`Entry`]. The order of variants and fields is the
//! format; `docs/internals/formats.md` gives its history.

use serde::{Deserialize, Serialize};

use crate::commit::TableOp;
use crate::encoding;
use crate::error::StoreError;
use crate::event::TableId;
use crate::op::Op;
use crate::replica::SchemaChange;

const CLOCK_LEN: usize = 8;
/// Initial buffer capacity. It fits most entries, so encoding rarely reallocates.
const INITIAL_CAPACITY: usize = 160;

/// A borrowed entry for encoding. It has the same serialized form as [`Entry`].
#[derive(Serialize)]
pub(super) enum EntryRef<'e, 'a> {
    Commit { time_ms: u64, ops: Vec<OpRef<'e, 'a>> },
    Schema(&'e SchemaChange),
    Switch { time_ms: u64, ops: Vec<OpRef<'e, 'a>>, changes: &'e [SchemaChange] },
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

/// The clock and the entry.
///
/// # Errors
/// `Encoding`.
pub(crate) fn decode(bytes: &[u8]) -> Result<(u64, Entry<'_>), StoreError> {
    let broken = |cause: String| StoreError::Encoding(format!("a log entry is invalid: {cause}"));
    let (clock, rest) =
        bytes.split_first_chunk::<CLOCK_LEN>().ok_or_else(|| broken("it is too short".to_owned()))?;
    let entry = encoding::decode(rest).map_err(broken)?;
    Ok((u64::from_le_bytes(*clock), entry))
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
        let ops = vec![TableOp { table: TableId(3), op: op.clone() }];
        assert_eq!(decode(&bytes).unwrap(), (9, Entry::Commit { time_ms: 5, ops }));

        let change = SchemaChange::Create { table: TableId(1), spec: TableOptions::new(Kind::Bag) };
        let bytes = encode(&EntryRef::Schema(&change)).unwrap();
        assert_eq!(decode(&bytes).unwrap(), (0, Entry::Schema(change)));
        assert!(decode(&bytes[..4]).is_err() && decode(&[0xff; 20]).is_err());
    }
}
