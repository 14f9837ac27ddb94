//! The changes made by a commit, as reported to subscribers and logs.

use serde::{Deserialize, Serialize};

use crate::key_event::KeyEvents;
use crate::row::Row;

/// A table's ID, which is unique on its node. A group repeats an ID only for a database, or after 2¹⁹ tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TableId(pub u32);

/// Why a row changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Cause {
    /// It was written.
    Write,
    /// It was deleted.
    Delete,
    /// It expired.
    Expired,
    /// It was evicted because the table was full.
    Evicted,
    /// The whole table was cleared.
    Clear,
}

impl Cause {
    /// The word that clients receive.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Delete => "delete",
            Self::Expired => "expired",
            Self::Evicted => "evicted",
            Self::Clear => "clear",
        }
    }
}

/// The forms in which commits report the changes of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reporting {
    /// None.
    Off = 0,
    /// [`Change::Key`].
    Keys = 1,
    /// [`Change::Row`] and [`Change::Fields`]. A write then copies a string instead of changing it in place.
    Rows = 2,
    /// Both forms.
    All = 3,
}

impl Reporting {
    #[inline]
    pub(crate) fn from_bits(bits: u8) -> Self {
        match bits {
            0 => Self::Off,
            1 => Self::Keys,
            2 => Self::Rows,
            _ => Self::All,
        }
    }

    /// The forms that either of the two has.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self::from_bits(self as u8 | other as u8)
    }

    /// Whether the events of keys are reported.
    #[must_use]
    #[inline]
    pub fn has_keys(self) -> bool {
        matches!(self, Self::Keys | Self::All)
    }

    #[inline]
    pub(crate) fn has_rows(self) -> bool {
        matches!(self, Self::Rows | Self::All)
    }
}

/// A field of a hash and its new value, or `None` if it was removed.
pub type FieldChange = (Box<[u8]>, Option<Box<[u8]>>);

/// A change made by one operation.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Change {
    /// A whole row changed.
    Row {
        /// Its table.
        table: TableId,
        /// The reason for the change.
        cause: Cause,
        /// The previous row.
        old: Option<Row>,
        /// The new row.
        new: Option<Row>,
    },
    /// Some fields of a hash.
    Fields {
        /// The hash's table.
        table: TableId,
        /// The hash's key.
        key: Box<[u8]>,
        /// The fields.
        fields: Vec<FieldChange>,
    },
    /// A key was written or has expired.
    Key {
        /// Its table.
        table: TableId,
        /// Its key.
        key: Box<[u8]>,
        /// The events.
        events: KeyEvents,
    },
    /// The rows of two tables were swapped.
    Swapped {
        /// The first table.
        table: TableId,
        /// The second table.
        with: TableId,
    },
    /// All rows of a table were deleted.
    Cleared {
        /// The table.
        table: TableId,
    },
}

impl Change {
    /// Whether the change affects `table`.
    #[must_use]
    pub fn concerns(&self, table: TableId) -> bool {
        self.table() == table || matches!(self, Self::Swapped { with, .. } if *with == table)
    }

    /// The table that changed, or the first table of a swap.
    #[must_use]
    pub fn table(&self) -> TableId {
        match self {
            Self::Row { table, .. }
            | Self::Fields { table, .. }
            | Self::Key { table, .. }
            | Self::Swapped { table, .. }
            | Self::Cleared { table } => *table,
        }
    }
}

/// The changes of one commit.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The commit's clock.
    pub clock: u64,
    /// In the order of the commit's operations.
    pub changes: Vec<Change>,
}

/// Receives the change events of a store, one batch per commit, in commit order.
///
/// It is called while the changed rows are locked, so it must not block or call back into the store.
pub trait Sink: Send + Sync + 'static {
    /// Receives one commit's changes to watched tables.
    fn publish(&self, batch: Batch);
}
