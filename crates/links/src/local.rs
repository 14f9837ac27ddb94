//! The local node's state, shared by all its links.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, JoinSet};

use crate::former_peers::FormerPeers;
use crate::handler::{Class, Handler};
use crate::hello::RUN_BYTES;
use crate::identity::{NodeId, Peer};
use crate::link::Link;
use crate::link_log::LinkLog;
use crate::secret::Secret;
use crate::shared_state::SharedState;
use crate::tls::Tls;
use crate::workers::Workers;

/// The timeout from connecting to the end of the handshake.
pub(crate) const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);

pub(crate) struct Local {
    pub(crate) node: Mutex<NodeId>,
    pub(crate) name: String,
    pub(crate) secret: Option<Secret>,
    /// The lowest and highest format level that this node accepts.
    pub(crate) versions: Mutex<(u16, u16)>,
    pub(crate) tls: Tls,
    /// Random bytes that identify this run of the node.
    pub(crate) run: [u8; RUN_BYTES],
    pub(crate) shared_state: SharedState,
    pub(crate) runtime: Handle,
    pub(crate) workers: Workers,
    pub(crate) handler: RwLock<Option<Arc<dyn Handler>>>,
    /// The nodes with a known address.
    pub(crate) known: RwLock<BTreeMap<NodeId, Known>>,
    /// The nodes whose connections stay open while idle. `None` means all nodes.
    pub(crate) kept: RwLock<Option<BTreeSet<NodeId>>>,
    /// Inbound connections, by node and purpose.
    pub(crate) incoming: Mutex<BTreeMap<(NodeId, u64), Task>>,
    /// Inbound requests in progress.
    pub(crate) answers: Mutex<JoinSet<()>>,
    /// Limits the size of those requests.
    pub(crate) answers_quota: mnemon_platform::ByteQuota,
    pub(crate) acceptor: Mutex<Option<Task>>,
    pub(crate) link_log: LinkLog,
    pub(crate) former_peers: FormerPeers,
}

/// A node that can be dialled.
pub(crate) struct Known {
    pub(crate) urgent: Arc<Link>,
    pub(crate) consensus: Arc<Link>,
    bulk: Arc<Link>,
    /// One link for each worker.
    data: Vec<Arc<Link>>,
    /// The task of each link, in the order of [`Known::links`].
    pub(crate) tasks: Vec<Task>,
}

impl Known {
    /// Starts the links to a node.
    pub(crate) fn start(local: &Arc<Local>, node: NodeId, address: &str, is_kept: bool) -> Self {
        let mut tasks = Vec::new();
        let mut start = |class: Class, runtime: &Handle| {
            let link = Arc::new(Link::new(node, class, address, is_kept && class != Class::Bulk));
            tasks.push(Task::spawn(runtime, link.clone().keep(local.clone())));
            link
        };
        let [urgent, consensus, bulk] =
            [Class::Urgent, Class::Consensus, Class::Bulk].map(|class| start(class, &local.runtime));
        let data =
            (0..).zip(local.workers.all()).map(|(index, worker)| start(Class::Data(index), worker)).collect();
        Self { urgent, consensus, bulk, data, tasks }
    }

    pub(crate) fn link(&self, class: Class) -> &Arc<Link> {
        match class {
            Class::Urgent => &self.urgent,
            Class::Bulk => &self.bulk,
            Class::Data(key) if !self.data.is_empty() => &self.data[key as usize % self.data.len()],
            Class::Consensus | Class::Data(_) => &self.consensus,
        }
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = &Arc<Link>> {
        [&self.urgent, &self.consensus, &self.bulk].into_iter().chain(&self.data)
    }

    /// The links whose connections can stay open while they are idle.
    pub(crate) fn lasting_links(&self) -> impl Iterator<Item = &Arc<Link>> {
        [&self.urgent, &self.consensus].into_iter().chain(&self.data)
    }

    /// Dials the node at once on all links that need a connection, except the one for bulk data.
    pub(crate) fn skip_reconnect_delays(&self) {
        self.lasting_links().for_each(|link| link.skip_reconnect_delay());
    }

    /// Fails the node's pending calls and closes its queues.
    pub(crate) fn hang_up(self) -> Vec<Task> {
        self.links().for_each(|link| link.hang_up());
        self.tasks
    }
}

/// A task that is aborted on drop.
pub(crate) struct Task(JoinHandle<()>);

impl Local {
    pub(crate) fn node(&self) -> NodeId {
        *self.node.lock()
    }

    /// Notifies the handler of a new connection.
    pub(crate) fn notify_met(&self, peer: &Peer) {
        self.call_handler(peer.node, |handler| handler.met(peer));
    }

    /// Notifies the handler that messages to `node` may be lost.
    pub(crate) fn notify_lost(&self, node: NodeId) {
        self.call_handler(node, |handler| handler.lost(node));
    }

    /// Notifies the handler that the connection to `node` has closed or has been silent for `silence`.
    pub(crate) fn notify_disconnected(&self, node: NodeId, silence: Duration) {
        self.call_handler(node, |handler| handler.parted(node, silence));
    }

    /// Calls the handler and catches any panic, which must not stop the link.
    fn call_handler(&self, node: NodeId, what: impl FnOnce(&dyn Handler)) {
        let handler = self.handler.read().clone();
        if let Some(handler) = handler
            && catch_unwind(AssertUnwindSafe(|| what(&*handler))).is_err()
        {
            tracing::error!(%node, "panicked while handling a change of the connection to another node");
        }
    }

    /// Releases the handler and returns the remaining tasks, which are aborted when dropped.
    pub(crate) fn close(&self) -> Vec<Task> {
        // Remove the handler first; see `acceptor::admit`. Each value is dropped outside its lock, because
        // its destructor may re-enter this code.
        let handler = self.handler.write().take();
        let acceptor = self.acceptor.lock().take();
        let known = std::mem::take(&mut *self.known.write());
        let incoming = std::mem::take(&mut *self.incoming.lock());
        let answers = std::mem::take(&mut *self.answers.lock());
        drop((handler, answers));
        let outgoing = known.into_values().flat_map(Known::hang_up);
        acceptor.into_iter().chain(outgoing).chain(incoming.into_values()).collect()
    }
}

impl Task {
    pub(crate) fn spawn(runtime: &Handle, work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(runtime.spawn(work))
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.0.is_finished()
    }

    /// Waits for the task to finish, without aborting it.
    pub(crate) async fn ended(&mut self) {
        // A join handle yields its result only once, and it may already have been awaited.
        if !self.0.is_finished() {
            // A panic also counts as finished.
            let _ = (&mut self.0).await;
        }
    }

    /// Aborts the task and waits until it has stopped.
    pub(crate) async fn stop(mut self) {
        self.0.abort();
        self.ended().await;
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}
