//! Fails requests that have timed out, with an explanation of the cause.

use std::sync::atomic::Ordering;

use super::Engine;
use crate::reads::fail_readers;

impl Engine {
    /// Fails the requests that have waited too long.
    pub(super) fn fail_overdue(&mut self) {
        let now_ms = self.now_ms();
        self.context.shared.proposals.lock().start_timeouts(now_ms);
        // Reads are not registered, and so have no deadline of their own, until the start is recorded. That can take
        // indefinitely long.
        let timeout_ticks = self.context.timing.request_timeout_ms().div_ceil(self.context.timing.tick_ms());
        if !self.reads.has_begun() && self.ticks.is_multiple_of(timeout_ticks) {
            fail_readers(self.context.shared.take_readers(), &self.missing());
        }
        let Some(time_ms) = now_ms.checked_sub(self.context.timing.request_timeout_ms()) else {
            return;
        };
        if self.reads.are_older_than(time_ms) || self.context.shared.proposals.lock().are_older_than(time_ms)
        {
            *self.context.shared.timed_out_ms.lock() = Some(now_ms);
            self.fail_before(time_ms, &self.missing());
        }
    }

    /// Fails all pending requests before the group continues from this replica alone. A request may be for a table
    /// that has since moved, and this log may lack the fence that would reject it.
    pub(super) fn fail_pending_before_recovery(&mut self) {
        let cause = "the table's group had lost its quorum, and is being recovered";
        self.context.shared.proposals.lock().start_timeouts(self.now_ms());
        self.fail_before(u64::MAX, cause);
        self.reads.fail_answered(cause);
        fail_readers(self.context.shared.take_readers(), cause);
    }

    fn fail_before(&mut self, time_ms: u64, cause: &str) {
        let refused = self.context.shared.proposals.lock().fail_before(time_ms, cause);
        self.context.shared.refused.fetch_add(refused, Ordering::Relaxed);
        self.reads.fail_before(time_ms, cause);
    }

    /// Describes why the group cannot commit, for use in error messages.
    pub(super) fn missing(&self) -> String {
        let voters = &self.member.voters().voters;
        let silent: Vec<String> = voters
            .iter()
            .filter(|number| **number != self.base.own)
            .filter_map(|number| {
                let unreachable_ms = self.context.links.unreachable_ms(*number)?;
                let name = self.machine.members.get(number).map_or("?", |member| &member.name);
                Some(format!("{name} (for {} s)", unreachable_ms / 1000))
            })
            .collect();
        let installing = self.installing.as_ref().and_then(|installing| installing.no_space_cause.clone());
        if let Some(cause) = installing.or_else(|| self.journal.no_space_cause()) {
            return format!("the disk is full: {cause}; free space on it");
        }
        if let Some(damage) = self.context.links.describe_damage() {
            return damage;
        }
        if voters.is_empty() {
            return "this node has joined but has not received the tables yet; check that a quorum of the \
             other nodes is running"
                .to_owned();
        }
        let need = voters.len() / 2 + 1;
        let have = voters.len() - silent.len();
        if have >= need {
            let missing =
                if silent.is_empty() { String::new() } else { format!("; missing: {}", silent.join(", ")) };
            return format!(
                "timed out waiting for a quorum ({need} of {} voting nodes){missing}",
                voters.len()
            );
        }
        let silent = silent.join(", ");
        format!(
            "{need} of {} voting nodes are needed for a quorum, and this node can reach {have}; missing: \
             {silent}. Start the missing nodes or check the network; dirty reads still work",
            voters.len()
        )
    }
}
