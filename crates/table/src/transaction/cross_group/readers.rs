//! Makes linearizable reads wait for prepared transactions, whose writes another group may already show.
//!
//! A read of one row waits for the transactions that were prepared when it passed its read barrier. A snapshot needs
//! a moment at which none is prepared, or it could miss a transaction and yet contain a commit that depends on it.

use mnemon_platform::waits::Wait;
use mnemon_store::two_phase::Resolution;
use mnemon_store::{Snapshot, Store, StoreError, TableId};
use mnemon_term::Term;
use tokio::time::timeout;

use super::coordinator::{Coordinator, RESOLVE_WITHIN};
use super::recovery::LOCK_WAIT;
use super::row_lock::RowLock;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::router::Destination;
use crate::table_version::TableVersion;

/// Waits for the transactions that are now prepared to write these rows or tables.
pub(super) async fn await_writers(
    store: &Store,
    rows: &[(TableId, Option<&[u8]>)],
) -> Result<(), StoreError> {
    let resolution = store.pending.read().resolution(rows, u64::MAX);
    if let Some(resolution) = resolution { wait(resolution).await } else { Ok(()) }
}

async fn wait(resolution: Resolution) -> Result<(), StoreError> {
    timeout(LOCK_WAIT, Wait::Lock.during(std::pin::pin!(resolution.wait())))
        .await
        .map_err(|_| StoreError::lock_timeout())?
}

impl TableVersion {
    /// Whether a transaction is prepared to write to any table of this one's group.
    #[inline]
    #[must_use]
    pub fn has_prepared_writes(&self) -> bool {
        self.id().is_shared() && !self.store().pending.is_empty()
    }

    /// Whether a transaction is prepared to write a row or, without a key, any row.
    #[inline]
    #[must_use]
    pub fn is_locked_by_writer(&self, key: Option<&[u8]>) -> bool {
        self.id().is_shared() && self.store().pending.covers(self.id(), key)
    }

    /// The log index of the latest transaction that is prepared in this table's group.
    #[must_use]
    pub fn last_prepared(&self) -> u64 {
        self.store().pending.read().last_index()
    }

    /// The wait for the transactions up to log index `until` that are prepared to write these keys, if there are any.
    /// `None` stands for all keys.
    #[must_use]
    pub fn writers_of(&self, keys: &[Option<&[u8]>], until: u64) -> Option<Boxed<'static, ()>> {
        let rows: Vec<_> = keys.iter().map(|key| (self.id(), *key)).collect();
        let (resolution, version) = (self.store().pending.read().resolution(&rows, until)?, self.kept());
        Some(Box::pin(async move {
            match wait(resolution).await {
                // The caller finds the handle redirected.
                Err(StoreError::Closed) if version.has_gone_on() => Ok(()),
                waited => Ok(waited?),
            }
        }))
    }

    /// Waits for the transactions that are now prepared to write a key or, without one, any key.
    ///
    /// # Errors
    /// `NoQuorum`.
    pub async fn await_writers(&self, key: Option<&Term>) -> Result<(), TableError> {
        if self.has_prepared_writes()
            && let Some(writers) = self.writers_of(&[key.map(|key| self.key_bytes(key)).as_deref()], u64::MAX)
        {
            writers.await?;
        }
        Ok(())
    }
}

impl LocalTable {
    /// Gives the transactions whose callers may have had their replies a moment to be applied. Call this after a read
    /// barrier, for a request that should not fail while a transaction is stuck.
    pub(crate) async fn await_writers_briefly(&self) {
        drop(timeout(RESOLVE_WITHIN, self.await_writers(None)).await);
    }

    /// Opens a snapshot in which no transaction on this table is half applied. Call this after a read barrier.
    pub(crate) async fn settled_snapshot(&self, ttl_ms: u64) -> Result<Snapshot, TableError> {
        self.read_settled(move |rows| rows.store().snapshot(ttl_ms)).await
    }

    /// Like `settled_snapshot`, for the number of rows.
    pub(crate) async fn settled_size(&self) -> Result<usize, TableError> {
        self.read_settled(Self::exact_size).await?
    }

    async fn read_settled<T: Send + 'static>(
        &self,
        read: impl Fn(&Self) -> T + Send + Sync + 'static,
    ) -> Result<T, TableError> {
        self.check_exists()?;
        match self.read_unless_locked(&read) {
            Some(found) => Ok(found),
            None => {
                let found = self.read_under_lock(read).await?;
                // The prepared transaction may have been a restore.
                if self.has_gone_on() { Err(TableError::Transforming(self.name())) } else { Ok(found) }
            }
        }
    }

    fn read_unless_locked<T>(&self, read: &impl Fn(&Self) -> T) -> Option<T> {
        let pending = self.id().is_shared().then(|| self.store().pending.read());
        let is_locked = pending.as_ref().is_some_and(|pending| pending.covers(self.id(), None));
        (!is_locked).then(|| read(self))
    }

    #[cold]
    fn read_under_lock<T: Send + 'static>(
        &self,
        read: impl Fn(&Self) -> T + Send + Sync + 'static,
    ) -> Boxed<'_, T> {
        Box::pin(async move {
            // A lock request behind a transaction that is stuck would delay all writers.
            self.await_writers(None).await?;
            self.check_exists()?;
            if let Some(found) = self.read_unless_locked(&read) {
                return Ok(found);
            }
            let table = vec![RowLock::new(Destination::whole(self.name()), None)];
            let _lock = timeout(LOCK_WAIT, Coordinator::lock(self.catalog()?, table)).await;
            self.check_exists()?;
            self.read_unless_locked(&read).ok_or_else(|| StoreError::lock_timeout().into())
        })
    }
}
