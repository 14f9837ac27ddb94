//! Lets a synchronous caller wait for the migration of a local table.
//!
//! The caller may be blocking the only thread of the migration's runtime, so another thread polls the migration meanwhile.
//! Behind its fence, a migration needs neither a timer nor a worker of that runtime.

use std::panic::AssertUnwindSafe;
use std::sync::mpsc;

use futures_util::FutureExt as _;
use futures_util::future::{Shared, WeakShared};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::deadline::MOVE_WAIT;
use crate::boxed::Boxed;
use crate::error::TableError;

type Migration = Boxed<'static, u64>;

/// The migration of a local table, which may have ended.
#[derive(Clone)]
pub(crate) struct LocalMove {
    migration: WeakShared<Migration>,
    runtime: Handle,
}

/// Ends the wait for a [`LocalMove`] when it is dropped.
pub(crate) struct MoveInProgress {
    _ended: oneshot::Sender<()>,
    _wait: Shared<Migration>,
}

impl LocalMove {
    /// A migration that its owner runs on another thread than any synchronous caller.
    pub(crate) fn until_dropped() -> (Self, MoveInProgress) {
        let (ended, end) = oneshot::channel();
        let (this, wait) = Self::new(Box::pin(end.map(|_| Ok(0))));
        (this, MoveInProgress { _ended: ended, _wait: wait })
    }

    /// Also returns the future that runs the migration. Must be called inside a tokio runtime.
    pub(crate) fn new(migration: Migration) -> (Self, Shared<Migration>) {
        // After a panic, `Shared` would not wake its other callers.
        let panicked = |_| Err(TableError::Aborted("the migration of the table panicked".to_owned()));
        let caught =
            AssertUnwindSafe(migration).catch_unwind().map(move |ended| ended.unwrap_or_else(panicked));
        let running = caught.boxed().shared();
        let migration = running.downgrade().expect("the future has not been polled");
        (Self { migration, runtime: Handle::current() }, running)
    }

    /// Blocks until the migration has ended. Returns `false` if that takes longer than a request may wait.
    pub(super) fn wait(&self) -> bool {
        let Some(migration) = self.migration.upgrade() else { return true };
        let (report, ended) = mpsc::sync_channel(1);
        let runtime = self.runtime.clone();
        let run = move || report.send(mnemon_platform::block_on(&runtime, migration));
        // The migration needs the runtime's blocking threads itself.
        mnemon_platform::thread::spawn("mnemon-switch", run).is_ok() && ended.recv_timeout(MOVE_WAIT).is_ok()
    }
}
