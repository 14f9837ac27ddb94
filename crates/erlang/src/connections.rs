//! The open connections, by the name of the remote node.
//!
//! Each node has at most one connection. A node that reconnects has abandoned its previous connection, even
//! if this side has not noticed yet.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use mnemon_otp::ExitReason;
use parking_lot::{Mutex, MutexGuard};
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};

use crate::handshake::Identity;
use crate::peer::{self, ConnectionLimits};
use crate::service::Service;

/// State shared by all connections.
pub(crate) struct Connections {
    pub(crate) identity: Identity,
    service: Arc<Service>,
    connection_limits: ConnectionLimits,
    opened: AtomicU64,
    /// Signals that a connection was opened or closed.
    changes: watch::Sender<u64>,
}

/// The Erlang nodes that are connected to this node.
#[derive(Default)]
pub(crate) struct ConnectedNodes(Mutex<HashMap<String, Connection>>);

impl ConnectedNodes {
    pub(crate) fn names(&self) -> Vec<String> {
        self.0.lock().keys().cloned().collect()
    }
}

struct Connection {
    number: u64,
    /// Dropped when a new connection replaces this one.
    _replaced: oneshot::Sender<()>,
}

impl Connections {
    pub(crate) fn new(
        identity: Identity,
        service: Arc<Service>,
        connection_limits: ConnectionLimits,
    ) -> Self {
        let changes = watch::Sender::new(0);
        Self { identity, service, connection_limits, opened: AtomicU64::new(0), changes }
    }

    fn open(&self) -> MutexGuard<'_, HashMap<String, Connection>> {
        self.service.tables.connected.0.lock()
    }

    /// Serves a node after the handshake, until its connection closes.
    pub(crate) async fn serve(&self, node: &str, stream: TcpStream) -> ExitReason {
        let number = self.opened.fetch_add(1, Relaxed);
        let (_replaced, replaced) = oneshot::channel();
        self.open().insert(node.to_owned(), Connection { number, _replaced });
        let open = Open { connections: self, node, number };
        self.changes.send_modify(|changes| *changes += 1);
        let served =
            peer::serve(stream.into_split(), self.service.clone(), self.connection_limits, node, replaced);
        let unfinished = served.await;
        drop(open);
        peer::finish(unfinished, self.connection_limits).await
    }

    /// Waits until there is no connection with this node.
    pub(crate) async fn wait_until_disconnected(&self, node: &str) {
        let mut changes = self.changes.subscribe();
        while self.open().contains_key(node) {
            // The sender lives as long as `self`.
            drop(changes.changed().await);
        }
    }
}

/// A guard that unregisters the connection, however it ends.
struct Open<'c> {
    connections: &'c Connections,
    node: &'c str,
    number: u64,
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        let mut open = self.connections.open();
        if open.get(self.node).is_some_and(|connection| connection.number == self.number) {
            open.remove(self.node);
        }
        drop(open);
        self.connections.changes.send_modify(|changes| *changes += 1);
    }
}
