//! The node-to-node request protocol and its handlers.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_links::{BoxFuture, Handler, NodeId, Peer};
use mnemon_replica::{Member, RaftReplica, Survivors};
use mnemon_store::Replica as _;
use mnemon_table::router::Protocol;
use mnemon_table::{Catalog, RemoteError, TableError};
use serde::{Deserialize, Serialize};

use super::addresses::receive_address;
#[cfg(feature = "http")]
use super::alarms::receive_alarms;
use super::copies::Copies;
use super::eventual::{self, PartitionRequest};
use super::failover::demote_stopping_voter;
use super::forwarding;
use super::group_links::{GroupCopy, MAIN};
use super::membership::{admit, admit_to_group, remove, remove_node};
use super::peers::Peers;
use super::probe::ReplicaState;
#[cfg(feature = "http")]
use super::questions::answer_question;
use super::standing::{self, Standing};
use super::subscribers::{self, Report};
use super::survey::Holding;

/// How long a retiring replica waits for its in-flight writes.
pub(super) const RETIRE_WITHIN: Duration = Duration::from_secs(2);

/// A request from one node to another. Only append variants, because their positions are part of the format.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Admit this node to the cluster. The cluster assigns its member ID.
    Join {
        node: Member,
        /// Its local tables, and its databases with their key counts.
        kept: Vec<(String, Option<u64>)>,
    },
    /// Admit this cluster member to a group, like `Join`.
    JoinGroup { group: u32, node: Member },
    /// One part of a group's snapshot.
    Part {
        group: u32,
        #[serde(with = "serde_bytes")]
        part: Vec<u8>,
    },
    /// Remove a member from a group.
    Remove { group: u32, number: u64 },
    /// Stop using the local replica, because the receiver is about to be removed from the group.
    Retire { group: u32 },
    /// Apply all entries that the group committed before this request.
    CatchUp { group: u32 },
    /// Recover the main group from the receiver's replica.
    Recover(Survivors),
    /// Report whether the receiver is in a cluster.
    Meet,
    /// Report whether `number` is a member of the group.
    IsMember { group: u32, number: u64 },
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
    Probe { group: u32 },
    /// The sender is about to leave, so its partitions must move.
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
    /// The sender is about to stop, so data that would be lost with it must move.
    Stopping,
    /// Report what the receiver stores of a disk group.
    Survey { group: u32 },
    /// Record the sender's pub/sub subscriber counts.
    Subscribers(Report),
    /// Report what the receiver knows about the sender, which is about to resume its membership.
    Standing,
    /// Remove the sender's member from a disk group, because its replica is unusable.
    RemoveSender { group: u32 },
    /// Announce the highest format level that the receiver supports.
    FormatLevel,
    /// Move the sender's partitions to other nodes, if there are enough of them. Older versions reject this.
    Overloaded,
    /// Return the port for Sentinel clients. Older versions reject this.
    SentinelPort,
    /// The sender is running its job to leave. The receiver only publishes the event.
    LeaveStarted,
    /// Make the sender a learner of a group with two voters, because it is about to stop. Older versions reject this.
    DemoteSender { group: u32 },
    /// Report whether any of these nodes has a connection to the receiver. Older versions reject this.
    Hears(Vec<u128>),
    /// The sender is about to close a replica that its group needs. Older versions reject this.
    Closing,
    /// The sender's disk has stalled. Older versions reject this.
    Stalled,
}

impl Request {
    /// The group that the request addresses.
    fn group(&self) -> Option<u32> {
        match self {
            Self::JoinGroup { group, .. }
            | Self::Part { group, .. }
            | Self::Remove { group, .. }
            | Self::RemoveSender { group }
            | Self::DemoteSender { group }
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
pub(super) enum Reply {
    /// The node is a member of the group.
    Joined { cluster: u128, number: u64, members: Vec<Member> },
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
    Admitted { cluster: u128, number: u64, members: Vec<Member>, seed: [u64; 4] },
    /// The reply to [`Request::Standing`].
    Standing(Standing),
    /// The reply to [`Request::FormatLevel`].
    FormatLevel(FormatLevel),
    /// The reply to [`Request::Hears`].
    Heard(bool),
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    // Encoding strings, numbers and bytes cannot fail.
    postcard::to_stdvec(value).unwrap_or_default()
}

pub(super) fn decode<'b, T: Deserialize<'b>>(bytes: &'b [u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}

/// Handles messages and requests from other nodes.
pub(super) struct Service {
    peers: Weak<Peers>,
    copies: Weak<Copies>,
    catalog: Weak<Catalog>,
}

impl Service {
    pub(super) fn new(peers: &Arc<Peers>, copies: &Arc<Copies>, catalog: &Arc<Catalog>) -> Self {
        let (peers, copies) = (Arc::downgrade(peers), Arc::downgrade(copies));
        Self { peers, copies, catalog: Arc::downgrade(catalog) }
    }
}

impl Handler for Service {
    fn receive(&self, from: &Peer, message: Vec<u8>) {
        if let Some((peers, copies)) = self.peers.upgrade().zip(self.copies.upgrade()) {
            peers.receive(&copies, &self.catalog, from, message);
        }
    }

    fn answer(&self, from: Peer, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        let (copies, peers, catalog) = (self.copies.upgrade(), self.peers.upgrade(), self.catalog.upgrade());
        let request = decode(&request);
        if let Some(Request::Process(request)) = &request {
            return answer_process(peers.as_deref(), &from, request);
        }
        Box::pin(async move {
            let (Some(copies), Some(peers), Some(catalog)) = (copies, peers, catalog) else {
                return encode(&Reply::Later("the node is stopping".to_owned()));
            };
            let Some(main) = copies.get(MAIN) else {
                return encode(&match request {
                    Some(Request::Meet)
                        if !copies.are_closed() && !peers.has_cluster.load(Ordering::SeqCst) =>
                    {
                        Reply::Alone { node: peers.own().0 }
                    }
                    _ => Reply::Later("the node is not in a cluster yet".to_owned()),
                });
            };
            encode(&match request {
                Some(Request::Join { node, kept }) => {
                    admit(&main, &copies, &catalog, (node, kept), &from).await
                }
                Some(Request::Meet) => Reply::Member,
                Some(Request::Hears(nodes)) => {
                    Reply::Heard(nodes.into_iter().any(|node| peers.links().hears(NodeId(node))))
                }
                Some(Request::FormatLevel) => Reply::FormatLevel(peers.highest_level),
                Some(Request::Standing) => standing::describe(&main, &catalog, from.node).await,
                Some(Request::Here(address)) => receive_address(&peers, &from, address),
                Some(
                    news @ (Request::Overloaded
                    | Request::Leaving
                    | Request::LeaveStarted
                    | Request::Stopping
                    | Request::Closing
                    | Request::Stalled),
                ) => receive_announcement(&peers, &catalog, &from, &news).await,
                Some(Request::Survey { group }) => Reply::Holding(Holding::here(&copies, group).await),
                #[cfg(feature = "resp")]
                Some(Request::ClientPort) => Reply::ClientPort(peers.client_ports.own.get().copied()),
                #[cfg(feature = "resp")]
                Some(Request::SentinelPort) => Reply::ClientPort(super::sentinel::port(&peers)),
                Some(Request::Subscribers(report)) => subscribers::receive(&peers, from.node, &report),
                Some(Request::Eventual(message)) => eventual::answer(&peers, from.node, message).await,
                Some(Request::Partition(request)) => request.answer(&peers).await,
                #[cfg(feature = "http")]
                Some(Request::Question(question)) => answer_question(&peers, question).await,
                #[cfg(feature = "http")]
                Some(Request::Alarms(news)) => receive_alarms(&peers, from.node, news).await,
                Some(Request::Recover(survivors)) => {
                    main.member.recover(survivors);
                    Reply::Taken
                }
                Some(Request::CreateTable(schema)) => create_table(&catalog, &schema).await,
                Some(Request::Forwarded(protocol, request)) => {
                    forwarding::serve(&peers, &catalog, protocol, &request).await
                }
                Some(request) => match request.group().map(|group| copies.get(group)) {
                    Some(Some(copy)) => {
                        handle_group_request(&main.member, &catalog, copy, request, &from).await
                    }
                    Some(None) => Reply::NoCopy,
                    None => unknown(),
                },
                None => unknown(),
            })
        })
    }

    fn lost(&self, node: NodeId) {
        self.for_each_shared_replica(node, |copy, number| copy.lost(number));
    }

    fn parted(&self, node: NodeId, silence: Duration) {
        if let Some(peers) = self.peers.upgrade() {
            peers.note_disconnection(node);
        }
        self.for_each_shared_replica(node, |copy, number| copy.parted(number, silence));
    }
}

impl Service {
    /// Calls `what` for each local replica whose group includes `node`, passing the node's member ID. A
    /// restarted node may also be known by an earlier ID.
    fn for_each_shared_replica(&self, node: NodeId, what: impl Fn(&RaftReplica, u64)) {
        for copy in self.copies.upgrade().iter().flat_map(|copies| copies.all()) {
            let numbers = copy.links.numbers().all().into_iter().filter(|(_, known)| *known == node);
            numbers.for_each(|(number, _)| what(&copy.member, number));
        }
    }
}

/// Records what another node has announced about itself.
async fn receive_announcement(peers: &Peers, catalog: &Catalog, from: &Peer, news: &Request) -> Reply {
    match news {
        Request::Overloaded => peers.overloaded.add(from.node),
        Request::Leaving => {
            peers.leaving.add(from.node);
            peers.publish_leaving(&from.name);
        }
        Request::LeaveStarted => peers.publish_leaving(&from.name),
        Request::Stopping => peers.stopping.add(from.node),
        Request::Closing => {
            peers.closing.add(from.node);
            catalog.finish_transactions().await;
        }
        Request::Stalled => peers.stalled.add(from.node),
        _ => return unknown(),
    }
    Reply::Taken
}

fn unknown() -> Reply {
    Reply::Refused(
        "the receiving node runs an older version that does not support this request; upgrade it".to_owned(),
    )
}

/// Handles a request addressed to this node's replica of a group.
async fn handle_group_request(
    main: &RaftReplica,
    catalog: &Catalog,
    copy: GroupCopy,
    request: Request,
    from: &Peer,
) -> Reply {
    match request {
        Request::JoinGroup { node, .. } => admit_to_group(&copy, node).await,
        Request::Part { part, .. } => receive_snapshot_part(copy, from.node, part).await,
        Request::Remove { number, .. } => remove(&copy, number).await,
        Request::IsMember { number, .. } if copy.member.status().borrow().was_removed(number) => {
            remove(&copy, number).await
        }
        Request::IsMember { .. } => Reply::Member,
        Request::RemoveSender { .. } => remove_node(&copy, from.node).await,
        Request::DemoteSender { .. } => demote_stopping_voter(main, &copy, from.node).await,
        Request::Retire { group } => {
            catalog.leave_group(group, true);
            // Requests still in flight after the timeout fail with an unknown outcome.
            drop(tokio::time::timeout(RETIRE_WITHIN, copy.member.idle()).await);
            Reply::Taken
        }
        Request::CatchUp { .. } => match copy.member.read().await {
            Ok(()) => Reply::Taken,
            Err(cause) => Reply::Later(cause.to_string()),
        },
        Request::Probe { .. } => Reply::Replica(ReplicaState::of(&copy.member)),
        _ => unknown(),
    }
}

/// Starts a process request immediately, so that a process's requests and messages stay in order.
fn answer_process(peers: Option<&Peers>, from: &Peer, request: &[u8]) -> BoxFuture<'static, Vec<u8>> {
    let member = peers.filter(|peers| peers.members.number_of(from.node).is_some());
    let answer = member.and_then(Peers::processes).map(|processes| processes.answer(request));
    Box::pin(async move {
        encode(&match answer {
            Some(answer) => Reply::Ran(answer.await),
            None => Reply::Later("the node is still starting, or is in another cluster".to_owned()),
        })
    })
}

async fn receive_snapshot_part(copy: GroupCopy, from: NodeId, part: Vec<u8>) -> Reply {
    let Some(number) = copy.links.numbers().number_of(from) else {
        return Reply::Refused("snapshot rejected: the sender is not a member of the group".to_owned());
    };
    match mnemon_platform::spawn_blocking(move || copy.member.receive_part(number, &part)).await {
        Ok(Ok(())) => Reply::Taken,
        Ok(Err(cause)) => Reply::Refused(cause.to_string()),
        Err(stopped) => Reply::Refused(stopped.to_string()),
    }
}

async fn create_table(catalog: &Catalog, schema: &[u8]) -> Reply {
    let Ok(schema) = serde_json::from_slice(schema) else {
        return Reply::Refused(
            "the receiving node cannot parse the table's schema; check that all nodes run the same \
             version"
                .to_owned(),
        );
    };
    catalog.admin().try_create(schema).await.map_or_else(failed_change, |_| Reply::Taken)
}

fn failed_change(error: TableError) -> Reply {
    Reply::Failed(error.after_routing().into())
}

#[cfg(test)]
mod tests {
    use mnemon_sim::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Request>("request");
        pin_postcard::<Reply>("reply");
        pin_postcard::<Result<String, mnemon_api::Failure>>("operator_reply");
    }
}
