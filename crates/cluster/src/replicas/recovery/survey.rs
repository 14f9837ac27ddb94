//! Asks the members of the cluster what they store of a disk group.

use std::time::Duration;

use mnemon_links::NodeId;
use mnemon_replica::{LogSummary, Member, MemberId};
use mnemon_store::GroupId;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::network::wire::{Holding, Reply, Request, decode, encode};
use crate::replicas::copies::Copies;
use crate::replicas::groups::GroupController;

const REPLY_WITHIN: Duration = Duration::from_secs(2);

impl Holding {
    /// What this node stores. Returns `None` if its replica is not open, has failed or is stalled.
    pub(crate) async fn here(copies: &Copies, group: GroupId) -> Option<Self> {
        let copy = copies.get(group);
        match copies.absence(group) {
            Some(token) => {
                Some(Self::Nothing { token, member: copy.map(|copy| copy.member.membership().member) })
            }
            None => {
                let log = timeout(REPLY_WITHIN, copy?.member.summarize_log()).await.ok()??;
                let is_on_disc = group == GroupId::MAIN || copies.has_directory(group);
                Some(if is_on_disc { Self::Replica(log) } else { Self::RamLearner(log) })
            }
        }
    }

    pub(crate) fn log(&self) -> Option<&LogSummary> {
        if let Self::Replica(log) | Self::RamLearner(log) = self { Some(log) } else { None }
    }

    /// The highest member ID that the node knows.
    pub(crate) fn last_member(&self) -> MemberId {
        match self {
            Self::Replica(log) | Self::RamLearner(log) => log.last_member,
            Self::Nothing { member, .. } => member.unwrap_or(MemberId::NONE),
        }
    }
}

impl GroupController {
    /// The holding of each of `members`, in the same order. It is `None` for a node that cannot tell or does not
    /// reply.
    pub(crate) async fn survey(&self, group: GroupId, members: &[Member]) -> Vec<Option<Holding>> {
        let ask = |(position, member): (usize, &Member)| {
            let (this, node) = (self.clone(), NodeId(member.node));
            async move { (position, this.holding_of(node, group).await) }
        };
        let mut replies = members.iter().enumerate().map(ask).collect::<JoinSet<_>>().join_all().await;
        replies.sort_by_key(|(position, _)| *position);
        replies.into_iter().map(|(_, holding)| holding).collect()
    }

    async fn holding_of(&self, node: NodeId, group: GroupId) -> Option<Holding> {
        if node == self.peers.own() {
            return Holding::here(&self.copies, group).await;
        }
        if !self.peers.can_reach(node) {
            return None;
        }
        let reply = self.peers.links().call(node, encode(&Request::Survey { group }), REPLY_WITHIN).await;
        let Reply::Holding(holding) = decode(&reply.ok()?)? else { return None };
        holding
    }
}
