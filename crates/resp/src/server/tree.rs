//! The server's supervision tree.
//!
//! ```text
//! resp                     one_for_one
//! ├── heartbeat            updates the coarse clock, checks memory, enforces client timeouts
//! ├── keyspace             publishes keyspace events, if enabled
//! ├── tracking             invalidates client-side caches
//! ├── postman-N            one per I/O thread: wakes clients with queued messages
//! ├── clients              dynamic: one process per client, on the I/O thread of its socket
//! └── door                 accepts connections; closes clients gracefully when stopped
//! ```
//!
//! Invariants: the resources that a process needs to restart (listeners and threads) are held here and
//! outlive it. A client's exit affects no other process, and clients survive a failure of the acceptor.

use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{ChildSpec, DynamicSpec, Error, Me, Shutdown, SpawnOptions, Strategy, SupervisorSpec};
use mnemon_tls::Acceptor;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::acceptor::{self, DRAIN_TIMEOUT, Listener};
use super::{heartbeat, notifier};
use crate::host::Host;
use crate::protocol::Limits;
use crate::{keyspace, tracking};

/// The registered name of the client supervisor.
pub(super) const CLIENTS: &str = "resp.clients";
/// Maximum number of process restarts within [`RESTARTS_WITHIN`].
const RESTARTS: u32 = 20;
const RESTARTS_WITHIN: Duration = Duration::from_secs(10);

/// The resources from which the processes are started.
pub(super) struct Plan {
    pub(super) host: Arc<Host>,
    pub(super) limits: Limits,
    pub(super) tls: Option<Arc<Acceptor>>,
    /// The runtimes of the I/O threads.
    pub(super) runtimes: Vec<Handle>,
    /// The listening sockets. Empty once the server has stopped.
    pub(super) open_listeners: Mutex<Vec<Listener>>,
    pub(super) stopped: watch::Receiver<bool>,
}

impl Plan {
    /// Whether the server was shut down or dropped.
    pub(super) fn is_stopped(&self) -> bool {
        *self.stopped.borrow() || self.stopped.has_changed().is_err()
    }

    /// Builds the specification of the supervision tree.
    pub(super) fn spec(self: &Arc<Self>) -> SupervisorSpec {
        let mut clients = DynamicSpec::new().name(CLIENTS);
        if let Some(first) = self.runtimes.first() {
            clients = clients.on(first.clone());
        }
        let acceptor = self.child("door", |plan, me| {
            let own = plan.clone();
            me.spawn_with(plan.options(0, "resp::Door"), move |me| acceptor::accept(own, me))
                .map(|spawned| spawned.pid)
        });
        let threads = SupervisorSpec::new(Strategy::OneForOne)
            .name("resp")
            // Allow one extra restart per I/O thread, because each notifier exits when its runtime stops at
            // shutdown.
            .intensity(RESTARTS + u32::try_from(self.runtimes.len()).unwrap_or(u32::MAX), RESTARTS_WITHIN)
            .child(self.task("heartbeat", "resp::Heartbeat", heartbeat::beat))
            .child(self.task("keyspace", "resp::Keyspace", keyspace::run_publisher))
            .child(self.task("tracking", "resp::Tracking", tracking::run_invalidator));
        (0..self.runtimes.len())
            .fold(threads, |spec, number| spec.child(self.notifier(number)))
            .child(ChildSpec::dynamic("clients", clients))
            .child(acceptor.shutdown(Shutdown::Timeout(DRAIN_TIMEOUT + Duration::from_secs(1))))
    }

    fn child(
        self: &Arc<Self>,
        id: impl Into<Arc<str>>,
        start: impl Fn(&Arc<Self>, &Me) -> mnemon_otp::Result<mnemon_otp::Pid> + Send + Sync + 'static,
    ) -> ChildSpec {
        let plan = self.clone();
        ChildSpec::new(id, move |me| {
            // Do not restart processes while the server is stopping.
            let started = if plan.is_stopped() { Err(Error::Ignored) } else { start(&plan, &me) };
            async move { started }
        })
    }

    /// A process on the first I/O thread that needs only the host.
    fn task<F>(self: &Arc<Self>, id: &'static str, module: &'static str, run: fn(Arc<Host>) -> F) -> ChildSpec
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.child(id, move |plan, me| {
            let host = plan.host.clone();
            me.spawn_with(plan.options(0, module), move |_| run(host)).map(|spawned| spawned.pid)
        })
    }

    /// The process that wakes clients with queued messages on the I/O thread with this index.
    fn notifier(self: &Arc<Self>, number: usize) -> ChildSpec {
        self.child(format!("postman-{number}"), move |plan, me| {
            let host = plan.host.clone();
            me.spawn_with(plan.options(number, "resp::Postman"), move |_| notifier::deliver(host, number))
                .map(|spawned| spawned.pid)
        })
    }

    /// Spawn options for the I/O thread with this index.
    fn options(&self, number: usize, module: &'static str) -> SpawnOptions {
        let options = SpawnOptions::new().link().module(module);
        match self.runtimes.get(number) {
            Some(thread) => options.on(thread.clone()),
            None => options,
        }
    }
}
