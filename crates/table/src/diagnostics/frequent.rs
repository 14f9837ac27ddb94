//! Counts the most frequent items of the last minute in bounded memory.
//!
//! When a window is full, the less frequent half of its items is dropped. A count is therefore a lower bound.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const WINDOW: Duration = Duration::from_secs(30);
const CAPACITY: usize = 512;

#[derive(Clone, Copy, Debug, Default)]
struct Count {
    samples: u64,
    weight: u64,
}

#[derive(Debug)]
struct Windows<T> {
    began: Instant,
    current: HashMap<T, Count>,
    previous: HashMap<T, Count>,
}

#[derive(Debug)]
pub(super) struct Frequent<T>(Mutex<Windows<T>>);

impl<T> Default for Frequent<T> {
    fn default() -> Self {
        Self(Mutex::new(Windows { began: Instant::now(), current: HashMap::new(), previous: HashMap::new() }))
    }
}

impl<T> Windows<T> {
    fn rotate(&mut self) {
        let age = self.began.elapsed();
        if age >= 2 * WINDOW {
            (self.began, self.previous, self.current) = (self.began + age, HashMap::new(), HashMap::new());
        } else if age >= WINDOW {
            (self.began, self.previous) = (self.began + WINDOW, std::mem::take(&mut self.current));
        }
    }
}

impl<T: Clone + Eq + Hash> Frequent<T> {
    pub(super) fn add(&self, item: T, weight: u64) {
        let mut windows = self.0.lock();
        windows.rotate();
        let counts = &mut windows.current;
        if counts.len() == CAPACITY {
            let mut samples: Vec<u64> = counts.values().map(|count| count.samples).collect();
            let median = *samples.select_nth_unstable(CAPACITY / 2).1;
            counts.retain(|_, count| count.samples > median);
        }
        debug_assert!(counts.len() < CAPACITY, "the number of items is limited");
        let count = counts.entry(item).or_default();
        *count = Count { samples: count.samples + 1, weight: count.weight + weight };
    }

    /// The `limit` heaviest items of the last 30 to 60 seconds, among those that were added at least `min_samples` times.
    pub(super) fn top(&self, limit: usize, min_samples: u64) -> Vec<(T, u64)> {
        let mut windows = self.0.lock();
        windows.rotate();
        let mut sums = HashMap::<&T, Count>::new();
        for (item, count) in windows.previous.iter().chain(&windows.current) {
            let sum = sums.entry(item).or_default();
            *sum = Count { samples: sum.samples + count.samples, weight: sum.weight + count.weight };
        }
        let mut top: Vec<_> = sums.into_iter().filter(|(_, sum)| sum.samples >= min_samples).collect();
        top.sort_unstable_by_key(|(_, sum)| std::cmp::Reverse(sum.weight));
        top.into_iter().take(limit).map(|(item, sum)| (item.clone(), sum.weight)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_item_with_one_percent_of_the_samples_is_found_and_later_forgotten() {
        let frequent = Frequent::default();
        (0..50_000).for_each(|item| frequent.add(if item % 100 == 0 { 0 } else { item }, 2));
        assert!(frequent.0.lock().current.len() <= CAPACITY);
        tokio::time::advance(WINDOW).await;
        assert_eq!(frequent.top(5, 2), [(0, 1_000)]);
        tokio::time::advance(WINDOW).await;
        assert_eq!(frequent.top(5, 1), []);
    }
}
