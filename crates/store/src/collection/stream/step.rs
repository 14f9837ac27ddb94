//! Stream operations. The position of a variant is its tag in the log.

use serde::{Deserialize, Serialize};

use super::{Claim, StreamId, StreamMetadata, StreamTrim};
use crate::encoding;
use crate::op::{Bytes, When, own, own_all};

/// How to choose the ID of a new entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewId {
    /// The commit time with the first free sequence number.
    Now,
    /// This timestamp with the first free sequence number.
    At(u64),
    /// This exact ID.
    Given(StreamId),
}

/// An operation on a stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StreamStep<'a> {
    /// Adds an entry. Outcome: `Id`, `None` when the condition does not hold.
    Add {
        /// The entry's ID.
        id: NewId,
        /// Alternating fields and values.
        #[serde(borrow, serialize_with = "encoding::list")]
        fields: Vec<Bytes<'a>>,
        /// How to trim the stream afterwards.
        trim: Option<StreamTrim>,
        /// Whether the stream must exist, or must not exist, for the entry to be added.
        when: When,
    },
    /// Deletes entries. Outcome: `Int`, the number deleted.
    Delete(Vec<StreamId>),
    /// Deletes old entries. Outcome: `Int`, the number deleted.
    Trim(StreamTrim),
    /// Sets the stream's metadata. Outcome: `Changed`.
    SetMetadata(StreamMetadata),
    /// Changes a consumer group. The outcome depends on `step`.
    Group {
        /// Its name.
        #[serde(borrow, with = "serde_bytes")]
        name: Bytes<'a>,
        /// The operation on the group.
        step: GroupStep<'a>,
    },
}

/// An operation on a consumer group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum GroupStep<'a> {
    /// Creates the group. Outcome: `Changed`. Fails if the group exists or the stream does not.
    Create {
        /// The group's initial last-delivered ID. `None` means the stream's last ID.
        last: Option<StreamId>,
        /// Create the stream if it does not exist.
        with_stream: bool,
    },
    /// Sets the group's last-delivered ID. Outcome: `Changed`.
    SetLast(Option<StreamId>),
    /// Removes the group. Outcome: `Changed`.
    Destroy,
    /// Creates a consumer. Outcome: `Changed`, whether it is new.
    AddConsumer(#[serde(borrow, with = "serde_bytes")] Bytes<'a>),
    /// Removes a consumer and its pending entries. Outcome: `Int`, the number of pending entries removed.
    RemoveConsumer(#[serde(borrow, with = "serde_bytes")] Bytes<'a>),
    /// Delivers entries to a consumer. Outcome: `Entries`.
    Read {
        /// The consumer.
        #[serde(borrow, with = "serde_bytes")]
        consumer: Bytes<'a>,
        /// Redeliver the consumer's pending entries after this ID. `None` delivers entries that are new to
        /// the group.
        behind: Option<StreamId>,
        /// The maximum number of entries.
        count: u64,
        /// Whether to treat the entries as already acknowledged.
        acknowledged: bool,
    },
    /// Removes processed entries from the pending list. Outcome: `Int`, the number removed.
    Acknowledge(Vec<StreamId>),
    /// Transfers pending entries from other consumers to this one. Outcome: `Entries`.
    Claim {
        /// The new owner.
        #[serde(borrow, with = "serde_bytes")]
        consumer: Bytes<'a>,
        /// The entries.
        ids: Vec<StreamId>,
        /// The options for claiming the entries.
        claim: Claim,
        /// Raises the group's last-delivered ID to at least this ID.
        last: Option<StreamId>,
    },
    /// Searches for idle pending entries and transfers them to this consumer. Outcome: `Claimed`.
    ClaimAny {
        /// The new owner.
        #[serde(borrow, with = "serde_bytes")]
        consumer: Bytes<'a>,
        /// The ID at which the search starts.
        from: StreamId,
        /// The maximum number of entries.
        count: u64,
        /// The options for claiming the entries.
        claim: Claim,
    },
    /// Like `ClaimAny`, which only older logs contain, but deleted entries count towards the maximum, as in Redis.
    AutoClaim {
        /// The new owner.
        #[serde(borrow, with = "serde_bytes")]
        consumer: Bytes<'a>,
        /// The ID at which the search starts.
        from: StreamId,
        /// The maximum number of claimed and deleted entries.
        count: u64,
        /// The options for claiming the entries.
        claim: Claim,
    },
    /// Like a `Read` of new entries, but records the consumer and the time even if there are none. Needs format level 19.
    Poll {
        /// The consumer.
        #[serde(borrow, with = "serde_bytes")]
        consumer: Bytes<'a>,
        /// The maximum number of entries.
        count: u64,
        /// Whether to treat the entries as already acknowledged.
        acknowledged: bool,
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
            Self::Poll { consumer, count, acknowledged } => {
                GroupStep::Poll { consumer: own(consumer), count, acknowledged }
            }
            Self::Acknowledge(ids) => GroupStep::Acknowledge(ids),
            Self::Claim { consumer, ids, claim, last } => {
                GroupStep::Claim { consumer: own(consumer), ids, claim, last }
            }
            Self::AutoClaim { consumer, from, count, claim } => {
                GroupStep::AutoClaim { consumer: own(consumer), from, count, claim }
            }
            Self::ClaimAny { consumer, from, count, claim } => {
                GroupStep::ClaimAny { consumer: own(consumer), from, count, claim }
            }
        }
    }
}
