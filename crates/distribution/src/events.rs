//! Node up and down events for local subscribers.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use serde::Serialize;
use tokio::sync::watch;

/// Why a node is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DownReason {
    /// The node has stopped: its machine responds, but no node listens there.
    Stopped,
    /// The node does not respond. It may be partitioned from the network and still running.
    Silent,
    /// The node is no longer a member of the cluster.
    Left,
}

impl fmt::Display for DownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stopped => "stopped",
            Self::Silent => "silent",
            Self::Left => "left",
        })
    }
}

/// A change in another node's state, as seen from this node. The JSON forms are `{"event":"up","node":"n2"}`
/// and `{"event":"down","node":"n2","reason":"stopped"}`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[non_exhaustive]
pub enum NodeEvent {
    /// The node is connected and can be called.
    Up {
        /// Its name.
        node: String,
    },
    /// The node has started to leave the cluster and is handing over its tables. It can still be called.
    Leaving {
        /// Its name.
        node: String,
    },
    /// The node is no longer connected.
    Down {
        /// Its name.
        node: String,
        /// The reason that it is down.
        reason: DownReason,
    },
}

/// The observed state of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NodeState {
    /// Why it is down, if it is.
    pub(crate) down: Option<DownReason>,
    /// The reason for its most recent down event.
    last: DownReason,
    /// The number of up and down transitions.
    changes: u64,
    /// The value of `changes` when the node started to leave.
    leaving_at_transition: Option<u64>,
}

/// All nodes that were ever seen, by name.
pub(crate) type Nodes = BTreeMap<String, NodeState>;

/// Records the current node states and returns the resulting events. Nodes missing from `now` have left.
pub(crate) fn record_states(
    nodes: &mut Nodes,
    mut now: BTreeMap<String, Option<DownReason>>,
) -> Vec<NodeEvent> {
    for name in nodes.keys() {
        now.entry(name.clone()).or_insert(Some(DownReason::Left));
    }
    let mut events = Vec::new();
    for (node, down) in now {
        let is_new = !nodes.contains_key(&node);
        let seen = nodes.entry(node.clone()).or_insert(NodeState {
            down,
            last: DownReason::Stopped,
            changes: 0,
            leaving_at_transition: None,
        });
        if !is_new && seen.down.is_some() == down.is_some() {
            // The node was already up or already down. A changed down reason alone produces no event.
            seen.down = down;
            continue;
        }
        seen.down = down;
        seen.last = down.unwrap_or(seen.last);
        // A node that is down when first seen was never up, so it produces no event.
        if down.is_none() || !is_new {
            seen.changes += 1;
            events.push(event(node, down));
        }
    }
    events
}

/// Records that a node has started to leave. Returns the event unless it was already recorded.
pub(crate) fn record_leaving(nodes: &mut Nodes, name: &str) -> Option<NodeEvent> {
    let seen = nodes.get_mut(name).filter(|seen| seen.leaving_at_transition != Some(seen.changes))?;
    seen.leaving_at_transition = Some(seen.changes);
    Some(NodeEvent::Leaving { node: name.to_owned() })
}

fn event(node: String, down: Option<DownReason>) -> NodeEvent {
    match down {
        None => NodeEvent::Up { node },
        Some(reason) => NodeEvent::Down { node, reason },
    }
}

/// A subscription to node events, like Erlang's `net_kernel:monitor_nodes`. It never lags: if a node goes up
/// and down many times between reads, only the last two transitions are reported.
#[derive(Debug)]
pub struct NodeEvents {
    nodes: watch::Receiver<Nodes>,
    known: Nodes,
    next: VecDeque<NodeEvent>,
}

impl NodeEvents {
    pub(crate) fn new(mut nodes: watch::Receiver<Nodes>) -> Self {
        let known = nodes.borrow_and_update().clone();
        Self { nodes, known, next: VecDeque::new() }
    }

    /// The next event; `None` when this node has stopped.
    pub async fn recv(&mut self) -> Option<NodeEvent> {
        loop {
            if let Some(event) = self.next.pop_front() {
                return Some(event);
            }
            self.nodes.changed().await.ok()?;
            let now = self.nodes.borrow_and_update().clone();
            for (name, seen) in &now {
                let before = self.known.get(name).map_or(0, |before| before.changes);
                if seen.changes > before + 1 {
                    let earlier = if seen.down.is_none() { Some(seen.last) } else { None };
                    self.next.push_back(event(name.clone(), earlier));
                }
                let known = self.known.get(name).and_then(|before| before.leaving_at_transition);
                let mut leaving =
                    (seen.leaving_at_transition != known).then(|| NodeEvent::Leaving { node: name.clone() });
                self.next.extend(leaving.take_if(|_| seen.leaving_at_transition < Some(seen.changes)));
                if seen.changes > before {
                    self.next.push_back(event(name.clone(), seen.down));
                }
                self.next.extend(leaving);
            }
            self.known = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now(nodes: &[(&str, Option<DownReason>)]) -> BTreeMap<String, Option<DownReason>> {
        nodes.iter().map(|(name, down)| ((*name).to_owned(), *down)).collect()
    }

    fn up(node: &str) -> NodeEvent {
        NodeEvent::Up { node: node.to_owned() }
    }

    fn down(node: &str, reason: DownReason) -> NodeEvent {
        NodeEvent::Down { node: node.to_owned(), reason }
    }

    #[test]
    fn each_change_is_one_event() {
        let mut nodes = Nodes::new();
        let silent = Some(DownReason::Silent);
        assert_eq!(record_states(&mut nodes, now(&[("n2", None), ("n3", silent)])), [up("n2")]);
        assert_eq!(record_states(&mut nodes, now(&[("n2", None), ("n3", silent)])), []);
        assert_eq!(
            record_states(&mut nodes, now(&[("n2", silent), ("n3", None)])),
            [down("n2", DownReason::Silent), up("n3")]
        );
        assert_eq!(record_states(&mut nodes, now(&[("n2", Some(DownReason::Stopped)), ("n3", None)])), []);
        assert_eq!(record_states(&mut nodes, now(&[("n2", None)])), [up("n2"), down("n3", DownReason::Left)]);
    }

    #[tokio::test]
    async fn a_node_is_leaving_once_and_before_it_has_left() {
        let (sender, nodes) = watch::channel(Nodes::new());
        let mut events = NodeEvents::new(nodes);
        sender.send_modify(|nodes| {
            record_states(nodes, now(&[("n2", None)]));
            assert!(record_leaving(nodes, "n2").is_some() && record_leaving(nodes, "n2").is_none());
            record_states(nodes, now(&[]));
        });
        for event in [up("n2"), NodeEvent::Leaving { node: "n2".to_owned() }, down("n2", DownReason::Left)] {
            assert_eq!(events.recv().await, Some(event));
        }
    }

    #[tokio::test]
    async fn a_subscriber_that_is_slow_hears_that_a_node_was_away() {
        let (sender, nodes) = watch::channel(Nodes::new());
        let record_states =
            |state| sender.send_modify(|nodes| drop(record_states(nodes, now(&[("n2", state)]))));
        record_states(None);
        let mut events = NodeEvents::new(nodes);
        for _ in 0..3 {
            record_states(Some(DownReason::Stopped));
            record_states(None);
        }
        assert_eq!(events.recv().await, Some(down("n2", DownReason::Stopped)));
        assert_eq!(events.recv().await, Some(up("n2")));
        record_states(Some(DownReason::Silent));
        assert_eq!(events.recv().await, Some(down("n2", DownReason::Silent)));
        drop(sender);
        assert_eq!(events.recv().await, None);
    }
}
