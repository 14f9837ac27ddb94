//! Duration histograms and their quantiles.

use crate::monitored_node::{Bucket, Latency};

/// Durations counted since the start, in ascending buckets.
#[derive(Clone, Debug, Default)]
pub(super) struct Histogram {
    buckets: Vec<Bucket>,
    /// The number of durations above the highest bucket.
    longer: u64,
}

impl Histogram {
    /// Merges the histograms of all command families.
    pub(super) fn merge_families(latencies: &[Latency]) -> Self {
        let mut all = Self::default();
        for latency in latencies {
            all.longer += latency.longer;
            for bucket in &latency.buckets {
                let is_same = |known: &&mut Bucket| known.up_to_seconds == bucket.up_to_seconds;
                match all.buckets.iter_mut().find(is_same) {
                    Some(known) => known.count += bucket.count,
                    None => all.buckets.push(*bucket),
                }
            }
        }
        all.buckets.sort_by(|a, b| a.up_to_seconds.total_cmp(&b.up_to_seconds));
        all
    }

    /// Creates a histogram of `all` durations. Those not counted in `buckets` are taken to exceed the highest
    /// bucket.
    pub(super) fn new(buckets: Vec<Bucket>, all: u64) -> Self {
        let counted: u64 = buckets.iter().map(|bucket| bucket.count).sum();
        Self { buckets, longer: all.saturating_sub(counted) }
    }

    /// The total number of durations.
    pub(super) fn count(&self) -> u64 {
        self.buckets.iter().map(|bucket| bucket.count).sum::<u64>() + self.longer
    }

    /// The `share` quantile, in seconds, of the durations recorded since `before`, interpolated linearly
    /// within its bucket. Returns `None` if there are none. A quantile above all buckets is reported as the
    /// highest bound.
    pub(super) fn quantile_since(&self, before: &Self, share: f64) -> Option<f64> {
        let count_before = |bucket: &Bucket| {
            let known = before.buckets.iter().find(|known| known.up_to_seconds == bucket.up_to_seconds);
            known.map_or(0, |known| known.count)
        };
        let new: Vec<(f64, f64)> = self
            .buckets
            .iter()
            .map(|bucket| (bucket.up_to_seconds, bucket.count.saturating_sub(count_before(bucket)) as f64))
            .collect();
        let longer = self.longer.saturating_sub(before.longer) as f64;
        let all = new.iter().map(|(_, count)| count).sum::<f64>() + longer;
        if all == 0.0 {
            return None;
        }
        let (mut left, mut from) = (all * share, 0.0);
        for (up_to, count) in new {
            if count > 0.0 && left <= count {
                return Some(from + (up_to - from) * left / count);
            }
            left -= count;
            from = up_to;
        }
        Some(from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket(up_to_seconds: f64, count: u64) -> Bucket {
        Bucket { up_to_seconds, count }
    }

    #[test]
    fn a_percentile_covers_only_new_durations() {
        let before = Histogram::new(vec![bucket(1.0, 1_000), bucket(2.0, 0), bucket(4.0, 0)], 1_000);
        let now = Histogram::new(vec![bucket(1.0, 1_000), bucket(2.0, 50), bucket(4.0, 40)], 1_100);
        assert_eq!(now.quantile_since(&before, 0.5), Some(2.0));
        assert_eq!(now.quantile_since(&before, 0.25), Some(1.5));
        assert_eq!(now.quantile_since(&before, 0.7), Some(3.0));
        assert_eq!(now.quantile_since(&before, 0.99), Some(4.0), "longer than any class");
        assert_eq!(now.quantile_since(&now, 0.5), None, "nothing came");
    }

    #[test]
    fn families_are_counted_together() {
        let family = |buckets, longer| Latency { buckets, longer, ..Latency::default() };
        let all = [family(vec![bucket(1.0, 3), bucket(2.0, 1)], 1), family(vec![bucket(1.0, 5)], 0)];
        let all = Histogram::merge_families(&all);
        assert_eq!((all.buckets, all.longer), (vec![bucket(1.0, 8), bucket(2.0, 1)], 1));
    }
}
