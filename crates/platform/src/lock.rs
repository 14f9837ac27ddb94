//! Taking a lock whose holder may be blocked.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use crate::simulation::{self, is_simulated};

/// Like [`Mutex::lock`], for a mutex that is held across a blocking wait. All simulated threads share one real
/// thread, so a plain `lock` would keep the holder from ever releasing it.
pub fn lock_blocking<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    while mutex.is_locked() && is_simulated() {
        simulation::wait(tokio::time::sleep(Duration::from_millis(1)));
    }
    mutex.lock()
}
