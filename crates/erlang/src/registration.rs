//! The process that keeps the node registered with EPMD, so that other nodes can find its port.
//!
//! EPMD unregisters a node when its connection closes, and a closed connection is also how the node detects
//! that EPMD has stopped. The process therefore holds the connection open and registers again whenever it is
//! lost.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{ChildSpec, ExitReason, Shutdown};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::epmd;

/// The delay between attempts to register with EPMD.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The timeout of one attempt to register with EPMD.
const WITHIN: Duration = Duration::from_secs(5);

/// The data to register with EPMD.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub(crate) epmd: SocketAddr,
    /// The name before the `@`.
    pub(crate) name: Arc<str>,
    pub(crate) port: u16,
}

/// The child specification of the process that keeps this node registered with EPMD.
pub(crate) fn child(registration: Registration) -> ChildSpec {
    let child = ChildSpec::process("registration", "erlang::Registration", move |_| {
        maintain_registration(registration.clone())
    });
    child.shutdown(Shutdown::Brutal)
}

async fn maintain_registration(registration: Registration) -> ExitReason {
    let Registration { epmd, name, port } = &registration;
    // The last error logged, so that a lasting outage is logged only once.
    let mut last_warning = None;
    loop {
        match timeout(WITHIN, register(&registration)).await.unwrap_or_else(|late| Err(late.into())) {
            Ok(mut connection) => {
                last_warning = None;
                tracing::info!(%epmd, %name, port, "registered with EPMD; Erlang nodes can connect by name");
                // EPMD sends nothing more, so this waits for the connection to close.
                let mut nothing = [0; 16];
                while matches!(connection.read(&mut nothing).await, Ok(1..)) {}
                tracing::warn!(%epmd, "EPMD has stopped; this node will register again when it restarts");
            }
            Err(cause) => {
                if last_warning.replace(cause.kind()) != Some(cause.kind()) {
                    log_failure(&registration, &cause);
                }
            }
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

async fn register(registration: &Registration) -> io::Result<TcpStream> {
    let mut connection = TcpStream::connect(registration.epmd).await?;
    epmd::register(&mut connection, &registration.name, registration.port).await?;
    Ok(connection)
}

fn log_failure(Registration { epmd, name, .. }: &Registration, cause: &io::Error) {
    match cause.kind() {
        io::ErrorKind::ConnectionRefused => tracing::warn!(
            %epmd,
            "EPMD is not responding, so Erlang nodes cannot find this node; run `epmd -daemon`, or set \
             erlang_own_epmd. Retrying every second"
        ),
        io::ErrorKind::AddrInUse => tracing::warn!(
            %epmd, %name,
            "another Erlang node on this machine has the same name; stop it, or choose another name. \
             Retrying every second"
        ),
        _ => tracing::warn!(%epmd, %cause, "cannot register with EPMD; retrying every second"),
    }
}
