//! The seed with which all nodes of a cluster hash keys.
//!
//! A scan cursor is a position in hash order, so it is valid only on stores with the same seed. Clients must
//! not know the seed, or they could choose keys that collide. No file depends on it.
//!
//! The seed is derived from the cluster secret, which is known before any store opens and therefore also
//! covers local tables. A cluster without a secret uses its random ID instead. A node learns that ID after it
//! has opened its local store, which then keeps a random seed.
//!
//! An open store cannot change its seed. To keep one seed across a rotation of the secret, the operator sets
//! `key_order_secret` to the original secret.

use mnemon_cluster::Secret;

use super::Cluster;
use crate::cluster_settings::ClusterSettings;

impl Cluster {
    /// The seed for all stores of a node, or `None` if the node is standalone or has no secret.
    pub(crate) fn hash_seed(settings: &ClusterSettings) -> Option<[u64; 4]> {
        let source = settings.key_order_secret.as_deref().or(settings.secret.as_deref());
        settings.address.and(source).map(|secret| Secret::new(secret).hash_seed())
    }
}

/// The seed for the groups of a cluster that has no secret.
pub(super) fn from_cluster_id(cluster: u128) -> [u64; 4] {
    Secret::new(&cluster.to_string()).hash_seed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeBuilder;

    #[test]
    fn the_key_order_secret_preserves_the_seed_across_a_rotation() {
        let node = |secret: &str| NodeBuilder::default().cluster(([127, 0, 0, 1], 0).into()).secret(secret);
        let seed = |builder: NodeBuilder| Cluster::hash_seed(&builder.cluster).unwrap();
        let original = seed(node("cobalt"));
        assert_eq!(seed(node("cobalt").accepted_secret("nickel")), original);
        assert_eq!(seed(node("nickel").key_order_secret("cobalt")), original);
        assert_ne!(seed(node("nickel")), original);
    }
}
