//! Recovery after the main group has permanently lost its quorum. The nodes that are running stay members, and
//! continue from the most advanced log among them. The data groups follow by themselves (`lost_quorum.rs`).
//!
//! Invariants: recovery never starts automatically, nor while a quorum may still commit. Former members that
//! return detect that they were removed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use mnemon_api::{Failure, Recovery, Survivor};
use mnemon_links::{NodeId, Reachability};
use mnemon_replica::{LogSummary, Member, MemberId, RaftReplica, Status, Survivors};
use mnemon_store::{GroupId, Replica as _};
use tokio::time::{sleep, timeout};

use super::damaged_majority::recover_damaged_groups;
use crate::health::status::ClusterStatus;
use crate::membership::leaving::refused;
use crate::network::wire::{Holding, Request, encode};

/// How long one attempt waits for the survivors to have a leader.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(2);
/// A replica ignores the request for an election timeout after it has started or heard from a leader.
const ATTEMPTS: usize = 4;
/// How long to wait for evidence that a quorum still exists.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

impl ClusterStatus {
    /// Reports the last log entry of each reachable member, and the tables that none of them stores.
    pub async fn recovery(&self) -> Result<Recovery, Failure> {
        let known = self.intact_main()?.status().borrow().members.clone();
        let holdings = self.controller.survey(GroupId::MAIN, &known).await;
        let survives =
            |node: &u128| known.iter().zip(&holdings).any(|(of, has)| of.node == *node && has.is_some());
        let mut without_copy = self.catalog.directory().remote_tables();
        without_copy.retain(|table| {
            let nodes =
                self.catalog.directory().group_of(table).and_then(|group| self.controller.nodes_of(group));
            nodes.is_some_and(|nodes| !nodes.iter().any(survives))
        });
        let describe = |(member, holding): (&Member, &Option<Holding>)| Survivor {
            name: member.name.clone(),
            is_this: member.node == self.peers.own().0,
            last_entry: holding
                .as_ref()
                .map(|holding| holding.log().map_or((0, 0), |log| log.last_entry().into())),
        };
        Ok(Recovery { members: known.iter().zip(&holdings).map(describe).collect(), without_copy })
    }

    /// Removes all members that this node cannot reach or, if the main group has a quorum, gives up the damaged replicas
    /// that block other groups. `keep` must be this node's name.
    pub async fn recover(&self, keep: &str) -> Result<(), Failure> {
        let member = self.intact_main()?;
        let this = self.copies.names_of(&[self.peers.own().0]).concat();
        if this != keep {
            let message = format!(
                "this is node {this:?}; send the recover command to {keep:?}, the node that you want to \
                 keep"
            );
            return Err(refused("OTHERNODE", message));
        }
        let is_alone = member.status().borrow().voters == [member.membership().member];
        let has_quorum = !is_alone && self.has_quorum(&member).await;
        if (is_alone || has_quorum) && recover_damaged_groups(&self.controller, &member).await? {
            return Ok(());
        }
        if has_quorum {
            let message = "recovery is not needed, because the cluster still has a quorum. If nodes have just \
                 failed, retry in a few seconds. To remove a lost node, use `mnemon ctl forget`";
            return Err(refused("HASQUORUM", message));
        }
        let survivors = self.choose_survivors(&member).await?;
        let is_done = |now: &Status| {
            let survives =
                |of: &Member| of.number == survivors.voter.number || survivors.learners.contains(&of.number);
            now.leader.is_some() && now.members.iter().all(survives)
        };
        let (voter, mut status) = (NodeId(survivors.voter.node), member.status());
        for _ in 0..ATTEMPTS {
            if voter == self.peers.own() {
                member.recover(survivors.clone());
            } else {
                let request = encode(&Request::Recover(survivors.clone()));
                // The status shows whether the request has had an effect.
                drop(self.peers.links().call(voter, request, ATTEMPT_WITHIN).await);
            }
            if timeout(ATTEMPT_WITHIN, status.wait_for(is_done)).await.is_ok_and(|done| done.is_ok()) {
                return Ok(());
            }
        }
        Err(refused("NOQUORUM", "recovery has not finished: there is no leader yet; retry shortly"))
    }

    /// This node's replica of the main group. If that is damaged, the error names the node to recover from.
    fn intact_main(&self) -> Result<Arc<RaftReplica>, Failure> {
        let damage = || self.peers.damage.describe(GroupId::MAIN);
        self.present().map_err(|joining| damage().map_or(joining, |damage| refused("OTHERNODE", damage)))
    }

    /// Whether a quorum is still running. A leader serves reads until its lease ends, so one read proves nothing.
    async fn has_quorum(&self, main: &RaftReplica) -> bool {
        let can_read = async || matches!(timeout(QUORUM_TIMEOUT, main.read()).await, Ok(Ok(())));
        if !can_read().await {
            return false;
        }
        sleep(Duration::from_millis(self.controller.timing.election_ms())).await;
        can_read().await
    }

    async fn choose_survivors(&self, main: &RaftReplica) -> Result<Survivors, Failure> {
        let known = main.status().borrow().members.clone();
        let holdings = self.controller.survey(GroupId::MAIN, &known).await;
        // Not `can_reach`, which trusts reports that are not updated without a quorum.
        let is_connected = |node| {
            node == self.peers.own()
                || self.peers.links().reachability_of(node) == Some(Reachability::Connected)
        };
        let mut survivors = Vec::new();
        for (member, holding) in known.into_iter().zip(holdings) {
            match holding {
                Some(holding) => survivors.push((member, holding)),
                None if is_connected(NodeId(member.node)) => {
                    let message = format!(
                        "node {} is connected but does not report its log; retry, or stop that node to recover \
                         without it",
                        member.name
                    );
                    return Err(refused("NOQUORUM", message));
                }
                None => {}
            }
        }
        let logs: Vec<LogSummary> =
            survivors.iter().filter_map(|(_, holding)| holding.log().cloned()).collect();
        let best = LogSummary::most_advanced(&logs, &BTreeSet::new()).map(|log| log.member);
        let Some((voter, _)) = survivors.iter().find(|(member, _)| Some(member.number) == best) else {
            return Err(refused("NOQUORUM", "no running node has the cluster's log; start one that has"));
        };
        Ok(Survivors {
            voter: voter.clone(),
            learners: survivors.iter().map(|(of, _)| of.number).filter(|of| *of != voter.number).collect(),
            last_member: survivors
                .iter()
                .map(|(_, holding)| holding.last_member())
                .max()
                .unwrap_or(MemberId::NONE),
            has_every_write: false,
        })
    }
}
