//! A log of recent invalidations. A response that was requested before an invalidation must not be stored, or
//! returned to callers that arrive after it.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

/// The maximum number of URLs and tags in the log. On overflow, all responses in flight count as invalidated.
const NAMES_MAX: usize = 10_000;

/// Invalidations, numbered in sequence.
#[derive(Default)]
pub(crate) struct InvalidationLog(Mutex<Log>);

#[derive(Default)]
struct Log {
    count: u64,
    /// The sequence number of the last invalidation of the whole cache.
    all: u64,
    /// The sequence number of the last invalidation of each URL or tag.
    names: HashMap<String, u64>,
}

impl InvalidationLog {
    /// The number of invalidations so far.
    pub(crate) fn count(&self) -> u64 {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).count
    }

    /// Records the invalidation of a URL or a tag, or of the whole cache if `name` is `None`.
    pub(crate) fn add(&self, name: Option<&str>) {
        let mut log = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        log.count += 1;
        let count = log.count;
        match name {
            Some(name) if log.names.len() < NAMES_MAX || log.names.contains_key(name) => {
                log.names.insert(name.to_owned(), count);
            }
            _ => {
                log.names.clear();
                log.all = count;
            }
        }
    }

    /// Whether any of the URLs or tags in `names` was invalidated after sequence number `count`.
    pub(crate) fn invalidated_since<'n>(&self, count: u64, mut names: impl Iterator<Item = &'n str>) -> bool {
        let log = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        log.all > count
            || log.count > count && names.any(|name| log.names.get(name).is_some_and(|last| *last > count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalidation_applies_to_earlier_requests() {
        let drops = InvalidationLog::default();
        let have = |count, name| drops.invalidated_since(count, [name].into_iter());
        drops.add(Some("a"));
        let before = drops.count();
        assert!(have(0, "a") && !have(0, "b") && !have(before, "a"));
        drops.add(None);
        assert!(have(before, "b") && !have(drops.count(), "b"));
        let before = drops.count();
        (0..=NAMES_MAX).for_each(|number| drops.add(Some(&number.to_string())));
        assert!(have(before, "b"), "too many to remember are everything");
    }
}
