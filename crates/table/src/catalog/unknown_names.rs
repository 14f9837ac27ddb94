//! Lookups of names that this node does not know.
//!
//! A schema change waits only for the nodes that are reachable, so another node may have acknowledged a table that
//! is not in this catalog yet. `NoTable` is certain only if the lookup follows a read barrier on the main group.

use mnemon_store::StoreError;

use super::Catalog;
use crate::error::TableError;

impl Catalog {
    /// Whether this node has no table of this name, but the cluster may have one.
    #[must_use]
    pub fn is_unknown(&self, name: &str) -> bool {
        self.has_groups()
            && matches!(self.table(name), Err(TableError::NoTable(_)))
            && self.partitioned_table(name).is_none()
    }

    /// Waits until this catalog has every table whose creation was acknowledged before the future is first
    /// polled. Must be awaited inside a tokio runtime.
    ///
    /// # Errors
    /// `NoQuorum`; `Store` if this node's replica of the main group has closed.
    pub fn catch_up_on_tables(&self) -> impl Future<Output = Result<(), TableError>> + Send + use<> {
        let router = self.router.clone();
        async move {
            // The main group times out the request to its leader, but not the wait for the missing entries.
            match router.limit_wait(router.moves.agreed()).await {
                Ok(caught_up) => caught_up,
                Err(_) => {
                    let cause = "this node has not caught up with the cluster, so it cannot determine whether \
                         the table exists; check its disk and its connections";
                    Err(StoreError::NoQuorum(cause.to_owned()).into())
                }
            }
        }
    }

    /// Catches up with the main group if the name [is unknown](Self::is_unknown), so that `NoTable` from the next
    /// lookup is certain.
    ///
    /// # Errors
    /// Same as [`catch_up_on_tables`](Self::catch_up_on_tables).
    pub async fn catch_up_if_unknown(&self, name: &str) -> Result<(), TableError> {
        if self.is_unknown(name) { self.catch_up_on_tables().await } else { Ok(()) }
    }
}
