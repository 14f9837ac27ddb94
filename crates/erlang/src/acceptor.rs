//! The process that accepts connections from Erlang nodes and starts one process per node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mnemon_otp::{
    ChildSpec, Context, DynamicSupervisor, Error, ExitReason, Restart, Shutdown, SpawnOptions, System,
};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::connections::Connections;
use crate::handshake;

/// The registered name of the supervisor of the connected nodes.
pub(crate) const PEERS: &str = "erlang.peers";
/// The retry delay when file descriptors are exhausted or a component is restarting.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The handshake timeout, the same as in Erlang.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(7);
/// How long a connection may take to stop.
const STOP_WITHIN: Duration = Duration::from_secs(1);

/// The state of the acceptor.
pub(crate) struct Acceptor {
    /// Stays open while the acceptor process restarts, so new connections wait in the backlog.
    pub(crate) listener: std::net::TcpListener,
    pub(crate) connections: Arc<Connections>,
    /// The number of connections accepted so far.
    pub(crate) admitted: AtomicU64,
}

/// The acceptor's child specification.
pub(crate) fn child(acceptor: Arc<Acceptor>) -> ChildSpec {
    ChildSpec::new("door", move |me| {
        let acceptor = acceptor.clone();
        async move {
            let options = SpawnOptions::new().link().module("erlang::Door");
            let spawned = me.spawn_with(options, move |me| accept(acceptor, me))?;
            me.system().register_name("erlang.door", spawned.pid)?;
            Ok(spawned.pid)
        }
    })
    .shutdown(Shutdown::Brutal)
}

async fn accept(acceptor: Arc<Acceptor>, me: Context) -> ExitReason {
    let listener = match acceptor.listener.try_clone().and_then(tokio::net::TcpListener::from_std) {
        Ok(listener) => listener,
        Err(error) => {
            return ExitReason::error(format!("cannot poll the listening socket for Erlang nodes: {error}"));
        }
    };
    loop {
        match listener.accept().await {
            Ok((stream, _)) => admit(&acceptor, stream, me.system()).await,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection from an Erlang node; retrying");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

/// Starts a process for the node, or closes the connection if the node limit is reached.
async fn admit(acceptor: &Arc<Acceptor>, stream: TcpStream, system: &System) {
    // Replies are already batched, so Nagle's algorithm would only add latency.
    drop(stream.set_nodelay(true));
    let socket = Mutex::new(Some(stream));
    let (number, own) = (acceptor.admitted.fetch_add(1, Relaxed) + 1, acceptor.clone());
    let peer = ChildSpec::new(format!("peer-{number}"), move |me| {
        let (stream, acceptor) = (socket.lock().take(), own.clone());
        async move {
            let stream = stream.ok_or(Error::Ignored)?;
            let options = SpawnOptions::new().link().module("erlang::Peer");
            Ok(me.spawn_with(options, move |_| serve(acceptor, stream))?.pid)
        }
    });
    let peer = peer.restart(Restart::Temporary).shutdown(Shutdown::Timeout(STOP_WITHIN));
    let started = async { DynamicSupervisor::named(system, PEERS)?.start_child(peer).await };
    if let Err(cause) = started.await {
        tracing::warn!(%cause, "a connection from an Erlang node was rejected");
    }
}

async fn serve(acceptor: Arc<Acceptor>, mut stream: TcpStream) -> ExitReason {
    let from = stream.peer_addr().map_or_else(|_| "an unknown address".to_owned(), |addr| addr.to_string());
    let greeted =
        timeout(HANDSHAKE_WITHIN, handshake::accept(&mut stream, &acceptor.connections.identity)).await;
    let name = match greeted.unwrap_or_else(|late| Err(late.into())) {
        Ok(name) => name,
        Err(cause) => {
            tracing::warn!(from, %cause, "the handshake with an Erlang node failed");
            return ExitReason::Normal;
        }
    };
    tracing::info!(node = name, from, "an Erlang node has connected");
    acceptor.connections.serve(&name, stream).await
}
