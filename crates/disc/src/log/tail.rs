//! Writes the pending batch to the operating system on the thread of a caller that waits for it.
//!
//! A write takes microseconds, so handing it to the committer would cost more than the write, and the committer may be
//! in a sync. The bytes stay in the batch: the committer skips them, but retains them until they are synced.
//!
//! Invariant: bytes reach the file in order. The committer therefore takes the file away together with each batch, and
//! returns it when that batch is written. Lock the tail before the log's state.

use std::sync::Arc;

use super::shared::Shared;
use crate::disc::DiscFile;

/// The callers' access to the end of the log.
#[derive(Debug, Default)]
pub(crate) struct Tail {
    /// The open segment, while all earlier batches are written.
    pub(crate) file: Option<Arc<dyn DiscFile>>,
    /// Whether a caller has ever waited for a write. Otherwise the committer keeps the file during its syncs.
    pub(crate) is_used: bool,
}

impl Tail {
    /// Writes the rest of the pending batch with one call, unless it is left to the committer.
    pub(crate) fn write(&mut self, shared: &Shared) {
        self.is_used = true;
        let Some(file) = &self.file else { return };
        let mut state = shared.state.lock();
        let (until, has_failed) = (state.next, state.failure.is_some());
        // Opening a segment takes several syncs.
        let [piece] = &mut state.batch.pieces[..] else { return };
        if piece.opens.is_some() || has_failed {
            return;
        }
        let from = std::mem::replace(&mut piece.written, piece.bytes.len());
        let (offset, bytes) = (piece.offset + from as u64, piece.bytes[from..].to_vec());
        drop(state);
        if file.write_at(offset, &bytes).is_ok() {
            shared.counters.count_write();
            shared.written.advance(until);
        } else {
            // The committer repeats the write, and handles its error.
            self.file = None;
            shared.state.lock().batch.forget_writes();
        }
    }
}
