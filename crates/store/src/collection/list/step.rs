//! Changes of lists, as operations carry them. The position of a variant is its tag in the log.

use serde::{Deserialize, Serialize};

use super::End;
use crate::encoding;
use crate::op::{Bytes, When, own, own_all};

/// A change of a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ListStep<'a> {
    /// Adds elements at an end, one after another. Outcome: `Int`, the new length, or 0 when the condition does not hold.
    Push {
        /// Where.
        end: End,
        /// The elements.
        #[serde(borrow, serialize_with = "encoding::list")]
        elements: Vec<Bytes<'a>>,
        /// The condition on the list.
        when: When,
    },
    /// Takes elements off an end. Outcome: `Elements`.
    Pop {
        /// Where.
        end: End,
        /// How many at most.
        count: u64,
    },
    /// Replaces an element. Outcome: `Changed`; an error when there is no list, or no such position.
    Set {
        /// Its position; a negative one counts from the end.
        position: i64,
        /// The new element.
        #[serde(borrow, with = "serde_bytes")]
        element: Bytes<'a>,
    },
    /// Inserts an element beside the first that equals `pivot`. Outcome: `Int`, the new length; 0 without a list, -1 without a
    /// pivot.
    Insert {
        /// The element beside which it goes.
        #[serde(borrow, with = "serde_bytes")]
        pivot: Bytes<'a>,
        /// Whether before it.
        before: bool,
        /// The new element.
        #[serde(borrow, with = "serde_bytes")]
        element: Bytes<'a>,
    },
    /// Removes elements that equal this one. Outcome: `Int`, their number.
    Remove {
        /// How many at most, from the head; from the tail if it is negative; 0: all.
        count: i64,
        /// The element.
        #[serde(borrow, with = "serde_bytes")]
        element: Bytes<'a>,
    },
    /// Removes all but the elements from one position to another. Outcome: `Changed`.
    Trim {
        /// The first that stays; a negative one counts from the end.
        start: i64,
        /// The last that stays.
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
