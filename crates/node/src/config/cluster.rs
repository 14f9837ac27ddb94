//! Builder methods for cluster membership and networking.

use std::net::SocketAddr;
use std::time::Duration;

use mnemon_table::schema::Placement;

use super::NodeBuilder;

impl NodeBuilder {
    /// Makes the node a cluster member that listens on this address. Port 0 selects a free port. Without
    /// [`NodeBuilder::join`], the node founds a new cluster. Requires a data directory, and a
    /// [`NodeBuilder::secret`] if other machines can reach the address. A node that is already a member
    /// resumes its membership. Default: the node is standalone.
    #[must_use]
    pub fn cluster(mut self, address: SocketAddr) -> Self {
        self.cluster.address = Some(address);
        self
    }

    /// Joins the cluster of these nodes, each given as the `host:port` passed to [`NodeBuilder::cluster`].
    /// One reachable node is enough. `dns:host:port` expands to all addresses of the host, and `file:path` to
    /// the addresses in a file. `multicast` discovers nodes on the local network that use the same setting,
    /// and requires a [`NodeBuilder::secret`].
    #[must_use]
    pub fn join(mut self, nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.cluster.join = nodes.into_iter().map(Into::into).collect();
        self
    }

    /// The number of nodes in [`NodeBuilder::join`] that start together. One of them founds the cluster once
    /// all have reached each other. Give every node the same list, including its own address.
    #[must_use]
    pub fn expect(mut self, nodes: usize) -> Self {
        self.cluster.expect = Some(nodes);
        self
    }

    /// The shared secret that authenticates cluster nodes. It must be the same on all nodes.
    #[must_use]
    pub fn secret(mut self, secret: impl Into<String>) -> Self {
        self.cluster.secret = Some(secret.into());
        self
    }

    /// A second secret that this node accepts from other nodes during a rotation; see `docs/how-to/cluster.md` in
    /// the repository. Default: none, which is the same as an empty string.
    #[must_use]
    pub fn accepted_secret(mut self, secret: impl Into<String>) -> Self {
        self.cluster.accepted_secret = Some(secret.into()).filter(|secret| !secret.trim().is_empty());
        self
    }

    /// The `host:port` at which other nodes reach this node. Default: the listen address.
    #[must_use]
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.cluster.advertise = Some(address.into());
        self
    }

    /// How long requests to replicated tables wait for a leader or a quorum before they fail. An election
    /// takes one to two seconds. Default: 5 seconds.
    #[must_use]
    pub fn quorum_wait(mut self, wait: Duration) -> Self {
        self.cluster.quorum_wait = Some(wait);
        self
    }

    /// The node's failure zone. Voters and partition replicas are spread across zones, because nodes in one
    /// zone may fail together. Default: none.
    #[must_use]
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.cluster.zone = Some(zone.into());
        self
    }

    /// How long another node may be absent before its partitions are copied to other nodes. Default: 10
    /// minutes.
    #[must_use]
    pub fn replace_after(mut self, time: Duration) -> Self {
        self.cluster.replace_after = Some(time);
        self
    }

    /// Makes the node leave its cluster when it stops, and remove members that are absent for
    /// [`replace_after`](Self::replace_after), which then defaults to 15 seconds. Default: false.
    #[must_use]
    pub fn disposable(mut self, is_disposable: bool) -> Self {
        self.cluster.is_disposable = is_disposable;
        self
    }

    /// Keeps the cluster at this format level or below, so that an upgrade can still be rolled back; see
    /// `docs/how-to/upgrading.md` in the repository. It must be at least 18. Default: the newest level.
    #[must_use]
    pub fn max_format_level(mut self, level: u16) -> Self {
        self.cluster.max_format_level = Some(level);
        self
    }

    /// Makes the cluster reuse the slots of retired groups after this many groups instead of 4,094. For tests.
    #[doc(hidden)]
    #[must_use]
    pub fn group_slots(mut self, slots: Option<u32>) -> Self {
        self.cluster.group_slots = slots;
        self
    }

    /// How long replicated RAM tables under load poll for the next message before sleeping. Polling trades
    /// CPU time for lower wake-up latency. Zero disables it, and values are capped at 2 ms. Default: 200 µs.
    #[must_use]
    pub fn busy_poll(mut self, time: Duration) -> Self {
        self.cluster.busy_poll = Some(time);
        self
    }

    /// Allows operators to simulate network splits on this node. Default: false.
    #[must_use]
    pub fn lab(mut self, allowed: bool) -> Self {
        self.cluster.lab = allowed;
        self
    }

    /// The command that starts this node. Other nodes display it while this node is down, so it must not
    /// contain secrets. Default: they suggest a command based on the node's name and address.
    #[must_use]
    pub fn start_command(mut self, command: impl Into<String>) -> Self {
        self.cluster.start_command = command.into();
        self
    }

    /// The default placement of a cluster that has none yet. Unless it is `Local`, `db0`…`db15` are on all nodes.
    /// Default: [`Placement::All`] for a new cluster.
    #[must_use]
    pub fn default_copies(mut self, placement: Placement) -> Self {
        self.cluster.copies = Some(placement);
        self
    }
}

/// Generates a cluster secret for [`NodeBuilder::secret`].
///
/// # Errors
/// Fails if the operating system cannot provide random bytes.
#[cfg(feature = "replication")]
pub fn new_secret() -> Result<String, crate::NodeError> {
    mnemon_links::Secret::random_text().map_err(|_| {
        crate::NodeError::Cluster("cannot get random bytes from the operating system".to_owned())
    })
}
