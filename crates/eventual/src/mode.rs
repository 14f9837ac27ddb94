//! Limits on replication work that runs directly in an async task.
//!
//! A partition's batches are small, and passing one to a blocking thread costs more than processing it.

/// Maximum number of writes that are collected or encoded inline.
pub(crate) const MAX_INLINE_WRITES: usize = 1 << 10;
/// Maximum size of a batch that is encoded or merged inline.
pub(crate) const MAX_INLINE_BYTES: usize = 64 << 10;

/// Where a batch is processed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// In an async task. The work must be short, and must not wait for a shard lock.
    Inline,
    Blocking,
}

/// The work may take long, so it must run on a blocking thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WouldBlock;
