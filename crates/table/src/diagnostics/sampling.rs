//! Chooses the operations whose keys are counted.
//!
//! A sample takes a lock, so a busy thread samples less often, and gives each sample a greater weight.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

const MIN_INTERVAL: u32 = 8;
const MAX_INTERVAL: u32 = 2_048;
/// A thread that takes samples faster than this doubles its interval.
const BUSY_WITHIN: Duration = Duration::from_millis(1);

thread_local! {
    static LEFT: Cell<u32> = const { Cell::new(MIN_INTERVAL) };
    static LAST: Cell<(u32, u32, Option<Instant>)> = const { Cell::new((MIN_INTERVAL, 1, None)) };
}

/// Counts an operation. If it is to be sampled, returns the number of operations that it represents.
#[inline]
pub fn sample() -> Option<u64> {
    let left = LEFT.get() - 1;
    LEFT.set(left);
    (left == 0).then(begin_interval)
}

#[cold]
fn begin_interval() -> u64 {
    let ((interval, random, at), now) = (LAST.get(), Instant::now());
    let is_busy = at.is_some_and(|at| now - at < BUSY_WITHIN);
    let next = if is_busy { interval * 2 } else { interval / 2 }.clamp(MIN_INTERVAL, MAX_INTERVAL);
    // A fixed interval could always meet the same step of a loop.
    let random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
    LEFT.set(next / 2 + (random >> 16) % (next + 1));
    LAST.set((next, random, Some(now)));
    interval.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_weights_of_few_samples_add_up_to_the_operations() {
        let weights = Vec::from_iter((0..1_000_000).filter_map(|_| sample()));
        assert!(weights.len() < 1_000 && weights.iter().sum::<u64>().abs_diff(1_000_000) < 50_000);
    }
}
