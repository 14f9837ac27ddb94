//! The seed with which all nodes of a cluster hash keys.
//!
//! A scan cursor is a position in hash order, so it is valid only on stores with the same seed. Clients must
//! not know the seed, or they could choose keys that collide. No file depends on it.
//!
//! The seed is derived from the cluster secret, which is known before any store opens and therefore also
//! covers local tables. A cluster without a secret uses its random ID instead. A node learns that ID after it
//! has opened its local store, which then keeps a random seed.

use mnemon_cluster::Secret;

use super::Cluster;
use crate::cluster_settings::ClusterSettings;

impl Cluster {
    /// The seed for all stores of a node, or `None` if the node is standalone or has no secret.
    pub(crate) fn hash_seed(settings: &ClusterSettings) -> Option<[u64; 4]> {
        settings.address.and(settings.secret.as_deref()).map(|secret| Secret::new(secret).hash_seed())
    }
}

/// The seed for the groups of a cluster that has no secret.
pub(super) fn from_cluster_id(cluster: u128) -> [u64; 4] {
    Secret::new(&cluster.to_string()).hash_seed()
}
