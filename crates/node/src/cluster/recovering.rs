//! Forced recovery after permanent quorum loss: an operator makes one survivor the only member.
//!
//! Invariants: recovery never starts automatically, nor while a quorum may still commit. Former members that
//! return detect that they were removed.

use std::time::Duration;

use mnemon_cluster::NodeId;
use mnemon_http::api::{Failure, Recovery, Survivor};
use mnemon_store::Replica as _;
use tokio::time::{Instant, sleep};

use super::ClusterStatus;
use super::leaving::refused;
use super::service::{Reply, Request, decode, encode};

/// Timeout for asking a survivor for its last log entry.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Timeout for this node to become the sole leader.
const RECOVER_WITHIN: Duration = Duration::from_secs(8);
/// How long to wait for evidence that a quorum still exists.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

impl ClusterStatus {
    /// Reports the last log entry of each reachable member.
    pub(crate) async fn recovery(&self) -> Result<Recovery, Failure> {
        let member = self.present()?;
        let own = member.membership().member;
        let mut members = Vec::new();
        let known = member.status().borrow().members.clone();
        for known in known {
            let (name, is_this) = (known.name, known.number == own);
            let last_entry = if is_this {
                Some(member.last_entry())
            } else if self.peers.can_reach(NodeId(known.node)) {
                let asked = self
                    .peers
                    .links()
                    .call(NodeId(known.node), encode(&Request::LastEntry), ANSWER_WITHIN)
                    .await;
                match asked.ok().as_deref().and_then(decode) {
                    Some(Reply::LastEntry { term, number }) => Some((term, number)),
                    _ => None,
                }
            } else {
                None
            };
            members.push(Survivor { name, is_this, last_entry });
        }
        Ok(Recovery { members, without_copy: self.catalog.remote_tables() })
    }

    /// Makes this node the cluster's only member.
    pub(crate) async fn recover(&self, keep: &str) -> Result<(), Failure> {
        let member = self.present()?;
        let own = member.membership().member;
        let name = |now: &mnemon_replica::Status| {
            let this = now.members.iter().find(|member| member.number == own);
            this.map(|this| this.name.clone()).unwrap_or_default()
        };
        let this = name(&member.status().borrow());
        if this != keep {
            let message = format!(
                "this is node {this:?}; send the recover command to {keep:?}, the node that you want to \
                 keep"
            );
            return Err(refused("OTHERNODE", message));
        }
        let is_alone = member.status().borrow().voters == [own];
        let agreed = tokio::time::timeout(QUORUM_TIMEOUT, member.read()).await;
        if !is_alone && matches!(agreed, Ok(Ok(()))) {
            let message = "recovery is not needed, because the cluster still has a quorum. If nodes have just \
                 failed, retry in a few seconds. To remove a lost node, use `mnemon ctl forget`";
            return Err(refused("HASQUORUM", message));
        }
        let until = Instant::now() + RECOVER_WITHIN;
        while Instant::now() < until {
            let now = member.status().borrow().clone();
            let other = now.members.iter().find(|member| member.number != own);
            match other {
                None if now.leader == Some(own) => return Ok(()),
                Some(other) if now.leader == Some(own) => member.remove_member(other.number),
                _ => member.force_leadership(),
            }
            sleep(CHECK_INTERVAL).await;
        }
        Err(refused("NOQUORUM", "recovery has not finished: this node is not the leader yet; retry shortly"))
    }
}
