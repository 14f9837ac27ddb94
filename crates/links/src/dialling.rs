//! Opens a connection to a node: name resolution, TCP connect, TLS and handshake, with timeouts.

use std::io;
use std::time::Duration;

use mnemon_platform::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::client::TlsStream;

use crate::error::ClusterError;
use crate::handshake::{self, HandshakeResult};
use crate::hello::Purpose;
use crate::identity::NodeId;
use crate::local::{HANDSHAKE_WITHIN, Local};
use crate::tls::{Socket, prepare, server_name};

/// The connect timeout per address. It allows for only one lost packet, because the next attempt follows
/// soon.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);

/// Connects to `address` (host and port). `expected` is the node that should be listening there.
pub(crate) async fn dial(
    local: &Local,
    address: &str,
    expected: Option<NodeId>,
    purpose: Purpose,
) -> Result<(TlsStream<Socket>, HandshakeResult), ClusterError> {
    let unreachable = |cause: String| ClusterError::Unreachable { address: address.to_owned(), cause };
    let attempt = async {
        if let Some(node) = expected {
            local.shared_state.wait_until_sendable(node).await;
        }
        let stream = connect(address).await?;
        let mut stream =
            local.tls.connector.connect(server_name(), stream).await.map_err(|cause| match cause.kind() {
                io::ErrorKind::InvalidData => {
                    ClusterError::OtherProtocol { address: address.to_owned(), cause: cause.to_string() }
                }
                _ => unreachable(cause.to_string()),
            })?;
        let met = handshake::dial(&mut stream, local, purpose, expected, address).await?;
        Ok((stream, met))
    };
    let late = |_| unreachable(format!("no handshake within {HANDSHAKE_WITHIN:?}"));
    timeout(HANDSHAKE_WITHIN, attempt).await.map_err(late)?
}

/// Connects to the first of the host's addresses that accepts.
async fn connect(address: &str) -> Result<Socket, ClusterError> {
    let unreachable = |cause: String| ClusterError::Unreachable { address: address.to_owned(), cause };
    let found = lookup_host(address).await.map_err(|cause| match cause.kind() {
        io::ErrorKind::InvalidInput => {
            ClusterError::BadAddress { address: address.to_owned(), cause: cause.to_string() }
        }
        _ => unreachable(cause.to_string()),
    })?;
    let mut last = unreachable("its host name does not resolve to an address".to_owned());
    for one in found {
        match timeout(CONNECT_WITHIN, TcpStream::connect(one)).await {
            Ok(Ok(stream)) => return prepare(stream).map_err(|cause| unreachable(cause.to_string())),
            Ok(Err(cause)) if cause.kind() == io::ErrorKind::ConnectionRefused => {
                last = ClusterError::NotRunning { address: address.to_owned() };
            }
            Ok(Err(cause)) => last = unreachable(cause.to_string()),
            Err(_) => last = unreachable(format!("connecting timed out after {CONNECT_WITHIN:?}")),
        }
    }
    Err(last)
}
