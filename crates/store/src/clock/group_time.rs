//! Group time, used for commit timestamps and row expiry.
//!
//! Invariant: once a reader has seen a row as expired, it never sees the row again. Time therefore does not
//! go backward, with one exception: the system clock was set back or had been wrong, and [`Discipline`]
//! decides to follow it. In that case time first pauses until all expired rows are deleted, and then steps
//! back.
//!
//! Reading the time reads one clock and takes no lock. The shared atomics hold *stamps*: a time in the low
//! bits and the number of backward steps in the high bits. Any stamp from before such a step is therefore
//! smaller than every stamp after it, even if a slow thread stores it late.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;

use super::Clock;
use super::discipline::{Discipline, STEPOUT_MS, difference};

/// The number of low bits of a stamp that hold the time. The upper bits count backward steps.
const TIME_BITS: u32 = 48;
const TIME_MASK: u64 = (1 << TIME_BITS) - 1;
/// The encoded time that represents the Unix epoch. It is nonzero so that `GroupTime::base` can hold a negative
/// offset.
const EPOCH: u64 = 1 << (TIME_BITS - 2);
/// The latest reading that a stamp can hold, about 4,400 years after the epoch.
const READING_MAX: u64 = (1 << (TIME_BITS - 1)) - 1;
/// How long time may pause before a backward step when expired rows cannot be deleted, for example because
/// the disk is full.
const PAUSE_MAX_MS: u64 = STEPOUT_MS;

fn time_of(stamp: u64) -> u64 {
    (stamp & TIME_MASK).saturating_sub(EPOCH)
}

/// A group's time, which follows a [`Clock`].
pub struct GroupTime {
    source: Box<dyn Clock>,
    /// The source's monotonic time when `self` was created, if the source has a monotonic clock.
    started: Option<Instant>,
    /// The source's wall-clock time when `self` was created.
    started_ms: u64,
    /// The offset, as a stamp, that is added to a clock reading to get the current time.
    base: AtomicU64,
    /// The latest stamp returned.
    latest: AtomicU64,
    /// The sum of all backward steps in milliseconds. As in a stamp, the high bits count the steps.
    back: AtomicU64,
    sync_state: Mutex<SyncState>,
}

/// State needed only for following the system clock.
struct SyncState {
    discipline: Discipline,
    /// The source's last reading. Used only if the source has no monotonic clock.
    read_ms: u64,
    /// The sum of the source's forward movements, which substitutes for a missing monotonic clock.
    forward_ms: u64,
    /// Set while time is paused before a backward step.
    pause: Option<Pause>,
    status: ClockStatus,
    /// The size of the last step and the monotonic time at which it was applied.
    last_step: Option<(i64, u64)>,
}

#[derive(Clone, Copy)]
struct Pause {
    since_ms: u64,
    by_ms: i64,
}

/// The state of a group's time relative to the system clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockStatus {
    /// How far the system clock was ahead of group time at the last sample. Negative if it was behind.
    pub ahead_ms: i64,
    /// Whether `ahead_ms` is too large to correct gradually. If that lasts 10 s, group time jumps by the
    /// offset.
    pub is_apart: bool,
    /// The number of times that group time has jumped to follow the system clock.
    pub steps: u64,
    /// The size of the last jump of group time and the time since that jump, both in milliseconds.
    pub last_step: Option<(i64, u64)>,
}

/// An event detected while sampling the system clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClockEvent {
    /// The system clock jumped ahead by this many milliseconds, or back if negative.
    Apart(i64),
    /// The system clock returned to the correct time before group time followed it.
    Together,
    /// Group time jumped by this many milliseconds to follow the system clock.
    Stepped(i64),
}

impl GroupTime {
    /// Creates a group time that follows `source`.
    #[must_use]
    pub fn new(source: Box<dyn Clock>) -> Self {
        let (started, started_ms) = (source.monotonic(), source.now_ms().min(READING_MAX));
        // Monotonic readings start at 0, so they need the current time as an offset. Wall-clock readings need
        // no offset.
        let offset_ms = if started.is_some() { started_ms } else { 0 };
        Self {
            source,
            started,
            started_ms,
            base: AtomicU64::new(EPOCH + offset_ms),
            latest: AtomicU64::new(EPOCH),
            back: AtomicU64::new(0),
            sync_state: Mutex::new(SyncState {
                discipline: Discipline::starting(started_ms, 0),
                read_ms: started_ms,
                forward_ms: 0,
                pause: None,
                status: ClockStatus::default(),
                last_step: None,
            }),
        }
    }

    /// Reads the clock that advances the time.
    #[inline]
    fn reading(&self) -> u64 {
        let Some(started) = self.started else { return self.source.now_ms().min(READING_MAX) };
        let elapsed = self
            .source
            .monotonic()
            .map_or_else(Default::default, |now| now.saturating_duration_since(started));
        elapsed.as_secs() * 1_000 + u64::from(elapsed.subsec_millis())
    }

    /// Returns the current time. It goes backward only in the case described in the module documentation.
    #[inline]
    pub fn now_ms(&self) -> u64 {
        time_of(self.stamp())
    }

    fn stamp(&self) -> u64 {
        // Acquire: a thread that sees a new base also sees everything done before the backward step.
        let now = self.base.load(Ordering::Acquire) + self.reading();
        let latest = self.latest.load(Ordering::Relaxed);
        if now <= latest {
            return latest;
        }
        // This writes only about once per millisecond, so the cache line stays shared between cores.
        self.latest.fetch_max(now, Ordering::Relaxed).max(now)
    }

    /// Returns the last result of `now_ms`. Meant for batches of operations, which read the clock only for
    /// the first one.
    pub fn recent_ms(&self) -> u64 {
        time_of(self.latest.load(Ordering::Relaxed))
    }

    /// Returns monotonic milliseconds for deadlines and ages, counting up from the wall-clock time at which
    /// `self` was created.
    pub fn monotonic_ms(&self) -> u64 {
        if self.started.is_some() {
            return self.started_ms + self.reading();
        }
        loop {
            let (now, back) = (self.stamp(), self.back.load(Ordering::Acquire));
            if now >> TIME_BITS == back >> TIME_BITS {
                return time_of(now) + (back & TIME_MASK);
            }
            // A backward step is in progress.
            std::thread::yield_now();
        }
    }

    /// Sets the initial time, for example once the leader's time is known. Call this only before any time
    /// value has been used.
    pub fn begin_at(&self, time_ms: u64) {
        let sync_state = &mut *self.sync_state.lock();
        let by_ms = difference(time_ms.min(READING_MAX), self.now_ms());
        if self.started.is_none() || by_ms == 0 {
            return;
        }
        self.shift(by_ms);
        if by_ms > 0 {
            sync_state.stepped(by_ms, self.reading());
        } else if self.can_step_backward() {
            self.step_backward(sync_state, by_ms, self.reading());
        }
    }

    /// Resumes from the time saved before a restart, if the system clock is behind it. `follow` corrects the
    /// offset later.
    pub fn resume(&self, saved_ms: u64) {
        let mut sync_state = self.sync_state.lock();
        let behind_ms = saved_ms.min(READING_MAX).saturating_sub(self.now_ms());
        if behind_ms == 0 {
            return;
        }
        if self.started.is_some() {
            sync_state.discipline = sync_state.discipline.step(behind_ms.cast_signed());
            self.base.fetch_add(behind_ms, Ordering::Release);
        } else {
            self.latest.fetch_add(behind_ms, Ordering::Relaxed);
        }
    }

    /// Advances the time and its source at once, without waiting to see whether the jump lasts.
    pub fn skip_to(&self, time_ms: u64) {
        self.source.skip_to(time_ms);
        self.resume(time_ms);
    }

    /// Samples the system clock and adjusts group time towards it. Call this about every 100 ms, right after
    /// deleting expired rows. `expired` is the number of rows deleted, or `None` if some cannot be deleted
    /// yet because tables are still loading. `before_back` is called with the current time just before a
    /// backward step.
    pub fn follow(&self, expired: Option<usize>, before_back: impl FnOnce(u64)) -> Option<ClockEvent> {
        let sync_state = &mut *self.sync_state.lock();
        let (system_ms, monotonic_ms) = self.sample(sync_state);
        if let Some(pause) = sync_state.pause {
            let waited_ms = monotonic_ms.saturating_sub(pause.since_ms);
            if expired != Some(0) && waited_ms < PAUSE_MAX_MS {
                return None;
            }
            before_back(self.now_ms());
            return Some(self.step_backward(sync_state, pause.by_ms, monotonic_ms));
        }
        let was_apart = sync_state.discipline.is_apart();
        let (next, step) = sync_state.discipline.sample(system_ms, monotonic_ms);
        let slewed_ms = difference(next.time_ms(monotonic_ms), sync_state.discipline.time_ms(monotonic_ms));
        sync_state.discipline = next;
        sync_state.status.ahead_ms = difference(system_ms, next.time_ms(monotonic_ms));
        sync_state.status.is_apart = next.is_apart();
        self.shift(slewed_ms);
        match step {
            Some(by_ms) if by_ms > 0 => {
                self.shift(by_ms);
                Some(sync_state.stepped(by_ms, monotonic_ms))
            }
            Some(by_ms) if expired.is_some() && self.can_step_backward() => {
                // The clock never returns less than `latest`, so this shift pauses it.
                self.shift(by_ms);
                sync_state.pause = Some(Pause { since_ms: monotonic_ms, by_ms });
                None
            }
            _ if !was_apart && next.is_apart() => Some(ClockEvent::Apart(sync_state.status.ahead_ms)),
            _ if was_apart && !next.is_apart() => Some(ClockEvent::Together),
            _ => None,
        }
    }

    /// Reads the system clock and the monotonic one.
    fn sample(&self, sync_state: &mut SyncState) -> (u64, u64) {
        let system_ms = self.source.now_ms().min(READING_MAX);
        if self.started.is_some() {
            return (system_ms, self.reading());
        }
        // Without a monotonic clock, group time follows forward jumps immediately and pauses while the source
        // is behind. The length of the pause is measured by summing the source's forward movements.
        sync_state.forward_ms += system_ms.saturating_sub(sync_state.read_ms);
        sync_state.read_ms = system_ms;
        sync_state.discipline = sync_state.discipline.at(self.now_ms().max(system_ms), sync_state.forward_ms);
        (system_ms, sync_state.forward_ms)
    }

    /// Shifts the offset between group time and the monotonic clock.
    fn shift(&self, by_ms: i64) {
        if self.started.is_some() && by_ms != 0 {
            // Record the current time in `latest` first, so that time does not go back.
            self.stamp();
            let base = self.base.load(Ordering::Relaxed);
            // `base` is written only under the `sync_state` lock.
            self.base.store(base.saturating_add_signed(by_ms), Ordering::Release);
        }
    }

    /// Whether the counter of backward steps in a timestamp's high bits is below its limit of 65,535.
    fn can_step_backward(&self) -> bool {
        self.base.load(Ordering::Relaxed) >> TIME_BITS < u64::MAX >> TIME_BITS
    }

    /// Moves the time backward. Incrementing the step count makes every new stamp greater than `latest`.
    fn step_backward(&self, sync_state: &mut SyncState, by_ms: i64, monotonic_ms: u64) -> ClockEvent {
        let held_ms = self.now_ms();
        self.base.fetch_add(1 << TIME_BITS, Ordering::Release);
        let now = self.stamp();
        let back_ms = (self.back.load(Ordering::Relaxed) & TIME_MASK) + held_ms.saturating_sub(time_of(now));
        self.back.store(now & !TIME_MASK | back_ms.min(READING_MAX), Ordering::Release);
        sync_state.pause = None;
        sync_state.stepped(by_ms, monotonic_ms)
    }

    /// Returns the state of the time relative to the system clock.
    pub fn status(&self) -> ClockStatus {
        let sync_state = self.sync_state.lock();
        let monotonic_ms = if self.started.is_some() { self.reading() } else { sync_state.forward_ms };
        let last_step =
            sync_state.last_step.map(|(by_ms, at_ms)| (by_ms, monotonic_ms.saturating_sub(at_ms)));
        ClockStatus { last_step, ..sync_state.status }
    }
}

impl SyncState {
    fn stepped(&mut self, by_ms: i64, monotonic_ms: u64) -> ClockEvent {
        self.discipline = self.discipline.step(by_ms);
        self.status = ClockStatus { steps: self.status.steps + 1, ..ClockStatus::default() };
        self.last_step = Some((by_ms, monotonic_ms));
        ClockEvent::Stepped(by_ms)
    }
}
