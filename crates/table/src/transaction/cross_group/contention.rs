//! Locks the rows of a transaction that keeps conflicting, so that writers on all nodes wait for it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::time::{Instant, sleep, timeout};

use super::coordinator::Coordinator;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::Destination;

/// How long new attempts are started after the first has failed.
const RETRY_FOR: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The number of locked attempts that may each conflict on a new row before whole tables are locked.
const MAX_ROW_ATTEMPTS: u32 = 3;
/// The number of failed attempts after which each starts with a pause. The cause is then one that locks do not
/// remove, such as a table that is fenced for a move.
const FAILURES_BEFORE_PAUSE: u32 = 6;
/// The number of rows above which whole tables are locked.
const MAX_ROWS: usize = 1024;

/// A row, table or partition that an attempt has used.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct RowLock {
    pub(crate) to: Destination,
    pub(super) key: Option<ByteBuf>,
    pub(super) is_exclusive: bool,
    /// Whether `key` holds the values of a unique index.
    pub(super) is_value: bool,
}

impl RowLock {
    /// The lock for a row or a scan. A row that was only read is locked for writing too, because the attempt may
    /// have ended before its write.
    pub(crate) fn new(to: Destination, key: Option<&[u8]>) -> Self {
        Self { to, key: key.map(ByteBuf::from), is_exclusive: key.is_some(), is_value: false }
    }

    pub(super) fn whole(to: Destination, is_exclusive: bool) -> Self {
        Self { to, key: None, is_exclusive, is_value: false }
    }

    pub(super) fn value(to: Destination, value: &[u8]) -> Self {
        Self { to, key: Some(ByteBuf::from(value)), is_exclusive: false, is_value: true }
    }
}

/// The rows that the failed attempts of a transaction have used, and the locks of its current attempt.
#[derive(Default)]
pub struct Contention {
    rows: BTreeSet<RowLock>,
    failures: u32,
    /// The number of attempts that had their locks.
    locked_attempts: u32,
    locks: Option<Box<Coordinator>>,
}

impl Contention {
    /// Adds the rows of a failed attempt, and releases its locks.
    pub(crate) fn record(&mut self, rows: impl IntoIterator<Item = RowLock>) {
        self.locks = None;
        self.failures += 1;
        self.rows.extend(rows);
        if self.rows.len() > MAX_ROWS || self.locked_attempts >= MAX_ROW_ATTEMPTS {
            self.rows = std::mem::take(&mut self.rows)
                .into_iter()
                .map(|row| RowLock::whole(row.to, row.is_exclusive))
                .collect();
        }
    }

    /// Waits for the locks of the next attempt. If that fails, the attempt runs without them and reports any
    /// lasting error.
    pub(crate) async fn lock(&mut self, catalog: &Arc<Catalog>, within: Duration) {
        if self.failures >= FAILURES_BEFORE_PAUSE && !self.rows.is_empty() {
            sleep(RETRY_PAUSE).await;
        }
        self.widen_for_unique_indexes(catalog);
        self.rows.retain(|row| catalog.directory().raft_group(&row.to).is_some());
        if !self.rows.is_empty() && catalog.has_two_phase_commit() {
            let locking = Coordinator::lock(catalog.clone(), self.rows.iter().cloned().collect());
            self.locks = timeout(within, locking).await.ok().and_then(Result::ok).map(Box::new);
            self.locked_attempts += u32::from(self.has_locks());
        }
    }

    /// Extends a write lock on one partition of a table with a unique index to all partitions. Otherwise, the holders
    /// of two partitions would keep rejecting each other's value claims.
    fn widen_for_unique_indexes(&mut self, catalog: &Catalog) {
        let whole =
            self.rows.iter().filter(|row| row.key.is_none() && row.is_exclusive && row.to.is_partition());
        let names = BTreeSet::from_iter(whole.map(|row| row.to.table().to_owned()));
        for table in names.iter().flat_map(|name| catalog.get(name)) {
            if table.schema().has_unique_index() {
                self.rows.extend(table.destinations().into_iter().map(|to| RowLock::whole(to, true)));
            }
        }
    }

    /// Waits until a transaction should run again after `cause`. Its first attempt has failed at `since`.
    ///
    /// # Errors
    /// `cause` if it is final or has lasted too long, but `Aborted` instead of `Conflict`.
    pub async fn await_retry(
        &mut self,
        catalog: &Arc<Catalog>,
        cause: TableError,
        since: Instant,
    ) -> Result<(), TableError> {
        let left = RETRY_FOR.saturating_sub(since.elapsed());
        match cause {
            TableError::Conflict if left.is_zero() => {
                return Err(TableError::Aborted(
                    "other writers kept changing or locking its rows; retry it".to_owned(),
                ));
            }
            TableError::Conflict => self.lock(catalog, left).await,
            TableError::Transforming(_) | TableError::Loading { .. } if !left.is_zero() => {}
            cause => return Err(cause),
        }
        if !self.has_locks() {
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    pub(crate) fn has_locks(&self) -> bool {
        self.locks.is_some()
    }

    /// The coordinator that has the locks. Any other commit of the attempt would wait for them.
    pub(crate) fn take_locks(&mut self) -> Option<Coordinator> {
        self.locks.take().map(|coordinator| *coordinator)
    }

    /// The names of the tables that the attempts have used.
    pub(crate) fn tables(&self) -> BTreeSet<&str> {
        self.rows.iter().map(|row| row.to.table()).collect()
    }
}
