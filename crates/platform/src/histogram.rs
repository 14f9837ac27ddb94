//! A histogram that threads update without a lock.

use std::sync::OnceLock;

use histogram::{AtomicHistogram, Config};

/// Counts values in logarithmic buckets: each power of two is divided into 2^`PRECISION` of them.
///
/// Values of more than `BITS` bits count in the last bucket. The first value allocates the buckets.
#[derive(Debug, Default)]
pub struct Histogram<const PRECISION: u8, const BITS: u8>(OnceLock<AtomicHistogram>);

impl<const PRECISION: u8, const BITS: u8> Histogram<PRECISION, BITS> {
    const CONFIG: Config = match Config::new(PRECISION, BITS) {
        Ok(config) => config,
        Err(_) => panic!("BITS must be greater than PRECISION"),
    };

    /// Counts a value `weight` times.
    #[inline]
    pub fn record(&self, value: u64, weight: u64) {
        let buckets = self.0.get_or_init(|| AtomicHistogram::with_config(&Self::CONFIG));
        buckets.add(value.min((1 << BITS) - 1), weight).expect("the value is in range");
    }

    /// Removes all values.
    pub fn reset(&self) {
        drop(self.0.get().map(AtomicHistogram::drain));
    }

    /// The count of each bucket, summed over the histograms. With a `PRECISION` of 0, bucket `n` has the values of
    /// `n` bits.
    pub fn counts<'a>(all: impl IntoIterator<Item = &'a Self>) -> Vec<u64> {
        Self::sum(all).map_or_else(|| vec![0; Self::CONFIG.total_buckets()], |sum| sum.as_slice().to_vec())
    }

    /// The quantiles of the values in all the histograms, each rounded up to the end of its bucket. Returns `None` if
    /// there are no values, or if a share is not between 0 and 1.
    pub fn quantiles<'a, const N: usize>(
        all: impl IntoIterator<Item = &'a Self>,
        shares: [f64; N],
    ) -> Option<[u64; N]> {
        let sum = Self::sum(all)?;
        let ends = shares.iter().map(|share| Some(sum.quantile_bucket(*share).ok()??.end()));
        ends.collect::<Option<Vec<_>>>()?.try_into().ok()
    }

    fn sum<'a>(all: impl IntoIterator<Item = &'a Self>) -> Option<histogram::Histogram> {
        let used = all.into_iter().filter_map(|histogram| Some(histogram.0.get()?.load()));
        used.reduce(|sum, next| sum.wrapping_add(&next).expect("both have the same buckets"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_precision_a_bucket_has_the_values_of_one_bit_length() {
        let histogram = Histogram::<0, 4>::default();
        assert_eq!(Histogram::counts([&histogram]), [0; 5]);
        for value in [0, 1, 2, 3, 4, 8, u64::MAX] {
            histogram.record(value, 1);
        }
        assert_eq!(Histogram::counts([&histogram]), [1, 1, 2, 1, 2]);
    }

    #[test]
    fn quantiles_count_weights_over_all_histograms() {
        let all = [(); 3].map(|()| Histogram::<4, 36>::default());
        all[0].record(1_000, 989);
        all[1].record(2_000, 9);
        all[1].record(u64::MAX, 2);
        assert_eq!(Histogram::quantiles(&all, [0.5, 0.99, 0.999]), Some([1_023, 2_047, (1 << 36) - 1]));
        all.iter().for_each(Histogram::reset);
        assert_eq!(Histogram::quantiles(&all, [0.5]), None);
    }
}
