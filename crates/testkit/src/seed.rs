//! Reproducible random choices: a failing test prints its seed, and `MNEMON_SEED` sets it.

use std::hash::{BuildHasher, RandomState};

/// The seed of a randomised test. If the test fails, it prints the command that replays it.
#[derive(Debug)]
pub struct Seed {
    value: u64,
    test: &'static str,
}

impl Seed {
    /// Uses the seed in the environment variable `MNEMON_SEED`, or generates one. `test` is the name to
    /// print.
    ///
    /// # Panics
    /// Panics if `MNEMON_SEED` is not a number.
    #[must_use]
    pub fn of(test: &'static str) -> Self {
        let value = match std::env::var("MNEMON_SEED") {
            Ok(text) => text.parse().expect("MNEMON_SEED must be an unsigned 64-bit integer"),
            Err(_) => RandomState::new().hash_one(test),
        };
        Self { value, test }
    }

    /// Returns an independent random stream for one of the test's threads or tasks.
    #[must_use]
    pub fn random(&self, stream: u64) -> Random {
        // Hash both numbers. States that differ by a small multiple of the generator's increment would give
        // the same sequence, only shifted.
        Random(Random(Random(self.value).next() ^ stream).next())
    }
}

impl Drop for Seed {
    #[allow(clippy::print_stderr, reason = "a failing test's message to its reader")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("replay with MNEMON_SEED={} cargo test {}", self.value, self.test);
        }
    }
}

/// A stream of random choices (splitmix64).
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a stream with this initial state, for example to fork another stream.
    #[must_use]
    pub fn from_state(state: u64) -> Self {
        Self(state)
    }

    /// 64 random bits.
    #[allow(clippy::should_implement_trait, reason = "it has no end, so an Option would mislead")]
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// A number less than `limit`.
    ///
    /// # Panics
    /// When `limit` is 0.
    pub fn below(&mut self, limit: u64) -> u64 {
        assert!(limit > 0, "the limit must be greater than 0");
        self.next() % limit
    }

    /// A number in the range.
    pub fn within(&mut self, range: std::ops::RangeInclusive<u64>) -> u64 {
        range.start() + self.below(range.end() - range.start() + 1)
    }

    /// An index into a slice of length `len`, which must not be 0.
    pub fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).expect("it is less than a `usize`")
    }

    /// One of `choices`, which must not be empty.
    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())].clone()
    }

    /// Returns `true` with a probability of `percent` percent.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }
}

/// The number of proptest cases: `PROPTEST_CASES` if it is set, otherwise `default`.
#[must_use]
pub fn cases(default: u32) -> u32 {
    std::env::var("PROPTEST_CASES").ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_streams_of_a_small_seed_do_not_overlap() {
        let seed = Seed { value: 1, test: "overlap" };
        let draws = (0..10).flat_map(|stream| {
            let mut random = seed.random(stream);
            (0..100).map(move |_| random.next())
        });
        assert_eq!(draws.collect::<std::collections::BTreeSet<_>>().len(), 1_000);
    }

    #[test]
    fn streams_of_one_seed_repeat_and_differ() {
        let seed = Seed { value: 7, test: "streams" };
        let take = |stream| {
            let mut random = seed.random(stream);
            (0..8).map(|_| random.below(1_000)).collect::<Vec<_>>()
        };
        assert_eq!(take(0), take(0));
        assert_ne!(take(0), take(1));
    }
}
