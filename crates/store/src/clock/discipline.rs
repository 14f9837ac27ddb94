//! Clock discipline (slew and step, as in NTP): how group time follows the system clock. It is a pure
//! function of the system clock, a monotonic clock and its own state.
//!
//! Group time advances with the monotonic clock. An offset from the system clock is corrected in one of two
//! ways:
//!
//! - An offset of up to [`STEP_THRESHOLD_MS`] is *slewed*: time runs faster or slower by one part in [`SLEW_DIVISOR`]
//!   until the offset is gone. This takes at most ten seconds, follows the corrections of a time service, and
//!   compensates for drift between the two clocks.
//! - A larger offset is *stepped*, but only after it has lasted [`STEPOUT_MS`], so a briefly wrong clock has
//!   no effect. The step is the smallest offset seen in that period, since that much was present throughout.
//!
//! The same rules apply after a leader change or a node restart, when group time resumes from its last value.

/// The largest offset that is corrected gradually (slewed). A larger one is corrected at once (stepped).
const STEP_THRESHOLD_MS: u64 = 500;
/// How long a large offset must persist before group time jumps to correct it (NTP's stepout interval).
pub(super) const STEPOUT_MS: u64 = 10_000;
/// Slewing changes the time by at most 1 ms for every `SLEW_DIVISOR` ms that elapse.
const SLEW_DIVISOR: u64 = 20;
/// Offsets up to this size are ignored, because the two clocks are read in whole milliseconds at different
/// moments.
const TOLERANCE_MS: u64 = 1;

/// The state of the clock discipline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Discipline {
    /// Group time minus the monotonic clock reading.
    offset_ms: i64,
    /// Monotonic time at which the time was last corrected or found correct.
    slewed_ms: u64,
    large_offset: Option<LargeOffset>,
}

/// An offset from the system clock that is too large to correct gradually.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LargeOffset {
    /// Monotonic time at which the offset was first seen.
    since_ms: u64,
    /// The smallest offset since then. Positive if the system clock is ahead.
    by_ms: i64,
}

impl Discipline {
    /// Creates a state whose time starts at `time_ms`.
    pub(super) fn starting(time_ms: u64, monotonic_ms: u64) -> Self {
        Self { offset_ms: difference(time_ms, monotonic_ms), slewed_ms: monotonic_ms, large_offset: None }
    }

    /// The time at a reading of the monotonic clock.
    pub(super) fn time_ms(&self, monotonic_ms: u64) -> u64 {
        monotonic_ms.saturating_add_signed(self.offset_ms)
    }

    /// Returns this state with its time set to `time_ms`.
    pub(super) fn at(self, time_ms: u64, monotonic_ms: u64) -> Self {
        Self { offset_ms: difference(time_ms, monotonic_ms), ..self }
    }

    /// Whether the offset from the system clock is too large to correct gradually.
    pub(super) fn is_apart(&self) -> bool {
        self.large_offset.is_some()
    }

    /// Samples both clocks. Returns the new state and the step that is due, if any. A step stays due until
    /// [`Discipline::step`] applies it.
    pub(super) fn sample(self, system_ms: u64, monotonic_ms: u64) -> (Self, Option<i64>) {
        let ahead_ms = difference(system_ms, self.time_ms(monotonic_ms));
        if ahead_ms.unsigned_abs() <= STEP_THRESHOLD_MS {
            return (Self { large_offset: None, ..self }.slew(ahead_ms, monotonic_ms), None);
        }
        let large_offset = match self.large_offset {
            Some(large_offset) if large_offset.by_ms.signum() == ahead_ms.signum() => {
                let smallest = large_offset.by_ms.unsigned_abs().min(ahead_ms.unsigned_abs()).cast_signed();
                LargeOffset { by_ms: smallest * ahead_ms.signum(), ..large_offset }
            }
            _ => LargeOffset { since_ms: monotonic_ms, by_ms: ahead_ms },
        };
        let has_lasted = monotonic_ms.saturating_sub(large_offset.since_ms) >= STEPOUT_MS;
        (
            Self { large_offset: Some(large_offset), slewed_ms: monotonic_ms, ..self },
            has_lasted.then_some(large_offset.by_ms),
        )
    }

    fn slew(self, ahead_ms: i64, monotonic_ms: u64) -> Self {
        if ahead_ms.unsigned_abs() <= TOLERANCE_MS {
            return Self { slewed_ms: monotonic_ms, ..self };
        }
        let most =
            (monotonic_ms.saturating_sub(self.slewed_ms) / SLEW_DIVISOR).min(STEP_THRESHOLD_MS).cast_signed();
        if most == 0 {
            // Leave `slewed_ms` unchanged so that short intervals between samples accumulate.
            return self;
        }
        Self {
            offset_ms: self.offset_ms.saturating_add(ahead_ms.clamp(-most, most)),
            slewed_ms: monotonic_ms,
            ..self
        }
    }

    /// Returns the state after group time has jumped by `by_ms`.
    pub(super) fn step(self, by_ms: i64) -> Self {
        Self { offset_ms: self.offset_ms.saturating_add(by_ms), large_offset: None, ..self }
    }
}

/// How far `a` is ahead of `b`.
pub(super) fn difference(a: u64, b: u64) -> i64 {
    let large_offset = i64::try_from(a.abs_diff(b)).unwrap_or(i64::MAX);
    if a < b { -large_offset } else { large_offset }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;
    const START: u64 = 1_795_000_000_000;

    /// Samples every 100 ms from `from` to `to`, applies due steps, and returns them with their times.
    fn run(state: &mut Discipline, (from, to): (u64, u64), system: impl Fn(u64) -> u64) -> Vec<(u64, i64)> {
        let mut steps = Vec::new();
        for monotonic in (from..to).step_by(100) {
            let before = state.time_ms(monotonic);
            let (next, step) = state.sample(system(monotonic), monotonic);
            assert!(next.time_ms(monotonic).abs_diff(before) <= 5, "what is slewed is never seen as a step");
            *state = step.map_or(next, |by| next.step(by));
            steps.extend(step.map(|by| (monotonic, by)));
        }
        steps
    }

    fn right(monotonic: u64) -> u64 {
        START + monotonic
    }

    fn off(by: i64) -> impl Fn(u64) -> u64 {
        move |monotonic| right(monotonic).saturating_add_signed(by)
    }

    #[test]
    fn a_clock_that_is_wrong_for_less_than_ten_seconds_is_not_followed() {
        for by in [DAY, -DAY, 501, -501] {
            let mut state = Discipline::starting(START, 0);
            assert_eq!(run(&mut state, (0, 9_900), off(by)), []);
            assert_eq!(run(&mut state, (9_900, 60_000), right), []);
            assert_eq!(run(&mut state, (60_000, 69_900), off(by)), [], "each while counts for itself");
            assert_eq!(state.time_ms(70_000), right(70_000));
        }
    }

    #[test]
    fn a_difference_that_lasts_ten_seconds_is_stepped_in_both_directions() {
        for by in [DAY, -DAY, 501, -501] {
            let mut state = Discipline::starting(START, 0);
            assert_eq!(run(&mut state, (0, 20_000), off(by)), [(10_000, by)]);
            assert_eq!(state.time_ms(20_000), off(by)(20_000));
            assert_eq!(run(&mut state, (20_000, 40_000), right), [(30_000, -by)]);
            assert_eq!(state.time_ms(40_000), right(40_000));
        }
    }

    #[test]
    fn a_varying_offset_is_stepped_by_its_minimum() {
        let mut state = Discipline::starting(START, 0);
        let system =
            |monotonic| if monotonic < 5_000 { off(2 * DAY)(monotonic) } else { off(DAY)(monotonic) };
        assert_eq!(run(&mut state, (0, 60_000), system), [(10_000, DAY)]);
        let mut state = Discipline::starting(START, 0);
        let system = |monotonic| if monotonic < 5_000 { off(DAY)(monotonic) } else { off(-DAY)(monotonic) };
        assert_eq!(run(&mut state, (0, 14_900), system), [], "another side is another difference");
    }

    #[test]
    fn a_small_difference_is_slewed_away_within_ten_seconds() {
        for by in [2, -2, 80, -80, 500, -500] {
            let mut state = Discipline::starting(START, 0);
            assert_eq!(run(&mut state, (0, 10_200), off(by)), []);
            assert!(state.time_ms(10_200).abs_diff(off(by)(10_200)) <= TOLERANCE_MS, "{by}: {state:?}");
        }
        let mut state = Discipline::starting(START, 0);
        for monotonic in 0..2_100 {
            state = state.sample(off(100)(monotonic), monotonic).0;
        }
        assert!(state.time_ms(2_100).abs_diff(off(100)(2_100)) <= TOLERANCE_MS, "looks every ms: {state:?}");
    }

    #[test]
    fn clocks_that_drift_apart_for_months_stay_together() {
        let mut state = Discipline::starting(START, 0);
        // Drift of 200 ppm, like a poor quartz oscillator, sampled once per minute.
        for monotonic in (0..90 * DAY.unsigned_abs()).step_by(60_000) {
            let system = right(monotonic) + monotonic / 5_000;
            assert!(state.time_ms(monotonic).abs_diff(system) <= 12, "{state:?}");
            let (next, step) = state.sample(system, monotonic);
            assert_eq!(step, None);
            state = next;
        }
    }

    #[test]
    fn a_new_state_resumes_from_the_saved_time() {
        let saved = right(0) + DAY.unsigned_abs();
        let mut state = Discipline::starting(saved, 50);
        assert_eq!(state.time_ms(50), saved);
        assert_eq!(run(&mut state, (50, 20_050), right).len(), 1);
        assert_eq!(state.time_ms(20_050), right(20_050));
    }
}
