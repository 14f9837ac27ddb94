//! The messages between nodes, and their encoding.

use mnemon_control::FormatLevel;
use mnemon_replica::{
    Footprint, LogPosition, LogSummary, Member, MemberId, Shortage, SnapshotOffer, Survivors,
};
use mnemon_store::GroupId;
use mnemon_table::RemoteError;
use mnemon_table::router::Protocol;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::node_state::NodeState;

/// The last byte of a message gives its type: a Raft message (preceded by the group number), a pub/sub message,
/// a process message, gossip, read hints or a memory report.
pub(crate) const CONSENSUS: u8 = 1;

pub(crate) const PUBLISHED: u8 = 2;

/// The type byte of a message between processes.
pub(crate) const PROCESSES: u8 = 3;

/// A request from one node to another. Only append variants, because their positions are part of the format.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Admit this node to the cluster. The cluster assigns its member ID.
    Join {
        node: Member,
        /// Its local tables, and its databases with their key counts.
        kept: Vec<(String, Option<u64>)>,
    },
    /// Admit this cluster member to a group, like `Join`.
    JoinGroup { group: GroupId, node: Member },
    /// One part of a group's snapshot.
    Part {
        group: GroupId,
        #[serde(with = "serde_bytes")]
        part: Vec<u8>,
    },
    /// Remove a member from a group.
    Remove { group: GroupId, number: MemberId },
    /// Stop using the local replica, because the receiver is about to be removed from the group.
    Retire { group: GroupId },
    /// Apply all entries that the group committed before this request.
    CatchUp { group: GroupId },
    /// Recover the main group from the receiver's replica.
    Recover(Survivors),
    /// Report whether the receiver is in a cluster.
    Meet,
    /// Report whether `number` is a member of the group.
    IsMember { group: GroupId, number: MemberId },
    /// Create a table with this schema in one of the receiver's groups.
    #[serde(with = "serde_bytes")]
    CreateTable(Vec<u8>),
    /// Run a request of the sender's router.
    Forwarded(Protocol, #[serde(with = "serde_bytes")] Vec<u8>),
    /// Run a process's call to a function or server.
    #[serde(with = "serde_bytes")]
    Process(Vec<u8>),
    /// The sender's current address.
    Here(String),
    /// Asks for the state of the node's replica of a group.
    Probe { group: GroupId },
    /// Level 18: the sender is about to leave.
    Leaving,
    /// Return the port for Redis Cluster clients.
    ClientPort,
    /// A replication message for the unpartitioned eventual tables.
    #[serde(with = "serde_bytes")]
    Eventual(Vec<u8>),
    /// An operator query about the receiver.
    Question(String),
    /// Record these alarms.
    Alarms(String),
    /// A request about an eventual partition.
    Partition(PartitionRequest),
    /// Level 18: the sender is about to stop.
    Stopping,
    /// Report what the receiver stores of a disk group.
    Survey { group: GroupId },
    /// Record the sender's pub/sub subscriber counts.
    Subscribers(Report),
    /// Report what the receiver knows about the sender, which is about to resume its membership.
    Standing,
    /// Remove the sender's member from a disk group, because its replica is unusable.
    RemoveSender { group: GroupId },
    /// Announce the highest format level that the receiver supports.
    FormatLevel,
    /// Level 18: the sender is overloaded.
    Overloaded,
    /// No longer sent. It keeps the positions of the later variants.
    SentinelPort,
    /// Level 18: the sender is running its job to leave.
    LeaveStarted,
    /// Make the sender a learner of a group with two voters, because it is about to stop.
    DemoteSender { group: GroupId },
    /// Report whether any of these nodes has a connection to the receiver.
    Hears(Vec<u128>),
    /// Level 18: the sender is about to close its replicas.
    Closing,
    /// Level 18: the sender's disk has stalled.
    Stalled,
    /// Make the sender the leader of a group, if it has caught up.
    HandOver { group: GroupId },
    /// Return the port for Sentinel clients, with the server's report.
    SentinelReport,
    /// Level 18: the sender is about to close its connections.
    Disconnecting,
    /// Level 18: the sender withdraws its `Leaving`.
    Staying,
    /// Report whether the receiver has room for a snapshot. Sent from format level 19 on.
    SnapshotOffer { group: GroupId, offer: SnapshotOffer },
    /// The sender's replica is damaged. Sent from format level 19 on.
    Damaged(DamageReport),
    /// Give the member on this node an ID above `after` in the main group. Sent from format level 19 on.
    Renew { node: u128, after: MemberId },
    /// An operator lets a data group continue without its damaged replicas. Sent from format level 19 on.
    GiveUpDamaged { group: GroupId },
    /// The sender's state. Sent to nodes that accept format level 19.
    State(NodeState),
}

impl Request {
    /// The group that the request addresses.
    pub(crate) fn group(&self) -> Option<GroupId> {
        match self {
            Self::JoinGroup { group, .. }
            | Self::Part { group, .. }
            | Self::SnapshotOffer { group, .. }
            | Self::Remove { group, .. }
            | Self::RemoveSender { group }
            | Self::DemoteSender { group }
            | Self::HandOver { group }
            | Self::Retire { group }
            | Self::CatchUp { group }
            | Self::IsMember { group, .. }
            | Self::Probe { group } => Some(*group),
            _ => None,
        }
    }
}

/// The reply to a request.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The node is a member of the group.
    Joined { cluster: u128, number: MemberId, members: Vec<Member> },
    /// The request failed permanently.
    Refused(String),
    /// Creating a table failed with this error.
    Failed(RemoteError),
    /// The request failed temporarily and may be retried.
    Later(String),
    /// The request succeeded.
    Taken,
    /// The member was removed, and a quorum has applied the removal.
    Gone,
    /// The node is in no cluster yet.
    Alone { node: u128 },
    /// The node in question is a member, as far as the receiver knows.
    Member,
    /// The node has no copy of the group, or not yet.
    NoCopy,
    /// The reply for the client or program.
    #[serde(with = "serde_bytes")]
    Ran(Vec<u8>),
    /// The addresses at which the receiver has found other nodes, including the sender.
    Found(Vec<(u128, String)>),
    /// The port, or `None` if the node does not serve such clients.
    ClientPort(Option<u16>),
    /// The reply to a probe.
    Replica(ReplicaState),
    /// The reply to a survey.
    Holding(Option<Holding>),
    /// The node is a member of the cluster, whose stores hash keys with `seed`.
    Admitted { cluster: u128, number: MemberId, members: Vec<Member>, seed: [u64; 4] },
    /// The reply to [`Request::Standing`].
    Standing(Standing),
    /// The reply to [`Request::FormatLevel`].
    FormatLevel(FormatLevel),
    /// The reply to [`Request::Hears`].
    Heard(bool),
    /// The reply to [`Request::SentinelReport`].
    SentinelReport(Option<(u16, ByteBuf)>),
    /// The node has no room for a snapshot. Sent from format level 19 on.
    Shortage(Shortage),
}

/// Subscriber counts of the sending node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) number: u64,
    /// The index in [`Kind::ALL`], the name, and the number of subscribers.
    pub(crate) counts: Vec<(u8, ByteBuf, usize)>,
}

/// A request about an eventual partition.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum PartitionRequest {
    /// A message from one replica to another.
    Message {
        group: GroupId,
        from: u64,
        to: u64,
        #[serde(with = "serde_bytes")]
        message: Vec<u8>,
    },
    /// Asks whether replica `id` is serving and has all rows of the replicas `of`.
    HasRows { group: GroupId, id: u64, of: Vec<u64> },
    /// Asks for the node's [`ServingReplicas`].
    Serving,
}

/// A replica's own view of its group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReplicaState {
    pub(crate) member: MemberId,
    /// The term and index of the replica's last log entry.
    pub(crate) last_entry: LogPosition,
    /// The voters' member IDs. Empty until the replica has received the rows.
    pub(crate) voters: Vec<MemberId>,
    pub(crate) has_leader: bool,
    pub(crate) is_fenced: bool,
    pub(crate) has_confirmed_members: bool,
}

/// What one node stores of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Holding {
    /// A running replica.
    Replica(LogSummary),
    /// No rows.
    Nothing {
        /// See [`Copies::absence`].
        token: u64,
        /// The ID of a member that has not received its first snapshot.
        member: Option<MemberId>,
    },
    /// A running RAM replica of a mixed group.
    RamLearner(LogSummary),
}

/// A node's damaged replica, and what that node knows about the other replicas of its group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DamageReport {
    pub(crate) group: GroupId,
    /// A description of the damage, including the file.
    pub(crate) cause: String,
    /// The nodes whose replicas are running.
    pub(crate) intact: Vec<String>,
    /// The nodes that may have a replica, but do not reply.
    pub(crate) absent: Vec<String>,
    /// Whether the group has no quorum without its damaged replicas.
    pub(crate) is_blocked: bool,
}

/// What one member knows about a starting node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Standing {
    /// The node's earlier runs in the main group.
    pub(crate) footprint: Footprint,
    /// The addresses of the other members.
    pub(crate) addresses: Vec<String>,
    /// The disk tables and partitions that are placed on the node alone.
    pub(crate) only_copies: Vec<String>,
    /// The address at which the member believes the node to be running.
    pub(crate) running_at: Option<String>,
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    // Encoding strings, numbers and bytes cannot fail.
    postcard::to_vec(value).unwrap_or_default()
}

pub(crate) fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Request>("request");
        pin_postcard::<Reply>("reply");
        pin_postcard::<Result<String, mnemon_api::Failure>>("operator_reply");
    }
}
