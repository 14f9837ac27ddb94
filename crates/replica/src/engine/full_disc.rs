//! Handles full disks.
//!
//! A member whose log cannot grow notifies the others, and continues in the segment that its log keeps in reserve.
//! When that is used up, it acknowledges nothing until it has space. A leader with a full disk transfers leadership.
//!
//! If the voters that have space are not a quorum, every member refuses new proposals that add data. The reserve then
//! lasts for elections and deletions. Each member with a full disk tries to write a snapshot after new entries,
//! because only that turns deleted rows into free log space.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use mnemon_disc::log::Purpose;

use super::Engine;
use crate::members::MemberId;
use crate::wire::encode_disc_full;

/// Ticks between leadership transfer attempts.
const HAND_OVER_TICKS: u64 = 200;
/// Ticks between the notices of a member whose disk is full.
const NOTICE_TICKS: u64 = 5;
/// Ticks after which a notice expires.
const NOTICE_LIFETIME_TICKS: u64 = 4 * NOTICE_TICKS;

/// The disk space status of a group's members.
#[derive(Default)]
pub(super) struct FullDiscs {
    /// The members whose disks are full, with the tick of their last notice.
    members: BTreeMap<MemberId, u64>,
    next_hand_over: u64,
}

impl FullDiscs {
    pub(super) fn has(&self, member: MemberId) -> bool {
        self.members.contains_key(&member)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }
}

/// The proposals that a member refuses for lack of disk space.
#[derive(Clone)]
pub(crate) struct Refusal {
    /// Proposals with this purpose or a lower one are refused.
    pub(crate) up_to: Purpose,
    pub(crate) cause: String,
}

impl Engine {
    pub(super) fn handle_disc_full(&mut self, member: MemberId) {
        self.record_activity();
        self.full_discs.members.insert(member, self.ticks);
    }

    /// Checks whether this member and its group have disk space for the log and for disk-only rows.
    pub(super) fn check_disc_space(&mut self) {
        let (failure, own, ticks) = (self.journal.allocation_failure(), self.base.own, self.ticks);
        let failure = failure.or_else(|| self.context.shared.store.trees_no_space_cause());
        self.context.shared.allocation_failure.lock().clone_from(&failure);
        if failure.is_none() && self.full_discs.is_empty() {
            return;
        }
        match &failure {
            Some(cause) => self.announce_full_disc(cause),
            None if self.full_discs.members.remove(&own).is_some() => {
                self.journal.directory.restore_reserve()
            }
            None => {}
        }
        self.full_discs.members.retain(|_, noticed| ticks - *noticed < NOTICE_LIFETIME_TICKS);
        let refusal = self.refusal();
        self.context.shared.is_full.store(refusal.is_some(), Ordering::SeqCst);
        *self.context.shared.refusal.lock() = refusal;
        if failure.is_some()
            && self.member.is_leader()
            && ticks >= self.full_discs.next_hand_over
            && let Some(next) = self.member.active_voter(|voter| !self.full_discs.has(voter))
        {
            self.full_discs.next_hand_over = ticks + HAND_OVER_TICKS;
            let (group, node) = (self.group(), self.node_name(next));
            tracing::warn!(
                group = group.0,
                node,
                "the disk is full; transferring leadership to another node"
            );
            self.hand_over(next);
        }
    }

    fn announce_full_disc(&mut self, cause: &str) {
        let own = self.base.own;
        match self.full_discs.members.get(&own) {
            Some(noticed) if self.ticks - noticed < NOTICE_TICKS => return,
            Some(_) => {}
            None => tracing::warn!(
                group = self.group().0,
                cause,
                "cannot extend the log of a replica; waiting for disk space"
            ),
        }
        self.full_discs.members.insert(own, self.ticks);
        let Some(frame) = encode_disc_full().ok().filter(|_| self.member.voters().voters.contains(&own))
        else {
            return;
        };
        for member in self.machine.members.keys().filter(|member| **member != own) {
            self.context.links.send(*member, frame.clone());
        }
    }

    fn refusal(&self) -> Option<Refusal> {
        if let Some(cause) = self.journal.no_space_cause().filter(|_| self.member.is_leader()) {
            return Some(Refusal { up_to: Purpose::Clear, cause });
        }
        let voters = &self.member.voters().voters;
        let full: Vec<String> = voters
            .iter()
            .filter(|voter| self.full_discs.has(**voter))
            .map(|voter| self.node_name(*voter))
            .collect();
        if full.is_empty() || 2 * full.len() < voters.len() {
            return None;
        }
        let up_to = if self.journal.has_space_for_deletes() { Purpose::Write } else { Purpose::Delete };
        Some(Refusal { up_to, cause: format!("no space is left on {}", full.join(", ")) })
    }
}
