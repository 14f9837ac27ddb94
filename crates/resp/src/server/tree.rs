//! The server's supervision tree.
//!
//! ```text
//! resp                     one_for_one
//! ├── heartbeat            updates the coarse clock, checks memory, enforces client timeouts
//! ├── keyspace             publishes keyspace events, if enabled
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
use crate::keyspace;
use crate::protocol::Limits;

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
        let heartbeat = self.child("heartbeat", |plan, me| {
            let host = plan.host.clone();
            me.spawn_with(plan.options(0, "resp::Heartbeat"), move |_| heartbeat::beat(host))
                .map(|spawned| spawned.pid)
        });
        let keyspace = self.child("keyspace", |plan, me| {
            let host = plan.host.clone();
            me.spawn_with(plan.options(0, "resp::Keyspace"), move |_| keyspace::run_publisher(host))
                .map(|spawned| spawned.pid)
        });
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
            .child(heartbeat)
            .child(keyspace);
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
