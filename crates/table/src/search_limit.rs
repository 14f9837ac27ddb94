//! Limits the bytes of records that a search copies into memory: those that it reads from disk, sorts, or exchanges with
//! other nodes. A record that it shares with an in-memory table costs nothing.
//!
//! The limit applies to all searches within a future, so a front end sets it once for a request.

use std::cell::Cell;

use crate::error::TableError;

tokio::task_local! {
    static MAX_BYTES: usize;
    /// The bytes that the partitions of the current search have returned.
    static RECEIVED: Cell<usize>;
}

/// Makes each search within `work` fail with [`TableError::SearchTooLarge`] once it holds more than `max_bytes`.
pub fn limit_searches<F: Future>(max_bytes: usize, work: F) -> impl Future<Output = F::Output> {
    MAX_BYTES.scope(max_bytes, work)
}

/// Like [`limit_searches`], for synchronous work.
pub fn limit_searches_in<T>(max_bytes: usize, work: impl FnOnce() -> T) -> T {
    MAX_BYTES.sync_scope(max_bytes, work)
}

pub(crate) fn max_bytes() -> usize {
    MAX_BYTES.try_with(|max_bytes| *max_bytes).unwrap_or(usize::MAX)
}

pub(crate) fn check(bytes: usize) -> Result<(), TableError> {
    if bytes > max_bytes() { Err(TableError::SearchTooLarge(max_bytes())) } else { Ok(()) }
}

/// Runs a search on several partitions. If `is_whole`, all their records are in its result, so they share the limit.
pub(crate) async fn across_partitions<F: Future>(is_whole: bool, search: F) -> F::Output {
    if is_whole { RECEIVED.scope(Cell::new(0), search).await } else { search.await }
}

/// Counts the reply of one partition.
pub(crate) fn receive(bytes: impl FnOnce() -> usize) -> Result<(), TableError> {
    let add = |received: &Cell<usize>| {
        received.set(received.get() + bytes());
        check(received.get())
    };
    RECEIVED.try_with(add).unwrap_or(Ok(()))
}
