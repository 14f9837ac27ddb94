//! Who has a copy of the group, and the changes of that: as the group agrees on them, for all copies alike.

use std::collections::BTreeMap;
use std::fmt;

use mnemon_store::StoreError;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
use serde::{Deserialize, Serialize};

use crate::entry::{decode, encode};

/// Members that vote, at most. More would not make a group safer, and each commit wait for more of them; all others follow.
pub const VOTERS_MAX: usize = 5;

/// A node that has a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its number in the group, never given twice.
    pub number: u64,
    /// The lasting number of its data directory.
    pub node: u128,
    /// Its name.
    pub name: String,
    /// Where it is reached by the others.
    pub address: String,
}

/// A change of the members. One that takes a vote away gives none: two votes that change at once can leave a group without leaders.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MemberChange {
    /// A new member, which follows until it has caught up. It may take the place of another one of its name.
    Add { member: Member, replaces: Option<u64> },
    /// A member that has caught up votes from now on.
    Promote(u64),
    /// A member goes.
    Remove(u64),
    /// A member follows from now on, and votes no more.
    Demote(u64),
}

impl fmt::Display for MemberChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { member, replaces: None } => {
                write!(f, "node {} at {} has joined as member {}", member.name, member.address, member.number)
            }
            Self::Add { member, replaces: Some(gone) } => {
                let Member { name, address, number, .. } = member;
                write!(f, "node {name} at {address} takes the place of member {gone}, as member {number}")
            }
            Self::Promote(number) => write!(f, "member {number} votes from now on"),
            Self::Remove(number) => write!(f, "member {number} was removed"),
            Self::Demote(number) => write!(f, "member {number} votes no more"),
        }
    }
}

impl MemberChange {
    /// The change as the library knows it, and as its entry carries it to the others.
    pub(crate) fn to_raft(&self) -> Result<(ConfChangeV2, Vec<u8>), StoreError> {
        let single = |kind, number| {
            let mut single = ConfChangeSingle { node_id: number, ..ConfChangeSingle::default() };
            single.set_change_type(kind);
            single
        };
        let (add, learn, remove) =
            (ConfChangeType::AddNode, ConfChangeType::AddLearnerNode, ConfChangeType::RemoveNode);
        let changes = match self {
            Self::Add { member, replaces } => {
                let removed = replaces.iter().map(|number| single(remove, *number));
                removed.chain([single(learn, member.number)]).collect()
            }
            Self::Promote(number) => vec![single(add, *number)],
            Self::Remove(number) => vec![single(remove, *number)],
            Self::Demote(number) => vec![single(learn, *number)],
        };
        let mut change = ConfChangeV2::default();
        change.set_changes(changes.into());
        Ok((change, encode(self)?))
    }

    /// Reads what an entry carries; `None` for the end of a change in two steps, which the library proposes by itself.
    ///
    /// # Errors
    /// `Encoding`.
    pub(crate) fn from_entry(context: &[u8]) -> Result<Option<Self>, StoreError> {
        if context.is_empty() { Ok(None) } else { decode(context).map(Some) }
    }
}

/// How a group stands, as a copy of it knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// All members, by their numbers.
    pub members: Vec<Member>,
    /// Numbers of those that vote.
    pub voters: Vec<u64>,
    /// The one that leads; `None` while there is none.
    pub leader: Option<u64>,
    /// The highest number that a member has had.
    pub last_member: u64,
    /// From so many voters on others need not vote.
    pub enough: usize,
    /// Where the members are that have said it, by their numbers.
    pub zones: BTreeMap<u64, String>,
    /// Whether this replica is [fenced](crate::RaftReplica::fence).
    pub is_fenced: bool,
}

impl Status {
    /// Whether the members have let this one go.
    #[must_use]
    pub fn was_removed(&self, number: u64) -> bool {
        number <= self.last_member && self.members.iter().all(|member| member.number != number)
    }

    /// Where the members reach one of them; `None`: it is no member.
    #[must_use]
    pub fn address_of(&self, number: u64) -> Option<&String> {
        self.members.iter().find(|member| member.number == number).map(|member| &member.address)
    }

    /// Whether a member has the part that it will keep: it votes, or enough others do.
    #[must_use]
    pub fn is_settled(&self, number: u64) -> bool {
        self.enough > 0 && self.voters.len() >= self.enough || self.voters.contains(&number)
    }
}
