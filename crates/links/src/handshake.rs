//! Both sides of the handshake over a TLS session. [`crate::hello`] defines the messages.

use std::io;
use std::net::SocketAddr;

use ring::rand::{SecureRandom, SystemRandom};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::{client, server};

use crate::address::replace_unspecified_ip;
use crate::error::ClusterError;
use crate::former_peers::FormerPeer;
use crate::hello::{
    Admission, Claim, Greeting, Introduction, MAX_MESSAGE_BYTES, Purpose, RUN_BYTES, check_same_cluster,
};
use crate::identity::{NodeId, Peer};
use crate::local::Local;
use crate::secret::{Binding, Proof, Side};
use crate::tls::Socket;

/// The result of a handshake: the peer and its cluster.
#[derive(Clone, Debug)]
pub(crate) struct HandshakeResult {
    pub(crate) peer: Peer,
    pub(crate) cluster: Option<NodeId>,
}

/// A handshake error, with the node ID that the peer claimed if the handshake got that far.
pub(crate) type Failure = (Option<NodeId>, ClusterError);

/// Performs the handshake on an outgoing connection. `address` identifies the peer in errors, and `expected`
/// is the node that should respond.
pub(crate) async fn dial(
    stream: &mut client::TlsStream<Socket>,
    local: &Local,
    purpose: Purpose,
    expected: Option<NodeId>,
    address: &str,
) -> Result<HandshakeResult, ClusterError> {
    let broken = |cause| unreachable(address, &cause);
    let session = export(stream.get_ref().1, address)?;
    let greeting = greet(local);
    let ours = greeting.encode();
    send(stream, &ours).await.map_err(broken)?;
    let theirs = receive(stream).await.map_err(broken)?;
    let other = Greeting::decode(&theirs).ok_or_else(|| protocol_error(address))?;
    let level = greeting.agree(&other, address)?;
    let binding = Binding { session: &session, dialler: &ours, acceptor: &theirs };
    let mut claim = Claim { introduction: introduce(local, Side::Dialler, &binding), purpose, sought: None };
    if let Some(expected) = expected.filter(|expected| *expected != other.node) {
        claim.sought = local.former_peers.sought(greeting.node, expected);
        if claim.sought.is_some() && send(stream, &encode(&claim)).await.is_ok() {
            // Closing before the acceptor has replied could reset the connection and discard the claim.
            drop(receive(stream).await);
        }
        return Err(ClusterError::OtherNode { address: address.to_owned(), expected, found: other.node });
    }
    local.shared_state.wait_until_receivable(other.node).await;

    send(stream, &encode(&claim)).await.map_err(broken)?;
    let wrong = || ClusterError::WrongSecret { address: address.to_owned() };
    let admission = receive(stream).await.map_err(broken)?;
    let Admission::Welcome(them) = decode(&admission, address)? else { return Err(wrong()) };
    if !is_trusted(local, Side::Acceptor, &binding, them.proof.as_ref()) {
        return Err(wrong());
    }
    check_same_cluster(local.shared_state.cluster(), them.cluster, address)?;
    let address = stream.get_ref().0.get_ref().peer_addr().map_err(broken)?;
    let peer = Peer { node: other.node, name: them.name, address, incarnation: other.incarnation(), level };
    Ok(HandshakeResult { peer, cluster: them.cluster })
}

/// Performs the handshake on an incoming connection.
pub(crate) async fn accept(
    stream: &mut server::TlsStream<Socket>,
    local: &Local,
    from: SocketAddr,
) -> Result<(HandshakeResult, Purpose), Failure> {
    let address = &from.to_string();
    let unnamed = |error| (None, error);
    let session = export(stream.get_ref().1, address).map_err(unnamed)?;
    let theirs = receive(stream).await.map_err(|cause| unnamed(unreachable(address, &cause)))?;
    let other = Greeting::decode(&theirs).ok_or_else(|| unnamed(protocol_error(address)))?;
    local.shared_state.wait_until_receivable(other.node).await;

    let named = |error| (Some(other.node), error);
    let broken = |cause| named(unreachable(address, &cause));
    let greeting = greet(local);
    let ours = greeting.encode();
    // Send our greeting before validating the peer's, so that the peer can detect a mismatch too.
    send(stream, &ours).await.map_err(broken)?;
    let level = greeting.agree(&other, address).map_err(named)?;

    let claim = receive(stream).await.map_err(broken)?;
    let claim: Claim = decode(&claim, address).map_err(named)?;
    let binding = Binding { session: &session, dialler: &theirs, acceptor: &ours };
    if !is_trusted(local, Side::Dialler, &binding, claim.introduction.proof.as_ref()) {
        send(stream, &encode(&Admission::WrongSecret)).await.map_err(broken)?;
        return Err(named(ClusterError::WrongSecret { address: address.clone() }));
    }
    let welcome = Admission::Welcome(introduce(local, Side::Acceptor, &binding));
    send(stream, &encode(&welcome)).await.map_err(broken)?;
    let them = claim.introduction;
    if let Some(sought) = claim.sought {
        if let Some(NodeId(cluster)) = them.cluster.filter(|_| sought.name == local.name) {
            let address = replace_unspecified_ip(sought.dialler_address, from);
            local.former_peers.record(other.node, FormerPeer { cluster, name: them.name, address });
        }
        let cause = format!("it expected another node, named {:?}, at this address", sought.name);
        return Err(unnamed(ClusterError::Unreachable { address: address.clone(), cause }));
    }
    check_same_cluster(local.shared_state.cluster(), them.cluster, address).map_err(named)?;
    let peer =
        Peer { node: other.node, name: them.name, address: from, incarnation: other.incarnation(), level };
    Ok((HandshakeResult { peer, cluster: them.cluster }, claim.purpose))
}

/// Returns random bytes. Call this only after TLS is set up, which shows that the generator works.
pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("the system's random generator already worked at startup");
    bytes
}

fn greet(local: &Local) -> Greeting {
    let mut nonce: [u8; 32] = random();
    nonce[..RUN_BYTES].copy_from_slice(&local.run);
    Greeting {
        versions: *local.versions.lock(),
        node: local.node(),
        has_secret: local.secret.is_some(),
        nonce,
    }
}

fn introduce(local: &Local, side: Side, binding: &Binding<'_>) -> Introduction {
    let proof = local.secret.as_ref().map(|secret| secret.prove(side, binding));
    Introduction { proof, name: local.name.clone(), cluster: local.shared_state.cluster() }
}

/// Whether the peer is authenticated: it has proved the secret, or this node has no secret.
fn is_trusted(local: &Local, side: Side, binding: &Binding<'_>, proof: Option<&Proof>) -> bool {
    match &local.secret {
        Some(secret) => proof.is_some_and(|proof| secret.is_proved(side, binding, proof)),
        None => true,
    }
}

fn export<D>(
    session: &tokio_rustls::rustls::ConnectionCommon<D>,
    address: &str,
) -> Result<[u8; 32], ClusterError> {
    session.export_keying_material([0; 32], b"EXPORTER-mnemon-links", None).map_err(|cause| {
        ClusterError::OtherProtocol { address: address.to_owned(), cause: cause.to_string() }
    })
}

/// Sends one handshake message with a two-byte length prefix.
async fn send(stream: &mut (impl AsyncWriteExt + Unpin), part: &[u8]) -> io::Result<()> {
    let length = u16::try_from(part.len()).expect("handshake messages are shorter than 64 KiB");
    stream.write_all(&[&length.to_be_bytes(), part].concat()).await?;
    stream.flush().await
}

async fn receive(stream: &mut (impl AsyncReadExt + Unpin)) -> io::Result<Vec<u8>> {
    let length = usize::from(stream.read_u16().await?);
    if length > MAX_MESSAGE_BYTES {
        return Err(io::Error::other("its handshake message is too long"));
    }
    let mut part = vec![0; length];
    stream.read_exact(&mut part).await?;
    Ok(part)
}

fn encode(part: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(part).expect("encoding into memory cannot fail")
}

fn decode<T: DeserializeOwned>(part: &[u8], address: &str) -> Result<T, ClusterError> {
    postcard::from_bytes(part).map_err(|_| protocol_error(address))
}

fn protocol_error(address: &str) -> ClusterError {
    let cause = "its handshake message cannot be decoded".to_owned();
    ClusterError::OtherProtocol { address: address.to_owned(), cause }
}

fn unreachable(address: &str, cause: &io::Error) -> ClusterError {
    let cause = match cause.kind() {
        io::ErrorKind::UnexpectedEof => "it closed the connection during the handshake".to_owned(),
        _ => cause.to_string(),
    };
    ClusterError::Unreachable { address: address.to_owned(), cause }
}
