//! Initializes a replica's time from its leader's.
//!
//! The first messages that a replica receives can be seconds old, because links queue messages for a node that
//! is down. The store would take 10 s to correct the resulting lag, and would shorten every TTL meanwhile. A
//! starting replica therefore adopts each later time immediately, for long enough to receive the backlog. The reply
//! to a read can overtake that backlog, so the time is current once the replica has passed its first read barrier.

use mnemon_store::Clock as _;

use super::Engine;

/// The duration of a follower's catch-up phase.
const CATCH_UP_MS: u64 = 10_000;

/// How far the store's time has been initialized.
#[derive(Clone, Copy)]
pub(super) enum LeaderTime {
    Unknown,
    /// The store's time may lag, because it may have come from a delayed message.
    CatchingUp {
        until_ms: u64,
    },
    /// The store follows the group clock as it would follow a system clock.
    Known,
}

impl Engine {
    /// Processes the time in a message from the leader.
    pub(super) fn follow_time(&mut self, time_ms: u64) {
        let Some(clock) = &self.context.clock else { return };
        clock.follow(time_ms);
        let store = &self.context.shared.store;
        match self.leader_time {
            LeaderTime::Unknown => {
                clock.set(time_ms);
                store.time().begin_at(time_ms);
                self.leader_time = LeaderTime::CatchingUp { until_ms: self.now_ms() + CATCH_UP_MS };
            }
            LeaderTime::CatchingUp { until_ms } => {
                store.time().resume(time_ms);
                if self.now_ms() >= until_ms {
                    self.leader_time = LeaderTime::Known;
                }
            }
            LeaderTime::Known => {}
        }
    }

    /// Ends the catch-up phase of a new leader. It may never have received a current time, so it adopts its own clock's
    /// time if that is later.
    pub(super) fn confirm_time(&mut self) {
        if let (LeaderTime::CatchingUp { .. }, Some(clock)) = (self.leader_time, &self.context.clock)
            && self.member.is_leader()
        {
            clock.lead();
            self.context.shared.store.time().resume(clock.now_ms());
            self.leader_time = LeaderTime::Known;
        }
    }
}
