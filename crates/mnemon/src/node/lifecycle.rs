//! A node's readiness, failure and shutdown.

use std::sync::Weak;
use std::time::Duration;

use mnemon_node::Lifecycle;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinError;

use super::Node;

/// How long a shutdown waits for leaders to release their locks. After that, their leases expire.
const RESIGNATION_TIMEOUT: Duration = Duration::from_secs(2);

/// The reason why a node cannot serve requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotReady(String);

impl std::fmt::Display for NotReady {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NotReady {}

impl Node {
    /// Checks whether the node can serve requests now. Call it from the service's readiness probe.
    ///
    /// # Errors
    /// [`NotReady`] while the node loads its tables, joins its cluster or stops, while its disk is full or its cluster
    /// has had no leader for 5 seconds, while a migration has locked the program out of a table, and after the node has
    /// failed or left, or the runtime that started it has ended.
    pub fn ready(&self) -> Result<(), NotReady> {
        let lifecycle =
            self.0.lifecycle.upgrade().ok_or_else(|| NotReady("the node has stopped".to_owned()))?;
        lifecycle.unready_cause().map(NotReady).map_or(Ok(()), Err)
    }

    /// Waits until the node has failed permanently: its processes have exceeded their restart limit, or its cluster
    /// has removed it. The program should then shut it down and exit. Never completes otherwise.
    pub async fn failed(&self) -> NotReady {
        NotReady(self.0.failure.clone().await)
    }

    /// Stops the node: stops accepting Redis clients, closes their connections, and ends background work and
    /// subscriptions. It stops [leaders](crate::Locks::lead) and global servers, so that other nodes take over at once.
    /// Every caller waits until shutdown is complete. It continues if the future is dropped; in that case, call this
    /// again before the program exits.
    ///
    /// Local RAM tables stay usable, but their expired records are only hidden, not deleted. Writes to tables on disk
    /// and to replicated tables fail.
    pub async fn shutdown(&self) {
        let mut running = self.0.node.clone().lock_owned().await;
        let Some(node) = running.take() else { return };
        let is_stopping = self.0.is_stopping.clone();
        let resign = async move {
            is_stopping.send_replace(true);
            drop(tokio::time::timeout(RESIGNATION_TIMEOUT, is_stopping.closed()).await);
        };
        // Stopping makes the program's other futures fail, so a `select!` may drop this one.
        let shutdown = tokio::spawn(async move {
            node.shutdown_with(Box::pin(resign)).await;
            drop(running);
        });
        if let Err(Ok(panic)) = shutdown.await.map_err(JoinError::try_into_panic) {
            std::panic::resume_unwind(panic);
        }
    }

    /// Becomes true at shutdown, which then waits briefly for the receiver to be dropped.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.0.is_stopping.subscribe()
    }
}

/// Notifies the node if the current runtime ends before the result is dropped.
pub(super) fn watch_runtime(lifecycle: Weak<Lifecycle>) -> oneshot::Sender<()> {
    struct Guard(Weak<Lifecycle>);

    impl Drop for Guard {
        fn drop(&mut self) {
            if let Some(lifecycle) = self.0.upgrade() {
                lifecycle.lose_runtime();
            }
        }
    }

    let ((watch, ended), mut guard) = (oneshot::channel(), Guard(lifecycle));
    tokio::spawn(async move {
        drop(ended.await);
        guard.0 = Weak::new();
        drop(guard);
    });
    watch
}
