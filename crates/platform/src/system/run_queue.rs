//! The time that this process's threads have waited for a CPU, from Linux's scheduler statistics.

use std::collections::BTreeMap;
use std::path::PathBuf;

use parking_lot::Mutex;

/// The kernel forgets the threads that have exited, so the total is accumulated here.
#[derive(Default)]
struct Waits {
    by_thread: BTreeMap<PathBuf, u64>,
    total_ns: u64,
}

static WAITS: Mutex<Waits> = Mutex::new(Waits { by_thread: BTreeMap::new(), total_ns: 0 });

pub(super) fn waited_seconds() -> Option<f64> {
    let mut waits = WAITS.lock();
    let threads = std::fs::read_dir("/proc/self/task").ok()?.flatten().filter_map(|thread| {
        let fields = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
        Some((thread.path(), fields.split(' ').nth(1)?.parse().ok()?))
    });
    waits.update(threads.collect()).map(|total_ns| total_ns as f64 / 1e9)
}

impl Waits {
    fn update(&mut self, now: BTreeMap<PathBuf, u64>) -> Option<u64> {
        let before = |thread| self.by_thread.get(thread).copied().unwrap_or(0);
        self.total_ns += now.iter().map(|(thread, ns)| ns.saturating_sub(before(thread))).sum::<u64>();
        self.by_thread = now;
        (!self.by_thread.is_empty()).then_some(self.total_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_includes_threads_that_have_exited() {
        let mut waits = Waits::default();
        assert_eq!(waits.update(BTreeMap::from([("1".into(), 5), ("2".into(), 7)])), Some(12));
        assert_eq!(waits.update(BTreeMap::from([("1".into(), 6), ("3".into(), 2)])), Some(15));
    }
}
