//! Runs the changes of local tables so that neither a caller that leaves nor a stalled disk interrupts them.

use std::sync::Arc;

use mnemon_store::StoreError;

use super::Admin;
use crate::error::TableError;

impl Admin {
    /// Runs a change in its own task, which continues if the caller is dropped.
    ///
    /// # Errors
    /// Those of the change; `OutcomeUnknown` if the disk has stalled.
    pub(super) async fn detach<T, F>(&self, change: impl FnOnce(Arc<Self>) -> F) -> Result<T, TableError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, TableError>> + Send + 'static,
    {
        let task = tokio::spawn(change(self.shared()));
        let joined =
            async { task.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string()))) };
        self.unless_disc_stalls(joined).await
    }

    /// Awaits a change that may be dropped at any point, and drops it if the disk has stalled.
    pub(super) async fn unless_disc_stalls<T>(
        &self,
        change: impl Future<Output = Result<T, TableError>>,
    ) -> Result<T, TableError> {
        tokio::select! {
            biased;
            result = change => result,
            () = self.local.store().log_stalled() => {
                let cause = "the disk has stalled; check the table once the disk has recovered";
                Err(StoreError::OutcomeUnknown(cause.to_owned()).into())
            }
        }
    }
}
