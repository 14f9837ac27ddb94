//! Passes each message and request of another node to its handler.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_links::{BoxFuture, Handler, NodeId, Peer};
use mnemon_replica::{MemberId, RaftReplica, Shortage};
use mnemon_store::{GroupId, Replica as _};
use mnemon_table::{Catalog, TableError};

use super::memory::{MEMORY_REPORT, receive_report};
use super::read_hints::{READ_HINTS, receive_read_hints};
use super::{Services, forwarding, sentinel, subscribers};
use crate::eventual;
use crate::membership::changes::{admit, admit_to_group, remove, remove_node, renew};
use crate::membership::standing;
use crate::network::addresses::receive_address;
use crate::network::group_links::GroupCopy;
use crate::network::introductions::INTRODUCTION;
use crate::network::level_18::Announcement;
use crate::network::node_state::{NodeState, Phase};
use crate::network::sightings::GOSSIP_MESSAGE;
use crate::network::wire::{
    CONSENSUS, Holding, PROCESSES, PUBLISHED, ReplicaState, Reply, Request, decode, encode,
};
use crate::placement::allocator::ClusterTables;
use crate::placement::leaders::hand_over_on_request;
use crate::replicas::failover::demote_stopping_voter;
use crate::replicas::groups::GroupController;

/// How long a retiring replica waits for its in-flight writes. A write may wait four seconds for a row lock.
pub(crate) const RETIRE_WITHIN: Duration = Duration::from_secs(5);
/// How long the leader is given to remove a replica that has retired.
pub(crate) const REMOVE_WITHIN: Duration = Duration::from_secs(2);

/// Handles messages and requests from other nodes. The links own it, so its reference is weak.
pub(crate) struct Dispatcher(pub(crate) Weak<ClusterTables>);

impl Handler for Dispatcher {
    fn receive(&self, from: &Peer, message: Vec<u8>) {
        if let Some(cluster) = self.0.upgrade() {
            receive_message(&cluster.controller, from, message);
        }
    }

    fn answer(&self, from: Peer, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        let (cluster, request) = (self.0.upgrade(), decode(&request));
        if let Some(Request::Process(request)) = &request {
            return answer_process(
                cluster.as_ref().map(|cluster| &*cluster.controller.services),
                &from,
                request,
            );
        }
        // Recorded at once, so that it stays in order with the sender's handshakes and other requests.
        if let Some((cluster, request)) = cluster.as_ref().zip(request.as_ref())
            && let Some(state) = record_state(&cluster.controller, &from, request)
        {
            return Box::pin(acknowledge_state(cluster.controller.clone(), from, state));
        }
        Box::pin(async move {
            let Some(cluster) = cluster else {
                return encode(&Reply::Later("the node is stopping".to_owned()));
            };
            let GroupController { copies, peers, catalog, services, eventual, .. } = &cluster.controller;
            let Some(main) = copies.get(GroupId::MAIN) else {
                return encode(&answer_without_main(&cluster.controller, &from, request));
            };
            encode(&match request {
                Some(Request::Join { node, kept }) => {
                    admit(&main, copies, catalog, (node, kept), &from).await
                }
                Some(Request::Renew { node, after }) => renew(&main, catalog, node, after).await,
                Some(Request::Meet) => Reply::Member,
                Some(Request::Hears(nodes)) => {
                    Reply::Heard(nodes.into_iter().any(|node| peers.links().hears(NodeId(node))))
                }
                Some(Request::FormatLevel) => Reply::FormatLevel(peers.highest_level),
                Some(Request::Standing) => standing::describe(&main, catalog, from.node).await,
                Some(Request::Here(address)) => receive_address(peers, &from, address),
                Some(Request::Damaged(report)) => {
                    peers.damage.record(&from.name, report);
                    Reply::Taken
                }
                Some(Request::GiveUpDamaged { group }) => {
                    copies.failed.give_up(group);
                    Reply::Taken
                }
                Some(Request::Survey { group }) => Reply::Holding(Holding::here(copies, group).await),
                Some(Request::ClientPort) => {
                    Reply::ClientPort(services.clients().and_then(|server| server.cluster_port()))
                }
                Some(Request::SentinelReport) => sentinel::answer(services),
                Some(Request::Subscribers(report)) => {
                    subscribers::receive(&services.pubsub, from.node, &report)
                }
                Some(Request::Eventual(message)) => {
                    eventual::answer(peers, eventual.get(), from.node, message).await
                }
                Some(Request::Partition(request)) => request.answer(eventual.get()).await,
                Some(Request::Question(question)) => services.answer_question(question).await,
                Some(Request::Alarms(news)) => services.receive_alarms(from.node, news).await,
                Some(Request::Recover(survivors)) => {
                    main.member.recover(survivors);
                    Reply::Taken
                }
                Some(Request::CreateTable(schema)) => create_table(catalog, &schema).await,
                Some(Request::Forwarded(protocol, request)) => {
                    forwarding::serve(services, catalog, protocol, &request).await
                }
                Some(request) => match request.group().map(|group| copies.get(group)) {
                    Some(Some(copy)) => {
                        handle_group_request(&main.member, catalog, copy, request, &from).await
                    }
                    Some(None) => Reply::NoCopy,
                    None => unknown(),
                },
                None => unknown(),
            })
        })
    }

    fn met(&self, peer: &Peer) {
        if let Some(cluster) = self.0.upgrade() {
            cluster.controller.peers.states.meet(peer);
        }
    }

    fn lost(&self, node: NodeId) {
        self.for_each_shared_replica(node, |copy, number| copy.lost(number));
    }

    fn parted(&self, node: NodeId, silence: Duration) {
        self.for_each_shared_replica(node, |copy, number| copy.parted(number, silence));
    }
}

impl Dispatcher {
    /// Calls `what` for each local replica whose group includes `node`, passing the node's member ID. A
    /// restarted node may also be known by an earlier ID.
    fn for_each_shared_replica(&self, node: NodeId, what: impl Fn(&RaftReplica, MemberId)) {
        for copy in self.0.upgrade().iter().flat_map(|cluster| cluster.controller.copies.all()) {
            let numbers = copy.links.numbers().all().into_iter().filter(|(_, known)| *known == node);
            numbers.for_each(|(number, _)| what(&copy.member, number));
        }
    }
}

/// Dispatches a message. Only an introduction is accepted from a node that is not a known member.
fn receive_message(controller: &GroupController, from: &Peer, mut message: Vec<u8>) {
    let GroupController { peers, copies, catalog, services, .. } = controller;
    let is_member = peers.members.number_of(from.node).is_some();
    match message.pop() {
        Some(INTRODUCTION) if !is_member => peers.receive_introduction(copies, from.node, &message),
        _ if !is_member => {}
        Some(CONSENSUS) => {
            let Some((rest, group)) = message.split_last_chunk() else { return };
            let Some((frame, number)) = rest.split_last_chunk() else { return };
            if let Some(copy) = copies.get(GroupId(u32::from_le_bytes(*group))) {
                let number = MemberId(u64::from_le_bytes(*number));
                if copy.links.group() == GroupId::MAIN {
                    peers.introductions.record_received(number);
                }
                copy.links.numbers().meet(number, from.node);
                copy.member.receive(number, frame);
            }
        }
        Some(PUBLISHED) => services.pubsub.deliver(&message),
        Some(PROCESSES) => {
            if let Some(processes) = services.processes.get() {
                processes.receive(&from.name, &message);
            }
        }
        Some(GOSSIP_MESSAGE) => peers.receive_gossip(from.node, &message),
        Some(READ_HINTS) => receive_read_hints(catalog, &message),
        Some(MEMORY_REPORT) => receive_report(catalog, from, &message),
        // Ignore introductions from known members, and message types of newer versions.
        _ => {}
    }
}

/// Handles a request while this node's replica of the main group is not running.
fn answer_without_main(controller: &GroupController, from: &Peer, request: Option<Request>) -> Reply {
    let GroupController { peers, copies, .. } = controller;
    let is_damaged = peers.damage.has(GroupId::MAIN, peers.links().name());
    match request {
        Some(Request::Meet) if !copies.are_closed() && !peers.has_cluster.load(Ordering::SeqCst) => {
            Reply::Alone { node: peers.own().0 }
        }
        Some(Request::FormatLevel) if is_damaged => Reply::FormatLevel(peers.highest_level),
        // A recovery keeps this node as a member, which then takes a new ID.
        Some(Request::Survey { group: GroupId::MAIN }) if is_damaged => {
            Reply::Holding(Some(Holding::Nothing { token: 0, member: None }))
        }
        Some(Request::Damaged(report)) => {
            peers.damage.record(&from.name, report);
            Reply::Taken
        }
        _ => Reply::Later("the node is not in a cluster yet".to_owned()),
    }
}

/// If a request is about its sender's state, records it and returns that state.
fn record_state(controller: &GroupController, from: &Peer, request: &Request) -> Option<NodeState> {
    let states = &controller.peers.states;
    if let Request::State(state) = request {
        return Some(states.receive(from, *state));
    }
    let announcement = Announcement::from_request(request, || controller.is_leaving(from.node))?;
    Some(states.receive_announcement(from, announcement))
}

/// Replies once this node has acted on another node's state.
async fn acknowledge_state(controller: GroupController, from: Peer, state: NodeState) -> Vec<u8> {
    if state.phase.is_leaving() && controller.peers.members.number_of(from.node).is_some() {
        controller.services.publish_leaving(&from.name);
    }
    // Rows in other groups would stay locked if a group stopped between the preparation and the decision.
    if state.phase == Phase::Closing && controller.is_any_group_stopping() {
        controller.catalog.finish_transactions().await;
    }
    encode(&Reply::Taken)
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
        Request::Part { part, .. } => {
            let level = main.status().borrow().level;
            receive_snapshot_part(copy, from.node, part, level).await
        }
        Request::SnapshotOffer { offer, .. } => {
            match mnemon_platform::spawn_blocking(move || copy.member.check_offer(offer)).await {
                Ok(checked) => checked.map_or_else(Reply::Shortage, |()| Reply::Taken),
                Err(stopped) => Reply::Refused(stopped.to_string()),
            }
        }
        Request::Remove { number, .. } => remove(&copy, number).await,
        Request::IsMember { number, .. } if copy.member.status().borrow().was_removed(number) => {
            remove(&copy, number).await
        }
        Request::IsMember { .. } => Reply::Member,
        Request::RemoveSender { .. } => remove_node(&copy, from.node).await,
        Request::DemoteSender { .. } => demote_stopping_voter(main, &copy, from.node).await,
        Request::HandOver { .. } => hand_over_on_request(&copy, from.node).await,
        Request::Retire { group } => {
            copy.expect_removal(RETIRE_WITHIN + REMOVE_WITHIN);
            catalog.leave_group(group, true);
            // Requests still in flight after the timeout fail with an unknown outcome.
            drop(tokio::time::timeout(RETIRE_WITHIN, copy.member.idle()).await);
            copy.expect_removal(REMOVE_WITHIN);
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
fn answer_process(services: Option<&Services>, from: &Peer, request: &[u8]) -> BoxFuture<'static, Vec<u8>> {
    let member = services.filter(|services| services.peers.members.number_of(from.node).is_some());
    let answer =
        member.and_then(|services| services.processes.get()).map(|processes| processes.answer(request));
    Box::pin(async move {
        encode(&match answer {
            Some(answer) => Reply::Ran(answer.await),
            None => Reply::Later("the node is still starting, or is in another cluster".to_owned()),
        })
    })
}

async fn receive_snapshot_part(copy: GroupCopy, from: NodeId, part: Vec<u8>, level: FormatLevel) -> Reply {
    let Some(number) = copy.links.numbers().number_of(from) else {
        return Reply::Refused("snapshot rejected: the sender is not a member of the group".to_owned());
    };
    match mnemon_platform::spawn_blocking(move || copy.member.receive_part(number, &part)).await {
        Ok(Ok(())) => Reply::Taken,
        Ok(Err(cause)) if cause.is_disc_full() && level >= FormatLevel::SAFE_DEFAULTS => {
            Reply::Shortage(Shortage::Space(None))
        }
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
