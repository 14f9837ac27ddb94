//! Serves the Erlang VM that has started this process as a port program.
//!
//! It uses the frames of the distribution protocol, but no handshake. The VM has all permissions.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use mnemon_etf::Limits;
use mnemon_table::Catalog;
use mnemon_term::Term;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Notify, oneshot};

use crate::functions::Functions;
use crate::peer::{self, ConnectionLimits};
use crate::rights::Everything;
use crate::server::DEFAULT_MAX_BYTES;
use crate::service::Service;
use crate::sweeper;
use crate::tables::Tables;

/// The node name in the pids that replies come from.
const NAME: &str = "mnemon@port";
/// The pipes close when the VM ends, so a VM that is only paused never times out.
const LIMITS: ConnectionLimits = ConnectionLimits {
    read_timeout: Duration::MAX,
    write_within: Duration::MAX,
    idle: Duration::MAX,
    max_message_bytes: DEFAULT_MAX_BYTES,
};

/// Answers requests until `input` ends, or the VM calls `init:stop()` on this node. Requests that are still running
/// are then dropped.
///
/// # Errors
/// Fails if a request panicked.
pub async fn serve_port(
    catalog: Arc<Catalog>,
    input: impl AsyncRead + Unpin,
    output: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let tables = Tables::new(catalog, Arc::new(Everything), DEFAULT_MAX_BYTES);
    let limits = Limits { bytes: DEFAULT_MAX_BYTES, ..Limits::default() };
    let stop = Arc::new(Notify::new());
    let caller = stop.clone();
    let functions = Functions::default().add("init", "stop", move |_| {
        caller.notify_one();
        std::future::ready(Ok(Term::atom("ok")))
    });
    let service = Arc::new(Service::new((NAME, 1), tables, functions, limits));
    let (_never, replaced) = oneshot::channel();
    tokio::select! {
        served = peer::serve((input, output), service.clone(), LIMITS, NAME, replaced) => served.map(drop),
        () = stop.notified() => Ok(()),
        _ = sweeper::run(service) => Ok(()),
    }
}
