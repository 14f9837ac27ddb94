//! Stops a search whose caller has gone. A scan does not yield, so dropping its future is not enough.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mnemon_store::StoreError;

tokio::task_local! {
    static IS_CANCELLED: Arc<AtomicBool>;
}

/// Cancels some work when it is dropped.
#[derive(Debug, Default)]
pub struct CancelOnDrop(Arc<AtomicBool>);

impl CancelOnDrop {
    /// Makes the scans and joins within `work` fail with `Cancelled` once `self` is dropped.
    pub fn cover<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        IS_CANCELLED.scope(self.0.clone(), work)
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Call this between the pages of a long read.
pub(crate) fn check() -> Result<(), StoreError> {
    match IS_CANCELLED.try_with(|is_cancelled| is_cancelled.load(Ordering::Relaxed)) {
        Ok(true) => Err(StoreError::Cancelled),
        _ => Ok(()),
    }
}
