//! Throttling of password guessing.
//!
//! Failed attempts are counted per user and client address. After several failures, further attempts by that
//! pair are rejected unchecked for a while. An attacker therefore cannot lock out a user at another address.
//! No request sleeps in the server, and memory is bounded.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of failures after which throttling starts.
const UNTHROTTLED_FAILURES: u32 = 5;
/// The first wait; each further wrong password doubles it.
const WAIT: Duration = Duration::from_secs(1);
/// The longest wait. It is short because an address may be shared: behind a proxy, all clients have the
/// proxy's address.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(4);
/// The failure count resets after this long without a failure.
const RESET_AFTER: Duration = Duration::from_secs(15 * 60);
/// The maximum number of tracked pairs of user and address. Beyond it, the pair whose last failure is oldest
/// is evicted.
const PAIRS_MAX: usize = 10_000;

#[derive(Clone, Copy)]
struct Failures {
    count: u32,
    last: Instant,
}

impl Failures {
    fn wait(self) -> Duration {
        match self.count.checked_sub(UNTHROTTLED_FAILURES) {
            None => Duration::ZERO,
            Some(further) => WAIT.saturating_mul(1 << further.min(16)).min(WAIT_MAX),
        }
    }
}

/// The recent failed attempts.
#[derive(Default)]
pub(crate) struct Throttle {
    /// Keyed by a hash of user and address, because user names may be long.
    failures: Mutex<HashMap<u64, Failures>>,
    hasher: RandomState,
}

impl Throttle {
    /// Returns whether the password is right, or `None` if the attempt was throttled without checking it.
    pub(crate) fn check(&self, user: &str, from: IpAddr, is_right: impl FnOnce() -> bool) -> Option<bool> {
        let pair = self.hasher.hash_one((user, network(from)));
        let now = Instant::now();
        let is_waiting = |failures: &Failures| now < failures.last + failures.wait();
        if self.failures.lock().get(&pair).is_some_and(is_waiting) {
            return None;
        }
        // Check without the lock, because a long password takes time. Nothing is awaited here, so the number
        // of concurrent checks is bounded by the number of threads.
        let is_right = is_right();
        if !is_right {
            self.record_failure(pair, now);
        }
        Some(is_right)
    }

    fn record_failure(&self, pair: u64, now: Instant) {
        let mut all = self.failures.lock();
        if all.len() >= PAIRS_MAX && !all.contains_key(&pair) {
            all.retain(|_, failures| now < failures.last + RESET_AFTER);
            if all.len() >= PAIRS_MAX
                && let Some(oldest) =
                    all.iter().min_by_key(|(_, failures)| failures.last).map(|(pair, _)| *pair)
            {
                all.remove(&oldest);
            }
        }
        let failures = all.entry(pair).or_insert(Failures { count: 0, last: now });
        if now >= failures.last + RESET_AFTER {
            failures.count = 0;
        }
        *failures = Failures { count: failures.count.saturating_add(1), last: now };
    }
}

/// The throttling key of an address. For IPv6 it is the /64 prefix, because one client can control all of it.
fn network(address: IpAddr) -> u128 {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits() >> 64 << 64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_guessing_client_is_throttled() {
        let throttle = Throttle::default();
        for _ in 0..UNTHROTTLED_FAILURES {
            assert_eq!(throttle.check("ada", address(1), || false), Some(false));
        }
        assert_eq!(throttle.check("ada", address(1), || panic!("it is not looked at")), None);
        assert_eq!(throttle.check("ada", address(2), || true), Some(true), "from elsewhere");
        assert_eq!(throttle.check("bob", address(1), || true), Some(true), "another user");
        tokio::time::advance(WAIT).await;
        assert_eq!(throttle.check("ada", address(1), || true), Some(true));
        for _ in 0..20 {
            assert_eq!(throttle.check("ada", address(1), || false), Some(false));
            assert_eq!(throttle.check("ada", address(1), || true), None);
            tokio::time::advance(WAIT_MAX).await;
        }
        tokio::time::advance(RESET_AFTER).await;
        for _ in 0..UNTHROTTLED_FAILURES {
            assert_eq!(throttle.check("ada", address(1), || false), Some(false), "all is forgotten");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn tracked_failures_are_bounded_and_the_latest_are_retained() {
        let throttle = Throttle::default();
        for number in 0..PAIRS_MAX + 10 {
            throttle.check(&number.to_string(), address(1), || false);
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        for _ in 0..UNTHROTTLED_FAILURES {
            throttle.check("ada", address(1), || false);
        }
        assert_eq!(throttle.failures.lock().len(), PAIRS_MAX);
        assert_eq!(throttle.check("ada", address(1), || true), None);
    }

    #[test]
    fn addresses_in_one_ipv6_prefix_count_as_one_client() {
        let one = |text: &str| network(text.parse().unwrap());
        assert_eq!(one("2001:db8::1"), one("2001:db8::ffff:2"));
        assert_ne!(one("2001:db8::1"), one("2001:db8:0:1::1"));
        assert_eq!(one("::ffff:10.0.0.1"), one("10.0.0.1"));
        assert_ne!(one("10.0.0.1"), one("10.0.0.2"));
    }
}
