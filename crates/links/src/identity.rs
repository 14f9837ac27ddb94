//! Node identities and their encodings.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A node's persistent ID, a UUID. IDs are never reused, and a node that loses its data gets a new ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u128);

/// Another node, authenticated by the cluster secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its ID.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// The remote address of the connection. For an inbound connection, this is not the peer's listen
    /// address.
    pub address: SocketAddr,
    /// A random number that changes whenever the node restarts.
    pub incarnation: u128,
    /// The highest format level that both nodes accept.
    pub level: u16,
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (all, part) = (self.0, |bits: u32, mask: u128| (self.0 >> bits) & mask);
        write!(
            f,
            "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
            all >> 96,
            part(80, 0xffff),
            part(64, 0xffff),
            part(48, 0xffff),
            part(0, 0xffff_ffff_ffff)
        )
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error returned when a string is not a UUID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid node ID: expected a UUID such as 67e55044-10b1-426f-9247-bb680e5fe0c8")]
pub struct ParseNodeIdError;

impl FromStr for NodeId {
    type Err = ParseNodeIdError;

    fn from_str(text: &str) -> Result<Self, ParseNodeIdError> {
        let lengths = text.split('-').map(str::len);
        if !lengths.eq([8, 4, 4, 4, 12]) || text.contains('+') {
            return Err(ParseNodeIdError);
        }
        u128::from_str_radix(&text.replace('-', ""), 16).map(NodeId).map_err(|_| ParseNodeIdError)
    }
}

/// Serialises as text in human-readable formats, and as 16 bytes otherwise.
impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            self.0.to_be_bytes().serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for NodeId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
        } else {
            <[u8; 16]>::deserialize(deserializer).map(|bytes| Self(u128::from_be_bytes(bytes)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_id_round_trips_as_a_uuid() {
        let text = "67e55044-10b1-426f-9247-bb680e5fe0c8";
        let node: NodeId = text.parse().unwrap();
        assert_eq!(node.to_string(), text);
        assert_eq!(NodeId(1).to_string(), "00000000-0000-0000-0000-000000000001");
        for other in ["", "67e5504410b1426f9247bb680e5fe0c8", "+7e55044-10b1-426f-9247-bb680e5fe0c8", "ä"] {
            assert_eq!(other.parse::<NodeId>(), Err(ParseNodeIdError), "{other}");
        }
    }

    #[test]
    fn a_node_id_is_encoded_in_sixteen_bytes() {
        let bytes = postcard::to_vec(&NodeId(u128::MAX)).unwrap();
        assert_eq!(bytes.len(), 16);
        assert_eq!(postcard::from_bytes::<NodeId>(&bytes).unwrap(), NodeId(u128::MAX));
    }
}
