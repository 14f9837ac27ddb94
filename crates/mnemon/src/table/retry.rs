//! Repeats an operation that met another node's change of a replicated table's attributes. The router cannot do
//! that, because only the typed handle can encode the value again.

use std::time::Duration;

use futures_util::future::BoxFuture;
use mnemon_table::{Table, TableError as Error};
use tokio::time::{Instant, sleep};

/// No attempt starts later than this after the first.
const RETRY_WITHIN: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(5);

pub(super) struct Retry<'t> {
    table: &'t Table,
    /// The table's layout version before the last attempt.
    shape: u32,
    /// Set only after the first attempt if that cannot wait, which saves reading the clock.
    began: Option<Instant>,
}

impl<'t> Retry<'t> {
    #[inline]
    pub(super) fn new(table: &'t Table) -> Self {
        Self {
            table,
            shape: table.shape(),
            began: (table.id().is_shared() && !table.answers_at_once()).then(Instant::now),
        }
    }

    /// Pauses before the next attempt, or returns the error if it is final.
    #[cold]
    pub(super) fn after(&mut self, error: Error) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let is_transient = match error {
                Error::Transforming(_) => true,
                Error::BadRecord { .. } => self.table.shape() != self.shape || self.shape % 2 == 1,
                _ => false,
            };
            let is_replicated = self.table.is_shared() || self.table.is_remote();
            if !is_transient
                || !is_replicated
                || self.began.get_or_insert_with(Instant::now).elapsed() > RETRY_WITHIN
            {
                return Err(error);
            }
            sleep(PAUSE).await;
            self.shape = self.table.shape();
            Ok(())
        })
    }
}
