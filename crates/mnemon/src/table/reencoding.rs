//! Repeats a write whose table got new attributes between the encoding of its record and the validation.
//!
//! Such a write fails with `BadRecord` before its schema epoch can reject it, and has no effect.

use mnemon_table::TableError as Error;

use super::Table;

impl<T> Table<T> {
    /// Runs `write`, which encodes a record and writes it. Runs it once more if that encoding may be outdated.
    #[inline]
    pub(crate) async fn reencoding<R, F>(&self, write: impl Fn() -> F) -> Result<R, Error>
    where
        F: Future<Output = Result<R, Error>>,
    {
        let shape = self.table.shape();
        match write().await {
            Err(error) if self.is_outdated(&error, shape) => {}
            result => return result,
        }
        write().await
    }

    /// Like `reencoding`, but synchronous. Also repeats a write that a move or a schema change has rejected.
    #[inline]
    pub(super) fn reencoding_now<R>(&self, write: impl Fn() -> Result<R, Error>) -> Result<R, Error> {
        self.table.with_current_replica(|| {
            let shape = self.table.shape();
            match write() {
                Err(error) if self.is_outdated(&error, shape) => write(),
                result => result,
            }
        })
    }

    /// `shape` is the layout version before the encoding. It is odd during a change.
    #[cold]
    fn is_outdated(&self, error: &Error, shape: u32) -> bool {
        matches!(error, Error::BadRecord { .. }) && (self.table.shape() != shape || shape % 2 == 1)
    }
}
