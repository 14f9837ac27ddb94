//! Simulates a thread that is paused at a critical point.

use std::sync::Arc;

use mnemon_store::Clock;
use parking_lot::Mutex;

type PauseCallback = Box<dyn FnOnce() + Send>;

/// A frozen clock that runs a callback once before it returns the time. A writer reads the time between
/// checking a record and committing it, so the callback simulates what happens while the writer is paused
/// there.
#[derive(Clone, Default)]
pub struct Pause(Arc<Mutex<Option<PauseCallback>>>);

impl Pause {
    /// Runs the callback on the next clock read, in the reading thread.
    pub fn before_next(&self, meanwhile: impl FnOnce() + Send + 'static) {
        *self.0.lock() = Some(Box::new(meanwhile));
    }

    /// Whether the callback has run.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.0.lock().is_none()
    }
}

impl Clock for Pause {
    fn now_ms(&self) -> u64 {
        let meanwhile = self.0.lock().take();
        if let Some(meanwhile) = meanwhile {
            meanwhile();
        }
        1
    }
}

impl std::fmt::Debug for Pause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pause").field("is_over", &self.is_over()).finish()
    }
}
