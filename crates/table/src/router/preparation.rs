//! Prepares a request again after the table was transformed or moved.
//!
//! The rejected call cannot be resent, because its record was encoded for the old attributes.

use tokio::time::Instant;

use super::moves::Extent;
use crate::error::TableError;
use crate::table::Table;
use crate::table_version::TableVersion;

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

    /// Runs a synchronous `request` on this node's replica. It runs again if a move or a schema change has rejected it,
    /// and blocks during the switch of a local table.
    ///
    /// # Errors
    /// The error of the last run; `Unsupported` if a local table is about to be replicated.
    #[inline]
    pub fn with_current_replica<T>(
        &self,
        request: impl Fn() -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        match request() {
            Err(TableError::Transforming(_)) => self.repeat_now(&request),
            result => result,
        }
    }

    #[cold]
    fn repeat_now<T>(&self, request: &dyn Fn() -> Result<T, TableError>) -> Result<T, TableError> {
        let current_move = || self.router.moves.extent_of(&self.name());
        loop {
            let version: &TableVersion = self;
            let (epoch, earlier_move) = (version.schema_epoch(), current_move());
            let rejection = match request() {
                Err(rejection @ TableError::Transforming(_)) => rejection,
                result => return result,
            };
            if version.has_gone_on() || version.check_epoch(epoch).is_err() {
                continue;
            }
            match current_move().or(earlier_move) {
                Some(Extent::Node(migration)) if migration.wait() => {}
                Some(Extent::Cluster) if !self.is_shared() => return Err(version.needs_quorum_error()),
                _ => return Err(rejection),
            }
        }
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
