//! The process that accepts Erlang nodes and gives each a process of its own.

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

/// The name under which the supervisor of the connected nodes runs.
pub(crate) const PEERS: &str = "erlang.peers";
/// How long to wait when the process has no more file descriptors, or a part is just being started again.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// How long the handshake may take, as Erlang has it.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(7);
/// How long a connection may take to stop.
const STOP_WITHIN: Duration = Duration::from_secs(1);

/// What accepting needs.
pub(crate) struct Acceptor {
    /// Stays open while the process that accepts is started again: who connects meanwhile waits.
    pub(crate) listener: std::net::TcpListener,
    pub(crate) connections: Arc<Connections>,
    /// Nodes that have connected so far.
    pub(crate) admitted: AtomicU64,
}

/// How the acceptor stands among the server's children.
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
        Err(error) => return ExitReason::error(format!("the listener cannot be watched: {error}")),
    };
    loop {
        match listener.accept().await {
            Ok((stream, _)) => admit(&acceptor, stream, me.system()).await,
            Err(error) => {
                tracing::warn!(%error, "could not accept an Erlang node; trying again");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

/// Starts a process for the node, or closes the connection when there are as many as may be.
async fn admit(acceptor: &Arc<Acceptor>, stream: TcpStream, system: &System) {
    // Answers are sent in whole batches, so waiting for more to send only costs time.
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
        tracing::warn!(%cause, "an Erlang node was sent away");
    }
}

async fn serve(acceptor: Arc<Acceptor>, mut stream: TcpStream) -> ExitReason {
    let from =
        stream.peer_addr().map_or_else(|_| "an address that is gone".to_owned(), |addr| addr.to_string());
    let greeted =
        timeout(HANDSHAKE_WITHIN, handshake::accept(&mut stream, &acceptor.connections.service().identity))
            .await;
    let name = match greeted.unwrap_or_else(|late| Err(late.into())) {
        Ok(name) => name,
        Err(cause) => {
            tracing::warn!(from, %cause, "an Erlang node was not let in");
            return ExitReason::Normal;
        }
    };
    tracing::info!(node = name, from, "an Erlang node has connected");
    acceptor.connections.serve(&name, stream).await
}
