//! The seed with which all nodes of a cluster hash keys.
//!
//! A scan cursor is a position in hash order, so it is valid only on stores with the same seed. Clients must
//! not know the seed, or they could choose keys that collide. No other file depends on it.
//!
//! The founder derives the seed from the cluster secret or, without a secret, from the cluster's random ID. A
//! joining node receives the seed. Both store it before they record their membership, so it outlasts a
//! rotation of the secret. A member without a stored seed derives it as the founder does.
//!
//! The local store opens first, and an open store cannot change its seed. Until a seed is stored, it uses the
//! one derived from the secret, or a random one.

use std::path::Path;

use mnemon_disc::hash_seed::read;
use mnemon_links::Secret;
use mnemon_replica::GroupDirectory;

use crate::cluster::Cluster;
use crate::settings::{ClusterSettings, DIRECTORY};

impl Cluster {
    /// The seed for a node's local store, or `None` if it should be random.
    pub fn hash_seed(settings: &ClusterSettings, data: Option<&Path>) -> Option<[u64; 4]> {
        let path = settings.address.and(data)?.join(DIRECTORY);
        // `of_member` reports an unreadable file.
        read(&path).ok().flatten().or_else(|| from_secret(settings))
    }
}

/// The seed derived from the node's secret, if it has one.
pub(crate) fn from_secret(settings: &ClusterSettings) -> Option<[u64; 4]> {
    settings.secret.as_deref().map(|secret| Secret::new(secret).hash_seed())
}

/// The seed of a cluster that has no secret.
pub(super) fn from_cluster_id(cluster: u128) -> [u64; 4] {
    Secret::new(&cluster.to_string()).hash_seed()
}

/// The seed stored in `directory`, which is at `path`. If there is none, stores and returns `derived`. Errors
/// are only logged, because a member must be able to start on a full disk, and its rows do not need the seed.
pub(super) fn of_member(directory: &GroupDirectory, path: &Path, derived: [u64; 4]) -> [u64; 4] {
    match read(path) {
        Ok(Some(stored)) => return stored,
        Ok(None) => {
            if let Err(cause) = directory.store_hash_seed(derived) {
                tracing::warn!(
                    %cause,
                    "cannot store the hash seed; fix the cause and restart this node before you rotate the secret"
                );
            }
        }
        Err(cause) => tracing::error!(
            %cause,
            "cannot read the hash seed, so scans that use this node may skip or repeat keys; restart it \
             while the other nodes are running, or copy cluster/hash-seed from one of them"
        ),
    }
    derived
}
