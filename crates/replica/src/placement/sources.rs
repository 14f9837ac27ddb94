//! Tracks the nodes that a group is moving away from, so that it can return to them if its new nodes are lost.
//!
//! Invariant: a member that may have a replica of a founded group is assigned to it or is one of its sources. A group
//! without nodes therefore has no replica, and its tables can safely be reported as lost, reset or restored.

use std::collections::BTreeMap;

use super::{Groups, Placed};
use crate::members::{Member, MemberId};

impl Groups {
    /// Runs `change`, and updates the sources of all groups. `members` must not include a node that `change` removes.
    pub(crate) fn tracking_sources<T>(
        &mut self,
        members: &BTreeMap<MemberId, Member>,
        change: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let before = Vec::from_iter(self.placed.iter().map(|(group, placed)| (*group, placed.nodes.clone())));
        let result = change(self);
        for (group, before) in before {
            let Some(placed) = self.placed.get_mut(&group).filter(|placed| placed.is_founded) else {
                continue;
            };
            placed.update_sources(&before, |node| members.values().any(|member| member.node == node));
            debug_assert!(
                placed.nodes.iter().all(|node| !placed.sources.contains(node)),
                "an assigned node is a source"
            );
        }
        result
    }
}

impl Placed {
    /// `before` lists the nodes that were assigned before the latest change.
    fn update_sources(&mut self, before: &[u128], is_member: impl Fn(u128) -> bool) {
        self.sources.extend(before);
        self.sources.retain(|node| !self.nodes.contains(node) && is_member(*node));
        if self.nodes.iter().any(|node| self.storage.may_vote(*node)) {
            return;
        }
        if self.nodes.is_empty() && before.iter().any(|node| is_member(*node)) {
            // No removal has emptied the placement. It was cleared because all nodes have reported no replica.
            return self.sources.clear();
        }
        while self.copies.is_none_or(|copies| self.nodes.len() < usize::from(copies))
            && let Some(node) = self.sources.pop_first()
        {
            self.withdrawn.remove(&node);
            self.nodes.push(node);
        }
    }
}
