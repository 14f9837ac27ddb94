//! The supervised disk processes: log committer, segment preparer, stall detection, table loading, checkpoints, and
//! the flushing and compaction of disk-only tables.
//!
//! Invariant: no process owns log state. Killing one loses no acknowledged write, and callers that wait for a
//! sync or for space keep waiting until its replacement restarts the worker. A committer panic fails the log,
//! because what it has written is unknown. A preparer that panics is replaced.

use std::sync::Arc;

use mnemon_disc::log::{WorkerExit, WorkerRun};
use mnemon_disc::{DiscError, STALL_CHECK_INTERVAL};
use mnemon_otp::{ChildSpec, ExitReason, Restart};

use crate::disc::Disc;
use crate::tree::supervisor;

/// The disk supervisor. It does not restart a process that exits cleanly, such as the finished loader or a
/// worker of a failed log.
pub(crate) fn child(disc: &Arc<Disc>) -> ChildSpec {
    let spec = supervisor()
        .child(part("committer", "disc::Committer", disc, commit))
        .child(part("preparer", "disc::Preparer", disc, |disc| work(disc, Disc::take_preparer)))
        .child(part("stalls", "disc::Stalls", disc, check_stalls).restart(Restart::Permanent))
        .child(part("loading", "disc::Loading", disc, load))
        .child(part("checkpoints", "disc::Checkpoints", disc, Disc::checkpoints).restart(Restart::Permanent))
        .child(part("rows", "disc::Rows", disc, Disc::write_rows).restart(Restart::Permanent))
        .child(part("compaction", "disc::Compaction", disc, Disc::compact_rows).restart(Restart::Permanent));
    ChildSpec::supervisor("disc", spec)
}

fn part<Fut>(
    id: &'static str,
    module: &'static str,
    disc: &Arc<Disc>,
    body: fn(Arc<Disc>) -> Fut,
) -> ChildSpec
where
    Fut: Future<Output: mnemon_otp::IntoExit> + Send + 'static,
{
    let disc = disc.clone();
    ChildSpec::process(id, module, move |_| body(disc.clone())).restart(Restart::Transient)
}

/// Runs the committer and logs an error if it exits abnormally.
async fn commit(disc: Arc<Disc>) -> ExitReason {
    let reason = work(disc, Disc::take_committer).await;
    if reason != ExitReason::Normal {
        tracing::error!(%reason, "the thread that writes the write-ahead log has stopped; tables on disk are read-only");
    }
    reason
}

/// Runs a log worker for as long as this process lives.
async fn work(disc: Arc<Disc>, take: fn(&Disc) -> Result<WorkerRun, DiscError>) -> ExitReason {
    let taken = mnemon_platform::spawn_blocking(move || take(&disc)).await;
    match taken {
        Ok(Ok(worker_run)) => match worker_run.await {
            WorkerExit::Closed => ExitReason::Normal,
            WorkerExit::Failed(cause) => ExitReason::shutdown(format!("the log has failed: {cause}")),
            _ => ExitReason::error("a write-ahead log thread panicked; see the node's log output"),
        },
        Ok(Err(DiscError::Closed)) => ExitReason::Normal,
        Ok(Err(cause @ DiscError::Poisoned { .. })) => ExitReason::shutdown(cause.to_string()),
        Ok(Err(cause)) => ExitReason::error(cause.to_string()),
        Err(stopped) => ExitReason::error(stopped.to_string()),
    }
}

/// Makes requests fail while the disk of the log has stalled.
async fn check_stalls(disc: Arc<Disc>) {
    let mut was_stalled = false;
    loop {
        mnemon_platform::next_round(STALL_CHECK_INTERVAL).await;
        let is_stalled = disc.log.check_stall();
        match (std::mem::replace(&mut was_stalled, is_stalled), is_stalled) {
            (false, true) => tracing::error!(
                "the disk has stalled; requests for local tables on disk fail until it recovers"
            ),
            (true, false) => tracing::info!("the disk has recovered from its stall"),
            _ => {}
        }
    }
}

/// Starts loading the tables if necessary, and waits for completion. If this process is killed, loading
/// continues and its replacement waits instead.
fn load(disc: Arc<Disc>) -> impl Future<Output = ExitReason> {
    // Start before the process runs, so that callers can wait for the load immediately.
    disc.load();
    async move {
        match disc.loaded().await {
            Ok(()) => ExitReason::Normal,
            // Readiness checks report the error. A restart would fail to read the same data again.
            Err(cause) => ExitReason::shutdown(cause.to_string()),
        }
    }
}
