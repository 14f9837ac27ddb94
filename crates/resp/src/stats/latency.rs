//! Command latency histograms with fixed buckets, one per command family.
//!
//! A sampled command is weighted by the number of commands it represents. Invariants: recording takes no lock,
//! and a command that is not timed costs nothing here.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use mnemon_platform::Histogram;

use crate::command::Family;

/// Upper bound of the first bucket in nanoseconds. Each further bound is twice the previous one.
const FIRST_NS: u64 = 250;
/// Number of buckets. The last one ends at 2.1 s.
const BUCKETS: u8 = 24;

/// A histogram for each family of commands.
#[derive(Debug, Default)]
pub(crate) struct Latencies([Durations; Family::ALL.len()]);

#[derive(Debug, Default)]
struct Durations {
    /// Multiples of [`FIRST_NS`]. The last count is that of the durations beyond all buckets.
    steps: Histogram<0, BUCKETS>,
    sum_ns: AtomicU64,
}

/// The durations of one family's commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FamilyLatency {
    /// The family's name, as in `COMMAND DOCS`.
    pub family: &'static str,
    /// Each bucket's upper bound in nanoseconds, and its non-cumulative count.
    pub buckets: Vec<(u64, u64)>,
    /// Commands that took longer than any bucket.
    pub longer: u64,
    /// The sum of all durations in nanoseconds.
    pub sum_ns: u64,
}

impl Latencies {
    /// Records a duration that represents `weight` commands. Each set has a single writer.
    pub(crate) fn record(&self, family: Family, took_ns: u64, weight: u64) {
        let Some(Durations { steps, sum_ns }) = self.0.get(family as usize) else { return };
        // A bucket includes its upper bound.
        steps.record(took_ns.saturating_sub(1) / FIRST_NS, weight);
        sum_ns.store(sum_ns.load(Relaxed).wrapping_add(took_ns.saturating_mul(weight)), Relaxed);
    }

    /// Sums the histograms of several threads.
    pub(crate) fn sum<'a>(sets: impl Iterator<Item = &'a Self> + Clone) -> Vec<FamilyLatency> {
        let families = Family::ALL.iter().map(|family| {
            let of_all = sets.clone().filter_map(|set| set.0.get(*family as usize));
            let mut counts = Histogram::counts(of_all.clone().map(|durations| &durations.steps));
            FamilyLatency {
                family: family.name(),
                longer: counts.pop().unwrap_or(0),
                buckets: (0..BUCKETS).map(|place| FIRST_NS << place).zip(counts).collect(),
                sum_ns: of_all.map(|durations| durations.sum_ns.load(Relaxed)).sum(),
            }
        });
        families.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_in_the_first_bucket_that_reaches_it() {
        let bound_of = |took_ns| {
            let set = Latencies::default();
            set.record(Family::String, took_ns, 1);
            let mut buckets = Latencies::sum([&set].into_iter()).into_iter().flat_map(|sum| sum.buckets);
            buckets.find(|(_, count)| *count > 0).map(|(bound_ns, _)| bound_ns)
        };
        let last = FIRST_NS << (BUCKETS - 1);
        for (took_ns, bound_ns) in [(0, 250), (250, 250), (251, 500), (500, 500), (501, 1_000), (last, last)]
        {
            assert_eq!(bound_of(took_ns), Some(bound_ns), "{took_ns} ns");
        }
        assert_eq!([last + 1, u64::MAX].map(bound_of), [None, None]);
    }

    #[test]
    fn every_family_has_a_histogram() {
        for (place, family) in Family::ALL.into_iter().enumerate() {
            assert_eq!(family as usize, place);
        }
        for command in crate::command::COMMANDS {
            assert!(Family::ALL.contains(&command.family), "{}", command.name);
        }
    }

    #[test]
    fn sets_are_summed_by_family() {
        let (one, two) = (Latencies::default(), Latencies::default());
        one.record(Family::String, 300, 1);
        two.record(Family::String, 300, 64);
        two.record(Family::Hash, 10_000_000_000, 1);
        let sums = Latencies::sum([&one, &two].into_iter());
        let of = |name: &str| sums.iter().find(|sum| sum.family == name).unwrap();
        assert_eq!(
            (of("string").buckets[1], of("string").sum_ns, of("string").longer),
            ((500, 65), 19_500, 0)
        );
        assert_eq!((of("hash").longer, of("hash").sum_ns), (1, 10_000_000_000));
        assert_eq!(sums.len(), Family::ALL.len());
    }
}
