//! The node's supervision tree, and the guardian task that restarts its root.
//!
//! ```text
//! node                          one_for_one
//! ├── http                      one_for_one. Stops last, so that health probes keep working
//! │   ├── clients               dynamic: one process per connection
//! │   └── door                  accepts connections
//! ├── cluster                   one_for_one; see `mnemon-cluster`
//! ├── disc                      one_for_one
//! │   ├── committer             runs the log's committer; restarts on a new thread if killed
//! │   ├── preparer              preallocates log segments; restarts the same way
//! │   ├── stalls                fails requests while the disk has stalled
//! │   ├── loading               waits until all tables are loaded
//! │   ├── checkpoints           writes a checkpoint when the log has grown
//! │   ├── rows                  flushes changed rows of disk-only tables
//! │   └── compaction            discards overwritten rows
//! ├── tables                    one_for_one
//! │   ├── expiry                deletes expired rows
//! │   ├── subscriptions         ends abandoned subscriptions
//! │   └── snapshots             closes overdue snapshots
//! ├── metrics                   records metrics once per minute
//! ├── alarms                    raises and clears alarms
//! ├── line                      see `mnemon_line`
//! ├── erlang                    see `mnemon_erlang`
//! └── resp                      one_for_one
//!     ├── heartbeat             updates the time, checks memory, disconnects clients
//!     ├── postman-N             one per I/O thread: delivers messages to its clients
//!     ├── clients               dynamic: one process per client
//!     └── door                  accepts connections
//! ```
//!
//! Invariant: no process owns state that must outlive it. Rows, the log, replicas, listeners and I/O threads
//! live outside the tree, so any process can be killed and clients see at most a closed connection. Ordinary reads
//! and writes do not call any process.

use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{ChildSpec, ExitReason, Pid, Strategy, Supervisor, SupervisorSpec, System};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Restarts that each supervisor allows within [`RESTARTS_WITHIN`]. The limit is high because the parts are
/// independent, so several may fail at once while the node as a whole is healthy.
pub(crate) const RESTARTS: u32 = 20;
pub(crate) const RESTARTS_WITHIN: Duration = Duration::from_secs(10);
/// Maximum number of root restarts within [`ROOT_RESTART_WINDOW`].
const MAX_ROOT_RESTARTS: usize = 3;
const ROOT_RESTART_WINDOW: Duration = Duration::from_secs(60);
/// How long a part may take to stop.
const STOP_WITHIN: Duration = Duration::from_secs(30);

/// The running supervision tree.
pub(crate) struct Tree {
    system: System,
    root: Arc<Mutex<Supervisor>>,
    guardian: JoinHandle<()>,
    failure: watch::Receiver<Option<String>>,
}

/// A supervisor of parts that do not depend on one another.
pub(crate) fn supervisor() -> SupervisorSpec {
    SupervisorSpec::new(Strategy::OneForOne).intensity(RESTARTS, RESTARTS_WITHIN)
}

impl Tree {
    /// Starts the children in order under a root supervisor.
    ///
    /// # Errors
    /// The error of the child that failed to start. No child is left running.
    pub(crate) async fn start(system: &System, children: Vec<ChildSpec>) -> mnemon_otp::Result<Self> {
        let spec = children.into_iter().fold(supervisor().name("node"), SupervisorSpec::child);
        let root = Arc::new(Mutex::new(spec.clone().start(system).await?));
        let (failed, failure) = watch::channel(None);
        let guardian = tokio::spawn(guard(system.clone(), spec, root.clone(), failed));
        Ok(Self { system: system.clone(), root, guardian, failure })
    }

    /// Stops a part, as its supervisor would.
    pub(crate) async fn stop_part(&self, id: &str) {
        let root = self.root.lock().clone();
        match tokio::time::timeout(STOP_WITHIN, root.terminate_child(id)).await {
            Ok(Ok(()) | Err(mnemon_otp::Error::ChildNotFound(_))) => {}
            Ok(Err(cause)) => tracing::warn!(id, %cause, "a service of the node did not stop cleanly"),
            Err(_) => tracing::warn!(id, "a service of the node did not stop in time"),
        }
    }

    /// Disables restarts of the root.
    pub(crate) fn disable_root_restart(&self) {
        self.guardian.abort();
    }

    /// Stops the embedding program's processes, while the node services that they use are still running.
    pub(crate) async fn stop_application_processes(&self) {
        let (system, root) = (&self.system, self.root.lock().pid());
        let tops = system.tree().into_iter().map(|tree| tree.process.pid);
        let others: Vec<Pid> = tops.filter(|pid| *pid != root).collect();
        for pid in &others {
            system.exit(*pid, ExitReason::Shutdown);
        }
        let ended = async {
            for pid in &others {
                system.watch(*pid).await;
            }
        };
        if tokio::time::timeout(STOP_WITHIN, ended).await.is_err() {
            tracing::warn!("the application's processes did not stop in time during shutdown");
        }
    }

    /// Stops all remaining processes.
    pub(crate) async fn stop(&self) {
        self.disable_root_restart();
        let left = self.system.shutdown(STOP_WITHIN).await;
        if left > 0 {
            tracing::warn!(left, "killed the processes that did not stop in time during shutdown");
        }
    }

    /// Waits until the tree fails permanently and returns the reason. May never complete.
    pub(crate) fn failed(&self) -> impl Future<Output = String> + Send + use<> {
        let mut failure = self.failure.clone();
        async move {
            let cause = failure.wait_for(Option::is_some).await.ok().and_then(|cause| cause.clone());
            match cause {
                Some(cause) => cause,
                // The node was shut down.
                None => std::future::pending().await,
            }
        }
    }

    /// Watches for a permanent failure of the tree.
    pub(crate) fn failure(&self) -> watch::Receiver<Option<String>> {
        self.failure.clone()
    }
}

impl Drop for Tree {
    fn drop(&mut self) {
        self.disable_root_restart();
        self.system.exit(self.root.lock().pid(), ExitReason::Kill);
    }
}

/// Restarts the root supervisor when it exits, which no process inside the tree can do.
async fn guard(
    system: System,
    spec: SupervisorSpec,
    root: Arc<Mutex<Supervisor>>,
    failed: watch::Sender<Option<String>>,
) {
    let mut starts: Vec<Instant> = Vec::new();
    loop {
        let pid = root.lock().pid();
        let reason = system.watch(pid).await;
        let now = Instant::now();
        starts.retain(|start| now.duration_since(*start) < ROOT_RESTART_WINDOW);
        let cause = if starts.len() >= MAX_ROOT_RESTARTS {
            format!(
                "the root supervisor exited {} times in a minute, most recently with {reason}",
                MAX_ROOT_RESTARTS + 1
            )
        } else {
            tracing::error!(%reason, "the root supervisor exited; restarting it");
            starts.push(now);
            match spec.clone().start(&system).await {
                Ok(again) => {
                    *root.lock() = again;
                    continue;
                }
                Err(cause) => format!("the node's processes could not be restarted: {cause}"),
            }
        };
        tracing::error!(cause, "the node has stopped serving");
        failed.send_replace(Some(cause));
        return;
    }
}
