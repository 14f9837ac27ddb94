//! The contents of a log entry: a batch of proposals and the leader's time.

use mnemon_control::{AttemptId, FormatLevel, JobChange};
use mnemon_disc::log::Purpose;
use mnemon_store::call::Declined;
use mnemon_store::history::HistoryStep;
use mnemon_store::receipts::RequestId;
use mnemon_store::two_phase::Step;
use mnemon_store::{
    Check, Commit, GuardedChange, NewTable, Occupied, Op, SchemaChange, StoreError, TableId, TableOp,
    encoding, purpose_of,
};
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;

use crate::encoded_body::{EncodedBody, decode_write, split_pipeline};
use crate::losses::LossChange;
use crate::members::MemberId;
use crate::names::NameChange;
use crate::placement::GroupChange;

/// The payload of one Raft log entry.
#[derive(Debug, Serialize)]
pub(crate) struct Entry<'a> {
    /// The leader's time. It replaces the proposers' times, so that expiry is identical on every replica. It
    /// never decreases.
    pub(crate) time_ms: u64,
    pub(crate) proposals: &'a [Proposal],
}

/// Identifies a proposer: a member and one run of its process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Proposer {
    pub(crate) member: MemberId,
    /// The start number of that run, which increases with every restart.
    pub(crate) start: u64,
}

/// A request from a replica to its group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Proposal {
    pub(crate) proposer: Proposer,
    /// The proposer's sequence number, from 1. Proposals are applied exactly once, in this order.
    pub(crate) number: u64,
    /// The proposer's applied index before it read any table schema for this proposal.
    pub(crate) made_at: u64,
    pub(crate) body: EncodedBody,
}

impl Proposal {
    /// Whether it only reads and writes rows.
    pub(crate) fn is_commit(&self) -> bool {
        self.body.is_commit()
    }
}

/// The content of a proposal. Only append variants, because their positions are part of the log format.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Body<'a> {
    Commit(#[serde(borrow)] Commit<'a>),
    Schema(SchemaChange),
    /// Creates a table with its definition and indexes.
    Table(NewTable),
    /// Changes a member's address.
    Address {
        member: MemberId,
        address: String,
    },
    /// Reports whether the proposer has local data under a reserved table's name.
    Vacated {
        table: TableId,
        occupied: Option<Occupied>,
    },
    /// A no-op. Its completion proves that a quorum has recorded the membership that the proposer saw.
    Nothing,
    /// Changes the placement of groups.
    Group(GroupChange),
    /// Changes the global names.
    Name(NameChange),
    /// Sets the proposer's zone.
    Zone(String),
    /// A conditional schema change.
    Guarded(GuardedChange),
    /// Releases the proposer's reservation of table `name`, if the reservation was made after log index
    /// `as_of`.
    Withdraw {
        name: String,
        as_of: u64,
    },
    /// Changes the placement of groups, unless a table was created after log index `as_of`.
    GroupAsOf {
        change: GroupChange,
        as_of: u64,
    },
    /// A commit that is rejected if its keys may have been written after [`Proposal::made_at`].
    Fill(#[serde(borrow)] Commit<'a>),
    /// Changes the jobs.
    Job(JobChange),
    /// A step of a job, which is rejected if the attempt has ended.
    JobStep(AttemptId, JobStep),
    /// Raises the format level, unless a member has joined after `last_member`.
    RaiseLevel {
        level: FormatLevel,
        last_member: MemberId,
    },
    /// A step of a two-phase commit.
    Transaction(Step),
    /// Changes the record of lost data.
    Loss(LossChange),
    /// Deletes the proposal numbers of removed members, whose proposals are ignored from then on.
    ForgetRemoved,
    /// Sets the default placement.
    DefaultCopies(String),
    /// Clears the garbage records of these placeholders.
    Collected(Vec<TableId>),
    /// The request of a [call](mnemon_store::call). It is only sent to the leader, which logs `Result` in its place.
    Call(#[serde(borrow)] &'a Bytes),
    /// The effects of the calls in this entry. It comes first, and has no proposer.
    Effects(#[serde(borrow)] Commit<'a>),
    /// The reply to a call.
    Result(#[serde(borrow)] Result<&'a Bytes, Declined>),
    /// Changes a table's history. From format level 19.
    History(TableId, HistoryStep),
}

/// A step of a job in the main group. Only append variants.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum JobStep {
    /// Like [`Body::Table`].
    Reserve(NewTable),
    /// Like [`Body::GroupAsOf`].
    MoveGroup { change: GroupChange, as_of: u64 },
}

impl Body<'_> {
    /// Whether this adds or deletes data. Entries that only keep the cluster running have the highest priority.
    pub(crate) fn purpose(&self) -> Purpose {
        match self {
            Self::Commit(commit) | Self::Effects(commit) if commit.ops.iter().all(|op| op.op.is_read()) => {
                Purpose::Delete
            }
            Self::Commit(commit) | Self::Effects(commit) => {
                purpose_of(commit.ops.iter().map(|op| &op.op).filter(|op| !op.is_read()))
            }
            Self::Fill(_)
            | Self::Call(_)
            | Self::Table(_)
            | Self::History(_, HistoryStep::Adopt { .. })
            | Self::JobStep(..)
            | Self::Job(JobChange::Submit(..)) => Purpose::Write,
            Self::Transaction(Step::Prepare { commit, .. } | Step::Decide { commit, .. }) => {
                Commit::decode(commit).map_or(Purpose::Write, |commit| Body::Commit(commit).purpose())
            }
            _ => Purpose::Clear,
        }
    }

    /// Whether this undoes an earlier step. Such a proposal is accepted even when the disk is full, because
    /// its author does not retry.
    pub(crate) fn is_rollback(&self) -> bool {
        matches!(
            self,
            Self::Guarded(GuardedChange::Unfence { .. } | GuardedChange::Release(_)) | Self::Withdraw { .. }
        )
    }
}

/// Size limit for a batch of proposals, in bytes.
const MAX_BATCH_BYTES: usize = 1 << 20;

/// Space for the trailer that the links append to a frame.
const TRAILER: usize = 16;

/// Divides proposals into parts, each of which fits into one message between nodes.
pub(crate) fn split_into_batches(mut rest: &[Proposal]) -> impl Iterator<Item = &[Proposal]> {
    std::iter::from_fn(move || {
        let (mut count, mut bytes) = (1_usize, rest.first()?.body.len());
        while let Some(next) = rest.get(count).filter(|next| bytes + next.body.len() <= MAX_BATCH_BYTES) {
            bytes += next.body.len();
            count += 1;
        }
        let (part, later) = rest.split_at(count);
        rest = later;
        Some(part)
    })
}

/// An entry with decoded proposal bodies, which borrow from the entry's bytes.
pub(crate) struct DecodedEntry<'a> {
    pub(crate) time_ms: u64,
    pub(crate) proposals: Vec<(ProposalHead, DecodedBody<'a>)>,
}

/// The decoded content of a proposal.
pub(crate) enum DecodedBody<'a> {
    /// A [`Body::Commit`] of one write, and at most the check of a request.
    Write(TableOp<'a>, Option<RequestId>),
    Other(Body<'a>),
}

impl<'a> DecodedBody<'a> {
    /// Decodes a body without its pipeline.
    #[inline]
    pub(crate) fn of(body: &'a [u8]) -> Result<Self, StoreError> {
        match decode_write(body) {
            Some((write, request)) => Ok(Self::Write(write, request)),
            None => decode(body).map(Self::Other),
        }
    }
}

/// The fields of a [`Proposal`] before its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProposalHead {
    pub(crate) proposer: Proposer,
    pub(crate) number: u64,
    pub(crate) made_at: u64,
    /// The [pipeline](mnemon_store::Precondition::pipeline) that precedes the body. Entries of earlier releases have none,
    /// and all commits of the proposer count as one pipeline.
    #[serde(skip)]
    pub(crate) pipeline: Option<u64>,
}

/// The pipeline of a `Redefine`. No client has this number.
pub(crate) const SCHEMA_PIPELINE: u64 = u64::MAX;

impl<'a> DecodedEntry<'a> {
    /// Reads an [`Entry`].
    pub(crate) fn of(bytes: &'a [u8]) -> Result<Self, StoreError> {
        let (time_ms, encoded): (u64, Vec<(ProposalHead, &[u8])>) = decode(bytes)?;
        let mut proposals = Vec::with_capacity(encoded.len());
        for (head, bytes) in encoded {
            let (pipeline, body) = split_pipeline(bytes);
            proposals.push((ProposalHead { pipeline, ..head }, DecodedBody::of(body)?));
        }
        Ok(Self { time_ms, proposals })
    }

    /// Whether the time to apply the entry is independent of the sizes of tables, like that of the commands that an I/O
    /// thread runs on a local table. An entry that releases locks also applies the commits that were deferred until then.
    pub(crate) fn is_bounded(&self, is_deferred_work_small: impl Fn() -> bool) -> bool {
        let is_simple = |op: &Op<'_>| !matches!(op.unnamed(), Op::Clear | Op::Count | Op::Swap { .. });
        let is_quick = |commit: &Commit<'_>| {
            commit.ops.iter().all(|op| is_simple(&op.op))
                && !commit
                    .checks
                    .iter()
                    .any(|check| matches!(check, Check::Scan { .. } | Check::Successor { .. }))
        };
        self.proposals.iter().all(|(_, body)| match body {
            DecodedBody::Write(write, _) => is_simple(&write.op),
            DecodedBody::Other(Body::Commit(commit) | Body::Fill(commit) | Body::Effects(commit)) => {
                is_quick(commit)
            }
            DecodedBody::Other(Body::Result(_) | Body::History(_, HistoryStep::Advance(_))) => true,
            DecodedBody::Other(Body::Transaction(
                Step::Prepare { commit, .. } | Step::Decide { commit, .. },
            )) => Commit::decode(commit).is_ok_and(|commit| is_quick(&commit)),
            DecodedBody::Other(Body::Transaction(_)) => is_deferred_work_small(),
            DecodedBody::Other(_) => false,
        })
    }
}

/// Encodes a value with postcard. Computes the size first, which is faster than growing the buffer.
pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, StoreError> {
    let encoded = postcard::serialized_size(value)
        .and_then(|length| postcard::serialize_with_flavor(value, Vec::with_capacity(length + TRAILER)));
    encoded.map_err(|cause| StoreError::Encoding(cause.to_string()))
}

pub(crate) fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Result<T, StoreError> {
    encoding::decode(bytes).map_err(StoreError::Encoding)
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Body<'_>>("proposal_body");
        pin_postcard::<ProposalHead>("proposal_head");
        let body = encode(&Body::Nothing).unwrap().into();
        let proposals =
            &[Proposal { proposer: Proposer { member: MemberId(2), start: 3 }, number: 4, made_at: 6, body }];
        assert_eq!(encode(&Entry { time_ms: 9, proposals }).unwrap(), [9, 1, 2, 3, 4, 6, 1, 5]);
    }
}
