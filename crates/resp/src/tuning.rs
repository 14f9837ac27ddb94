//! The current limits, which `CONFIG SET` can change while clients are being served.
//!
//! A connection caches the limits and checks for changes once per batch, which costs one atomic load.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::bounds::Bounds;

/// The current limits.
#[derive(Debug)]
pub(crate) struct Tuning {
    current: ArcSwap<Bounds>,
    /// Incremented on each change, so that connections can detect that their cached limits are stale.
    epoch: AtomicU64,
    changing: Mutex<()>,
}

impl Tuning {
    pub(crate) fn new(bounds: Bounds) -> Self {
        Self { current: ArcSwap::from_pointee(bounds), epoch: AtomicU64::new(0), changing: Mutex::new(()) }
    }

    /// The current limits.
    pub(crate) fn bounds(&self) -> Arc<Bounds> {
        self.current.load_full()
    }

    /// The number of changes so far.
    #[inline]
    pub(crate) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Acquire)
    }

    /// Calls `apply` with the current limits, and delays changes until it returns.
    pub(crate) fn while_unchanged(&self, apply: impl FnOnce(&Bounds)) {
        let _changing = self.changing.lock();
        apply(&self.current.load());
    }

    /// Applies `change` atomically. Nothing changes if it fails.
    ///
    /// # Errors
    /// Returns the error from `change`.
    pub(crate) fn change<E>(&self, change: impl FnOnce(&mut Bounds) -> Result<(), E>) -> Result<(), E> {
        let _changing = self.changing.lock();
        let mut bounds = Bounds::clone(&self.current.load());
        change(&mut bounds)?;
        self.current.store(Arc::new(bounds));
        self.epoch.fetch_add(1, Ordering::Release);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_change_changes_nothing() {
        let tuning = Tuning::new(Bounds::default());
        let refused = tuning.change(|bounds| {
            bounds.max_clients = 1;
            Err("no")
        });
        assert_eq!((refused, tuning.epoch(), tuning.bounds().max_clients), (Err("no"), 0, 10_000));
        let changed = tuning.change(|bounds| {
            bounds.max_clients = 1;
            Ok::<_, ()>(())
        });
        assert_eq!(changed, Ok(()));
        assert_eq!((tuning.epoch(), tuning.bounds().max_clients), (1, 1));
    }
}
