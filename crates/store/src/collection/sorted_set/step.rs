//! Changes of sorted sets, as operations carry them. The position of a variant is its tag in the log.

use serde::{Deserialize, Serialize};

use crate::collection::{End, Span};
use crate::encoding;
use crate::op::{Bytes, When, own, own_all};

/// Members with their scores.
pub type Scores<'a> = Vec<(f64, Bytes<'a>)>;

/// The condition on a new score of a member that has one already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScoreWhen {
    /// Set it in any case.
    Always,
    /// Set it when it is higher.
    Higher,
    /// Set it when it is lower.
    Lower,
}

/// A change of a sorted set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SortedSetStep<'a> {
    /// Gives members scores. Outcome: `Integers`, how many members are new, and how many others have another score now.
    Add {
        /// The members.
        #[serde(borrow, serialize_with = "encoding::scores")]
        members: Scores<'a>,
        /// The condition on each member.
        when: When,
        /// The condition on its score.
        score: ScoreWhen,
    },
    /// Adds to a member's score, which is 0 when there is none. Outcome: `Score`, `None` when a condition did not hold.
    Increment {
        /// The member.
        #[serde(borrow, with = "serde_bytes")]
        member: Bytes<'a>,
        /// What is added.
        by: f64,
        /// The condition on the member.
        when: When,
        /// The condition on its score.
        score: ScoreWhen,
    },
    /// Removes members. Outcome: `Int`, how many were there.
    Remove(#[serde(borrow, serialize_with = "encoding::list")] Vec<Bytes<'a>>),
    /// Removes members that stand side by side. Outcome: `Int`, how many.
    RemoveSpan(Span),
    /// Takes members off an end, the outermost first. Outcome: `Members`.
    Pop {
        /// Where.
        end: End,
        /// How many at most.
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
