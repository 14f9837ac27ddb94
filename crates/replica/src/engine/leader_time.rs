//! Initializes a replica's time from its leader's.
//!
//! The first messages that a replica receives can be seconds old, because links queue messages for a node that
//! is down. A time that lags would shorten every TTL that is written through this replica. A starting replica therefore
//! never sets its time back because of such a message. It sends a read request, whose reply cannot be older than this
//! run, and adopts the leader's time then. For some seconds, it also adopts each later time immediately.

use mnemon_store::Clock as _;
use mnemon_store::clock::GroupTime;

use super::Engine;
use crate::clock::GroupClock;

/// The duration of a follower's catch-up phase.
const CATCH_UP_MS: u64 = 10_000;

/// How far the store's time has been initialized.
#[derive(Clone, Copy)]
pub(super) enum LeaderTime {
    Unknown,
    /// All messages so far may be old. The latest time in them was this far ahead of the monotonic time.
    Unconfirmed {
        offset_ms: i64,
    },
    /// The store's time may lag by the delay of a message.
    CatchingUp {
        until_ms: u64,
    },
    /// The store follows the group clock as it would follow a system clock.
    Known,
}

impl LeaderTime {
    /// Processes the time in a message from the leader. `now_ms` is the monotonic time.
    fn follow(&mut self, (clock, time): (&GroupClock, &GroupTime), leader_ms: u64, now_ms: u64) {
        clock.follow(leader_ms);
        let offset_ms = leader_ms.cast_signed().saturating_sub(now_ms.cast_signed());
        *self = match *self {
            Self::Unknown => Self::Unconfirmed { offset_ms },
            Self::Unconfirmed { offset_ms: known } => Self::Unconfirmed { offset_ms: offset_ms.max(known) },
            Self::CatchingUp { until_ms } if now_ms < until_ms => *self,
            Self::CatchingUp { .. } => Self::Known,
            Self::Known => return,
        };
        time.resume(leader_ms);
    }

    /// Adopts the leader's time after a message that is known to be recent.
    fn confirm(&mut self, (clock, time): (&GroupClock, &GroupTime), now_ms: u64) {
        if let Self::Unconfirmed { offset_ms } = *self {
            let leader_ms = now_ms.saturating_add_signed(offset_ms);
            clock.set(leader_ms);
            time.begin_at(leader_ms);
            *self = Self::CatchingUp { until_ms: now_ms + CATCH_UP_MS };
        }
    }
}

impl Engine {
    /// Processes the time in a message from the leader.
    pub(super) fn follow_time(&mut self, time_ms: u64) {
        let now_ms = self.now_ms();
        let Some(clock) = &self.context.clock else { return };
        self.leader_time.follow((clock, self.context.shared.store.time()), time_ms, now_ms);
        let is_unconfirmed = matches!(self.leader_time, LeaderTime::Unconfirmed { .. });
        if is_unconfirmed && self.reads.has_begun() && self.reads.is_idle() {
            let question = self.reads.ask(Vec::new(), now_ms);
            self.member.ask(question);
        }
    }

    /// Called after the reply to a read of this run, and before a new leader proposes. A leader may never have received
    /// a current time, so it adopts its own clock's time if that is later.
    pub(super) fn confirm_time(&mut self) {
        if matches!(self.leader_time, LeaderTime::Unknown | LeaderTime::Known) {
            return;
        }
        let now_ms = self.now_ms();
        let Some(clock) = &self.context.clock else { return };
        let time = self.context.shared.store.time();
        if self.member.is_leader() {
            clock.lead();
            time.resume(clock.now_ms());
            self.leader_time = LeaderTime::Known;
        } else {
            self.leader_time.confirm((clock, time), now_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    fn start_at(own_ms: u64) -> (Arc<GroupClock>, GroupTime) {
        let clock = Arc::new(GroupClock::new(move || own_ms));
        (clock.clone(), GroupTime::new(Box::new(clock)))
    }

    #[test]
    fn messages_that_waited_for_a_restart_do_not_set_the_time_back() {
        let ((clock, time), mut state) = (start_at(HOUR_MS), LeaderTime::Unknown);
        for age_ms in [9_000, 5_000, 0, 4_000] {
            state.follow((&clock, &time), HOUR_MS - age_ms, 0);
            assert!(time.now_ms() >= HOUR_MS, "after a message that is {age_ms} ms old");
        }
        state.confirm((&clock, &time), 0);
        assert!(time.now_ms() >= HOUR_MS);
    }

    #[test]
    fn a_follower_whose_clock_is_wrong_adopts_the_confirmed_time() {
        for own_ms in [HOUR_MS, 5 * HOUR_MS] {
            let ((clock, time), mut state) = (start_at(own_ms), LeaderTime::Unknown);
            state.follow((&clock, &time), 3 * HOUR_MS, 100);
            state.confirm((&clock, &time), 120);
            assert!((3 * HOUR_MS + 20..4 * HOUR_MS).contains(&time.now_ms()));
        }
    }
}
