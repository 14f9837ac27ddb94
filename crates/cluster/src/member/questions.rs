//! Forwards operator queries, such as for metrics or logs, so that any node can report on any other.

use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_api::{ErrorCode, Failure};
use mnemon_http::{MonitoredNode, peers};
use mnemon_links::{Class, NodeId};

use super::peers::Peers;
use super::service::{Reply, Request, decode, encode};
use super::status::ClusterStatus;

/// Timeout for the other node's reply. Shorter than the client's own timeout.
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

fn failure(error: &str, message: String) -> Failure {
    Failure { error: error.to_owned(), message }
}

impl ClusterStatus {
    /// Enables this node to reply to queries from other nodes.
    pub fn enable_remote_queries(&self, node: Weak<dyn MonitoredNode>) {
        // Cannot fail: this is the only place that sets it.
        let _ = self.peers.monitored.set(node);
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
}

/// Handles a query from another node.
pub(super) async fn answer_question(peers: &Arc<Peers>, question: String) -> Reply {
    let Some(node) = peers.monitored.get().and_then(Weak::upgrade) else {
        return Reply::Later("the node is still starting".to_owned());
    };
    Reply::Ran(encode(&peers::answer(node, question).await))
}
