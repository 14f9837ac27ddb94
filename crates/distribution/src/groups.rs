//! Groups of servers on all nodes: Erlang's `pg`.
//!
//! Nobody has to agree on them: each node says which servers of its own are in which groups, and forgets what a node has said that it loses.
//! The changes of a node have numbers; who misses one asks for all members. Now and then a node that has members tells its last number, so
//! that also the loss of the last change is found.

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
use crate::exposed::{Exposed, ServersOf};
use crate::remote_server::RemoteServer;
use crate::wire::{Message, Reply, Request};

/// How often a node with members tells the number of its last change.
const TELL_EVERY: Duration = Duration::from_secs(5);
/// How long another node may take to tell its members.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// How many servers of a node are in a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMembers {
    /// The group.
    pub group: String,
    /// The node.
    pub node: String,
    /// Its members; one that has joined twice counts twice.
    pub members: usize,
}

/// Servers by their groups, in the order in which they have joined.
type Members = BTreeMap<String, Vec<String>>;

/// A change of a node's members.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Change<'a> {
    group: &'a str,
    server: &'a str,
    has_joined: bool,
}

impl Change<'_> {
    fn make(&self, to: &mut Members) {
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

/// What a node has said of its members.
#[derive(Debug, Default)]
struct Said {
    members: Members,
    /// The last change that is among them.
    known: ChangeNumber,
    /// The last one that was heard of.
    last: ChangeNumber,
    is_asked: bool,
}

/// The number of a node's last change since one of its starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ChangeNumber {
    /// Differs from start to start.
    start: u64,
    changes: u64,
}

/// The groups as one node knows them.
pub(crate) struct Groups {
    own: Mutex<Own>,
    others: Mutex<BTreeMap<String, Said>>,
}

struct Own {
    members: Members,
    now: ChangeNumber,
    servers: BTreeMap<Pid, Server>,
}

/// A process that was in a group.
struct Server {
    exposed: Arc<dyn Exposed>,
    /// Each as often as it is in it.
    groups: Vec<String>,
}

impl Groups {
    pub(crate) fn new() -> Self {
        let start = RandomState::new().hash_one(());
        let now = ChangeNumber { start, changes: 0 };
        let own = Own { members: Members::new(), now, servers: BTreeMap::new() };
        Self { own: Mutex::new(own), others: Mutex::default() }
    }

    /// What answers calls to a member that is named by its pid.
    pub(crate) fn server(&self, pid: Pid) -> Option<Arc<dyn Exposed>> {
        let own = self.own.lock();
        let server = own.servers.get(&pid).filter(|server| !server.groups.is_empty())?;
        Some(server.exposed.clone())
    }

    /// All members of this node, and their last change.
    pub(crate) fn own(&self) -> (ChangeNumber, Members) {
        let own = self.own.lock();
        (own.now, own.members.clone())
    }
}

impl Cluster {
    /// Has a server of this node join a group of servers on all nodes, once more if it is in it: Erlang's `pg:join`. It leaves all groups
    /// when it ends. `S` has to be its type; all members of a group are of one type.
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
                this.has_ended(server);
            });
            Server { exposed: Arc::new(ServersOf::<S>::new()), groups: Vec::new() }
        });
        known.groups.push(group.to_owned());
        self.tell_change(&mut own, &Change { group, server: &server.to_string(), has_joined: true });
        Ok(())
    }

    /// Has a server of this node leave a group once; `false` where it was not in it.
    pub fn leave(&self, group: &str, server: Pid) -> bool {
        let mut own = self.0.groups.own.lock();
        let Some(known) = own.servers.get_mut(&server) else { return false };
        let Some(place) = known.groups.iter().position(|joined| joined == group) else { return false };
        known.groups.swap_remove(place);
        self.tell_change(&mut own, &Change { group, server: &server.to_string(), has_joined: false });
        true
    }

    /// The members of a group on all nodes that can be reached: those of this node first, each node's in the order in which they have joined.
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

    /// The groups that have members, with their numbers on each node; in the order of the groups, then of the nodes.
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

    fn has_ended(&self, server: Pid) {
        let mut own = self.0.groups.own.lock();
        let groups = own.servers.remove(&server).map(|known| known.groups).unwrap_or_default();
        for group in groups {
            self.tell_change(
                &mut own,
                &Change { group: &group, server: &server.to_string(), has_joined: false },
            );
        }
    }

    /// Makes a change of this node's members, and tells the others.
    fn tell_change(&self, own: &mut Own, change: &Change<'_>) {
        change.make(&mut own.members);
        own.now.changes += 1;
        self.tell_others(&Message::Group { last: own.now, change: Some(*change) });
    }

    fn tell_others(&self, message: &Message<'_>) {
        for node in self.nodes().iter().filter(|node| !node.is_this && node.down.is_none()) {
            if let Err(error) = self.tell(&node.name, message) {
                // It finds out by the next number.
                tracing::debug!(node = node.name, %error, "a change of a group was not sent");
            }
        }
    }

    /// Takes what another node says of its members.
    pub(crate) fn note_change(&self, node: &str, last: ChangeNumber, change: Option<&Change<'_>>) {
        let is_behind = {
            let mut others = self.0.groups.others.lock();
            let said = others.entry(node.to_owned()).or_default();
            let next = ChangeNumber { changes: said.known.changes + 1, ..said.known };
            said.last = last;
            if let Some(change) = change.filter(|_| last == next) {
                change.make(&mut said.members);
                said.known = last;
            }
            said.known != last && !std::mem::replace(&mut said.is_asked, true)
        };
        if is_behind {
            tokio::spawn(self.clone().ask_members(node.to_owned()));
        }
    }

    /// Asks a node for all its members, until there is no later change.
    async fn ask_members(self, node: String) {
        loop {
            let answer = self.ask(&node, &Request::Members, deadline::left(ANSWER_WITHIN)).await;
            let mut others = self.0.groups.others.lock();
            let Some(said) = others.get_mut(&node) else { return };
            if let Ok(Reply::Members { last, members }) = answer {
                (said.members, said.known) = (members, last);
                // Changes may have come before the answer that are not in it.
                if said.last.start == last.start && said.last.changes > last.changes {
                    continue;
                }
            }
            said.is_asked = false;
            return;
        }
    }

    /// Follows nodes that come and go, and tells them of this one's members. For who connects the nodes, to be polled as long as they are
    /// connected.
    #[doc(hidden)]
    pub async fn keep_groups(self) {
        let mut events = self.events();
        let mut next = tokio::time::interval(TELL_EVERY);
        loop {
            tokio::select! {
                event = events.recv() => match event {
                    Some(NodeEvent::Down { node, .. }) => drop(self.0.groups.others.lock().remove(&node)),
                    Some(NodeEvent::Up { .. }) => self.tell_last(),
                    Some(NodeEvent::Leaving { .. }) => {}
                    None => return,
                },
                _ = next.tick() => self.tell_last(),
            }
        }
    }

    /// Tells the number of the last change.
    fn tell_last(&self) {
        let own = self.0.groups.own.lock();
        if own.now.changes > 0 {
            self.tell_others(&Message::Group { last: own.now, change: None });
        }
    }
}
