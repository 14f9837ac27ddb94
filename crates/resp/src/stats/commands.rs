//! Per-command call counts for one thread.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use mnemon_platform::Histogram;

use crate::command::COMMANDS;

/// The counters of one command.
#[derive(Debug, Default)]
struct Row {
    calls: AtomicU64,
    failed: AtomicU64,
    rejected: AtomicU64,
    time_ns: AtomicU64,
    /// Nanoseconds, up to 69 s. With 16 buckets per power of two, a percentile is at most 6.25 % too high.
    durations: Histogram<4, 36>,
}

/// One thread's counters for all commands. Only that thread writes them, so a load and a store are enough.
#[derive(Debug)]
pub(crate) struct CommandCounters(Box<[Row]>);

/// Call statistics for one command.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CommandTotals {
    /// The command's name.
    pub name: &'static str,
    /// Calls that ran.
    pub calls: u64,
    /// Calls that ran and returned an error.
    pub failed: u64,
    /// Calls that were refused before they ran.
    pub rejected: u64,
    /// Total time in nanoseconds. For constant-cost commands it is estimated by sampling one call in 64.
    pub time_ns: u64,
}

impl Default for CommandCounters {
    fn default() -> Self {
        Self(COMMANDS.iter().map(|_| Row::default()).collect())
    }
}

fn add(counter: &AtomicU64, by: u64) {
    counter.store(counter.load(Relaxed).wrapping_add(by), Relaxed);
}

impl CommandCounters {
    /// Counts a call of the command at `place`; an unknown one is not counted.
    #[inline]
    pub(crate) fn count(&self, place: usize, error: bool, refused: bool) {
        let Some(row) = self.0.get(place) else { return };
        if !error {
            add(&row.calls, 1);
        } else if refused {
            add(&row.rejected, 1);
        } else {
            add(&row.calls, 1);
            add(&row.failed, 1);
        }
    }

    /// Records the duration of a call of the command at `place`, as a sample that represents `weight` calls.
    pub(crate) fn add_time(&self, place: usize, time_ns: u64, weight: u64) {
        if let Some(row) = self.0.get(place) {
            add(&row.time_ns, time_ns.saturating_mul(weight));
            row.durations.record(time_ns, weight);
        }
    }

    /// Resets all counters. Concurrent updates may survive.
    pub(crate) fn reset(&self) {
        for row in &self.0 {
            [&row.calls, &row.failed, &row.rejected, &row.time_ns].iter().for_each(|it| it.store(0, Relaxed));
            row.durations.reset();
        }
    }

    /// The 50th, 99th and 99.9th percentile over several threads, of commands that were timed.
    pub(crate) fn percentiles_ns<'a>(
        sets: impl Iterator<Item = &'a Self> + Clone,
    ) -> Vec<(&'static str, [u64; 3])> {
        let timed = COMMANDS.iter().enumerate().filter_map(|(place, command)| {
            let durations = sets.clone().filter_map(|set| Some(&set.0.get(place)?.durations));
            Some((command.name, Histogram::quantiles(durations, [0.5, 0.99, 0.999])?))
        });
        timed.collect()
    }

    /// Sums the counters of several threads, omitting commands that were never called.
    pub(crate) fn sum<'a>(sets: impl Iterator<Item = &'a Self> + Clone) -> Vec<CommandTotals> {
        let totals = COMMANDS.iter().enumerate().map(|(place, command)| {
            let mut total = CommandTotals { name: command.name, ..CommandTotals::default() };
            for row in sets.clone().filter_map(|set| set.0.get(place)) {
                total.calls += row.calls.load(Relaxed);
                total.failed += row.failed.load(Relaxed);
                total.rejected += row.rejected.load(Relaxed);
                total.time_ns = total.time_ns.saturating_add(row.time_ns.load(Relaxed));
            }
            total
        });
        totals.filter(|total| total.calls + total.rejected > 0).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejected_calls_are_counted_separately() {
        let (one, other) = (CommandCounters::default(), CommandCounters::default());
        one.count(0, false, false);
        other.count(0, true, false);
        other.count(0, true, true);
        other.add_time(0, 7, 1);
        other.count(usize::MAX, false, false);
        let name = COMMANDS[0].name;
        let expected = CommandTotals { name, calls: 2, failed: 1, rejected: 1, time_ns: 7 };
        assert_eq!(CommandCounters::sum([&one, &other].into_iter()), [expected]);
        other.reset();
        assert_eq!(CommandCounters::sum([&other].into_iter()), []);
    }
}
