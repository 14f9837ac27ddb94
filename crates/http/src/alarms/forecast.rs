//! Forecasts when a resource will run out.
//!
//! A forecast needs growth in each third of a window, and uses the slowest of the three rates. A single step, such as a
//! backup file, therefore gives none.

use std::collections::VecDeque;

/// The lengths of the windows in measurements, which are ten seconds apart: 1, 5 and 30 minutes.
const WINDOWS: [usize; 3] = [6, 30, 180];
/// A window says little about a time more than this many times its length away.
const REACH: f64 = 30.0;
/// Below this share of the total, growth is usually an initial load.
const USED_MIN: f64 = 0.25;

/// The recent measurements of a resource: a time in milliseconds, and the amount that was free.
#[derive(Default)]
pub(super) struct Trend(VecDeque<(u64, f64)>);

impl Trend {
    /// Adds a measurement, and returns the minutes until `used` reaches `total` if it is growing steadily.
    pub(super) fn minutes_left(&mut self, clock_ms: u64, (used, total): (f64, f64)) -> Option<f64> {
        let free = (total - used).max(0.0);
        self.0.truncate(WINDOWS[2]);
        self.0.push_front((clock_ms, free));
        let forecast = |window: usize| {
            let span_ms = clock_ms - self.0.get(window)?.0;
            let rate = |third: usize| {
                let (end, start) = (self.0[third * window / 3], self.0[(third + 1) * window / 3]);
                (start.1 - end.1) / (end.0 - start.0) as f64
            };
            let left_ms = free / (0..3).map(rate).reduce(f64::min).filter(|rate| *rate > 0.0)?;
            (left_ms <= REACH * span_ms as f64).then_some(left_ms / 60_000.0)
        };
        WINDOWS.into_iter().filter_map(forecast).reduce(f64::min).filter(|_| used >= USED_MIN * total)
    }
}

/// A forecast in words.
pub(super) fn describe(minutes: f64) -> String {
    match minutes {
        ..1.5 => "about a minute".to_owned(),
        ..120.0 => format!("about {minutes:.0} minutes"),
        _ => format!("about {:.0} hours", minutes / 60.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The forecasts for a resource of 1,000 units.
    fn forecasts(steps: u64, used: impl Fn(f64) -> f64) -> Vec<Option<u64>> {
        let mut trend = Trend::default();
        let forecast = |step| trend.minutes_left(step * 10_000, (used(step as f64), 1_000.0));
        (0..=steps).map(forecast).map(|minutes| Some(minutes?.round() as u64)).collect()
    }

    #[test]
    fn fast_growth_is_found_in_a_minute_and_slow_growth_in_half_an_hour() {
        assert_eq!(forecasts(6, |step| 340.0 + 10.0 * step)[5..], [None, Some(10)]);
        assert_eq!(forecasts(180, |step| 310.0 + 0.5 * step)[179..], [None, Some(200)]);
    }

    #[test]
    fn a_step_or_a_small_sawtooth_gives_no_forecast() {
        assert_eq!(forecasts(400, |step| if step < 200.0 { 300.0 } else { 900.0 }), [None; 401]);
        assert_eq!(forecasts(400, |step| 500.0 + step % 12.0), [None; 401]);
    }
}
