//! Groups of servers on all nodes: Erlang's `pg`.
//!
//! Groups need no consensus. Each node announces the memberships of its local servers, and discards the
//! announcements of a node that goes down. A node's changes have sequence numbers, and a receiver that
//! detects a gap requests the full membership. A node with members also announces its latest sequence number
//! periodically, so that the loss of its last change is detected.

use std::collections::BTreeMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{Error as OtpError, GenServer, Pid};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;
use crate::deadline;
use crate::events::NodeEvent;
use crate::exposed::{Exposed, TypedServer};
use crate::remote_server::RemoteServer;
use crate::wire::{Message, Reply, Request};

/// The interval at which a node with members announces its latest sequence number.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout for fetching another node's members.
const FETCH_MEMBERS_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of a node's servers in a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMembers {
    /// The group.
    pub group: String,
    /// The node.
    pub node: String,
    /// The number of members. A server that joined twice counts twice.
    pub members: usize,
}

/// The servers of each group, in join order.
type Members = BTreeMap<String, Vec<String>>;

/// A change of a node's members.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Change<'a> {
    group: &'a str,
    server: &'a str,
    has_joined: bool,
}

impl Change<'_> {
    fn apply(&self, to: &mut Members) {
        if self.has_joined {
            to.entry(self.group.to_owned()).or_default().push(self.server.to_owned());
        } else if let Some(members) = to.get_mut(self.group) {
            if let Some(place) = members.iter().position(|member| member == self.server) {
                members.remove(place);
            }
            if members.is_empty() {
                to.remove(self.group);
            }
        }
    }
}

/// The membership that another node has announced.
#[derive(Debug, Default)]
struct RemoteMembership {
    members: Members,
    /// The sequence number of the last change applied to `members`.
    known: ChangeNumber,
    /// The sequence number of the latest change that the node has announced.
    last: ChangeNumber,
    is_fetching: bool,
}

/// The sequence number of a change within one run of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeNumber {
    /// A random ID that differs on each start of the node.
    start: u64,
    changes: u64,
}

/// This node's view of all process groups: its own members, and those announced by other nodes.
pub(crate) struct Groups {
    own: Mutex<LocalMembership>,
    others: Mutex<BTreeMap<String, RemoteMembership>>,
}

struct LocalMembership {
    members: Members,
    now: ChangeNumber,
    servers: BTreeMap<Pid, Server>,
}

/// A local process that has joined a group.
struct Server {
    exposed: Arc<dyn Exposed>,
    /// Its groups, with one entry per membership.
    groups: Vec<String>,
}

impl Groups {
    pub(crate) fn new() -> Self {
        let start = RandomState::new().hash_one(());
        let now = ChangeNumber { start, changes: 0 };
        let own = LocalMembership { members: Members::new(), now, servers: BTreeMap::new() };
        Self { own: Mutex::new(own), others: Mutex::default() }
    }

    /// Returns the call interface of the group member `pid`.
    pub(crate) fn server(&self, pid: Pid) -> Option<Arc<dyn Exposed>> {
        let own = self.own.lock();
        let server = own.servers.get(&pid).filter(|server| !server.groups.is_empty())?;
        Some(server.exposed.clone())
    }

    /// Returns this node's latest sequence number and all its members.
    pub(crate) fn own(&self) -> (ChangeNumber, Members) {
        let own = self.own.lock();
        (own.now, own.members.clone())
    }
}

impl Cluster {
    /// Adds a local server to a cluster-wide group, like Erlang's `pg:join`. If it is already a member, it
    /// gains another membership. It leaves all groups when it exits. `S` must be the server's type, and all
    /// members of a group must have the same type.
    ///
    /// # Errors
    /// [`mnemon_otp::Error::NoProcess`].
    pub fn join<S>(&self, group: &str, server: Pid) -> Result<(), OtpError>
    where
        S: GenServer<Call: DeserializeOwned, Cast: DeserializeOwned, Reply: Serialize>,
    {
        let end = self.system().watch(server);
        if !self.system().is_alive(server) {
            return Err(OtpError::NoProcess);
        }
        let mut own = self.0.groups.own.lock();
        let known = own.servers.entry(server).or_insert_with(|| {
            let this = self.clone();
            tokio::spawn(async move {
                end.await;
                this.leave_all_groups(server);
            });
            Server { exposed: Arc::new(TypedServer::<S>::new()), groups: Vec::new() }
        });
        known.groups.push(group.to_owned());
        self.apply_and_broadcast(&mut own, &Change { group, server: &server.to_string(), has_joined: true });
        Ok(())
    }

    /// Removes one membership of a local server from a group. Returns `false` if it was not a member.
    pub fn leave(&self, group: &str, server: Pid) -> bool {
        let mut own = self.0.groups.own.lock();
        let Some(known) = own.servers.get_mut(&server) else { return false };
        let Some(place) = known.groups.iter().position(|joined| joined == group) else { return false };
        known.groups.swap_remove(place);
        self.apply_and_broadcast(&mut own, &Change { group, server: &server.to_string(), has_joined: false });
        true
    }

    /// Returns the members of a group on all reachable nodes. Local members come first, and each node's
    /// members are in join order.
    #[must_use]
    pub fn members<S>(&self, group: &str) -> Vec<RemoteServer<S>> {
        let mut found: Vec<RemoteServer<S>> = Vec::new();
        if let Some(members) = self.0.groups.own.lock().members.get(group) {
            let is_alive =
                |server: &&String| server.parse().is_ok_and(|pid: Pid| self.system().is_alive(pid));
            found.extend(members.iter().filter(is_alive).map(|server| self.server(self.name(), server)));
        }
        for (node, said) in &*self.0.groups.others.lock() {
            let members = said.members.get(group).into_iter().flatten();
            found.extend(members.map(|server| self.server(node, server)));
        }
        found
    }

    /// Returns the member count of each non-empty group on each node, ordered by group and then by node.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupMembers> {
        let count = |node: &str, members: &Members| -> Vec<GroupMembers> {
            let count = |(group, members): (&String, &Vec<String>)| GroupMembers {
                group: group.clone(),
                node: node.to_owned(),
                members: members.len(),
            };
            members.iter().map(count).collect()
        };
        let mut groups = count(self.name(), &self.0.groups.own.lock().members);
        groups.extend(self.0.groups.others.lock().iter().flat_map(|(node, said)| count(node, &said.members)));
        groups.sort_by(|one, other| (&one.group, &one.node).cmp(&(&other.group, &other.node)));
        groups
    }

    fn leave_all_groups(&self, server: Pid) {
        let mut own = self.0.groups.own.lock();
        let groups = own.servers.remove(&server).map(|known| known.groups).unwrap_or_default();
        for group in groups {
            self.apply_and_broadcast(
                &mut own,
                &Change { group: &group, server: &server.to_string(), has_joined: false },
            );
        }
    }

    /// Applies a local membership change and broadcasts it.
    fn apply_and_broadcast(&self, own: &mut LocalMembership, change: &Change<'_>) {
        change.apply(&mut own.members);
        own.now.changes += 1;
        self.broadcast(&Message::Group { last: own.now, change: Some(*change) });
    }

    fn broadcast(&self, message: &Message<'_>) {
        for node in self.nodes().iter().filter(|node| !node.is_this && node.down.is_none()) {
            if let Err(error) = self.send_message(&node.name, message) {
                // A failed send needs no retry: the other node detects the gap from the next sequence number.
                tracing::debug!(node = node.name, %error, "cannot send a process group update");
            }
        }
    }

    /// Applies a membership announcement from another node.
    pub(crate) fn apply_announcement(&self, node: &str, last: ChangeNumber, change: Option<&Change<'_>>) {
        let is_behind = {
            let mut others = self.0.groups.others.lock();
            let said = others.entry(node.to_owned()).or_default();
            let next = ChangeNumber { changes: said.known.changes + 1, ..said.known };
            said.last = last;
            if let Some(change) = change.filter(|_| last == next) {
                change.apply(&mut said.members);
                said.known = last;
            }
            said.known != last && !std::mem::replace(&mut said.is_fetching, true)
        };
        if is_behind {
            tokio::spawn(self.clone().fetch_members(node.to_owned()));
        }
    }

    /// Fetches a node's full membership, repeating until it includes the latest announced change.
    async fn fetch_members(self, node: String) {
        loop {
            let answer =
                self.send_request(&node, &Request::Members, deadline::left(FETCH_MEMBERS_TIMEOUT)).await;
            let mut others = self.0.groups.others.lock();
            let Some(said) = others.get_mut(&node) else { return };
            if let Ok(Reply::Members { last, members }) = answer {
                (said.members, said.known) = (members, last);
                // Changes announced before the reply arrived may be missing from it.
                if said.last.start == last.start && said.last.changes > last.changes {
                    continue;
                }
            }
            said.is_fetching = false;
            return;
        }
    }

    /// Tracks node up and down events, and announces this node's membership. The transport must poll this
    /// future for as long as the nodes are connected.
    #[doc(hidden)]
    pub async fn keep_groups(self) {
        let mut events = self.events();
        let mut next = tokio::time::interval(ANNOUNCE_INTERVAL);
        loop {
            tokio::select! {
                event = events.recv() => match event {
                    Some(NodeEvent::Down { node, .. }) => drop(self.0.groups.others.lock().remove(&node)),
                    Some(NodeEvent::Up { .. }) => self.broadcast_sequence_number(),
                    Some(NodeEvent::Leaving { .. }) => {}
                    None => return,
                },
                _ = next.tick() => self.broadcast_sequence_number(),
            }
        }
    }

    /// Broadcasts the latest sequence number.
    fn broadcast_sequence_number(&self) {
        let own = self.0.groups.own.lock();
        if own.now.changes > 0 {
            self.broadcast(&Message::Group { last: own.now, change: None });
        }
    }
}
