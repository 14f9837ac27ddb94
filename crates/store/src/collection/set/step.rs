//! Set operations. The position of a variant is its tag in the log.

use serde::{Deserialize, Serialize};

use crate::encoding;
use crate::op::{Bytes, own_all};

/// An operation on a set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SetStep<'a> {
    /// Adds members. Outcome: `Int`, the number of new members.
    Add(#[serde(borrow, serialize_with = "encoding::list")] Vec<Bytes<'a>>),
    /// Removes members. Outcome: `Int`, the number removed.
    Remove(#[serde(borrow, serialize_with = "encoding::list")] Vec<Bytes<'a>>),
    /// Removes random members. Outcome: `Elements`.
    Pop {
        /// The maximum number of members.
        count: u64,
        /// The random seed. The same seed picks the same members from equal sets.
        seed: u64,
    },
}

impl SetStep<'_> {
    /// Whether the change can only make the set smaller.
    #[must_use]
    pub fn only_removes(&self) -> bool {
        matches!(self, Self::Remove(_) | Self::Pop { .. })
    }

    pub(crate) fn into_owned(self) -> SetStep<'static> {
        match self {
            Self::Add(members) => SetStep::Add(own_all(members)),
            Self::Remove(members) => SetStep::Remove(own_all(members)),
            Self::Pop { count, seed } => SetStep::Pop { count, seed },
        }
    }
}
