//! A seeded sequence of keys with a Zipf distribution, interrupted by scans.

use crate::embedded::load::KeyGenerator;

const EXPONENT: f64 = 0.99;
const SEED: u64 = 1;
const PHASES_PER_ROUND: u32 = 4;
/// The number of values that one draw from [`KeyGenerator`] can take.
const DRAW_RANGE: i64 = 1 << 24;

/// Zipf reads followed by one scan.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Phase {
    /// As many reads as the cache holds keys.
    pub(super) zipf: Vec<u64>,
    /// A quarter as many keys, which are never read again.
    pub(super) scan: Vec<u64>,
}

/// An endless trace that depends only on the capacity of the cache.
pub(super) struct Trace {
    capacity: u64,
    /// The cumulative weight of each key, from the most popular to the least.
    cumulative: Vec<f64>,
    total: f64,
    generator: KeyGenerator,
    next_scan_key: u64,
}

impl Trace {
    /// A trace whose Zipf distribution has ten times `capacity` keys.
    pub(super) fn new(capacity: u64) -> Self {
        let keys = 10 * capacity;
        let (mut cumulative, mut total) = (Vec::new(), 0.0_f64);
        for rank in 1..=keys {
            total += (rank as f64).powf(-EXPONENT);
            cumulative.push(total);
        }
        Self { capacity, cumulative, total, generator: KeyGenerator::new(SEED), next_scan_key: keys }
    }

    /// The number of keys in the Zipf distribution.
    pub(super) fn keys(&self) -> usize {
        self.cumulative.len()
    }

    /// Generates the keys of the next run in advance, so that drawing them is not timed.
    pub(super) fn round(&mut self) -> Vec<Phase> {
        (0..PHASES_PER_ROUND).map(|_| self.phase()).collect()
    }

    fn phase(&mut self) -> Phase {
        let scan = self.next_scan_key..self.next_scan_key + self.capacity / 4;
        self.next_scan_key = scan.end;
        Phase { zipf: (0..self.capacity).map(|_| self.draw()).collect(), scan: scan.collect() }
    }

    fn draw(&mut self) -> u64 {
        // One draw is too coarse for the rarest keys.
        let bits = self.generator.next(DRAW_RANGE) * DRAW_RANGE + self.generator.next(DRAW_RANGE);
        let target = self.total * bits as f64 / DRAW_RANGE.pow(2) as f64;
        self.cumulative.partition_point(|weight| *weight < target) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_server_gets_the_same_trace() {
        let (mut first, mut second) = (Trace::new(100), Trace::new(100));
        assert_eq!(first.round(), second.round());
    }

    #[test]
    fn scanned_keys_are_a_fifth_of_the_reads_and_never_repeat() {
        let round = Trace::new(100).round();
        assert_eq!(round.iter().flat_map(|phase| &phase.zipf).filter(|key| **key < 1000).count(), 400);
        assert!(round.into_iter().flat_map(|phase| phase.scan).eq(1000..1100_u64));
    }

    #[test]
    fn a_tenth_of_the_keys_gets_three_quarters_of_the_reads() {
        let mut trace = Trace::new(1000);
        let popular = (0..100_000).filter(|_| trace.draw() < 1000).count();
        assert!((75_000..76_200).contains(&popular), "{popular}");
    }
}
