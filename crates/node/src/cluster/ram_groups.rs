//! Groups whose tables are in RAM only: a node that starts anew has nothing of them, and is another member.
//!
//! What must stay true: a majority that cannot be reached may still decide, so nobody goes on without it. One that has *ended* never will:
//! those that are left may go on, if all of them can be reached, and the one with the newest log does. When none is left, the first node begins
//! anew without rows.

use mnemon_cluster::NodeId;
use mnemon_replica::{Placed, RaftReplica, Status};
use mnemon_store::Replica as _;

use super::copies::Copies;
use super::group_links::GroupCopy;
use super::groups::GroupController;
use super::joining::ANSWER_WITHIN;
use super::membership::remove;
use super::service::{Reply, Request, decode, encode};

/// Lets the member of a node go that says that it has ended.
pub(super) async fn end_member(copies: &Copies, copy: &GroupCopy, node: NodeId) -> Reply {
    let now = copy.member.status().borrow().clone();
    let Some(member) = now.members.iter().find(|member| member.node == node.0) else { return Reply::Taken };
    copies.note_ended(copy.links.group(), member.number);
    match remove(copy, member.number).await {
        Reply::Gone => Reply::Taken,
        other => other,
    }
}

impl GroupController {
    /// Removes what this node's last start has left of a group. Gives the number of the member that founds it anew, if this node is to do that.
    ///
    /// # Errors
    /// Why that is not certain yet.
    pub(super) async fn begin_in_ram(
        &self,
        main: &RaftReplica,
        group: u32,
        placed: &Placed,
    ) -> Result<Option<u64>, String> {
        let (own, was_here) = (self.peers.own().0, self.copies.has_directory(group));
        let mut anew = None;
        if placed.is_founded && placed.nodes.contains(&own) && self.end_earlier_member(group, placed).await? {
            if placed.nodes.first() != Some(&own) {
                return Err("no node has it any more, and the first one has not begun it anew yet".to_owned());
            }
            if !was_here {
                return Err("no node can be reached that has it".to_owned());
            }
            // A node that starts goes through the past of the cluster. The group may have gone to nodes that were not asked.
            let check_in_place = || match main.groups().borrow().get(&group) {
                Some(now) if now.nodes == placed.nodes => Ok(()),
                _ => Err("it has gone to other nodes".to_owned()),
            };
            main.read().await.map_err(|cause| cause.to_string())?;
            check_in_place()?;
            main.found_group_anew(group).await.map_err(|cause| cause.to_string())?;
            check_in_place()?;
            tracing::warn!(
                group,
                "all nodes that had these tables in RAM have ended, so the tables are empty"
            );
            // Higher than that of any member which the group has had: one may still run on the other side of a network split.
            anew = Some(main.applied() << 16);
        } else if !placed.is_founded && was_here && placed.nodes.first() == Some(&own) {
            // The last start has founded it, and ended before the others were told: none of them has joined.
            anew = Some(main.applied() << 16);
        }
        if was_here {
            self.remove_directory(group).await?;
        }
        Ok(anew)
    }

    /// Lets the others know that the member which this node was before its start has ended. Gives whether no other node has the group either:
    /// then its rows are lost.
    ///
    /// # Errors
    /// Why that is not certain yet.
    async fn end_earlier_member(&self, group: u32, placed: &Placed) -> Result<bool, String> {
        let (own, request) = (self.peers.own(), encode(&Request::Ended { group }));
        let mut unclear = None;
        // One that is to have no copy any more may be the only one that has.
        for node in self.peers.members.all().into_values().filter(|node| *node != own) {
            if !self.peers.can_reach(node) {
                if placed.nodes.contains(&node.0) {
                    unclear = Some("one of the nodes that may have it cannot be reached".to_owned());
                }
                continue;
            }
            match self.peers.links().call(node, request.clone(), ANSWER_WITHIN).await {
                Ok(reply) => match decode(&reply) {
                    Some(Reply::Taken) => return Ok(false),
                    Some(Reply::NoCopy) => {}
                    Some(Reply::Later(cause) | Reply::Refused(cause)) => unclear = Some(cause),
                    _ => unclear = Some("a node's answer makes no sense".to_owned()),
                },
                Err(cause) => unclear = Some(cause.to_string()),
            }
        }
        unclear.map_or(Ok(true), Err)
    }

    /// Lets this copy go on when so many members have ended that the rest cannot agree on anything.
    ///
    /// # Errors
    /// `main` cannot agree on it.
    pub(super) async fn outlive_others(
        &self,
        main: &RaftReplica,
        copy: &GroupCopy,
        now: &Status,
        placed: &Placed,
    ) -> Result<(), String> {
        let (group, own) = (copy.links.group(), copy.member.membership().member);
        let ended = self.copies.ended(group);
        let left: Vec<u64> = now.voters.iter().copied().filter(|voter| !ended.contains(voter)).collect();
        if copy.member.without_leader_ms().is_none()
            || left.len() > now.voters.len() / 2
            || !left.contains(&own)
            || placed.excluded.contains(&own)
        {
            return Ok(());
        }
        let request = encode(&Request::LastEntryOf { group });
        for other in left.into_iter().filter(|other| *other != own) {
            let Some(node) = copy.links.numbers().node_of(other).filter(|node| self.peers.can_reach(*node))
            else {
                return Ok(());
            };
            let answer = self.peers.links().call(node, request.clone(), ANSWER_WITHIN).await;
            let Some(Reply::LastEntry { term, number }) = answer.ok().as_deref().and_then(decode) else {
                return Ok(());
            };
            if ((term, number), own) > (copy.member.last_entry(), other) {
                // That one has more, or is the first of equals.
                return Ok(());
            }
        }
        for other in now.voters.iter().filter(|other| **other != own && !placed.excluded.contains(other)) {
            let excluded = main.exclude_member(group, *other, own).await;
            excluded.map_err(|cause| cause.to_string())?;
        }
        tracing::warn!(group, "most nodes that had a group of tables in RAM have ended; this one goes on");
        copy.member.stand_alone();
        Ok(())
    }
}
