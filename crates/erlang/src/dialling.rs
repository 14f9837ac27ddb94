//! Processes that connect to other nodes proactively, so that those nodes see this one go up and down without
//! having to contact it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{ChildSpec, ExitReason, Shutdown};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::connections::Connections;
use crate::handshake::Identity;
use crate::node_name::NodeName;
use crate::{epmd, handshake};

/// The delay between connection attempts.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The timeout of one connection attempt, the same as in Erlang.
pub(crate) const WITHIN: Duration = Duration::from_secs(7);

/// A node to connect to.
#[derive(Clone)]
pub(crate) struct Dialer {
    pub(crate) node: NodeName,
    /// The port of EPMD, which is the same on all machines.
    pub(crate) epmd_port: u16,
    pub(crate) connections: Arc<Connections>,
}

/// The child specification of the process that maintains the connection to one Erlang node.
pub(crate) fn child(dialling: Dialer) -> ChildSpec {
    let id = format!("dialling {}", dialling.node);
    let child = ChildSpec::process(id, "erlang::Dialling", move |_| maintain_connection(dialling.clone()));
    child.shutdown(Shutdown::Brutal)
}

async fn maintain_connection(dialling: Dialer) -> ExitReason {
    let Dialer { node, connections, .. } = &dialling;
    // Log a failure only once, until the next successful connection.
    let mut has_warned = false;
    loop {
        // The remote node may already have connected to this one.
        connections.wait_until_disconnected(node.as_str()).await;
        match timeout(WITHIN, connect(&connections.identity, node, dialling.epmd_port))
            .await
            .unwrap_or_else(|late| Err(late.into()))
        {
            Ok(stream) => {
                has_warned = false;
                tracing::info!(%node, "connected to an Erlang node");
                connections.serve(node.as_str(), stream).await;
            }
            Err(cause) if !std::mem::replace(&mut has_warned, true) => {
                tracing::warn!(%node, %cause, "cannot reach an Erlang node; retrying every second");
            }
            Err(_) => {}
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

/// Connects to a node and completes the handshake.
pub(crate) async fn connect(me: &Identity, node: &NodeName, epmd_port: u16) -> io::Result<TcpStream> {
    let mut epmd = TcpStream::connect((node.host(), epmd_port)).await?;
    let port = epmd::port_of(&mut epmd, node.short()).await?;
    let mut stream = TcpStream::connect((node.host(), port)).await?;
    stream.set_nodelay(true)?;
    handshake::connect(&mut stream, me, node.as_str()).await?;
    Ok(stream)
}
