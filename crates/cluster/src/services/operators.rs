//! Carries the queries of operators and the alarms of nodes, so that any node can report on any other.

use std::collections::HashMap;
use std::sync::Weak;
use std::time::Duration;

use mnemon_api::{ErrorCode, Failure};
use mnemon_links::{Class, NodeId};
use parking_lot::Mutex;

use super::Services;
use crate::front_ends::{AlarmRecipient, NodeReport, OperatorServer};
use crate::health::status::ClusterStatus;
use crate::network::wire::{Reply, Request, decode, encode};

/// Timeout for the other node's reply. Shorter than the client's own timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// Timeout for another node to record the alarms.
const SHARE_TIMEOUT: Duration = Duration::from_secs(2);

/// The last report of each member, including this node.
#[derive(Default)]
pub(crate) struct Reports(Mutex<HashMap<NodeId, NodeReport>>);

impl Reports {
    /// The command that starts a node, if it has reported one.
    pub(crate) fn start_of(&self, node: NodeId) -> Option<String> {
        Some(self.0.lock().get(&node)?.start.clone()).filter(|start| !start.is_empty())
    }

    /// The digest of a node's users, if it has users to compare.
    pub(crate) fn users_of(&self, node: NodeId) -> Option<String> {
        self.0.lock().get(&node)?.users.clone()
    }
}

fn failure(error: &str, message: String) -> Failure {
    Failure { error: error.to_owned(), message }
}

impl ClusterStatus {
    /// Enables this node to reply to queries from other nodes.
    pub fn enable_remote_queries(&self, node: Weak<dyn OperatorServer>) {
        // Cannot fail: this is the only place that sets it.
        let _ = self.controller.services.operators.set(node);
    }

    /// The largest replication lag known to this node, in log entries not yet received or applied.
    pub fn lag(&self) -> u64 {
        self.copies.all().iter().map(|copy| copy.member.lag()).max().unwrap_or(0)
    }

    /// Sends an operator query to the named node.
    ///
    /// # Errors
    /// `NONODE`, `UNREACHABLE`, `UNSUPPORTED`, or the error returned by that node.
    pub async fn ask_node(&self, name: &str, question: String) -> Result<String, Failure> {
        let members = self.copies.members();
        let Some(member) = members.iter().find(|member| member.name == name) else {
            let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
            let message =
                format!("there is no node {name:?} in the cluster; its nodes are: {}", names.join(", "));
            return Err(Failure::new(ErrorCode::NoNode, message));
        };
        let request = encode(&Request::Question(question));
        let links = self.peers.links();
        let reply = links.call_on(NodeId(member.node), Class::Bulk, request, ANSWER_WITHIN).await;
        let reply = reply.map_err(|cause| {
            Failure::new(ErrorCode::Unreachable, format!("node {name} does not answer: {cause}"))
        })?;
        match decode(&reply) {
            Some(Reply::Ran(answer)) => decode(&answer).unwrap_or_else(|| {
                Err(failure(
                    "UNSUPPORTED",
                    format!("cannot decode the reply from {name}; check that it runs the same version"),
                ))
            }),
            Some(Reply::Later(cause)) => {
                Err(Failure::new(ErrorCode::Unreachable, format!("{name}: {cause}")))
            }
            _ => Err(failure(
                "UNSUPPORTED",
                format!(
                    "{name} does not support remote queries; upgrade it, or build it with the `http` feature"
                ),
            )),
        }
    }

    /// Records the digest of this node's users, and returns what the other nodes should know about it.
    pub fn own_report(&self, users: Option<String>) -> NodeReport {
        let report = NodeReport { start: self.start.clone(), users };
        self.controller.services.reports.0.lock().insert(self.peers.own(), report.clone());
        report
    }

    /// The reachable members.
    pub fn alarm_recipients(&self) -> Vec<AlarmRecipient> {
        let partners = self.peers.partners(&self.copies.all());
        let nodes = self.peers.members.all().into_values().filter(|node| self.peers.can_reach(*node));
        let recipient = |node: NodeId| AlarmRecipient {
            node: node.0,
            incarnation: self.peers.states.incarnation_of(node),
            is_partner: partners.as_ref().is_none_or(|partners| partners.contains(&node)),
        };
        nodes.map(recipient).collect()
    }

    /// Sends an update to a member's [`OperatorServer`]. Returns `false` if it must be sent again.
    pub async fn send_alarms(&self, node: u128, update: String) -> bool {
        let request = encode(&Request::Alarms(update));
        let reply = self.peers.links().call_on(NodeId(node), Class::Bulk, request, SHARE_TIMEOUT).await;
        reply.is_ok_and(|reply| !matches!(decode(&reply), Some(Reply::Later(_))))
    }
}

impl Services {
    /// Handles a query from another node.
    pub(super) async fn answer_question(&self, question: String) -> Reply {
        match self.operators.get().map(Weak::upgrade) {
            Some(Some(server)) => Reply::Ran(encode(&server.answer(question).await)),
            _ => {
                Reply::Later("the node is still starting, or was built without the feature `http`".to_owned())
            }
        }
    }

    /// Records the alarms sent by another member.
    pub(super) async fn receive_alarms(&self, from: NodeId, update: String) -> Reply {
        let server = self.operators.get().and_then(Weak::upgrade);
        let Some((server, _)) = server.zip(self.peers.members.number_of(from)) else {
            return Reply::Later("the node is still starting".to_owned());
        };
        match mnemon_platform::spawn_blocking(move || server.receive_alarms(&update)).await {
            Ok(Some(report)) => {
                let mut reports = self.reports.0.lock();
                reports.retain(|node, _| *node == self.peers.own() || self.peers.members.number_of(*node).is_some());
                reports.insert(from, report);
                Reply::Taken
            }
            Ok(None) => Reply::Refused("the receiving node cannot parse the alarm update; check that both nodes run the same version".to_owned()),
            Err(stopped) => Reply::Later(stopped.to_string()),
        }
    }
}
