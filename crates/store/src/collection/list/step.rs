//! List operations. The position of a variant is its tag in the log.

use serde::{Deserialize, Serialize};

use super::End;
use crate::encoding;
use crate::op::{Bytes, When, own, own_all};

/// An operation on a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ListStep<'a> {
    /// Adds elements at an end, one after another. Outcome: `Int`, the new length, or 0 when the condition does not hold.
    Push {
        /// The end to add to.
        end: End,
        /// The elements.
        #[serde(borrow, serialize_with = "encoding::list")]
        elements: Vec<Bytes<'a>>,
        /// Whether the list must exist, or must not exist, for the push to happen.
        when: When,
    },
    /// Removes elements from an end. Outcome: `Elements`.
    Pop {
        /// The end to remove from.
        end: End,
        /// The maximum number of elements.
        count: u64,
    },
    /// Replaces an element. Outcome: `Changed`. Fails if the list or the position does not exist.
    Set {
        /// Its position; a negative one counts from the end.
        position: i64,
        /// The new element.
        #[serde(borrow, with = "serde_bytes")]
        element: Bytes<'a>,
    },
    /// Inserts an element next to the first one equal to `pivot`. Outcome: `Int`, the new length; 0 if the
    /// list does not exist, or -1 if the pivot is not found.
    Insert {
        /// The element to insert next to.
        #[serde(borrow, with = "serde_bytes")]
        pivot: Bytes<'a>,
        /// Whether to insert before the pivot instead of after it.
        before: bool,
        /// The new element.
        #[serde(borrow, with = "serde_bytes")]
        element: Bytes<'a>,
    },
    /// Removes elements that equal this one. Outcome: `Int`, their number.
    Remove {
        /// The maximum number to remove, counted from the head, or from the tail if negative. 0 removes all.
        count: i64,
        /// The element.
        #[serde(borrow, with = "serde_bytes")]
        element: Bytes<'a>,
    },
    /// Keeps only the elements from `start` to `stop`. Outcome: `Changed`.
    Trim {
        /// The first position to keep. A negative position counts from the end.
        start: i64,
        /// The last position to keep.
        stop: i64,
    },
}

impl ListStep<'_> {
    /// Whether the change can only make the list shorter.
    #[must_use]
    pub fn only_removes(&self) -> bool {
        matches!(self, Self::Pop { .. } | Self::Remove { .. } | Self::Trim { .. })
    }

    pub(crate) fn into_owned(self) -> ListStep<'static> {
        match self {
            Self::Push { end, elements, when } => ListStep::Push { end, elements: own_all(elements), when },
            Self::Pop { end, count } => ListStep::Pop { end, count },
            Self::Set { position, element } => ListStep::Set { position, element: own(element) },
            Self::Insert { pivot, before, element } => {
                ListStep::Insert { pivot: own(pivot), before, element: own(element) }
            }
            Self::Remove { count, element } => ListStep::Remove { count, element: own(element) },
            Self::Trim { start, stop } => ListStep::Trim { start, stop },
        }
    }
}
