//! The kinds of tables.

use mnemon_term::key::Keying;
use serde::{Deserialize, Serialize};

/// How a table's rows are kept, Mnesia's `type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// One row per key, unordered.
    Set,
    /// One row per key, in key order. 1 and 1.0 are the same key.
    OrderedSet,
    /// Any number of distinct objects per key.
    Bag,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Set, Self::OrderedSet, Self::Bag];

    /// Returns Mnesia's name for the kind.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Set => "set",
            Self::OrderedSet => "ordered_set",
            Self::Bag => "bag",
        }
    }

    /// How this kind turns keys into bytes.
    #[must_use]
    pub fn keying(self) -> Keying {
        match self {
            Self::OrderedSet => Keying::Numeric,
            Self::Set | Self::Bag => Keying::Exact,
        }
    }
}
