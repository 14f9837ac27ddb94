//! Tracks when the leader last received a message from each member, and releases silent members' global
//! names.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Engine;
use crate::entry::{Body, encode};
use crate::error::GroupError;
use crate::members::{Member, MemberId};
use crate::names::{NAME_RELEASE_TIMEOUT, NameChange};

/// The local tick of each member's last message. Ticks that this member missed do not count as silence.
#[derive(Default)]
pub(super) struct PeerActivity {
    heard: BTreeMap<MemberId, u64>,
    /// The term in which this member is the leader, and the tick at which that began.
    leads: Option<(u64, u64)>,
}

impl PeerActivity {
    pub(super) fn heard(&mut self, member: MemberId, tick: u64) {
        self.heard.insert(member, tick);
    }

    /// Forgets the members that have been removed.
    pub(super) fn retain(&mut self, members: &BTreeMap<MemberId, Member>) {
        self.heard.retain(|member, _| members.contains_key(member));
    }

    /// Ticks since the member's last message, counted at most from this leader's election. The previous
    /// leader may have been in contact with it until then.
    fn silence(&self, member: MemberId, tick: u64) -> u64 {
        let heard = self.heard.get(&member).copied().unwrap_or(0);
        let leads_since = self.leads.map_or(tick, |(_, since)| since);
        tick.saturating_sub(heard.max(leads_since))
    }
}

impl Engine {
    /// Whether this leader has received nothing from `member` for at least `within`.
    pub(super) fn is_silent(&self, member: MemberId, within: Duration) -> bool {
        member != self.base.own
            && self.peer_activity.silence(member, self.ticks) >= self.context.timing.ticks_in(within)
    }

    /// On the leader, releases the names of members that have been silent for too long.
    pub(super) fn free_names(&mut self) -> Result<(), GroupError> {
        let (term, now) = (self.member.term(), self.ticks);
        if !self.member.is_leader() {
            self.peer_activity.leads = None;
            return Ok(());
        }
        if self.peer_activity.leads.is_none_or(|(led, _)| led != term) {
            self.peer_activity.leads = Some((term, now));
        }
        let patience = self.context.timing.ticks_in(NAME_RELEASE_TIMEOUT);
        let is_lost = |member: &MemberId| {
            let silence = self.peer_activity.silence(*member, now);
            // Repeat while the member holds names, because a proposal may be lost in a leader change.
            *member != self.base.own && silence >= patience && silence.is_multiple_of(patience)
        };
        let members = self.machine.members.keys().copied();
        let lost = members.filter(is_lost).filter(|member| self.machine.claims.has(*member));
        for member in lost.collect::<Vec<_>>() {
            let up_to = self.machine.claims.made();
            let (group, node) = (self.group(), self.node_name(member));
            tracing::warn!(
                group = group.0,
                node,
                "releasing the global process names of a node that does not respond"
            );
            let free = encode(&Body::Name(NameChange::FreeAll { member, up_to }))?;
            // No caller waits for the result.
            drop(self.context.shared.proposals.lock().add(
                self.context.shared.applied(),
                free,
                self.now_ms(),
            ));
        }
        Ok(())
    }
}
