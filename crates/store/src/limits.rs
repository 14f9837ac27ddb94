//! The sizes in which a node copies rows. They all derive from the size of its largest message.
//!
//! Readers accept pieces of any size, so the nodes of a cluster need not agree on these limits.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::group::MAX_COMMIT_BYTES;
use crate::row::Row;

const MIN_MESSAGE_BYTES: usize = 8 << 10;
const MAX_MESSAGE_BYTES: usize = 2 * MAX_COMMIT_BYTES;
const PIECES_PER_MESSAGE: usize = 128;

/// The size limits that the stores of one node share.
#[derive(Debug)]
pub struct Limits {
    message_bytes: AtomicUsize,
    allows_pieces: AtomicBool,
}

impl Default for Limits {
    fn default() -> Self {
        Self { message_bytes: AtomicUsize::new(MAX_MESSAGE_BYTES), allows_pieces: AtomicBool::new(true) }
    }
}

impl Limits {
    /// Sets the size of the largest message, which is clamped to between 8 KiB and the default of 64 MiB.
    pub fn set_message_bytes(&self, bytes: usize) {
        self.message_bytes.store(bytes.clamp(MIN_MESSAGE_BYTES, MAX_MESSAGE_BYTES), Ordering::Relaxed);
    }

    /// Sets whether files and messages may hold rows in pieces, which versions below format level 19 cannot read.
    pub fn allow_pieces(&self, is_allowed: bool) {
        self.allows_pieces.store(is_allowed, Ordering::Relaxed);
    }

    /// The size of the largest message.
    #[must_use]
    pub fn message_bytes(&self) -> usize {
        self.message_bytes.load(Ordering::Relaxed)
    }

    /// The size of the largest commit of a replicated group.
    #[must_use]
    pub fn commit_bytes(&self) -> usize {
        self.message_bytes() / 2
    }

    /// The size of the pieces of a large row, and of a batch of small rows.
    #[must_use]
    pub fn piece_bytes(&self) -> usize {
        self.message_bytes() / PIECES_PER_MESSAGE
    }

    /// Like [`piece_bytes`](Self::piece_bytes), or `None` while [pieces are not allowed](Self::allow_pieces).
    #[must_use]
    pub fn allowed_piece_bytes(&self) -> Option<usize> {
        self.allows_pieces.load(Ordering::Relaxed).then(|| self.piece_bytes())
    }

    /// The size of the largest change in a history. A commit can hold it together with a batch of small ones.
    #[must_use]
    pub fn change_bytes(&self) -> usize {
        self.commit_bytes() / 2
    }

    /// Whether a commit of a replicated group can write this row, together with a batch of small rows.
    #[must_use]
    pub fn fits_in_commit(&self, row: &Row) -> bool {
        row.memory() <= self.commit_bytes() / 2
    }
}
