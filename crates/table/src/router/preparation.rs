//! Prepares a request again after the table was transformed or moved.
//!
//! The rejected call cannot be resent, because its record was encoded for the old attributes.

use tokio::time::Instant;

use crate::error::TableError;
use crate::table::Table;

impl Table {
    /// Runs `request`, which encodes and sends one operation. It runs again if a schema change
    /// has rejected the operation. One deadline covers all runs.
    ///
    /// # Errors
    /// The error of the last run.
    #[inline]
    pub async fn with_current_schema<T, F>(&self, request: impl Fn() -> F) -> Result<T, TableError>
    where
        F: Future<Output = Result<T, TableError>>,
    {
        // Reading the clock is a significant part of an operation that does not wait.
        let began = (self.id().is_shared() && !self.answers_at_once()).then(Instant::now);
        let seen = (self.shape(), self.schema_epoch());
        let mut rejection = match request().await {
            Err(error) if self.is_schema_change(&error, seen) => error,
            result => return result,
        };
        let repeat = async move {
            let mut deadline = self.router.deadline(began.unwrap_or_else(Instant::now));
            while deadline.pause().await {
                let seen = (self.shape(), self.schema_epoch());
                match deadline.cover(request()).await {
                    Err(error) if self.is_schema_change(&error, seen) => rejection = error,
                    result => return result,
                }
            }
            Err(rejection)
        };
        Box::pin(repeat).await
    }

    /// Whether a change has rejected an operation that was prepared for this layout, and in this schema epoch.
    #[cold]
    fn is_schema_change(&self, error: &TableError, (shape, epoch): (u32, u64)) -> bool {
        let is_reshaped = self.shape() != shape || shape % 2 == 1;
        match error {
            // Otherwise a restore has locked a local table, which can take long.
            TableError::Transforming(_) => {
                self.is_shared() || self.is_remote() || is_reshaped || self.check_epoch(epoch).is_err()
            }
            TableError::BadRecord { .. } => is_reshaped,
            _ => false,
        }
    }
}
