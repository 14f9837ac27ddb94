//! Cluster settings of a node.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use mnemon_control::FormatLevel;
use mnemon_table::Catalog;
use mnemon_table::schema::Placement;

/// The part of the data directory that belongs to the cluster.
pub(crate) const DIRECTORY: &str = "cluster";
/// The subdirectory of the cluster directory that holds the data groups.
pub(crate) const GROUPS_DIRECTORY: &str = "groups";
/// The error for starting a cluster member as a standalone node.
pub(crate) const FOREIGN_DIRECTORY: &str = "the data directory belongs to a member of a cluster; start the node with its cluster address, \
 using `NodeBuilder::cluster` (flag: --cluster)";

/// The default multicast group for discovery. Routers do not forward it.
const GROUP: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::new(239, 255, 71, 1), 7100);

/// Parses a join entry as a multicast group. Returns `None` for other kinds of entry.
///
/// # Errors
/// A description of why the group is invalid.
pub fn multicast_group(word: &str) -> Option<Result<SocketAddrV4, String>> {
    let group = word.strip_prefix("multicast")?;
    if group.is_empty() {
        return Some(Ok(GROUP));
    }
    // `multicast:PORT` refers to a host named "multicast".
    let group = group.strip_prefix(':').filter(|group| group.parse::<u16>().is_err())?;
    let named = group.parse::<SocketAddrV4>().ok();
    let named = named.filter(|group| group.ip().is_multicast() && group.port() > 0);
    Some(named.ok_or_else(|| {
        format!(
            "{word:?} is not a multicast group: use multicast, or multicast:GROUP:PORT with a group from \
         224.0.0.0 to 239.255.255.255"
        )
    }))
}

/// The parts of a starting node that its cluster uses.
pub struct LocalNode<'n> {
    /// The node's name.
    pub name: &'n str,
    /// The data directory.
    pub data: &'n Path,
    /// The log size after which a replica takes a snapshot.
    pub snapshot_bytes: u64,
    /// The catalog that receives the cluster's tables.
    pub catalog: &'n Arc<Catalog>,
    /// Loads the local tables. The node enters the cluster only afterwards.
    pub loaded: BoxFuture<'static, Result<(), String>>,
}

/// Cluster settings of a node.
#[derive(Clone, Debug, Default)]
pub struct ClusterSettings {
    /// The listen address for other nodes.
    pub address: Option<SocketAddr>,
    /// The address advertised to other nodes, if it differs from the listen address.
    pub advertise: Option<String>,
    /// Nodes to ask for admission. Without any, the node founds a cluster.
    pub join: Vec<String>,
    /// The number of nodes that start together to found a new cluster.
    pub expect: Option<usize>,
    /// The secret that nodes prove to each other.
    pub secret: Option<String>,
    /// A second secret that other nodes may prove during a rotation.
    pub accepted_secret: Option<String>,
    /// The node's failure zone.
    pub zone: Option<String>,
    /// Whether the node leaves when it stops, and removes lost members.
    pub is_disposable: bool,
    /// Whether operators may simulate network splits on this node.
    pub lab: bool,
    /// The default placement that this node chooses for a cluster that has none.
    pub copies: Option<Placement>,
    /// How long requests wait for a quorum. `None` uses the default.
    pub quorum_wait: Option<Duration>,
    /// How long a node may be absent before its partitions are reassigned. `None` uses the default.
    pub replace_after: Option<Duration>,
    /// The highest format level that this node announces. `None` is the newest one.
    pub max_format_level: Option<u16>,
    /// The number of groups after which slots are reused, if a test has lowered it.
    pub group_slots: Option<u32>,
    /// How long busy RAM groups poll for the next message. `None` uses the default.
    pub busy_poll: Option<Duration>,
    /// The runtimes that share the groups, and must outlive the cluster. Without any, the node's runtime runs all groups.
    pub workers: Vec<tokio::runtime::Handle>,
    /// The command that starts this node, shown to operators while it is down.
    pub start_command: String,
}

impl ClusterSettings {
    /// Checks `max_format_level`. Call this before the data directory is opened, so that a rollback remains possible.
    ///
    /// # Errors
    /// The reason why this version cannot run at that level.
    pub fn check_format_level(&self) -> Result<(), String> {
        let oldest = FormatLevel::OLDEST;
        match self.max_format_level {
            Some(level) if level < oldest.0 => Err(format!(
                "must be at least {oldest}. Raise or remove it; to keep a rollback to level {level} possible, \
                 upgrade to release 160b4ca2 first"
            )),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_multicast_group_may_be_named() {
        assert_eq!(multicast_group("multicast"), Some(Ok(GROUP)));
        let named = "239.1.2.3:4000".parse().unwrap();
        assert_eq!(multicast_group("multicast:239.1.2.3:4000"), Some(Ok(named)));
        assert!(matches!(multicast_group("multicast:10.0.0.1:4000"), Some(Err(_))));
        assert!(matches!(multicast_group("multicast:239.1.2.3"), Some(Err(_))));
        // These entries are ordinary host names.
        assert_eq!(multicast_group("multicast.example.org:7101"), None);
        assert_eq!(multicast_group("multicast:7101"), None);
    }
}
