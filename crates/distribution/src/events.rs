//! Nodes that come and go, as the subscribers of this node hear of it.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use serde::Serialize;
use tokio::sync::watch;

/// Why a node is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DownReason {
    /// It has ended: its machine answers, and no node listens there.
    Stopped,
    /// Nothing is heard of it. It may have lost its network and run on.
    Silent,
    /// It is no member of the cluster any more.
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

/// A node has come or gone, as this node sees it. As JSON `{"event":"up","node":"n2"}` and
/// `{"event":"down","node":"n2","reason":"stopped"}`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[non_exhaustive]
pub enum NodeEvent {
    /// There is a connection to it: it can be called.
    Up {
        /// Its name.
        node: String,
    },
    /// It has begun to leave the cluster, and hands its tables over. It can still be called.
    Leaving {
        /// Its name.
        node: String,
    },
    /// There is no connection any more.
    Down {
        /// Its name.
        node: String,
        /// Why.
        reason: DownReason,
    },
}

/// How another node is seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Seen {
    /// Why it is down, if it is.
    pub(crate) down: Option<DownReason>,
    /// Why it was down last.
    last: DownReason,
    /// How often it has come or gone.
    changes: u64,
    /// After which of these changes it began to leave.
    leaving_after: Option<u64>,
}

/// All nodes that were ever seen, by name.
pub(crate) type Nodes = BTreeMap<String, Seen>;

/// Notes how the nodes are seen now; those that are not named have left. Gives what has changed.
pub(crate) fn note(nodes: &mut Nodes, mut now: BTreeMap<String, Option<DownReason>>) -> Vec<NodeEvent> {
    for name in nodes.keys() {
        now.entry(name.clone()).or_insert(Some(DownReason::Left));
    }
    let mut events = Vec::new();
    for (node, down) in now {
        let is_new = !nodes.contains_key(&node);
        let seen = nodes.entry(node.clone()).or_insert(Seen {
            down,
            last: DownReason::Stopped,
            changes: 0,
            leaving_after: None,
        });
        if !is_new && seen.down.is_some() == down.is_some() {
            // Why it is away may become clearer, which is no event.
            seen.down = down;
            continue;
        }
        seen.down = down;
        seen.last = down.unwrap_or(seen.last);
        // One that is down when it is first seen was never up.
        if down.is_none() || !is_new {
            seen.changes += 1;
            events.push(event(node, down));
        }
    }
    events
}

/// Notes that a node has begun to leave. Gives the event, if that is new.
pub(crate) fn note_leaving(nodes: &mut Nodes, name: &str) -> Option<NodeEvent> {
    let seen = nodes.get_mut(name).filter(|seen| seen.leaving_after != Some(seen.changes))?;
    seen.leaving_after = Some(seen.changes);
    Some(NodeEvent::Leaving { node: name.to_owned() })
}

fn event(node: String, down: Option<DownReason>) -> NodeEvent {
    match down {
        None => NodeEvent::Up { node },
        Some(reason) => NodeEvent::Down { node, reason },
    }
}

/// The comings and goings of nodes from when this was made: Erlang's `net_kernel:monitor_nodes`. It never lags: of a node that comes and
/// goes many times before it is asked, it tells the last two.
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
                let known = self.known.get(name).and_then(|before| before.leaving_after);
                let mut leaving =
                    (seen.leaving_after != known).then(|| NodeEvent::Leaving { node: name.clone() });
                self.next.extend(leaving.take_if(|_| seen.leaving_after < Some(seen.changes)));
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
        assert_eq!(note(&mut nodes, now(&[("n2", None), ("n3", silent)])), [up("n2")]);
        assert_eq!(note(&mut nodes, now(&[("n2", None), ("n3", silent)])), []);
        assert_eq!(
            note(&mut nodes, now(&[("n2", silent), ("n3", None)])),
            [down("n2", DownReason::Silent), up("n3")]
        );
        assert_eq!(note(&mut nodes, now(&[("n2", Some(DownReason::Stopped)), ("n3", None)])), []);
        assert_eq!(note(&mut nodes, now(&[("n2", None)])), [up("n2"), down("n3", DownReason::Left)]);
    }

    #[tokio::test]
    async fn a_node_is_leaving_once_and_before_it_has_left() {
        let (tell, nodes) = watch::channel(Nodes::new());
        let mut events = NodeEvents::new(nodes);
        tell.send_modify(|nodes| {
            note(nodes, now(&[("n2", None)]));
            assert!(note_leaving(nodes, "n2").is_some() && note_leaving(nodes, "n2").is_none());
            note(nodes, now(&[]));
        });
        for event in [up("n2"), NodeEvent::Leaving { node: "n2".to_owned() }, down("n2", DownReason::Left)] {
            assert_eq!(events.recv().await, Some(event));
        }
    }

    #[tokio::test]
    async fn a_subscriber_that_is_slow_hears_that_a_node_was_away() {
        let (tell, nodes) = watch::channel(Nodes::new());
        let note = |state| tell.send_modify(|nodes| drop(note(nodes, now(&[("n2", state)]))));
        note(None);
        let mut events = NodeEvents::new(nodes);
        for _ in 0..3 {
            note(Some(DownReason::Stopped));
            note(None);
        }
        assert_eq!(events.recv().await, Some(down("n2", DownReason::Stopped)));
        assert_eq!(events.recv().await, Some(up("n2")));
        note(Some(DownReason::Silent));
        assert_eq!(events.recv().await, Some(down("n2", DownReason::Silent)));
        drop(tell);
        assert_eq!(events.recv().await, None);
    }
}
