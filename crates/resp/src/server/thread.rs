//! An I/O thread with its own runtime, which runs the processes of its clients.

use std::sync::Arc;
use std::time::Duration;

use mnemon_platform::ThreadRuntime;
use mnemon_platform::thread::{self, JoinHandle};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{mpsc, oneshot};

use crate::coalescing::reduce_timer_slack;
use crate::error::RespError;
use crate::host::Host;
use crate::server::acceptor::close_gracefully;
use crate::server::tree::Plan;

/// How long a stopping I/O thread waits for its blocking queries.
const QUERIES_WITHIN: Duration = Duration::from_secs(2);

/// Starts the I/O thread with this index. It runs the processes spawned on its runtime until the server
/// stops, and drops `alive` when it exits.
pub(super) fn start(
    number: usize,
    host: Arc<Host>,
    plan: oneshot::Receiver<Arc<Plan>>,
    alive: mpsc::Sender<()>,
) -> Result<(JoinHandle<()>, Handle), RespError> {
    let name = format!("resp-{number}");
    let failed = |cause| RespError::Thread { name: name.clone(), cause };
    let releases = host.catalog.maintenance().memory().release_requests();
    let mut builder = Builder::new_current_thread();
    builder
        .enable_all()
        .on_thread_park(move || host.stats.thread(number).coalescing.before_park())
        .thread_name(format!("{name}-query"));
    let runtime = ThreadRuntime::build(&mut builder).map_err(failed)?;
    let handle = runtime.handle().clone();
    handle.spawn(releases.serve());
    let run = move || {
        reduce_timer_slack();
        let main = async {
            // The sender is dropped if the server failed to start.
            let Ok(plan) = plan.await else { return };
            let mut stopped = plan.stopped.clone();
            // Completes on shutdown or when the server is dropped.
            drop(stopped.wait_for(|stopped| *stopped).await);
            // Wait for the clients of other threads too: they are linked to the acceptor, which may run on
            // this thread.
            close_gracefully(&plan.host).await;
        };
        runtime.run(main, QUERIES_WITHIN);
        drop(alive);
    };
    let thread = thread::spawn(&name, run).map_err(failed)?;
    Ok((thread, handle))
}
