//! A node's cluster: who is in it, and how the nodes reach each other.

use std::net::SocketAddr;
use std::time::Duration;

use mnemon_table::schema::Placement;

use super::NodeBuilder;

impl NodeBuilder {
    /// Makes the node a member of a cluster; the others reach it at this address, port 0 takes a free one. Without
    /// [`NodeBuilder::join`] it founds one. Needs a data directory, and a [`NodeBuilder::secret`] where other machines can reach the
    /// address. A node that was ever a member goes on as that. Default: the node is alone.
    #[must_use]
    pub fn cluster(mut self, address: SocketAddr) -> Self {
        self.cluster.address = Some(address);
        self
    }

    /// Joins the cluster of these nodes, each `host:port` as they were given to [`NodeBuilder::cluster`]; one that answers is enough.
    /// `dns:host:port` stands for all addresses that the host has, `file:path` for those in a file, and `multicast` for the nodes of this network
    /// that were told the same; these need a [`NodeBuilder::secret`].
    #[must_use]
    pub fn join(mut self, nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.cluster.join = nodes.into_iter().map(Into::into).collect();
        self
    }

    /// This node and the others of [`NodeBuilder::join`] start together, so many in all, and one of them founds the cluster when all have seen
    /// each other. All are given the same list, which names each of them.
    #[must_use]
    pub fn expect(mut self, nodes: usize) -> Self {
        self.cluster.expect = Some(nodes);
        self
    }

    /// What the nodes of a cluster know each other by. The same for all of them; nobody without it gets in.
    #[must_use]
    pub fn secret(mut self, secret: impl Into<String>) -> Self {
        self.cluster.secret = Some(secret.into());
        self
    }

    /// Where the others reach this node, `host:port`, if that is not the address that it listens at. Default: that.
    #[must_use]
    pub fn advertise(mut self, address: impl Into<String>) -> Self {
        self.cluster.advertise = Some(address.into());
        self
    }

    /// How long requests to tables of several nodes wait for a leader or a majority before they are refused. Default: 5 seconds; an election
    /// takes one to two.
    #[must_use]
    pub fn quorum_wait(mut self, wait: Duration) -> Self {
        self.cluster.quorum_wait = Some(wait);
        self
    }

    /// Where the node is: nodes of one zone may fail together, so those that vote and copies of partitions are spread over zones. Default: none.
    #[must_use]
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.cluster.zone = Some(zone.into());
        self
    }

    /// How long another node of the cluster may be away before others get copies of the partitions that it has. Default: 10 minutes.
    #[must_use]
    pub fn replace_after(mut self, time: Duration) -> Self {
        self.cluster.replace_after = Some(time);
        self
    }

    /// How long replicated tables in RAM poll for the next message before they sleep, while messages come that fast. It costs processor time
    /// and saves the time of waking up. Zero turns it off; more than 2 ms count as that. Default: 200 µs.
    #[must_use]
    pub fn busy_poll(mut self, time: Duration) -> Self {
        self.cluster.busy_poll = Some(time);
        self
    }

    /// Lets operators cut the node off from others, to try what happens then. Default: no.
    #[must_use]
    pub fn lab(mut self, allowed: bool) -> Self {
        self.cluster.lab = allowed;
        self
    }

    /// The command that starts this node. The other nodes show it while this one is down, so it should have no secrets. Default: they say what they
    /// know themselves.
    #[must_use]
    pub fn start_command(mut self, command: impl Into<String>) -> Self {
        self.cluster.start_command = command.into();
        self
    }

    /// Which nodes have tables that are kept in RAM and on disc, unless their makers say otherwise. With [`Placement::All`] a cluster that
    /// this node founds also has `db0`…`db15` on all nodes. Default: each node its own.
    #[must_use]
    pub fn default_copies(mut self, placement: Placement) -> Self {
        self.cluster.copies = placement;
        self
    }
}
