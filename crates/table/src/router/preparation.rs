//! Prepares a request again after another node has changed the table's attributes.
//!
//! The rejected call cannot be resent, because its record was encoded for the old attributes.

use tokio::time::Instant;

use crate::error::TableError;
use crate::table::Table;

impl Table {
    /// Runs `request`, which encodes and sends one operation. On a replicated table, it runs again if a schema change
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
        let shape = self.shape();
        let mut rejection = match request().await {
            Err(error) if self.is_schema_change(&error, shape) => error,
            result => return result,
        };
        let repeat = async move {
            let mut deadline = self.router.deadline(began.unwrap_or_else(Instant::now));
            while deadline.pause().await {
                let shape = self.shape();
                match deadline.cover(request()).await {
                    Err(error) if self.is_schema_change(&error, shape) => rejection = error,
                    result => return result,
                }
            }
            Err(rejection)
        };
        Box::pin(repeat).await
    }

    /// Whether a change of a replicated table has rejected an operation that was prepared for the layout `shape`.
    #[cold]
    fn is_schema_change(&self, error: &TableError, shape: u32) -> bool {
        let is_changing = match error {
            TableError::Transforming(_) => true,
            TableError::BadRecord { .. } => self.shape() != shape || shape % 2 == 1,
            _ => false,
        };
        is_changing && (self.is_shared() || self.is_remote())
    }
}
