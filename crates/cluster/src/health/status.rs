//! Cluster status for operators: nodes and table placement.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_api as api;
use mnemon_links::NodeId;
use mnemon_replica::{Member, RaftReplica, VOTERS_MAX};
use mnemon_table::Catalog;
use mnemon_table::schema::Consistency;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::Health;
use super::splits::{ClockSample, Splits};
use crate::membership::State;
use crate::network::peers::Peers;
use crate::placement::balancing::Balancer;
use crate::replicas::copies::Copies;
use crate::replicas::groups::GroupController;

/// How long the cluster may be leaderless before the node reports that it is not ready.
const LEADERLESS_MS: u64 = 5_000;

/// The operator's handle for inspecting and administering the cluster.
#[derive(Clone)]
pub struct ClusterStatus {
    pub(crate) state: watch::Receiver<State>,
    pub(crate) state_sender: watch::Sender<State>,
    pub(crate) member: watch::Receiver<Option<Arc<RaftReplica>>>,
    pub(crate) copies: Arc<Copies>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) controller: GroupController,
    pub(crate) health: Health,
    pub(crate) splits: Arc<Splits>,
    pub(crate) is_disposable: bool,
    pub(crate) lab: bool,
    /// The command that starts this node, or empty if not configured.
    pub(crate) start: String,
}

impl ClusterStatus {
    /// Why the node is not ready for clients, or `None` if it is.
    pub fn failure(&self) -> Option<String> {
        match &*self.state.borrow() {
            State::Entering(cause) => return Some(format!("the node is joining its cluster: {cause}")),
            State::Refused(cause) | State::Removed(cause) => return Some(cause.clone()),
            State::Left => return Some("the node has left its cluster".to_owned()),
            State::In => {}
        }
        let member = self.member.borrow().clone()?;
        if let Some(Some(cause)) = member.closed() {
            return Some(format!("the cluster's tables are closed on this node: {cause}"));
        }
        match member.without_leader_ms() {
            Some(without_ms @ LEADERLESS_MS..) => Some(format!(
                "the cluster has had no leader for {} s: too few of its nodes can be reached",
                without_ms / 1_000
            )),
            _ => self.health.awaited_replicas(),
        }
    }

    /// Describes a stalled disk, or else the first replica on this node that lacks disk space.
    pub fn disc_failure(&self) -> Option<String> {
        if let Some(stall) = self.health.own_stall() {
            return Some(stall);
        }
        self.copies.all().iter().find_map(|copy| {
            let (group, cause) = (copy.links.group(), copy.member.allocation_failure()?);
            Some(format!(
                "no disk space for the replica of group {group} ({cause}); it resumes when space is freed"
            ))
        })
    }

    /// The members, in order of member ID.
    pub fn nodes(&self) -> Vec<api::Node> {
        let Some(member) = self.member.borrow().clone() else { return Vec::new() };
        let (status, own) = (member.status().borrow().clone(), member.membership().member);
        let absent = self.peers.absent();
        let start = |of: &Member| match of.number {
            number if number == own => self.start.clone(),
            _ => self.controller.services.reports.start_of(NodeId(of.node)).unwrap_or_default(),
        };
        let show = |of: &Member| api::Node {
            name: of.name.clone(),
            id: NodeId(of.node).to_string(),
            address: of.address.clone(),
            state: match absent.get(&of.number) {
                _ if of.number == own => "up",
                None => "up",
                Some(absence) if absence.is_silent() => "silent",
                Some(_) => "down",
            }
            .to_owned(),
            is_heard: absent.contains_key(&of.number) && self.peers.links().hears(NodeId(of.node)),
            is_cut_inbound: self.peers.links().is_cut_inbound(NodeId(of.node)),
            is_stalled: self.peers.is_stalled(NodeId(of.node)),
            role: match of.number {
                number if status.leader == Some(number) => "leader",
                number if status.voters.contains(&number) => "voter",
                _ => "follower",
            }
            .to_owned(),
            is_this: of.number == own,
            start: start(of),
        };
        status.members.iter().map(show).collect()
    }

    /// Like [`Self::placement`], but also asks the nodes of each group whether their replicas are
    /// current. A reachable node may have an excluded replica, or may still be receiving the rows.
    pub async fn probed_placement(&self) -> Vec<api::Group> {
        let loaded = self.controller.loaded_eventual_replicas().await;
        let main = self.member.borrow().clone();
        let placed = main.map(|main| main.groups().borrow().clone()).unwrap_or_default();
        let mut probes = JoinSet::new();
        for (group, placed) in placed {
            let (controller, tables) =
                (self.controller.clone(), self.catalog.directory().tables_of_group(group));
            if !tables.is_empty() {
                probes.spawn(async move { (tables, controller.current_replicas(group, &placed).await) });
            }
        }
        // List the groups before waiting, so that they have the same tables as the probes.
        let mut groups = self.groups(&|id| loaded.contains(&id));
        for (tables, current) in probes.join_all().await {
            let current = self.copies.names_of(&current);
            let is_probed = |group: &&mut api::Group| group.tables.iter().any(|table| tables.contains(table));
            for group in groups.iter_mut().filter(is_probed) {
                group.catching_up =
                    group.up.iter().filter(|name| !current.contains(*name)).cloned().collect();
            }
        }
        groups
    }

    /// The replica groups with their tables and nodes. Leaves `catching_up` empty.
    pub fn placement(&self) -> Vec<api::Group> {
        self.groups(&|_| true)
    }

    /// `is_loaded` receives the ID of an eventual replica.
    fn groups(&self, is_loaded: &dyn Fn(u64) -> bool) -> Vec<api::Group> {
        let member = self.member.borrow().clone();
        let moves = member
            .as_ref()
            .map(|main| Balancer { controller: self.controller.clone() }.next_moves(main))
            .unwrap_or_default();
        let moving = |table: &String| Some((table.clone(), moves.get(table)?.clone()));
        let placed = member.map(|member| member.groups().borrow().clone()).unwrap_or_default();
        let strong = placed.into_iter().map(|(group, placed)| {
            let (voting, learners): (Vec<u128>, Vec<u128>) =
                placed.nodes.iter().partition(|node| placed.storage.may_vote(**node));
            let [nodes, learners, sources] =
                [voting, learners, Vec::from_iter(placed.sources)].map(|nodes| self.copies.names_of(&nodes));
            let tables = self.catalog.directory().tables_of_group(group);
            (Consistency::Strong, api::Group { tables, nodes, learners, sources, ..api::Group::default() })
        });
        let is_up =
            |name: &&String| self.copies.node_named(name).is_some_and(|node| self.peers.is_working(node));
        // Each eventual partition is a group; those on the same nodes and in the same state are shown together.
        let mut eventual = BTreeMap::<(Vec<String>, Vec<String>), Vec<String>>::new();
        for group in self.catalog.directory().eventual_partitions() {
            let Some(partition) = self.catalog.directory().eventual_partition(group) else { continue };
            let ids: BTreeMap<&String, u64> = partition.replicas.iter().map(|of| (&of.node, of.id)).collect();
            let nodes = || ids.keys().copied();
            let catching_up = nodes().filter(|node| !is_loaded(ids[node]) && is_up(node)).cloned().collect();
            eventual
                .entry((nodes().cloned().collect(), catching_up))
                .or_default()
                .push(partition.name().to_owned());
        }
        let show = |(consistency, group): (Consistency, api::Group)| {
            let api::Group { nodes, tables, .. } = &group;
            let up: Vec<String> = nodes.iter().filter(is_up).cloned().collect();
            let needed =
                if consistency == Consistency::Strong { required_nodes(nodes.len(), up.len()) } else { 1 };
            let moving = tables.iter().filter_map(moving).collect();
            let partitions =
                tables.iter().filter(|name| self.catalog.directory().is_partition(name)).cloned().collect();
            api::Group { moving, partitions, up, needed, ..group }
        };
        let eventual = eventual.into_iter().map(|((nodes, catching_up), tables)| {
            (Consistency::Eventual, api::Group { tables, nodes, catching_up, ..api::Group::default() })
        });
        strong.chain(eventual).map(show).filter(|group| !group.tables.is_empty()).collect()
    }

    /// The cluster's members. Empty while the node is joining.
    pub(crate) fn members(&self) -> Vec<Member> {
        let member = self.member.borrow();
        member.as_ref().map(|member| member.status().borrow().members.clone()).unwrap_or_default()
    }

    /// Simulates a network split from exactly the nodes named in `cut`.
    pub fn cut_off(&self, cut: &api::CutOff) -> Result<(), api::Failure> {
        if !self.lab {
            let message = "cannot simulate a network split: this node was not started with --lab".to_owned();
            return Err(api::Failure { error: "NOLAB".to_owned(), message });
        }
        let nodes = self.copies.nodes_named(&cut.nodes);
        let links = self.peers.links();
        if cut.one_way {
            links.cut_off_inbound(&nodes)
        } else {
            links.cut_off(&nodes)
        }
        Ok(())
    }

    /// The network splits that this node has seen since startup, oldest first.
    pub fn splits(&self) -> Vec<api::Split> {
        let member = self.member.borrow();
        member.as_ref().map(|member| self.splits.list(&ClockSample::at(member))).unwrap_or_default()
    }
}

/// How many nodes of a strong group must be up. With two replicas, the main group lets either continue alone.
/// With more, a majority of the voters is required.
fn required_nodes(copies: usize, up: usize) -> usize {
    let voters = copies.min(VOTERS_MAX);
    let (majority, learners) = (voters / 2 + 1, copies - voters);
    // It is unknown here whether the nodes that are down are learners or voters. As long as a quorum is
    // possible, report the tables as available, but unable to tolerate another failure.
    if copies <= 2 { 1 } else { up.clamp(majority, majority + learners) }
}
