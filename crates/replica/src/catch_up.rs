//! Tracks a leader's attempts to bring lagging members up to date: when to retry, and why they keep failing.
//!
//! A member's failures count until it is current, because a snapshot that arrives but is followed by another has not
//! helped.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::TransferError;
use crate::member::Follower;
use crate::members::MemberId;
use crate::raft_replica::RaftReplica;
use crate::timing::Timing;

/// How long attempts must have been failing before they are reported.
const REPORT_AFTER: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_secs(32);
/// The longest pause after an attempt that has sent no rows, or that a link has interrupted early.
const MAX_CHEAP_PAUSE: Duration = Duration::from_secs(4);
/// A member is too slow if it lags by more than this, and by more entries than this long ago.
const LAG_PERIOD: Duration = Duration::from_secs(30);
/// The minimum time between two leadership transfers, so that nodes with the same problem do not take turns.
const HAND_OVER_EVERY: Duration = Duration::from_secs(600);

/// The size of a snapshot, which its receiver checks before the transfer.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct SnapshotOffer {
    /// The size of its files, or 0 if that is unknown.
    pub(crate) file_bytes: u64,
    /// The memory that its rows take.
    pub(crate) row_bytes: u64,
}

/// A resource that a node lacks, with the number of missing bytes if it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shortage {
    /// Disk space.
    Space(Option<u64>),
    /// Memory.
    Memory(Option<u64>),
}

/// The reason why a replica does not catch up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The replica's node lacks a resource.
    Shortage(Shortage),
    /// The leader's node lacks a resource to write a snapshot, or to keep the entries after it.
    LeaderShortage(Shortage),
    /// The leader cannot read its snapshot or log.
    Unreadable(String),
    /// The leader cannot write a snapshot, or the entries after it.
    Unwritable(String),
    /// The transfers are interrupted, or time out.
    Link(String),
    /// The replica takes entries more slowly than the group adds them.
    TooSlow,
    /// The replica has rejected the transfer for another reason, or runs at a format level without typed reasons.
    Rejected(String),
}

impl Obstacle {
    fn is_on_leader(&self) -> bool {
        matches!(self, Self::LeaderShortage(_) | Self::Unreadable(_) | Self::Unwritable(_))
    }
}

impl From<TransferError> for Obstacle {
    fn from(cause: TransferError) -> Self {
        match cause {
            TransferError::Unreadable(cause) | TransferError::Encoding(cause) => {
                Self::Unreadable(cause.to_string())
            }
            TransferError::Link(cause) => Self::Link(cause),
            TransferError::Rejected(cause) => Self::Rejected(cause),
            TransferError::Shortage(shortage) => Self::Shortage(shortage),
            TransferError::RowTooLarge { .. } => Self::Rejected(cause.to_string()),
        }
    }
}

/// The attempts for one member since it was last current. All times are ticks.
#[derive(Default)]
struct Attempts {
    /// When the latest transfer began.
    started: Option<u64>,
    has_delivered: bool,
    failures: u32,
    /// The latest cause, and the time of the first failure.
    obstacle: Option<(Obstacle, u64)>,
    retry_at: u64,
    /// A time, the leader's last index then, and the member's lag in entries.
    lag_sample: Option<(u64, u64, u64)>,
    is_falling_behind: bool,
}

impl Attempts {
    fn record(&mut self, obstacle: Obstacle, tick: u64) {
        self.failures = self.failures.saturating_add(1);
        self.obstacle = Some((obstacle, self.obstacle.as_ref().map_or(tick, |(_, since)| *since)));
    }
}

pub(crate) struct CatchUps {
    timing: Timing,
    members: BTreeMap<MemberId, Attempts>,
    /// The commit index at the last check. A member that has reached it is current.
    committed: u64,
    /// Why the last attempt to write a snapshot has failed.
    pub(crate) write_failure: Option<Obstacle>,
    next_hand_over: u64,
}

/// A leader's view of a follower at a check.
pub(crate) struct Observation {
    pub(crate) follower: Follower,
    /// Whether it responds, and has not reported a full disk.
    pub(crate) is_responsive: bool,
    /// Whether the leader has a snapshot that it can use.
    pub(crate) has_snapshot: bool,
    /// Whether it has been unreachable for a long time.
    pub(crate) is_away: bool,
}

impl CatchUps {
    pub(crate) fn new(timing: Timing) -> Self {
        Self { timing, members: BTreeMap::new(), committed: 0, write_failure: None, next_hand_over: 0 }
    }

    /// Whether a snapshot has been sent to `member`, or is being sent, and it is not current yet.
    pub(crate) fn has_begun(&self, member: MemberId) -> bool {
        self.members.get(&member).is_some_and(|attempts| attempts.started.is_some())
    }

    /// Returns whether a transfer may start now. `loss` is the cause if the previous snapshot was not enough.
    pub(crate) fn begin(&mut self, member: MemberId, loss: &Obstacle, tick: u64) -> bool {
        if std::mem::take(&mut self.members.entry(member).or_default().has_delivered) {
            self.fail(member, loss.clone(), tick);
        }
        let attempts = self.members.entry(member).or_default();
        let may_start = tick >= attempts.retry_at;
        if may_start {
            attempts.started = Some(tick);
        }
        may_start
    }

    pub(crate) fn record_delivery(&mut self, member: MemberId) {
        self.members.entry(member).or_default().has_delivered = true;
    }

    /// Call this if the member may have restarted before it installed a delivered snapshot.
    pub(crate) fn forget_delivery(&mut self, member: MemberId) {
        self.members.entry(member).and_modify(|attempts| attempts.has_delivered = false);
    }

    /// Records a failed transfer. The pause doubles, and from the second failure on is at least as long as the attempt.
    pub(crate) fn fail(&mut self, member: MemberId, obstacle: Obstacle, tick: u64) {
        let [short, long] = [MAX_CHEAP_PAUSE, MAX_PAUSE].map(|pause| self.timing.ticks_in(pause));
        let attempts = self.members.entry(member).or_default();
        let spent = attempts.started.filter(|_| attempts.failures > 0).map_or(0, |started| tick - started);
        let longest = match obstacle {
            Obstacle::Shortage(Shortage::Space(Some(_)) | Shortage::Memory(_)) => short,
            // The member serves nothing until it has the snapshot, and its link may be stable again at any time.
            Obstacle::Link(_) => spent.clamp(short, long),
            _ => long,
        };
        attempts.retry_at = tick + (1 << attempts.failures.min(32)).max(spent).min(longest);
        attempts.record(obstacle, tick);
    }

    /// Call this once per election timeout, with no observations unless this member is the leader.
    pub(crate) fn check(&mut self, observations: &[Observation], (committed, last): (u64, u64), tick: u64) {
        let current = std::mem::replace(&mut self.committed, committed).max(1);
        let mut before = std::mem::take(&mut self.members);
        for Observation { follower, is_responsive, has_snapshot, is_away } in observations {
            if follower.matched >= current || *is_away {
                continue;
            }
            let mut attempts = before.remove(&follower.number).unwrap_or_default();
            let awaits_snapshot = *is_responsive && follower.position.is_none() && !has_snapshot;
            if let Some(cause) = self.write_failure.clone().filter(|_| awaits_snapshot) {
                attempts.record(cause, tick);
            }
            let lag = last.saturating_sub(follower.matched);
            let takes_entries =
                *is_responsive && follower.position.is_some() && follower.next_index.is_some();
            match attempts.lag_sample {
                _ if !takes_entries => attempts.lag_sample = None,
                Some((at, ..)) if tick - at < self.timing.ticks_in(LAG_PERIOD) => {}
                sample => {
                    attempts.is_falling_behind |=
                        sample.is_some_and(|(_, index, earlier)| follower.matched < index && lag > earlier);
                    attempts.lag_sample = Some((tick, last, lag));
                }
            }
            self.members.insert(follower.number, attempts);
        }
    }

    /// The members that keep failing to catch up.
    pub(crate) fn failing(&self, tick: u64) -> impl Iterator<Item = (MemberId, Obstacle)> {
        let patience = self.timing.ticks_in(REPORT_AFTER);
        self.members.iter().filter_map(move |(member, attempts)| match &attempts.obstacle {
            Some((cause, since)) if attempts.failures > 1 && tick - since >= patience => {
                Some((*member, cause.clone()))
            }
            _ => attempts.is_falling_behind.then_some((*member, Obstacle::TooSlow)),
        })
    }

    /// Whether another leader might succeed where this one keeps failing.
    pub(crate) fn needs_other_leader(&self, tick: u64) -> bool {
        tick >= self.next_hand_over && self.failing(tick).any(|(_, cause)| cause.is_on_leader())
    }

    pub(crate) fn record_hand_over(&mut self, tick: u64) {
        self.next_hand_over = tick + self.timing.ticks_in(HAND_OVER_EVERY);
    }

    /// Whether `member` was behind at the last check.
    pub(crate) fn is_behind(&self, member: MemberId) -> bool {
        self.members.contains_key(&member)
    }
}

/// The state of lagging members, as a replica's engine has published it.
#[derive(Default)]
pub(crate) struct CatchUpReport {
    pub(crate) failing: BTreeMap<MemberId, Obstacle>,
    pub(crate) is_sending_snapshot: bool,
    /// Whether this replica follows a leader, and has entries or a snapshot that wait for disk space.
    pub(crate) awaits_space: bool,
}

impl RaftReplica {
    /// The members that keep failing to catch up, by ID. A leader reports its reachable followers, and a follower
    /// reports itself if its disk is full.
    #[must_use]
    pub fn failing_catch_ups(&self) -> BTreeMap<MemberId, Obstacle> {
        let report = self.shared.catch_up.lock();
        let (mut failing, awaits_space) = (report.failing.clone(), report.awaits_space);
        drop(report);
        failing.retain(|member, _| self.closed().is_none() && self.links.unreachable_ms(*member).is_none());
        if awaits_space && self.allocation_failure().is_some() {
            failing.insert(self.membership.member, Obstacle::Shortage(Shortage::Space(None)));
        }
        failing
    }

    /// Whether this leader is bringing a member up to date with a snapshot. A new leader would start over.
    #[must_use]
    pub fn is_sending_snapshot(&self) -> bool {
        self.shared.catch_up.lock().is_sending_snapshot
    }

    /// Checks that this node has room for a snapshot, which supersedes any incomplete transfer. Blocks on disk I/O.
    ///
    /// # Errors
    /// The missing resource. The replica's old files stay until the snapshot is complete, so both must fit on the
    /// disk. Its old rows are freed before the new ones are loaded.
    pub fn check_offer(&self, offer: SnapshotOffer) -> Result<(), Shortage> {
        let store = &self.shared.store;
        let Some(arrivals) = self.arrivals.upgrade() else { return Ok(()) };
        let free = arrivals.lock().make_room();
        // A disk-only replica builds its trees beside the files.
        let needed = offer.file_bytes.saturating_mul(1 + u64::from(store.is_disc_only()));
        if let Some(free) = free.filter(|free| *free < needed) {
            return Err(Shortage::Space(Some(needed - free)));
        }
        let needed = offer.row_bytes.saturating_sub(crate::snapshots::row_bytes(store));
        match store.memory.free_bytes().filter(|free| *free < needed && !store.is_disc_only()) {
            Some(free) => Err(Shortage::Memory(Some(needed - free))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observe(catch_ups: &mut CatchUps, matched: u64, last: u64, tick: u64) -> Vec<(MemberId, Obstacle)> {
        let follower =
            Follower { number: MemberId(2), matched, position: Some(matched), next_index: Some(matched + 1) };
        catch_ups.check(
            &[Observation { follower, is_responsive: true, has_snapshot: true, is_away: false }],
            (last, last),
            tick,
        );
        catch_ups.failing(tick).collect()
    }

    #[test]
    fn a_member_is_too_slow_only_if_its_lag_grows() {
        for (speed, is_too_slow) in [(5, true), (11, false)] {
            let mut catch_ups = CatchUps::new(Timing::default());
            let mut reports = (0..100)
                .map(|second| observe(&mut catch_ups, speed * second, 1_000 + 10 * second, 20 * second));
            assert_eq!(reports.any(|failing| failing == [(MemberId(2), Obstacle::TooSlow)]), is_too_slow);
            assert_eq!(observe(&mut catch_ups, 2_000, 2_000, 2_000), []);
        }
    }

    #[test]
    fn a_link_that_keeps_breaking_delays_a_transfer_only_as_long_as_its_attempts_take() {
        let ticks = |seconds| Timing::default().ticks_in(Duration::from_secs(seconds));
        for (attempt, expected) in [(1, 4), (10, 10), (100, 32)] {
            let (mut catch_ups, mut tick, mut pause) = (CatchUps::new(Timing::default()), 0, 0);
            for _ in 0..20 {
                pause = (0..u64::MAX)
                    .find(|pause| catch_ups.begin(MemberId(2), &Obstacle::TooSlow, tick + pause))
                    .unwrap();
                tick += pause + ticks(attempt);
                catch_ups.fail(MemberId(2), Obstacle::Link(String::new()), tick);
            }
            assert_eq!(pause, ticks(expected));
        }
    }

    #[test]
    fn one_snapshot_after_another_backs_off_and_is_reported() {
        let mut catch_ups = CatchUps::new(Timing::default());
        let mut transfers = 0;
        for tick in 0..2_000 {
            if catch_ups.begin(MemberId(2), &Obstacle::TooSlow, tick) {
                transfers += 1;
                catch_ups.record_delivery(MemberId(2));
            }
        }
        assert!((5..15).contains(&transfers), "{transfers} transfers");
        assert_eq!(Vec::from_iter(catch_ups.failing(2_000)), [(MemberId(2), Obstacle::TooSlow)]);
    }
}
