//! Handles a full disk. The leader transfers leadership, and fails new proposals until then.
//!
//! A follower with a full disk does not block the group. It acknowledges nothing until it has space. A new
//! member cannot even record the leader's term, so it does not reply and is not sent a snapshot.

use std::sync::atomic::Ordering;

use super::Engine;

/// Ticks between leadership transfer attempts. Every member's disk may be full.
const HAND_OVER_TICKS: u64 = 200;

impl Engine {
    /// Checks whether this member has disk space for its log. Warns once each time that it has to wait.
    pub(super) fn check_disc_space(&mut self) {
        *self.context.shared.allocation_failure.lock() = self.journal.allocation_failure();
        let cause = self.journal.no_space_cause();
        let has_warned = std::mem::replace(&mut self.journal.has_warned_of_no_space, cause.is_some());
        if !has_warned && let Some(cause) = &cause {
            let group = self.group();
            tracing::warn!(group, %cause, "cannot write the log of a replica; waiting for disk space");
        }
        let cause = cause.filter(|_| self.member.is_leader());
        let shared = &self.context.shared;
        if cause.is_none() && !shared.is_full.load(Ordering::Relaxed) {
            return;
        }
        shared.is_full.store(cause.is_some(), Ordering::SeqCst);
        let is_new = cause.is_some() && self.ticks >= self.next_hand_over;
        *shared.full.lock() = cause;
        if let Some(next) = self.member.active_voter().filter(|_| is_new) {
            self.next_hand_over = self.ticks + HAND_OVER_TICKS;
            let (group, node) = (self.group(), self.node_name(next));
            tracing::warn!(group, node, "the disk is full; transferring leadership to another node");
            self.hand_over(next);
        }
    }
}
