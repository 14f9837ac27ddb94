//! Accounting of unflushed bytes, per table and in total.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;

/// A table's unflushed bytes, which are also added to the total.
#[derive(Debug)]
pub(crate) struct Pending {
    own: Mutex<Own>,
    all: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct Own {
    bytes: usize,
    /// Whether `bytes` is included in the total.
    counted: bool,
}

impl Pending {
    pub(crate) fn with_total(all: Arc<AtomicUsize>) -> Self {
        Self { own: Mutex::new(Own { bytes: 0, counted: true }), all }
    }

    pub(crate) fn own(&self) -> usize {
        self.own.lock().bytes
    }

    pub(super) fn add(&self, bytes: usize) {
        let mut own = self.own.lock();
        own.bytes += bytes;
        if own.counted {
            self.all.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    pub(super) fn sub(&self, bytes: usize) {
        let mut own = self.own.lock();
        own.bytes = own.bytes.saturating_sub(bytes);
        if own.counted {
            self.all.fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    /// Removes this table's bytes from the total. They will never be flushed, and are freed when the last
    /// reader finishes.
    pub(crate) fn leave(&self) {
        let mut own = self.own.lock();
        if std::mem::take(&mut own.counted) {
            self.all.fetch_sub(own.bytes, Ordering::Relaxed);
        }
    }
}
