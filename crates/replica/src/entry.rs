//! What an entry of a group's log holds: the proposals that waited at the leader, and its time.

use mnemon_store::{Check, Commit, GuardedChange, NewTable, Occupied, Op, SchemaChange, StoreError, TableId};
use postcard::ser_flavors::Size;
use serde::{Deserialize, Serialize};

use crate::names::NameChange;
use crate::placement::GroupChange;

/// One entry.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The leader's time, which replaces the proposers': expiry means the same on every copy. It never goes back.
    pub(crate) time_ms: u64,
    pub(crate) proposals: Vec<Proposal>,
}

/// Who proposes: a member since one of its starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Proposer {
    pub(crate) member: u64,
    /// Grows from start to start.
    pub(crate) start: u64,
}

/// Something a copy asks the group to do.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Proposal {
    pub(crate) proposer: Proposer,
    /// Counts a proposer's proposals from 1. They are applied in this order, each once.
    pub(crate) number: u64,
    /// The entry that the proposer had applied before it looked at a schema.
    pub(crate) made_at: u64,
    /// A [`Body`].
    #[serde(with = "serde_bytes")]
    pub(crate) body: Vec<u8>,
}

impl Proposal {
    /// Whether its body is [`Body::Commit`], the first variant.
    pub(crate) fn is_commit(&self) -> bool {
        self.body.first() == Some(&0)
    }
}

/// What is asked for. Variants are appended only: their places are what the bytes say.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Body<'a> {
    Commit(#[serde(borrow)] Commit<'a>),
    Schema(SchemaChange),
    /// A table with all that belongs to it.
    Table(NewTable),
    /// Where a member is reached from now on.
    Address {
        member: u64,
        address: String,
    },
    /// What the proposer has of its own under the name of a reserved table.
    Vacated {
        table: TableId,
        occupied: Option<Occupied>,
    },
    /// Changes nothing. Its answer says that most members have noted what the proposer knew of them.
    Nothing,
    /// A change of which nodes have which groups.
    Group(GroupChange),
    /// A change of who has which names.
    Name(NameChange),
    /// Where the proposer is.
    Zone(String),
    /// A conditional schema change.
    Guarded(GuardedChange),
}

impl Body<'_> {
    /// Whether this undoes an earlier step. Such a proposal is accepted even when the disk is full, because
    /// its author does not retry.
    pub(crate) fn is_rollback(&self) -> bool {
        matches!(self, Self::Guarded(GuardedChange::Unfence { .. } | GuardedChange::Release(_)))
    }
}

/// Bytes of one proposal, at most.
pub(crate) const LONGEST_PROPOSAL: usize = 32 << 20;
/// Bytes of proposals after which no more of them go together.
const ENOUGH: usize = 1 << 20;

/// Room for what links append to a frame.
const TRAILER: usize = 16;

/// Divides proposals into parts, each of which fits into one message between nodes.
pub(crate) fn in_parts(proposals: Vec<Proposal>) -> impl Iterator<Item = Vec<Proposal>> {
    let mut rest = proposals.into_iter().peekable();
    std::iter::from_fn(move || {
        let first = rest.next()?;
        let mut bytes = first.body.len();
        let mut part = vec![first];
        while let Some(next) = rest.next_if(|next| bytes + next.body.len() <= ENOUGH) {
            bytes += next.body.len();
            part.push(next);
        }
        Some(part)
    })
}

/// An entry as it is applied: with the bodies of its proposals read, which borrow from its bytes.
pub(crate) struct DecodedEntry<'a> {
    pub(crate) time_ms: u64,
    pub(crate) proposals: Vec<(ProposalHead, Body<'a>)>,
}

/// The fields of a [`Proposal`] before its body.
#[derive(Deserialize)]
pub(crate) struct ProposalHead {
    pub(crate) proposer: Proposer,
    pub(crate) number: u64,
    pub(crate) made_at: u64,
}

impl<'a> DecodedEntry<'a> {
    /// Reads an [`Entry`].
    pub(crate) fn of(bytes: &'a [u8]) -> Result<Self, StoreError> {
        let (time_ms, encoded): (u64, Vec<(ProposalHead, &[u8])>) = decode(bytes)?;
        let mut proposals = Vec::with_capacity(encoded.len());
        for (head, body) in encoded {
            proposals.push((head, decode(body)?));
        }
        Ok(Self { time_ms, proposals })
    }

    /// Whether applying it takes a time that its length bounds, however large the tables and their values are.
    pub(crate) fn is_bounded(&self) -> bool {
        let is_simple = |op: &Op<'_>| {
            matches!(
                op,
                Op::Get { .. }
                    | Op::Put { .. }
                    | Op::Delete { .. }
                    | Op::Increment { .. }
                    | Op::Counter { .. }
                    | Op::ExpireAt { .. }
                    | Op::FieldPut { .. }
                    | Op::FieldDelete { .. }
                    | Op::FieldIncrement { .. }
            )
        };
        self.proposals.iter().all(|(_, body)| match body {
            Body::Commit(Commit { checks, ops, .. }) => {
                ops.iter().all(|op| is_simple(&op.op))
                    && !checks.iter().any(|check| matches!(check, Check::Scan { .. }))
            }
            _ => false,
        })
    }
}

/// Measures first: to grow the buffer step by step takes longer.
pub(crate) fn encode(value: &impl Serialize) -> Result<Vec<u8>, StoreError> {
    let encoded = postcard::serialize_with_flavor(value, Size::default())
        .and_then(|length| postcard::to_extend(value, Vec::with_capacity(length + TRAILER)));
    encoded.map_err(|cause| StoreError::Encoding(cause.to_string()))
}

pub(crate) fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Result<T, StoreError> {
    postcard::from_bytes(bytes).map_err(|cause| StoreError::Encoding(cause.to_string()))
}
