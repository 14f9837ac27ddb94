//! Failover for Sentinel clients.
//!
//! Any node serves all data, so the master is only the node to which these clients are sent. When it is not ready, the
//! cluster's leader chooses the node that has been ready for longest. One node chooses, so that a broken link between two
//! others cannot make the role move back and forth.
//!
//! Invariant: clients are never led away from keys in local databases, which no other node has.

mod agreement;
mod events;

use std::collections::BTreeSet;

use mnemon_channels::{Audience as _, Kind};
use mnemon_table::FormatLevel;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;

use crate::client_handle::CloseReason;
use crate::executor::Mode;
use crate::host::{ClusterNode, Host};
use events::Announced;

/// The default, as in Redis.
pub(crate) const SENTINEL_PORT: u16 = 26_379;

/// A host and a port.
pub type Endpoint = (String, u16);

/// The settings for Sentinel clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentinelSettings {
    /// The name under which clients ask for the master.
    pub name: String,
    /// The port that answers as a sentinel.
    pub port: u16,
    /// Where clients reach the ordinary port, if not at the host of the cluster address.
    pub announced: Option<Endpoint>,
    /// Likewise for the Sentinel port.
    pub announced_sentinel: Option<Endpoint>,
}

/// What a node knows about the nodes that Sentinel clients can use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentinelView {
    /// The nodes that answer, including this one, with their ordinary RESP ports and their
    /// [reports](Host::sentinel_report).
    pub nodes: Vec<(ClusterNode, Vec<u8>)>,
    /// The IDs of the members that do not answer.
    pub absent: Vec<String>,
    /// The ID of the cluster's leader.
    pub leader: Option<String>,
    /// Whether this node is separated from the majority.
    pub is_cut_off: bool,
    /// Whether it can serve clients otherwise.
    pub is_ready: bool,
}

/// What a node tells the others about itself. A flag follows it if the node has keys in local databases.
#[derive(Serialize, Deserialize)]
struct Report {
    ready_since_ms: Option<u64>,
    sentinel_port: Option<u16>,
    announced: Option<Endpoint>,
    announced_sentinel: Option<Endpoint>,
}

/// A node as Sentinel clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Instance {
    pub(crate) id: String,
    pub(crate) address: Endpoint,
    /// Where it answers `SENTINEL`.
    pub(crate) sentinel: Endpoint,
    pub(crate) is_this: bool,
}

pub(crate) struct Sentinel {
    pub(crate) settings: SentinelSettings,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The nodes that clients may use, starting with the one that has been ready for longest. Empty while this node is
    /// cut off.
    ready: Vec<Instance>,
    ready_since_ms: Option<u64>,
    is_cut_off: bool,
    /// The master, if it is among `ready`.
    master: Option<Instance>,
    announced: Announced,
    /// The task that records another master.
    replacement: Option<JoinHandle<()>>,
    local_keys: LocalKeys,
}

/// Tracks which nodes have keys in local databases.
#[derive(Default)]
struct LocalKeys {
    /// The IDs of the members that had some when they were last ready.
    holders: BTreeSet<String>,
    /// Whether a node that has some, or may have, is not ready.
    is_holder_missing: bool,
}

impl LocalKeys {
    fn update(&mut self, view: &SentinelView, is_db0_local: bool) {
        let mut unready = BTreeSet::from_iter(&view.absent);
        let mut holders = BTreeSet::new();
        for (node, report) in &view.nodes {
            match decode(report) {
                (Report { ready_since_ms: None, .. }, _) => drop(unready.insert(&node.id)),
                (_, has_keys) => holders.extend(has_keys.then(|| node.id.clone())),
            }
        }
        // A node may have received its first keys after its last report, or before this node started.
        let is_unknown = is_db0_local && holders.is_empty() && !view.absent.is_empty();
        self.holders.retain(|id| unready.contains(id));
        self.is_holder_missing = is_unknown || !self.holders.is_empty();
        self.holders.extend(holders);
    }

    /// Whether clients may be sent to this node.
    fn admits(&self, node: &str) -> bool {
        !self.is_holder_missing && (self.holders.is_empty() || self.holders.contains(node))
    }
}

impl Sentinel {
    pub(crate) fn new(settings: SentinelSettings) -> Self {
        Self { settings, state: Mutex::default() }
    }

    /// The ready nodes of a cluster, and the master if it is one of them.
    pub(crate) fn ready_nodes(&self) -> (Vec<Instance>, Option<Instance>) {
        let state = self.state.lock();
        (state.ready.clone(), state.master.clone())
    }
}

impl SentinelView {
    /// Whether this node replaces a master that is not ready. `first` would be the new one, and stands in for a leader that
    /// answers no Sentinel clients.
    fn chooses_master(&self, first: &Instance) -> bool {
        let Some(leader) = &self.leader else { return false };
        match self.nodes.iter().find(|(node, _)| node.id == *leader) {
            Some((node, _)) => node.is_this,
            None => first.is_this && !self.absent.contains(leader),
        }
    }
}

/// Reads a report, and whether its node has keys in local databases.
fn decode(report: &[u8]) -> (Report, bool) {
    let unknown =
        Report { ready_since_ms: Some(0), sentinel_port: None, announced: None, announced_sentinel: None };
    postcard::take_from_bytes(report).map_or((unknown, false), |(report, flag)| (report, flag == [1]))
}

/// The node and the time since which it has been ready, unless it is not.
fn ready_instance((node, report): &(ClusterNode, Vec<u8>)) -> Option<(u64, Instance)> {
    let (report, _) = decode(report);
    let address = report.announced.unwrap_or_else(|| (node.host.clone(), node.port));
    let at_port = |port| report.announced_sentinel.unwrap_or_else(|| (address.0.clone(), port));
    let sentinel = report.sentinel_port.map_or_else(|| address.clone(), at_port);
    Some((report.ready_since_ms?, Instance { id: node.id.clone(), address, sentinel, is_this: node.is_this }))
}

impl Host {
    /// The ordinary port and an encoded report for the other nodes, if this node answers Sentinel clients.
    #[must_use]
    pub fn sentinel_report(&self) -> Option<(u16, Vec<u8>)> {
        let Sentinel { settings, state } = self.sentinel.as_ref()?;
        let SentinelSettings { port, announced, announced_sentinel, .. } = settings.clone();
        let report = Report {
            ready_since_ms: state.lock().ready_since_ms,
            sentinel_port: Some(port),
            announced,
            announced_sentinel,
        };
        let has_local_keys = self.catalog.directory().has_local_keys();
        Some((self.addr.port(), postcard::to_vec(&(report, has_local_keys)).ok()?))
    }

    /// The master, if this node answers Sentinel clients and therefore calls itself a replica of another.
    pub(crate) fn replica_of(&self, mode: Mode) -> Option<Endpoint> {
        let state = self.sentinel.as_ref().filter(|_| mode != Mode::Cluster)?.state.lock();
        state.master.as_ref().filter(|master| !master.is_this).map(|master| master.address.clone())
    }

    /// The master among the ready nodes. If it is not one of them, this may start to replace it.
    fn find_master(&self, state: &mut State, view: &SentinelView) -> Option<Instance> {
        let first = state.ready.first()?;
        // Older nodes name this one, and would not replace a recorded master.
        if !self.catalog.router().has_level(FormatLevel::SAFE_DEFAULTS) {
            return Some(first.clone());
        }
        let recorded = agreement::read(&self.catalog);
        let master = state.ready.iter().find(|node| Some(&node.id) == recorded.as_ref()).cloned();
        if master.is_none()
            && view.chooses_master(first)
            && state.replacement.as_ref().is_none_or(JoinHandle::is_finished)
        {
            let replacing = agreement::replace(self.catalog.clone(), recorded, first.id.clone());
            state.replacement = Some(tokio::spawn(async move {
                if let Err(cause) = replacing.await {
                    tracing::debug!(%cause, "could not record the master for Sentinel clients; will retry");
                }
            }));
        }
        master
    }

    /// Updates the view, and makes the clients of a node that has become unusable look for another.
    pub fn set_sentinel_view(&self, view: &SentinelView) {
        let Some(Sentinel { settings, state }) = &self.sentinel else { return };
        let mut ready = Vec::from_iter(view.nodes.iter().filter_map(ready_instance));
        ready.retain(|(_, node)| !view.is_cut_off && (view.is_ready || !node.is_this));
        ready.sort_by(|(one, first), (other, second)| (one, &first.id).cmp(&(other, &second.id)));
        let mut state = state.lock();
        let was_missing = state.local_keys.is_holder_missing;
        state.local_keys.update(view, !self.catalog.directory().is_replicated("db0"));
        if state.local_keys.is_holder_missing && !was_missing && view.is_ready {
            tracing::warn!(
                "Sentinel clients do not fail over, because a node that is down may have keys in local databases; \
                 replicate them with T.PLACE"
            );
        }
        ready.retain(|(_, node)| state.local_keys.admits(&node.id));
        state.ready = ready.into_iter().map(|(_, node)| node).collect();
        state.ready_since_ms =
            state.ready_since_ms.or(Some(self.now_ms())).filter(|_| view.is_ready && !view.is_cut_off);
        state.master = self.find_master(&mut state, view);
        if !std::mem::replace(&mut state.is_cut_off, view.is_cut_off) && view.is_cut_off {
            tracing::warn!("cannot reach a majority; disconnecting Redis clients so that they fail over");
            self.client_registry.iter().for_each(|client| client.order(CloseReason::Outage));
        }
        let State { announced, master, ready, .. } = &mut *state;
        let events = if view.is_cut_off {
            Vec::new()
        } else {
            announced.update(&settings.name, master.as_ref(), ready)
        };
        drop(state);
        for (channel, message) in events {
            self.deliver(Kind::Channel, channel.as_bytes(), message.as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Which of the nodes a, b and c may be used. An upper-case letter is a ready node that has local keys.
    fn usable(keys: &mut LocalKeys, running: &str, is_db0_local: bool) -> String {
        let node = |name: char| {
            let report = Report {
                ready_since_ms: Some(1),
                sentinel_port: None,
                announced: None,
                announced_sentinel: None,
            };
            let id = name.to_ascii_lowercase().to_string();
            let node = ClusterNode { id, host: String::new(), port: 1, is_this: false };
            (node, postcard::to_vec(&(report, name.is_uppercase())).unwrap())
        };
        let names = running.to_lowercase();
        let absent = "abc".chars().filter(|name| !names.contains(*name)).map(String::from).collect();
        let view =
            SentinelView { nodes: running.chars().map(node).collect(), absent, ..SentinelView::default() };
        keys.update(&view, is_db0_local);
        names.chars().filter(|name| keys.admits(&name.to_string())).collect()
    }

    #[test]
    fn clients_stay_with_the_node_that_has_local_keys() {
        let mut keys = LocalKeys::default();
        let steps = [
            ("abc", "abc"),
            ("bc", "bc"),
            ("aBc", "b"),
            ("Bc", "b"),
            ("ac", ""),
            ("aBc", "b"),
            ("abc", "abc"),
        ];
        for (running, expected) in steps {
            assert_eq!(usable(&mut keys, running, false), expected, "{running}");
        }
    }

    #[test]
    fn an_absent_node_may_have_keys_if_db0_is_local() {
        let mut keys = LocalKeys::default();
        for (running, expected) in [("bc", ""), ("abc", "abc"), ("Ab", "a"), ("ABc", "ab"), ("Bc", "")] {
            assert_eq!(usable(&mut keys, running, true), expected, "{running}");
        }
    }

    #[test]
    fn the_encoding_is_pinned() {
        mnemon_testkit::formats::pin_postcard::<Report>("sentinel_report");
    }
}
