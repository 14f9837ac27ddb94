//! The durations of one command on one thread, in buckets fine enough for percentiles.
//!
//! Each power of two has 16 buckets, so a percentile is at most 6.25 % too high. A command that was never timed has no buckets.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Number of bits after the leading one that select the bucket.
const PRECISION: u32 = 4;
/// Longer durations are clamped to this value, 69 s.
const MAX_NS: u64 = (1 << 36) - 1;
const BUCKETS: usize = bucket(MAX_NS) + 1;

const fn bucket(ns: u64) -> usize {
    let exponent = (ns | 1 << PRECISION).ilog2() - PRECISION;
    (exponent << PRECISION) as usize + (ns >> exponent) as usize
}

/// The longest duration in a bucket.
fn upper_bound_ns(bucket: usize) -> u64 {
    let exponent = (bucket >> PRECISION).saturating_sub(1);
    (((bucket - (exponent << PRECISION)) as u64 + 1) << exponent) - 1
}

/// A histogram with a single writer.
#[derive(Debug, Default)]
pub(super) struct Durations(OnceLock<Box<[AtomicU64]>>);

impl Durations {
    /// Records a sample that represents `weight` calls.
    pub(super) fn record(&self, took_ns: u64, weight: u64) {
        let buckets = self.0.get_or_init(|| (0..BUCKETS).map(|_| AtomicU64::new(0)).collect());
        if let Some(count) = buckets.get(bucket(took_ns.min(MAX_NS))) {
            count.store(count.load(Relaxed).wrapping_add(weight), Relaxed);
        }
    }

    pub(super) fn reset(&self) {
        self.0.get().into_iter().flatten().for_each(|count| count.store(0, Relaxed));
    }

    /// The 50th, 99th and 99.9th percentile over several threads; `None` if nothing was recorded.
    pub(super) fn percentiles_ns<'a>(threads: impl Iterator<Item = &'a Self>) -> Option<[u64; 3]> {
        let threads: Vec<_> = threads.filter_map(|durations| durations.0.get()).collect();
        let mut total = 0;
        let up_to = |bucket: usize| {
            total += threads.iter().filter_map(|all| Some(all.get(bucket)?.load(Relaxed))).sum::<u64>();
            total
        };
        let cumulative: Vec<u64> = (0..threads.first()?.len()).map(up_to).collect();
        let percentile = |per_mille: u64| {
            let rank = total.saturating_mul(per_mille).div_ceil(1_000);
            upper_bound_ns(cumulative.partition_point(|count| *count < rank))
        };
        (total > 0).then(|| [500, 990, 999].map(percentile))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_ends_within_a_sixteenth_of_its_durations() {
        for ns in (0..5_000).chain([1 << 30, MAX_NS]) {
            assert!((ns..=ns + ns / 16).contains(&upper_bound_ns(bucket(ns))), "{ns} ns");
        }
    }

    #[test]
    fn percentiles_count_weights_over_all_threads() {
        let threads = [Durations::default(), Durations::default()];
        threads[0].record(1_000, 989);
        threads[1].record(2_000, 9);
        threads[1].record(u64::MAX, 2);
        assert_eq!(Durations::percentiles_ns(threads.iter()), Some([1_023, 2_047, MAX_NS]));
        threads.iter().for_each(Durations::reset);
        assert_eq!(Durations::percentiles_ns(threads.iter()), None);
    }
}
