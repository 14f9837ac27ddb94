//! Changes of streams, as operations carry them. The position of a variant is its tag in the log.

use serde::{Deserialize, Serialize};

use super::{Claim, StreamId, StreamMetadata, StreamTrim};
use crate::encoding;
use crate::op::{Bytes, When, own, own_all};

/// The name of a new entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewId {
    /// The time of the commit, and the first free number.
    Now,
    /// The first free number of this time.
    At(u64),
    /// This one.
    Given(StreamId),
}

/// A change of a stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StreamStep<'a> {
    /// Adds an entry. Outcome: `Id`, `None` when the condition does not hold.
    Add {
        /// Its name.
        id: NewId,
        /// Its fields, each with its value behind it.
        #[serde(borrow, serialize_with = "encoding::list")]
        fields: Vec<Bytes<'a>>,
        /// What goes for it.
        trim: Option<StreamTrim>,
        /// The condition on the stream.
        when: When,
    },
    /// Deletes entries. Outcome: `Int`, how many were there.
    Delete(Vec<StreamId>),
    /// Deletes old entries. Outcome: `Int`, how many.
    Trim(StreamTrim),
    /// Sets what the stream knows beside its entries. Outcome: `Changed`.
    SetMetadata(StreamMetadata),
    /// Changes a group. Outcome: that of the step.
    Group {
        /// Its name.
        #[serde(borrow, with = "serde_bytes")]
        name: Bytes<'a>,
        /// What is done.
        step: GroupStep<'a>,
    },
}

/// A change of a group of consumers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum GroupStep<'a> {
    /// Makes the group. Outcome: `Changed`; an error when there is one, or no stream.
    Create {
        /// The last entry that it is to have had; `None`: that of the stream.
        last: Option<StreamId>,
        /// Make the stream if there is none.
        with_stream: bool,
    },
    /// Sets the last entry that the group has had. Outcome: `Changed`.
    SetLast(Option<StreamId>),
    /// Removes the group. Outcome: `Changed`.
    Destroy,
    /// Makes a consumer. Outcome: `Changed`, whether it is new.
    AddConsumer(#[serde(borrow, with = "serde_bytes")] Bytes<'a>),
    /// Removes a consumer with what it has not acknowledged. Outcome: `Int`, how many entries that were.
    RemoveConsumer(#[serde(borrow, with = "serde_bytes")] Bytes<'a>),
    /// Gives entries to a consumer. Outcome: `Entries`.
    Read {
        /// Who.
        #[serde(borrow, with = "serde_bytes")]
        consumer: Bytes<'a>,
        /// Those behind this one that it has not acknowledged; `None`: entries that the group has not had.
        behind: Option<StreamId>,
        /// How many at most.
        count: u64,
        /// They need no acknowledgement.
        acknowledged: bool,
    },
    /// Forgets entries that were dealt with. Outcome: `Int`, how many.
    Acknowledge(Vec<StreamId>),
    /// Gives entries that others have to a consumer. Outcome: `Entries`.
    Claim {
        /// Who.
        #[serde(borrow, with = "serde_bytes")]
        consumer: Bytes<'a>,
        /// The entries.
        ids: Vec<StreamId>,
        /// The conditions.
        claim: Claim,
        /// The group has had entries up to this one at least.
        last: Option<StreamId>,
    },
    /// The same with entries that were given long ago. Outcome: `Claimed`.
    ClaimAny {
        /// Who.
        #[serde(borrow, with = "serde_bytes")]
        consumer: Bytes<'a>,
        /// From this one on.
        from: StreamId,
        /// How many at most.
        count: u64,
        /// The conditions.
        claim: Claim,
    },
}

impl StreamStep<'_> {
    /// Whether the change can only make the stream smaller.
    #[must_use]
    pub fn only_removes(&self) -> bool {
        match self {
            Self::Delete(_) | Self::Trim(_) => true,
            Self::Group { step, .. } => {
                matches!(step, GroupStep::Destroy | GroupStep::RemoveConsumer(_) | GroupStep::Acknowledge(_))
            }
            _ => false,
        }
    }

    pub(crate) fn into_owned(self) -> StreamStep<'static> {
        match self {
            Self::Add { id, fields, trim, when } => {
                StreamStep::Add { id, fields: own_all(fields), trim, when }
            }
            Self::Delete(ids) => StreamStep::Delete(ids),
            Self::Trim(trim) => StreamStep::Trim(trim),
            Self::SetMetadata(facts) => StreamStep::SetMetadata(facts),
            Self::Group { name, step } => StreamStep::Group { name: own(name), step: step.into_owned() },
        }
    }
}

impl GroupStep<'_> {
    fn into_owned(self) -> GroupStep<'static> {
        match self {
            Self::Create { last, with_stream } => GroupStep::Create { last, with_stream },
            Self::SetLast(last) => GroupStep::SetLast(last),
            Self::Destroy => GroupStep::Destroy,
            Self::AddConsumer(consumer) => GroupStep::AddConsumer(own(consumer)),
            Self::RemoveConsumer(consumer) => GroupStep::RemoveConsumer(own(consumer)),
            Self::Read { consumer, behind, count, acknowledged } => {
                GroupStep::Read { consumer: own(consumer), behind, count, acknowledged }
            }
            Self::Acknowledge(ids) => GroupStep::Acknowledge(ids),
            Self::Claim { consumer, ids, claim, last } => {
                GroupStep::Claim { consumer: own(consumer), ids, claim, last }
            }
            Self::ClaimAny { consumer, from, count, claim } => {
                GroupStep::ClaimAny { consumer: own(consumer), from, count, claim }
            }
        }
    }
}
