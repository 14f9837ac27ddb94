//! Node discovery on a local network without a seed list. A node sends a query to a multicast group, and each
//! node responds with its address.
//!
//! ```text
//! querier → group       MAGIC, nonce, proof
//! each node → querier   MAGIC, nonce, proof, address
//! ```
//! Queries and responses both prove the cluster secret, and a response is valid only for its query. A host
//! without the secret therefore cannot discover nodes or advertise false ones. Discovery yields only
//! addresses; the handshake still authenticates each peer. Routers do not forward the datagrams.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, timeout_at};

use crate::address::replace_unspecified_ip;
use crate::secret::Secret;

const MAGIC: [u8; 8] = *b"mnemon?\x01";
const PROOF: usize = 32;
/// The length of a query: magic bytes, nonce and proof.
const QUERY_BYTES: usize = 8 + 32 + PROOF;
/// The maximum length of a response, which includes a host name and a port.
const MAX_MESSAGE_BYTES: usize = QUERY_BYTES + 262;
/// The interval at which the query is repeated, because datagrams can be lost.
const ASK_EVERY: Duration = Duration::from_millis(100);
/// The back-off after a receive error.
const PAUSE: Duration = Duration::from_millis(100);

/// A multicast group in which the nodes of a cluster find each other.
#[derive(Clone, Debug)]
pub struct Multicast {
    group: SocketAddrV4,
    interface: Ipv4Addr,
    secret: Secret,
}

/// Domain separation labels, so that a query's proof is not valid for a response.
const QUERY_LABEL: &[u8] = b"asks";
const RESPONSE_LABEL: &[u8] = b"answers";

impl Multicast {
    /// `interface` is this machine's address on the target network. With `0.0.0.0`, the system chooses the
    /// interface.
    #[must_use]
    pub fn new(group: SocketAddrV4, interface: Ipv4Addr, secret: Secret) -> Self {
        Self { group, interface, secret }
    }

    fn socket(&self) -> io::Result<Socket> {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, Some(Protocol::UDP))?;
        socket.set_nonblocking(true)?;
        socket.set_multicast_if_v4(&self.interface)?;
        socket.set_multicast_ttl_v4(1)?;
        socket.set_multicast_loop_v4(true)?;
        Ok(socket)
    }

    fn prove(&self, what: &[u8], nonce: &[u8], address: &[u8]) -> hmac::Tag {
        self.secret.sign(&[&b"multicast "[..], what, nonce, address].concat())
    }

    fn is_proved(&self, what: &[u8], nonce: &[u8], address: &[u8], proof: &[u8]) -> bool {
        self.secret.has_signed(&[&b"multicast "[..], what, nonce, address].concat(), proof)
    }

    /// Queries the group for the duration `within` and returns the addresses of the nodes that responded,
    /// which may include this node.
    ///
    /// # Errors
    /// Fails if the query cannot be sent.
    pub async fn find(&self, within: Duration) -> io::Result<BTreeSet<String>> {
        let socket = self.socket()?;
        socket.bind(&SocketAddr::from((self.interface, 0)).into())?;
        let socket = UdpSocket::from_std(socket.into())?;
        let mut nonce = [0; 32];
        SystemRandom::new().fill(&mut nonce).map_err(|_| io::Error::other("cannot generate random bytes"))?;
        let question = self.query(&nonce);
        let (until, mut found, mut bytes) =
            (Instant::now() + within, BTreeSet::new(), [0; MAX_MESSAGE_BYTES]);
        while Instant::now() < until {
            socket.send_to(&question, self.group).await?;
            let next = until.min(Instant::now() + ASK_EVERY);
            while let Ok(received) = timeout_at(next, socket.recv_from(&mut bytes)).await {
                let Ok((length, from)) = received else { continue };
                found.extend(
                    self.address_in(&bytes[..length], &nonce)
                        .map(|address| replace_unspecified_ip(address, from)),
                );
            }
        }
        Ok(found)
    }

    fn query(&self, nonce: &[u8]) -> Vec<u8> {
        [&MAGIC[..], nonce, self.prove(QUERY_LABEL, nonce, b"").as_ref()].concat()
    }

    /// Returns the address in `answer` if it is a valid response to the query with this nonce.
    fn address_in(&self, answer: &[u8], nonce: &[u8]) -> Option<String> {
        let (head, address) = answer.split_at_checked(QUERY_BYTES)?;
        let (start, proof) = head.split_at_checked(QUERY_BYTES - PROOF)?;
        let is_ours =
            start == [&MAGIC[..], nonce].concat() && self.is_proved(RESPONSE_LABEL, nonce, address, proof);
        is_ours.then(|| String::from_utf8(address.to_vec()).ok()).flatten()
    }

    /// Returns the response to `question` if it is a query with a valid proof.
    fn answer_to(&self, question: &[u8], address: &str) -> Option<Vec<u8>> {
        let (nonce, proof) = question.strip_prefix(&MAGIC)?.split_at_checked(32)?;
        let answer = || {
            let tag = self.prove(RESPONSE_LABEL, nonce, address.as_bytes());
            [&MAGIC[..], nonce, tag.as_ref(), address.as_bytes()].concat()
        };
        self.is_proved(QUERY_LABEL, nonce, b"", proof).then(answer)
    }

    /// Responds to queries with `address` until the future is dropped.
    ///
    /// # Errors
    /// Fails if the group cannot be joined.
    pub async fn answer(&self, address: &str) -> io::Result<std::convert::Infallible> {
        let socket = self.socket()?;
        // Several nodes on one machine share the port.
        socket.set_reuse_address(true)?;
        #[cfg(target_os = "macos")]
        socket.set_reuse_port(true)?;
        // Binding to the group address filters out all other traffic.
        socket.bind(&SocketAddr::V4(self.group).into())?;
        socket.join_multicast_v4(self.group.ip(), &self.interface)?;
        let (socket, mut bytes) = (UdpSocket::from_std(socket.into())?, [0; MAX_MESSAGE_BYTES]);
        loop {
            match socket.recv_from(&mut bytes).await {
                Ok((length, from)) => {
                    if let Some(answer) = self.answer_to(&bytes[..length], address) {
                        // If the response is lost, the query is repeated.
                        let _ = socket.send_to(&answer, from).await;
                    }
                }
                Err(cause) => {
                    tracing::debug!(%cause, "cannot receive a discovery query");
                    sleep(PAUSE).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A loopback-only group on a port that no other test uses.
    fn group(port: u16, secret: &str) -> Multicast {
        let group = SocketAddrV4::new(Ipv4Addr::new(239, 255, 71, 1), port);
        Multicast::new(group, Ipv4Addr::LOCALHOST, Secret::new(secret))
    }

    fn free_port() -> u16 {
        std::net::UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
    }

    #[tokio::test]
    async fn nodes_find_each_other_and_nobody_without_the_secret_finds_them() {
        let port = free_port();
        let (ours, theirs) = (group(port, "cobalt"), group(port, "nickel"));
        let find = async {
            // A node that starts listening late is found by a later query.
            for _ in 0..50 {
                let found = ours.find(Duration::from_millis(200)).await.unwrap();
                if found.len() == 2 {
                    assert_eq!(found.into_iter().collect::<Vec<_>>(), ["10.0.0.1:7101", "n2:7101"]);
                    return theirs.find(Duration::from_millis(300)).await.unwrap();
                }
            }
            panic!("they do not find each other");
        };
        let found = tokio::select! {
            ended = ours.answer("10.0.0.1:7101") => panic!("{ended:?}"),
            ended = ours.answer("n2:7101") => panic!("{ended:?}"),
            found = find => found,
        };
        assert!(found.is_empty(), "{found:?}");
    }

    #[test]
    fn an_unspecified_ip_is_replaced_by_the_source_address() {
        let from = "10.0.0.7:4711".parse().unwrap();
        assert_eq!(replace_unspecified_ip("0.0.0.0:7101".to_owned(), from), "10.0.0.7:7101");
        assert_eq!(replace_unspecified_ip("10.0.0.1:7101".to_owned(), from), "10.0.0.1:7101");
        assert_eq!(replace_unspecified_ip("n1:7101".to_owned(), from), "n1:7101");
    }

    #[test]
    fn a_response_is_valid_only_for_its_query() {
        let (ours, nonce) = (group(1, "cobalt"), [7; 32]);
        let question = [&MAGIC[..], &nonce, ours.prove(QUERY_LABEL, &nonce, b"").as_ref()].concat();
        let answer = ours.answer_to(&question, "n1:1").unwrap();
        assert_eq!(ours.address_in(&answer, &nonce), Some("n1:1".to_owned()));
        assert_eq!(ours.address_in(&answer, &[8; 32]), None);
        let forged = [&answer[..QUERY_BYTES], b"n2:1"].concat();
        assert_eq!(ours.address_in(&forged, &nonce), None);
        // A query is not accepted as a response, nor a response as a query.
        assert_eq!(ours.address_in(&question, &nonce), None);
        assert_eq!(ours.answer_to(&answer[..QUERY_BYTES], "n1:1"), None);
        assert!((0..QUERY_BYTES).all(|length| ours.answer_to(&question[..length], "n1:1").is_none()));
    }

    #[test]
    fn the_encoding_is_pinned() {
        let (group, nonce) = (group(1, "cobalt"), [7; 32]);
        let query = group.query(&nonce);
        mnemon_testkit::formats::pin_bytes("discovery_query", &query);
        mnemon_testkit::formats::pin_bytes(
            "discovery_response",
            &group.answer_to(&query, "n1:7101").unwrap(),
        );
    }
}
