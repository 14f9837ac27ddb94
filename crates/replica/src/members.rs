//! Group membership and membership changes, which are replicated through the log.

use std::collections::BTreeMap;

use mnemon_control::FormatLevel;
use mnemon_store::{StoreError, encoding};
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2};
use serde::{Deserialize, Serialize};

use crate::entry::encode;
use crate::survivors::Survivors;

/// Maximum number of voters. More would slow every commit for little gain in safety. Other members are
/// learners.
pub const VOTERS_MAX: usize = 5;

/// A member's ID in its group. IDs only grow, and are never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MemberId(pub u64);

impl MemberId {
    /// Precedes every ID. The Raft library uses it for an unknown leader.
    pub const NONE: Self = Self(0);

    /// The ID of the member that founds a group.
    pub const FIRST: Self = Self(1);

    /// The following ID.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl std::fmt::Display for MemberId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

/// A node that has a replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its member ID in the group.
    pub number: MemberId,
    /// The permanent node ID of its data directory.
    pub node: u128,
    /// Its name.
    pub name: String,
    /// The address at which other members reach it.
    pub address: String,
}

/// A membership change. No change both adds and removes a vote, because changing two votes at once can leave
/// a group unable to elect a leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MemberChange {
    /// Adds a member as a learner. It may replace a member with the same name.
    Add { member: Member, replaces: Option<MemberId> },
    /// Promotes a learner that has caught up to a voter.
    Promote(MemberId),
    /// Removes a member.
    Remove(MemberId),
    /// Demotes a voter to a learner.
    Demote(MemberId),
    /// Makes this member the only voter. Occurs only in logs of earlier versions.
    Force(MemberId),
    /// Records a recovery from the loss of the quorum.
    Recover(Survivors),
}

/// The name of a member's node, for log messages.
pub(crate) fn node_name<'m>(members: impl IntoIterator<Item = &'m Member>, number: MemberId) -> String {
    let found = members.into_iter().find(|member| member.number == number);
    found.map_or_else(|| "(unknown)".to_owned(), |member| member.name.clone())
}

impl MemberChange {
    /// Whether the voters stay the same.
    pub(crate) fn keeps_voters(&self) -> bool {
        matches!(self, Self::Add { replaces: None, .. })
    }

    /// Whether the change only demotes or removes this member.
    pub(crate) fn takes_vote_of(&self, member: MemberId) -> bool {
        matches!(self, Self::Demote(number) | Self::Remove(number) if *number == member)
    }

    /// Describes the change for the log. `members` are the members before the change.
    pub(crate) fn describe(&self, members: &BTreeMap<MemberId, Member>) -> String {
        let node =
            |number: MemberId| format!("node {} (member {number})", node_name(members.values(), number));
        match self {
            Self::Add { member: Member { name, address, number, .. }, replaces } => {
                let replacing =
                    replaces.map(|gone| format!(", replacing {}", node(gone))).unwrap_or_default();
                format!("node {name} (member {number}) at {address} has joined{replacing}")
            }
            Self::Promote(number) => format!("{} is now a voter", node(*number)),
            Self::Remove(number) => format!("{} was removed", node(*number)),
            Self::Demote(number) => format!("{} is no longer a voter", node(*number)),
            Self::Force(number) | Self::Recover(Survivors { voter: Member { number, .. }, .. }) => {
                format!("{} is the only voter after a forced recovery", node(*number))
            }
        }
    }

    /// Converts the change to the library's type, and encodes it as the entry's context.
    pub(crate) fn to_raft(&self) -> Result<(ConfChangeV2, Vec<u8>), StoreError> {
        let single = |kind, MemberId(number)| {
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
            Self::Promote(number) | Self::Force(number) => vec![single(add, *number)],
            Self::Recover(survivors) => vec![single(add, survivors.voter.number)],
            Self::Remove(number) => vec![single(remove, *number)],
            Self::Demote(number) => vec![single(learn, *number)],
        };
        let mut change = ConfChangeV2::default();
        change.set_changes(changes.into());
        let mut context = encode(self)?;
        context.extend(matches!(self, Self::Recover(Survivors { has_every_write: true, .. })).then_some(1));
        Ok((change, context))
    }

    /// Decodes an entry's context. Returns `None` for the entry that leaves a joint configuration, which the
    /// library proposes itself.
    ///
    /// # Errors
    /// `Encoding`.
    pub(crate) fn from_entry(context: &[u8]) -> Result<Option<Self>, StoreError> {
        if context.is_empty() {
            return Ok(None);
        }
        let (mut change, rest) = encoding::take(context).map_err(StoreError::Encoding)?;
        if let Self::Recover(survivors) = &mut change {
            survivors.has_every_write = rest == [1];
        }
        Ok(Some(change))
    }
}

/// A replica's view of its group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// All members, in order of ID.
    pub members: Vec<Member>,
    /// The IDs of the voters.
    pub voters: Vec<MemberId>,
    /// The leader, if any.
    pub leader: Option<MemberId>,
    /// The highest member ID ever assigned.
    pub last_member: MemberId,
    /// The target number of voters. Once the group has this many, further members may remain learners.
    pub enough: usize,
    /// The zones of the members that have one, by member ID.
    pub zones: BTreeMap<MemberId, String>,
    /// Whether this replica is [fenced](crate::RaftReplica::fence).
    pub is_fenced: bool,
    /// Main group only: the format level of the cluster.
    pub level: FormatLevel,
}

impl Status {
    /// Whether member `number` was removed.
    #[must_use]
    pub fn was_removed(&self, number: MemberId) -> bool {
        number <= self.last_member && self.members.iter().all(|member| member.number != number)
    }

    /// A member's address, or `None` if it is not a member.
    #[must_use]
    pub fn address_of(&self, number: MemberId) -> Option<&String> {
        self.members.iter().find(|member| member.number == number).map(|member| &member.address)
    }

    /// The other voter, if `number` is one of exactly two.
    #[must_use]
    pub fn other_voter(&self, number: MemberId) -> Option<MemberId> {
        match self.voters[..] {
            [one, other] | [other, one] if one == number => Some(other),
            _ => None,
        }
    }

    /// Whether a member has its final role: it is a voter, or the group has enough voters.
    #[must_use]
    pub fn is_settled(&self, number: MemberId) -> bool {
        self.enough > 0 && self.voters.len() >= self.enough || self.voters.contains(&number)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<MemberChange>("member_change");
    }
}
