//! Changes of sets, as operations carry them. The position of a variant is its tag in the log.

use serde::{Deserialize, Serialize};

use crate::encoding;
use crate::op::{Bytes, own_all};

/// A change of a set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SetStep<'a> {
    /// Adds members. Outcome: `Int`, how many are new.
    Add(#[serde(borrow, serialize_with = "encoding::list")] Vec<Bytes<'a>>),
    /// Removes members. Outcome: `Int`, how many were there.
    Remove(#[serde(borrow, serialize_with = "encoding::list")] Vec<Bytes<'a>>),
    /// Takes members at random. Outcome: `Elements`.
    Pop {
        /// How many at most.
        count: u64,
        /// What decides which: the same number takes the same ones of equal sets.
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
