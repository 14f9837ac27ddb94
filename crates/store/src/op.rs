//! Operations: the deterministic steps that commits are made of, with their outcomes.
//!
//! An operation is data. Applied to the same rows with the same timestamp, it has the same effect on every
//! replica, because it does not depend on a clock, a random source or hash order. Values that do (a TTL, a
//! random member, a transformed record) are computed beforehand and stored in the operation.

mod named;
mod owned;

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::bits::BitStep;
use crate::collection::{Collection, StreamId};
use crate::encoding;
use crate::event::{Cause, TableId};
use crate::key_event::KeyEvent;
use crate::row::Row;

pub use crate::collection::hash::step::FieldExpiryStep;
pub use crate::collection::list::step::ListStep;
pub use crate::collection::set::step::SetStep;
pub use crate::collection::sorted_set::step::{ScoreWhen, Scores, SortedSetStep};
pub use crate::collection::stream::step::{GroupStep, NewId, StreamStep};
pub(crate) use owned::{own, own_all};

/// Bytes that an operation carries: borrowed from a request, or owned when they had to be computed.
pub type Bytes<'a> = Cow<'a, [u8]>;

/// How a write sets the row's expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expiry {
    /// The row never expires.
    Never,
    /// The row keeps the expiry it has.
    Keep,
    /// The row expires at this time, in milliseconds since the epoch.
    At(u64),
}

/// The condition of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum When {
    /// Write in any case.
    Always,
    /// Write when the key (or field) is absent.
    Absent,
    /// Write when the key (or field) is present.
    Present,
    /// Write a record unless it [may drop fields](mnemon_term::fields::may_drop_fields) of the stored one.
    KeepsFields,
    /// Like `KeepsFields`, for the record with the stored attributes from this position on.
    KeepsAttributes(u8),
}

/// The condition for setting an expiry, as in Redis's `EXPIRE`. A row without an expiry counts as expiring
/// infinitely late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExpireWhen {
    /// In any case.
    Always,
    /// When the row has no expiry.
    None,
    /// When the row has an expiry.
    Some,
    /// When the new expiry is later.
    Later,
    /// When the new expiry is earlier.
    Earlier,
}

/// Fields of a hash with their values.
pub type Fields<'a> = Vec<(Bytes<'a>, Bytes<'a>)>;

/// One step of a commit. The position of a variant is its tag in the log, so add new variants at the end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Op<'a> {
    /// Reads a row. Outcome: `Row`.
    Get {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
    },
    /// Writes a row; in a bag, adds an object. Outcome: `Put`.
    Put {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The value, or the encoded record.
        #[serde(borrow, with = "serde_bytes")]
        body: Bytes<'a>,
        /// The row's expiry from now on.
        expiry: Expiry,
        /// The condition.
        when: When,
        /// Fail with `WrongType` if the row holds a collection (`SET … GET`).
        over_bytes_only: bool,
    },
    /// Deletes a row. Outcome: `Removed`.
    Delete {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The cause reported to subscribers.
        cause: Cause,
        /// Delete only if the row has this version. 0 matches any version.
        version: u64,
    },
    /// Deletes one object of a bag, or a row that equals this record. Outcome: `Changed`.
    DeleteObject {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The encoded record.
        #[serde(borrow, with = "serde_bytes")]
        body: Bytes<'a>,
    },
    /// Adds to an integer attribute of a record. Outcome: `Int`.
    Counter {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The attribute's position in the record; the key is at 0.
        attribute: u16,
        /// The amount to add.
        by: i64,
        /// The record to start from if the row is absent. Without it, an absent row is an error.
        #[serde(borrow, with = "serde_bytes")]
        initial: Option<Bytes<'a>>,
        /// The expiry time of a newly created record. An existing record keeps its expiry.
        expires_at: Option<u64>,
    },
    /// Sets or removes the expiry. A time in the past deletes the row. Outcome: `Changed`.
    ExpireAt {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The new expiry, or `None` to remove it.
        at_ms: Option<u64>,
        /// The condition.
        when: ExpireWhen,
    },
    /// Adds to a string that is a decimal integer. Outcome: `Int`.
    Increment {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The amount to add.
        by: i64,
    },
    /// Adds to a string that is a decimal number. Outcome: `Text`.
    IncrementFloat {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The amount to add, as decimal text.
        #[serde(borrow, with = "serde_bytes")]
        by: Bytes<'a>,
    },
    /// Adds bytes at the end of a string. Outcome: `Int`, the new length.
    Append {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The bytes to append.
        #[serde(borrow, with = "serde_bytes")]
        tail: Bytes<'a>,
    },
    /// Sets fields of a hash. Outcome: `Int`, the number of new fields.
    FieldPut {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The fields.
        #[serde(borrow, serialize_with = "encoding::pairs")]
        fields: Fields<'a>,
        /// The condition on each field.
        when: When,
    },
    /// Removes fields of a hash. Outcome: `Int`, the number removed.
    FieldDelete {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The fields.
        #[serde(borrow, serialize_with = "encoding::list")]
        fields: Vec<Bytes<'a>>,
    },
    /// Adds to a field that is a decimal integer. Outcome: `Int`.
    FieldIncrement {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The field.
        #[serde(borrow, with = "serde_bytes")]
        field: Bytes<'a>,
        /// The amount to add.
        by: i64,
    },
    /// Adds to a field that is a decimal number. Outcome: `Text`.
    FieldIncrementFloat {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The field.
        #[serde(borrow, with = "serde_bytes")]
        field: Bytes<'a>,
        /// The amount to add, as decimal text.
        #[serde(borrow, with = "serde_bytes")]
        by: Bytes<'a>,
    },
    /// Deletes all rows of the table. Outcome: `Int`, the number deleted.
    Clear,
    /// Writes bytes into a string at an offset, zero-padding the string up to it. If `part` is empty, nothing
    /// is written or created. Outcome: `Int`, the new length.
    SetRange {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The offset to write at.
        offset: u64,
        /// The bytes.
        #[serde(borrow, with = "serde_bytes")]
        part: Bytes<'a>,
    },
    /// Reads and writes bit fields of a string, extending it as far as any step writes. Outcome: `Integers`,
    /// one per step.
    Bits {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The steps, in order.
        steps: Vec<BitStep>,
    },
    /// Replaces the row with a whole collection; an empty collection deletes the row. The collection is
    /// copied only if the operation is encoded. Outcome: `Put`.
    PutCollection {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The collection.
        #[serde(with = "crate::collection::formats")]
        collection: Arc<Collection>,
        /// The row's expiry from now on.
        expiry: Expiry,
    },
    /// Counts the rows of the table, including expired rows that have not been deleted yet. Outcome: `Int`.
    Count,
    /// Swaps the rows of this table and another in O(1). The commit is rejected unless both are in-memory
    /// sets without indexes or bounds, and either both or neither are disk-backed. Outcome: `Changed`.
    Swap {
        /// The other table.
        with: TableId,
    },
    /// Adds to an integer attribute whose type has a narrower range than `i64`. A sum outside that range fails
    /// with `OutOfRange`. Outcome: `Int`.
    BoundedCounter {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The attribute's position in the record; the key is at 0.
        attribute: u16,
        /// The amount to add.
        by: i64,
        /// The record to start from if the row is absent. Without it, an absent row is an error.
        #[serde(borrow, with = "serde_bytes")]
        initial: Option<Bytes<'a>>,
        /// The expiry time of a newly created record. An existing record keeps its expiry.
        expires_at: Option<u64>,
        /// The smallest allowed sum.
        min: i64,
        /// The largest allowed sum.
        max: i64,
    },
    /// Changes a list. The outcome depends on `step`.
    ChangeList {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The list operation.
        step: ListStep<'a>,
    },
    /// Changes a set. The outcome depends on `step`.
    ChangeSet {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The set operation.
        step: SetStep<'a>,
    },
    /// Changes a sorted set. The outcome depends on `step`.
    ChangeSortedSet {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The sorted set operation.
        step: SortedSetStep<'a>,
    },
    /// Changes a stream. The outcome depends on `step`.
    ChangeStream {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The stream operation, boxed so that it does not enlarge the other variants.
        step: Box<StreamStep<'a>>,
    },
    /// Replaces a list with the row whose [image](crate::row_image) is the concatenation of its elements. This
    /// stores a row that is too large for one commit. Fails with `Missing` if the list is incomplete.
    Assemble {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The length of the image.
        length: u64,
    },
    /// Changes the expiry of hash fields. The outcome depends on `step`.
    ChangeFieldExpiry {
        /// The row's key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// The operation on the fields.
        step: FieldExpiryStep<'a>,
    },
    /// A write to one key whose event does not follow from its operation, such as those of `RENAME`. It has the effect
    /// and the outcome of `op`. Needs format level 19.
    Named {
        /// The event that replaces the usual ones.
        event: Option<KeyEvent>,
        /// The write, which is not `Named` itself.
        #[serde(borrow, deserialize_with = "named::deserialize")]
        op: Box<Op<'a>>,
    },
    /// Replaces the row with the one that the preceding operation has deleted, or deletes it if that found none. The pair
    /// renames a row without carrying its value. Fails with `Missing` unless it directly follows a `Delete` on the same
    /// table. Needs format level 19. Outcome: `Changed`.
    Reinsert {
        /// The row's new key.
        #[serde(borrow, with = "serde_bytes")]
        key: Bytes<'a>,
        /// For overlays, which may apply the operations on each key at another time.
        #[serde(skip)]
        planned: PlannedRow,
    },
}

/// The row that the planner of an operation has seen. It is not part of the operation's encoding or identity.
#[derive(Clone, Debug, Default)]
pub struct PlannedRow(pub Option<Row>);

impl PartialEq for PlannedRow {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Op<'_> {
    /// The operation without the name of its event.
    #[must_use]
    #[inline]
    pub fn unnamed(&self) -> &Self {
        if let Self::Named { op, .. } = self { op } else { self }
    }

    /// The key; `None` for an operation on the whole table.
    #[must_use]
    pub fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Get { key }
            | Self::Put { key, .. }
            | Self::Delete { key, .. }
            | Self::DeleteObject { key, .. }
            | Self::Counter { key, .. }
            | Self::BoundedCounter { key, .. }
            | Self::ExpireAt { key, .. }
            | Self::Increment { key, .. }
            | Self::IncrementFloat { key, .. }
            | Self::Append { key, .. }
            | Self::FieldPut { key, .. }
            | Self::FieldDelete { key, .. }
            | Self::FieldIncrement { key, .. }
            | Self::FieldIncrementFloat { key, .. }
            | Self::SetRange { key, .. }
            | Self::Bits { key, .. }
            | Self::PutCollection { key, .. }
            | Self::Assemble { key, .. }
            | Self::Reinsert { key, .. }
            | Self::ChangeFieldExpiry { key, .. }
            | Self::ChangeList { key, .. }
            | Self::ChangeSet { key, .. }
            | Self::ChangeSortedSet { key, .. }
            | Self::ChangeStream { key, .. } => Some(key),
            Self::Named { op, .. } => op.key(),
            Self::Clear | Self::Count | Self::Swap { .. } => None,
        }
    }

    /// Returns the second table that the operation affects, if any.
    #[must_use]
    pub fn other_table(&self) -> Option<TableId> {
        if let Self::Swap { with } = self { Some(*with) } else { None }
    }

    /// Whether the operation can only remove elements from a value.
    pub(crate) fn only_removes(&self) -> bool {
        match self {
            Self::DeleteObject { .. } | Self::FieldDelete { .. } => true,
            Self::ChangeList { step, .. } => step.only_removes(),
            Self::ChangeSet { step, .. } => step.only_removes(),
            Self::ChangeSortedSet { step, .. } => step.only_removes(),
            Self::ChangeStream { step, .. } => step.only_removes(),
            _ => false,
        }
    }

    /// Whether the operation changes nothing.
    #[must_use]
    pub fn is_read(&self) -> bool {
        matches!(self, Self::Get { .. } | Self::Count)
    }
}

/// The result of an operation.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Outcome {
    /// The row that was read.
    Row(Option<Row>),
    /// The result of a write.
    Put {
        /// Whether the condition held (and, in a bag, the object is new).
        stored: bool,
        /// The current row if the condition did not hold, or the replaced row if `over_bytes_only` was set.
        old: Option<Row>,
    },
    /// The row that was deleted.
    Removed(Option<Row>),
    /// Whether anything changed.
    Changed(bool),
    /// A number.
    Int(i64),
    /// A number as text.
    Text(String),
    /// Numbers, with `None` where there is no result.
    Integers(Vec<Option<i64>>),
    /// The elements that were removed, or `None` if the list or set does not exist.
    Elements(Option<Vec<Box<[u8]>>>),
    /// The members that were removed, with their scores.
    Members(Vec<(Box<[u8]>, f64)>),
    /// The score of a member.
    Score(Option<f64>),
    /// The ID of a new stream entry.
    Id(Option<StreamId>),
    /// Entries of a stream.
    Entries(Entries),
    /// Entries of a stream that were claimed.
    Claimed(Box<Claimed>),
}

// Keep `Outcome` small, because every write returns one through several layers.
const _: () = assert!(size_of::<Outcome>() <= 32);

/// The stream entries that a consumer has claimed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimed {
    /// The ID at which to continue, or 0-0 at the end.
    pub next: StreamId,
    /// The entries.
    pub entries: Entries,
    /// IDs that were removed from the pending list because their entries had been deleted.
    pub deleted: Vec<StreamId>,
}

/// A stream entry with its fields and values, which are `None` if it was deleted.
pub type Entry = (StreamId, Option<Vec<Box<[u8]>>>);
/// Entries of a stream.
pub type Entries = Vec<Entry>;

/// An error from one operation. That operation changed nothing, and the rest of the commit still applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum OpError {
    /// The value has the wrong type.
    #[error("the value has the wrong type for this operation")]
    WrongType,
    /// A string or field is not a decimal integer in the range of `i64`.
    #[error("the value is not an integer or out of range")]
    NotAnInteger,
    /// A string or field is not a decimal number.
    #[error("the value is not a valid number")]
    NotANumber,
    /// The sum overflows `i64`.
    #[error("the sum overflows a 64-bit integer")]
    Overflow,
    /// The sum is not a finite number.
    #[error("the sum is not a finite number")]
    NotFinite,
    /// The string would exceed 512 MiB, or a bit field is invalid.
    #[error("the string would exceed 512 MiB")]
    TooLong,
    /// The sum is out of range for the attribute's type.
    #[error("the sum {sum} is out of range for the attribute's type")]
    OutOfRange {
        /// The rejected sum.
        sum: i64,
    },
    /// There is no row, and no initial record was given.
    #[error("the record does not exist; write it before updating it")]
    Missing,
    /// The record has no such attribute, or it is not an integer.
    #[error("the attribute to increment is missing or is not an integer")]
    NotACounter,
    /// The list has no element at the position.
    #[error("the list has no element at this position")]
    NoPosition,
    /// The ID of a new entry is not higher than the last ID.
    #[error("the entry ID is not greater than the stream's last ID")]
    IdTooLow,
    /// The stream has used the highest possible ID.
    #[error("the stream has exhausted its entry IDs")]
    NoMoreIds,
    /// The stream has no such group.
    #[error("the stream has no consumer group with this name")]
    NoGroup,
    /// The group already exists.
    #[error("the stream already has a consumer group with this name")]
    GroupExists,
}
