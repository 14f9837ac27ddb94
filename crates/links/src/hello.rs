//! The handshake messages that two nodes exchange on a new connection, and their validation.
//!
//! ```text
//! dialler → Greeting             versions, node ID, whether there is a secret, a nonce
//!         ← Greeting
//!         → Claim                proof, name, cluster, purpose of the connection
//!         ← Admission            wrong secret; or welcome: proof, name, cluster
//! ```
//! The greeting has the same fixed format in every version, so that nodes of any two versions can report why
//! they are incompatible. A peer that cannot prove the secret learns only the greeting.

use serde::{Deserialize, Serialize};

use crate::error::ClusterError;
use crate::identity::NodeId;
use crate::secret::Proof;

/// The maximum length of a handshake message.
pub(crate) const MAX_MESSAGE_BYTES: usize = 1024;

/// The longest name of a node, in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 255;

/// The length of the nonce's prefix, which is constant during one run of a node. The prefix distinguishes
/// a node that has dialled itself from another process with the same ID.
pub(crate) const RUN_BYTES: usize = 16;

const MAGIC: [u8; 8] = *b"mnemon\0\x01";

/// The first message from each side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Greeting {
    pub(crate) versions: (u16, u16),
    pub(crate) node: NodeId,
    pub(crate) has_secret: bool,
    pub(crate) nonce: [u8; 32],
}

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    Consensus,
    Bulk,
    /// A single request to a node that is known only by its address.
    Call,
    Urgent,
    /// The connection of the dialler's worker with this index.
    Data(u8),
}

/// A node's identity and its proof of the secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Introduction {
    pub(crate) proof: Option<Proof>,
    pub(crate) name: String,
    pub(crate) cluster: Option<NodeId>,
}

/// The dialler's second message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) introduction: Introduction,
    pub(crate) purpose: Purpose,
    /// Set if the acceptor is not the expected node. The connection then ends after the handshake.
    pub(crate) sought: Option<Sought>,
}

/// The member that a dialler expected in place of the acceptor; see [`crate::former_peers`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sought {
    pub(crate) name: String,
    /// The address at which the dialler listens.
    pub(crate) dialler_address: String,
}

/// The acceptor's response to a claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Admission {
    WrongSecret,
    Welcome(Introduction),
}

impl Greeting {
    /// The prefix of the nonce, as a number.
    pub(crate) fn incarnation(&self) -> u128 {
        u128::from_be_bytes(std::array::from_fn::<_, RUN_BYTES, _>(|place| self.nonce[place]))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend(self.versions.0.to_be_bytes());
        bytes.extend(self.versions.1.to_be_bytes());
        bytes.extend(self.node.0.to_be_bytes());
        bytes.push(u8::from(self.has_secret));
        bytes.extend(self.nonce);
        bytes
    }

    /// Returns `None` if the bytes are not a greeting. Ignores trailing bytes that a later version may
    /// append.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (from, rest) = bytes.strip_prefix(&MAGIC)?.split_first_chunk()?;
        let (to, rest) = rest.split_first_chunk()?;
        let (node, rest) = rest.split_first_chunk()?;
        let (has_secret, rest) = rest.split_first()?;
        let (nonce, _) = rest.split_first_chunk()?;
        Some(Self {
            versions: (u16::from_be_bytes(*from), u16::from_be_bytes(*to)),
            node: NodeId(u128::from_be_bytes(*node)),
            has_secret: *has_secret != 0,
            nonce: *nonce,
        })
    }

    /// Checks that this node's greeting is compatible with the greeting from `address`, and returns the
    /// newest common version.
    pub(crate) fn agree(&self, theirs: &Self, address: &str) -> Result<u16, ClusterError> {
        let address = || address.to_owned();
        let version = self.versions.1.min(theirs.versions.1);
        if version < self.versions.0.max(theirs.versions.0) {
            let (ours, theirs) = (self.versions, theirs.versions);
            return Err(ClusterError::OtherVersion { address: address(), ours, theirs });
        }
        match (self.has_secret, theirs.has_secret) {
            (false, true) => Err(ClusterError::SecretMissing { address: address() }),
            (true, false) => Err(ClusterError::SecretUnexpected { address: address() }),
            _ if self.node != theirs.node => Ok(version),
            _ if self.nonce[..RUN_BYTES] == theirs.nonce[..RUN_BYTES] => {
                Err(ClusterError::Itself { address: address() })
            }
            _ => Err(ClusterError::DuplicateId { address: address() }),
        }
    }
}

/// Checks that a node of cluster `ours` may communicate with the node of cluster `theirs` at `address`. A
/// node without a cluster may communicate with any node, so that it can join.
pub(crate) fn check_same_cluster(
    ours: Option<NodeId>,
    theirs: Option<NodeId>,
    address: &str,
) -> Result<(), ClusterError> {
    match (ours, theirs) {
        (Some(ours), Some(theirs)) if ours != theirs => {
            Err(ClusterError::OtherCluster { address: address.to_owned(), ours, theirs })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    fn greeting(node: u128) -> Greeting {
        Greeting { versions: (2, 4), node: NodeId(node), has_secret: true, nonce: [7; 32] }
    }

    #[test]
    fn greeting_is_read_back_also_with_what_a_later_version_appends() {
        let mut bytes = greeting(9).encode();
        assert_eq!(Greeting::decode(&bytes), Some(greeting(9)));
        assert!((0..bytes.len()).all(|length| Greeting::decode(&bytes[..length]).is_none()));
        bytes.extend(b"more");
        assert_eq!(Greeting::decode(&bytes), Some(greeting(9)));
        assert_eq!(
            Greeting::decode(b"GET / HTTP/1.1\r\nhost: a.node.of.nobody.at.all.example.org\r\n\r\n"),
            None
        );
    }

    #[test]
    fn the_newest_common_version_is_spoken() {
        for (theirs, version) in [((1, 3), Some(3)), ((4, 9), Some(4)), ((5, 9), None), ((1, 1), None)] {
            let other = Greeting { versions: theirs, ..greeting(2) };
            let agreed = greeting(1).agree(&other, "here:1");
            assert_eq!(agreed.clone().ok(), version, "{theirs:?}");
            assert_eq!(other.agree(&greeting(1), "there:1").ok(), version, "{theirs:?}");
            if let Err(error) = agreed {
                let named = format!("levels {} to {}", theirs.0, theirs.1);
                assert!(
                    error.to_string().contains(&named) && error.to_string().contains("2 to 4"),
                    "{error}"
                );
            }
        }
    }

    #[test]
    fn each_side_says_which_of_them_lacks_the_secret() {
        let (with, without) = (greeting(1), Greeting { has_secret: false, ..greeting(2) });
        assert!(matches!(with.agree(&without, "x"), Err(ClusterError::SecretUnexpected { .. })));
        assert!(matches!(without.agree(&with, "x"), Err(ClusterError::SecretMissing { .. })));
        assert!(matches!(with.agree(&greeting(1), "x"), Err(ClusterError::Itself { .. })));
    }

    #[test]
    fn different_clusters_are_rejected_and_a_node_without_one_is_accepted() {
        let (one, other) = (Some(NodeId(1)), Some(NodeId(2)));
        assert!(matches!(check_same_cluster(one, other, "x"), Err(ClusterError::OtherCluster { .. })));
        for (ours, theirs) in [(one, one), (one, None), (None, other), (None, None)] {
            assert_eq!(check_same_cluster(ours, theirs, "x"), Ok(()));
        }
    }

    #[test]
    fn the_encoding_is_pinned() {
        mnemon_testkit::formats::pin_bytes("greeting", &greeting(9).encode());
        pin_postcard::<Claim>("claim");
        pin_postcard::<Admission>("admission");
    }
}
