//! The process that accepts clients and starts a process for each.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mnemon_otp::{
    ChildSpec, Context, DynamicSupervisor, Error, ExitReason, Restart, Shutdown, SpawnOptions, System,
};
use parking_lot::Mutex;
use tokio::net::TcpStream;

use crate::buckets::Buckets;
use crate::connection::Connection;
use crate::server::Limits;

/// The registered name of the client supervisor.
pub(crate) const CLIENTS: &str = "line.clients";
/// The back-off when file descriptors are exhausted or a component is restarting.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// How long a client may take to stop.
const STOP_WITHIN: Duration = Duration::from_secs(1);

/// The state of the acceptor.
pub(crate) struct Acceptor {
    /// Stays open while the acceptor process restarts, so new connections wait in the backlog.
    pub(crate) listener: std::net::TcpListener,
    pub(crate) buckets: Buckets,
    pub(crate) limits: Limits,
    /// The number of clients accepted so far.
    pub(crate) clients: AtomicU64,
}

/// The acceptor's child specification.
pub(crate) fn child(acceptor: Arc<Acceptor>) -> ChildSpec {
    ChildSpec::new("door", move |me| {
        let acceptor = acceptor.clone();
        async move {
            let options = SpawnOptions::new().link().module("line::Door");
            let spawned = me.spawn_with(options, move |me| accept(acceptor, me))?;
            me.system().register_name("line.door", spawned.pid)?;
            Ok(spawned.pid)
        }
    })
    .shutdown(Shutdown::Brutal)
}

async fn accept(acceptor: Arc<Acceptor>, me: Context) -> ExitReason {
    let listener = match acceptor.listener.try_clone().and_then(tokio::net::TcpListener::from_std) {
        Ok(listener) => listener,
        Err(error) => {
            return ExitReason::error(format!("cannot poll the line protocol's listening socket: {error}"));
        }
    };
    loop {
        match listener.accept().await {
            Ok((stream, _)) => admit(&acceptor, stream, me.system()).await,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a line protocol connection; retrying");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

/// Starts the client's process, or replies `ERROR` and closes the connection.
async fn admit(acceptor: &Arc<Acceptor>, stream: TcpStream, system: &System) {
    // Replies are already batched, so Nagle's algorithm would only add latency.
    drop(stream.set_nodelay(true));
    let socket = Arc::new(Mutex::new(Some(stream)));
    let (given, own) = (socket.clone(), acceptor.clone());
    let number = acceptor.clients.fetch_add(1, Relaxed) + 1;
    let client = ChildSpec::new(format!("client-{number}"), move |me| {
        let (stream, acceptor) = (given.lock().take(), own.clone());
        async move {
            let stream = stream.ok_or(Error::Ignored)?;
            let options = SpawnOptions::new().link().module("line::Connection");
            let connection = Connection::new(stream, acceptor.buckets.clone(), acceptor.limits);
            Ok(me.spawn_with(options, move |_| connection.serve())?.pid)
        }
    });
    let client = client.restart(Restart::Temporary).shutdown(Shutdown::Timeout(STOP_WITHIN));
    let started = async { DynamicSupervisor::named(system, CLIENTS)?.start_child(client).await };
    if let Err(cause) = started.await {
        tracing::warn!(%cause, "a line protocol connection was rejected");
        if let Some(stream) = socket.lock().take() {
            // A new socket's buffer always has space for this short write.
            drop(stream.try_write(b"ERROR\r\n"));
        }
    }
}
