//! The I/O threads. Each has its own runtime, which runs the processes of its clients. In a cluster, they also run the
//! commits of the groups, so that a request needs no other thread.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use mnemon_platform::ThreadRuntime;
use mnemon_platform::thread::{self, JoinHandle};
use mnemon_table::Catalog;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Mutex, mpsc, watch};

use crate::coalescing::reduce_timer_slack;
use crate::error::RespError;
use crate::host::Host;
use crate::server::acceptor::close_gracefully;

/// How long a stopping I/O thread waits for its blocking queries.
const QUERIES_WITHIN: Duration = Duration::from_secs(2);
/// How long a stop waits for the threads.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// Threads named `resp-0`, `resp-1`, …, which run until they are stopped or dropped.
#[derive(Debug)]
pub struct IoThreads {
    threads: Vec<JoinHandle<()>>,
    runtimes: Vec<Handle>,
    host: Arc<OnceLock<Weak<Host>>>,
    stop: watch::Sender<bool>,
    /// Closed when the last thread exits.
    ended: Mutex<mpsc::Receiver<()>>,
}

impl IoThreads {
    /// Starts `count` threads, and at least one.
    ///
    /// # Errors
    /// `Thread` if a thread cannot be created.
    pub fn start(count: usize, catalog: &Catalog) -> Result<Arc<Self>, RespError> {
        let (alive, ended) = mpsc::channel(1);
        let (host, stop, ended) = (Arc::default(), watch::Sender::new(false), Mutex::new(ended));
        let mut all = Self { threads: Vec::new(), runtimes: Vec::new(), host, stop, ended };
        (0..count.max(1)).try_for_each(|_| all.add(catalog, alive.clone()))?;
        Ok(Arc::new(all))
    }

    /// Starts a thread, which drops `alive` when it exits.
    fn add(&mut self, catalog: &Catalog, alive: mpsc::Sender<()>) -> Result<(), RespError> {
        let number = self.threads.len();
        let name = format!("resp-{number}");
        let failed = |cause| RespError::Thread { name: name.clone(), cause };
        let host = self.host.clone();
        let host = move || host.get().and_then(Weak::upgrade);
        let before_park = {
            let host = host.clone();
            move || host().into_iter().for_each(|host| host.stats.thread(number).coalescing.before_park())
        };
        let mut builder = Builder::new_current_thread();
        builder.enable_all().on_thread_park(before_park).thread_name(format!("{name}-query"));
        let runtime = ThreadRuntime::build(&mut builder).map_err(failed)?;
        runtime.handle().spawn(catalog.maintenance().memory().release_requests().serve());
        self.runtimes.push(runtime.handle().clone());
        let mut stopped = self.stop.subscribe();
        let main = async move {
            drop(stopped.wait_for(|stopped| *stopped).await);
            // Wait for the clients of other threads too: they are linked to the acceptor, which may run on this thread.
            if let Some(host) = host() {
                close_gracefully(&host).await;
            }
        };
        let run = move || {
            reduce_timer_slack();
            runtime.run(main, QUERIES_WITHIN);
            drop(alive);
        };
        self.threads.push(thread::spawn(&name, run).map_err(failed)?);
        Ok(())
    }

    pub(super) fn serve(&self, host: &Arc<Host>) {
        self.host.get_or_init(|| Arc::downgrade(host));
    }

    /// The runtime of each thread.
    #[must_use]
    pub fn runtimes(&self) -> &[Handle] {
        &self.runtimes
    }

    /// Whether all threads are running. A thread exits early only by panicking.
    #[must_use]
    pub fn are_running(&self) -> bool {
        !self.threads.iter().any(JoinHandle::is_finished)
    }

    /// Closes the remaining connections, drops all tasks, and waits up to five seconds for the threads.
    ///
    /// # Errors
    /// `ShutdownTimeout` if some threads are still running.
    pub async fn stop(&self) -> Result<(), RespError> {
        self.stop.send_replace(true);
        let ended = tokio::time::timeout(STOP_WITHIN, async { self.ended.lock().await.recv().await }).await;
        ended.map(drop).map_err(|_| RespError::ShutdownTimeout {
            busy: self.threads.iter().filter(|thread| !thread.is_finished()).count(),
            deadline_ms: u64::try_from(STOP_WITHIN.as_millis()).unwrap_or(u64::MAX),
        })
    }
}
