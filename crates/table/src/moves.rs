//! Tracks tables that are moving to other nodes or into partitions, and retries the operations that a move
//! rejects.
//!
//! Invariants: an operation rejected by a move had no effect, so it is retried at the table's current
//! location. An operation with an unknown outcome is never retried. A move ends only after the table's
//! handles lead to the new location.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_store::{Group, TableId};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::boxed::Boxed;
use crate::catalog::NOT_IN_PARTITIONS;
use crate::error::TableError;
use crate::remote::{Reply, Request};
use crate::table_version::TableVersion;

/// How long an operation waits for a table that is moving.
pub const MOVED_WITHIN: Duration = Duration::from_secs(10);
/// The retry interval during a move.
pub const TRY_AGAIN_EVERY: Duration = Duration::from_millis(10);

/// The tables that are moving, by name.
#[derive(Default)]
pub(crate) struct Moves {
    names: Mutex<BTreeSet<String>>,
    /// Whether `names` is non-empty. Checking this first avoids the lock in the common case that no table is
    /// moving.
    any: AtomicBool,
    /// The main replication group, which spans all nodes and decides where each table is stored.
    main: Mutex<Option<Weak<dyn Group>>>,
}

impl Moves {
    pub(crate) fn begin(&self, name: &str) {
        let mut names = self.names.lock();
        names.insert(name.to_owned());
        self.any.store(true, Ordering::SeqCst);
    }

    pub(crate) fn end(&self, name: &str) {
        let mut names = self.names.lock();
        names.remove(name);
        self.any.store(!names.is_empty(), Ordering::SeqCst);
    }

    pub(crate) fn set_main(&self, main: &Arc<dyn Group>) {
        *self.main.lock() = Some(Arc::downgrade(main));
    }

    /// Waits until this node has applied every table move that the cluster committed before the call.
    ///
    /// # Errors
    /// `NoQuorum`.
    pub(crate) async fn agreed(&self) -> Result<(), TableError> {
        let main = self.main.lock().as_ref().and_then(Weak::upgrade);
        match main {
            Some(main) => Ok(main.read().await?),
            None => Ok(()),
        }
    }

    /// Whether this placeholder exists in this node's replica of the main group. A placeholder is an empty
    /// table that identifies the group holding a table's rows.
    pub(crate) fn has_placeholder(&self, placeholder: TableId) -> bool {
        let main = self.main.lock().as_ref().and_then(Weak::upgrade);
        main.is_some_and(|main| main.store().copy(placeholder).is_ok())
    }

    #[inline]
    pub(crate) fn has(&self, name: &str) -> bool {
        self.any.load(Ordering::Relaxed) && self.names.lock().contains(name)
    }
}

/// Whether a table move can cause this error. If a move did cause it, the operation had no effect and may
/// succeed once the move has finished.
fn passes(refused: &TableError) -> bool {
    matches!(
        refused,
        TableError::Transforming(_)
            | TableError::NoTable(_)
            | TableError::NoCopy { .. }
            | TableError::NoQuorum(_)
            | TableError::Loading { .. }
            | TableError::Unsupported { cause: NOT_IN_PARTITIONS, .. }
    )
}

impl TableVersion {
    /// Whether the table is moving, or has moved since this handle was looked up. A rejected operation may
    /// then succeed at the new location.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        self.moves.has(&self.name()) || self.has_gone_on()
    }

    /// Whether an operation was refused, without effect, because the table is moving or has moved. Such an
    /// operation can be retried.
    pub async fn is_refused_by_move(&self, refused: &TableError) -> bool {
        if !passes(refused) {
            return false;
        }
        if self.is_moving() {
            return true;
        }
        // The table's own replication group may already have write-locked it for a move, while this node has
        // not yet applied the main group's entry for that move.
        let may_lag = matches!(refused, TableError::Transforming(_))
            && self.id().is_shared()
            && !self.schema().is_eventual();
        may_lag && self.moves.agreed().await.is_ok() && self.is_moving()
    }

    /// Whether this version has been superseded by a move.
    fn has_gone_on(&self) -> bool {
        self.handle().is_some_and(|table| !std::ptr::eq(table.newest_handle().first_version(), self))
    }

    /// Whether the table has moved, in which case other nodes may be writing to the new location. If a move
    /// is in progress, first catches up with the main group, which decides when the move takes effect.
    ///
    /// # Errors
    /// `NoQuorum`.
    pub(crate) async fn has_moved_by_now(&self) -> Result<bool, TableError> {
        if self.moves.has(&self.name()) {
            self.moves.agreed().await?;
        }
        Ok(self.has_gone_on())
    }

    /// Waits until this node's replica has caught up with its group, then returns whether the table is
    /// replicated and has moved.
    ///
    /// # Errors
    /// Same as `caught_up`.
    #[inline]
    pub(crate) async fn has_left(&self) -> Result<bool, TableError> {
        self.caught_up().await?;
        Ok(self.id().is_shared() && self.has_gone_on())
    }

    /// Returns `answer`, unless a move rejected the operation, in which case it is retried at the new
    /// location.
    pub(crate) async fn follow<T>(
        &self,
        answer: Result<T, TableError>,
        request: impl FnOnce() -> Result<Request, TableError>,
        read: fn(Reply) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        match answer {
            Err(refused) if passes(&refused) => self.ask_again(refused, request()?).await.and_then(read),
            answer => answer,
        }
    }

    /// Retries a request that a move rejected. The future is boxed because the retry may recursively follow
    /// another move.
    fn ask_again(&self, refused: TableError, request: Request) -> Boxed<'_, Reply> {
        Box::pin(self.ask_until_moved(refused, request))
    }

    async fn ask_until_moved(&self, refused: TableError, request: Request) -> Result<Reply, TableError> {
        if !self.is_refused_by_move(&refused).await {
            return Err(refused);
        }
        let (until, mut last) = (Instant::now() + MOVED_WITHIN, refused);
        while Instant::now() < until {
            let newest = self.handle().map(|table| table.newest_handle());
            let elsewhere = newest.filter(|newest| !std::ptr::eq(newest.first_version(), self));
            match elsewhere {
                // A record encoded for different attributes must not be written to the new table.
                Some(newest) if newest.schema().attributes() != self.schema().attributes() => {
                    return Err(last);
                }
                Some(newest) => match newest.answer(request.clone()).await {
                    Err(again) if passes(&again) && newest.is_moving() => last = again,
                    answer => return answer,
                },
                None if self.moves.has(&self.name()) => {}
                // The move was aborted, so retry here.
                None => return self.answer(request).await,
            }
            sleep(TRY_AGAIN_EVERY).await;
        }
        Err(last)
    }
}
