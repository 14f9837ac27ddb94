//! Sorted set operations. The position of a variant is its tag in the log.

use serde::{Deserialize, Serialize};

use crate::collection::{End, Span};
use crate::encoding;
use crate::op::{Bytes, When, own, own_all};

/// Members with their scores.
pub type Scores<'a> = Vec<(f64, Bytes<'a>)>;

/// The condition for replacing the score of an existing member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScoreWhen {
    /// Set it in any case.
    Always,
    /// Set it when it is higher.
    Higher,
    /// Set it when it is lower.
    Lower,
}

/// An operation on a sorted set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SortedSetStep<'a> {
    /// Sets the scores of members. Outcome: `Integers`, the number of new members and the number of existing
    /// members whose score changed.
    Add {
        /// The members.
        #[serde(borrow, serialize_with = "encoding::scores")]
        members: Scores<'a>,
        /// Whether each member must already exist, or must not exist, to be written.
        when: When,
        /// How the new score must compare with the old one.
        score: ScoreWhen,
    },
    /// Adds to a member's score, starting from 0 for a new member. Outcome: `Score`, `None` if a condition
    /// does not hold.
    Increment {
        /// The member.
        #[serde(borrow, with = "serde_bytes")]
        member: Bytes<'a>,
        /// The amount to add.
        by: f64,
        /// Whether the member must already exist, or must not exist, to be written.
        when: When,
        /// How the new score must compare with the old one.
        score: ScoreWhen,
    },
    /// Removes members. Outcome: `Int`, the number removed.
    Remove(#[serde(borrow, serialize_with = "encoding::list")] Vec<Bytes<'a>>),
    /// Removes a contiguous range of members. Outcome: `Int`, the number removed.
    RemoveSpan(Span),
    /// Removes members from an end, outermost first. Outcome: `Members`.
    Pop {
        /// The end to remove from.
        end: End,
        /// The maximum number of members.
        count: u64,
    },
}

impl SortedSetStep<'_> {
    /// Whether the change can only make the set smaller.
    #[must_use]
    pub fn only_removes(&self) -> bool {
        matches!(self, Self::Remove(_) | Self::RemoveSpan(_) | Self::Pop { .. })
    }

    pub(crate) fn into_owned(self) -> SortedSetStep<'static> {
        match self {
            Self::Add { members, when, score } => {
                let members = members.into_iter().map(|(score, member)| (score, own(member))).collect();
                SortedSetStep::Add { members, when, score }
            }
            Self::Increment { member, by, when, score } => {
                SortedSetStep::Increment { member: own(member), by, when, score }
            }
            Self::Remove(members) => SortedSetStep::Remove(own_all(members)),
            Self::RemoveSpan(span) => SortedSetStep::RemoveSpan(span),
            Self::Pop { end, count } => SortedSetStep::Pop { end, count },
        }
    }
}
