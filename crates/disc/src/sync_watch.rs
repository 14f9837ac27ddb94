//! Notices a disk that has stopped completing syncs, as a hung network volume does.

use std::time::Duration;

use mnemon_platform::since_boot;
use parking_lot::Mutex;

/// The syncs in progress on one volume. A slow sync is not a stall while others complete.
#[derive(Debug, Default)]
pub struct SyncWatch(Mutex<Pending>);

#[derive(Debug, Default)]
struct Pending {
    count: usize,
    /// When a sync last completed, or the first of the pending ones began.
    progress_at: Duration,
}

impl SyncWatch {
    /// A watch without pending syncs.
    #[must_use]
    pub const fn new() -> Self {
        Self(Mutex::new(Pending { count: 0, progress_at: Duration::ZERO }))
    }

    /// Runs a sync.
    pub fn watch<T>(&self, sync: impl FnOnce() -> T) -> T {
        let mut pending = self.0.lock();
        if pending.count == 0 {
            pending.progress_at = since_boot();
        }
        pending.count += 1;
        drop(pending);
        let result = sync();
        let mut pending = self.0.lock();
        (pending.count, pending.progress_at) = (pending.count - 1, since_boot());
        result
    }

    /// How long syncs have been pending without any of them completing.
    #[must_use]
    pub fn stalled_for(&self) -> Duration {
        let pending = self.0.lock();
        if pending.count == 0 { Duration::ZERO } else { since_boot().saturating_sub(pending.progress_at) }
    }

    /// Forgets the syncs of a simulated process that has been killed.
    pub fn reset(&self) {
        self.0.lock().count = 0;
    }
}
