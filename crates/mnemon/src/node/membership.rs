//! Cluster membership: its settings, and leaving.

use std::net::SocketAddr;
use std::time::Duration;

use super::{Node, NodeBuilder};
use crate::audit::audited;
use crate::{Error, MembershipError, Placement};

impl NodeBuilder {
    /// Makes the node a cluster member that listens for other nodes on this address. Tables created with
    /// [`TableBuilder::copies`](crate::TableBuilder::copies) are replicated within the cluster. Port 0
    /// selects a free port, which [`Node::cluster_addr`] returns. Without [`join`](Self::join), the node
    /// creates a new cluster; a node that is already a member rejoins its cluster. Requires a [data
    /// directory](Self::data), and a [`secret`](Self::secret) if the address is reachable from other
    /// machines. Default: none (standalone).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mnemon::{Node, Placement};
    ///
    /// # let place = std::env::temp_dir().join(format!("mnemon-cluster-doc-{}", std::process::id()));
    /// # let (here, there) = (place.join("n1"), place.join("n2"));
    /// let anywhere = "127.0.0.1:0".parse()?;
    /// let one = Node::builder().name("n1").data(here).cluster(anywhere).secret("of all nodes").start().await?;
    /// let others = one.cluster_addr().map(|address| address.to_string());
    /// let two = Node::builder().name("n2").data(there).cluster(anywhere).join(others).secret("of all nodes").start().await?;
    ///
    /// // Both nodes make the same call; the first one creates the table.
    /// let stock = one.open_or_create::<(String, u64)>("stock").copies(Placement::All).await?;
    /// let same = two.open_or_create::<(String, u64)>("stock").copies(Placement::All).await?;
    /// stock.write(&("nuts".into(), 40)).await?;
    /// assert_eq!(same.read("nuts").await?, Some(("nuts".into(), 40)));
    /// # two.shutdown().await;
    /// # one.shutdown().await;
    /// # std::fs::remove_dir_all(&place)?;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "replicate")]
    #[doc(alias = "replicas")]
    pub fn cluster(self, address: SocketAddr) -> Self {
        Self(self.0.cluster(address))
    }

    /// Joins the cluster that these nodes belong to. Each entry is the `host:port` a node advertises, and one
    /// reachable node is enough. `dns:host:port` expands to all addresses of the host.
    pub fn join(self, nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self(self.0.join(nodes))
    }

    /// Bootstraps a cluster from this number of nodes: one of them creates the cluster once all have seen
    /// each other. [`join`](Self::join) must list all of them, including this one. On an empty data
    /// directory, [`start`](Self::start) returns when they have all joined.
    pub fn expect(self, nodes: usize) -> Self {
        Self(self.0.expect(nodes))
    }

    /// The `host:port` that other nodes use to reach this one, if it differs from the
    /// [`cluster`](Self::cluster) address.
    pub fn advertise(self, address: impl Into<String>) -> Self {
        Self(self.0.advertise(address))
    }

    /// How long a request to a replicated table waits for a leader or a quorum before failing with
    /// [`Error::NoQuorum`](crate::Error::NoQuorum). An election takes one to two seconds. Default: 5 seconds.
    pub fn quorum_wait(self, wait: Duration) -> Self {
        Self(self.0.quorum_wait(wait))
    }

    /// The node's failure zone. Voters and partition replicas are spread across zones, because nodes in one
    /// zone may fail together. Default: none.
    pub fn zone(self, zone: impl Into<String>) -> Self {
        Self(self.0.zone(zone))
    }

    /// How long a node may be down before its partition replicas are recreated on other nodes. Default: 10
    /// minutes, or 15 seconds for a [`disposable`](Self::disposable) node.
    pub fn replace_after(self, time: Duration) -> Self {
        Self(self.0.replace_after(time))
    }

    /// Declares that the node never restarts with the same data directory, like a pod of a Kubernetes Deployment.
    /// Set it on all nodes. Default: `false`.
    ///
    /// [`Node::shutdown`] then [leaves](Node::leave) the cluster, unless no other node can continue it. A member that
    /// is absent for [`replace_after`](Self::replace_after) is removed, and the other nodes take over its replicas.
    /// It stays a member if removing it could lose writes to a strong table.
    pub fn disposable(self, is_disposable: bool) -> Self {
        Self(self.0.disposable(is_disposable))
    }

    /// Keeps the cluster at this format level or below, so that an upgrade can still be rolled back; see
    /// `docs/how-to/upgrading.md` in the repository. It must be at least 18. Default: the newest level.
    pub fn max_format_level(self, level: u16) -> Self {
        Self(self.0.max_format_level(level))
    }

    /// How long replicated RAM tables busy-poll for the next message before sleeping, as long as messages
    /// arrive within that time. This trades CPU time for lower wake-up latency. Zero disables polling, and
    /// values are capped at 2 ms. Default: 200 µs.
    pub fn busy_poll(self, time: Duration) -> Self {
        Self(self.0.busy_poll(time))
    }

    /// The cluster's shared secret. Nodes with a different secret are rejected.
    pub fn secret(self, secret: impl Into<String>) -> Self {
        Self(self.0.secret(secret))
    }

    /// A second secret that this node accepts from other nodes while the cluster's secret is rotated.
    /// Default: none.
    pub fn accepted_secret(self, secret: impl Into<String>) -> Self {
        Self(self.0.accepted_secret(secret))
    }

    /// The placement of tables that are created without [`TableBuilder::copies`](crate::TableBuilder::copies). Unless it
    /// is [`Placement::Local`], `db0`…`db15` are on all nodes. The cluster stores its default, so this applies only if it
    /// has none yet; [`Node::set_default_copies`] changes it. Default: [`Placement::All`] for a new cluster.
    pub fn default_copies(self, placement: Placement) -> Self {
        Self(self.0.default_copies(placement))
    }

    /// Allows [`Node::cut_off`].
    pub(crate) fn lab(self) -> Self {
        Self(self.0.lab(true))
    }

    /// The address for Redis Cluster clients, which can access `db0` if it is partitioned. Requires
    /// [`cluster`](Self::cluster) and [`resp`](Self::resp). Default: none.
    #[cfg(feature = "cluster")]
    pub fn resp_cluster(self, address: SocketAddr) -> Self {
        Self(self.0.resp_cluster(address))
    }

    /// Answers Sentinel clients that ask for the master with this name, at [their own port](Self::resp_sentinel). The node
    /// then disconnects its Redis clients when it is cut off from the cluster. Default: off.
    #[cfg(feature = "cluster")]
    pub fn sentinel(self, name: impl Into<String>) -> Self {
        Self(self.0.sentinel(name))
    }

    /// The address for [`sentinel`](Self::sentinel). Default: port 26379 on the host of [`resp`](Self::resp).
    #[cfg(feature = "cluster")]
    pub fn resp_sentinel(self, address: SocketAddr) -> Self {
        Self(self.0.resp_sentinel(address))
    }

    /// The address at which Sentinel clients reach [`resp`](Self::resp), if they cannot use the host of the cluster address.
    #[cfg(feature = "cluster")]
    pub fn announce_resp(self, host: impl Into<String>, port: u16) -> Self {
        Self(self.0.announce_resp(host, port))
    }

    /// Like [`announce_resp`](Self::announce_resp), for [`resp_sentinel`](Self::resp_sentinel).
    #[cfg(feature = "cluster")]
    pub fn announce_sentinel(self, host: impl Into<String>, port: u16) -> Self {
        Self(self.0.announce_sentinel(host, port))
    }
}

impl Node {
    /// The address for connections from other cluster nodes, or `None` for a standalone node.
    #[must_use]
    pub fn cluster_addr(&self) -> Option<SocketAddr> {
        self.addresses().cluster
    }

    /// Moves this node's replicas to the other nodes, however long that takes, and leaves the cluster. Call
    /// [`shutdown`](Self::shutdown) afterwards, which deletes the local replicas.
    ///
    /// # Errors
    /// [`MembershipError::Refused`] for the last node, if a table was placed on this node alone, or if a
    /// table has rows and is local without [`Placement::Local`] having been requested;
    /// [`MembershipError::Unavailable`] if the remaining nodes would have no quorum.
    pub async fn leave(&self) -> Result<(), MembershipError> {
        self.0.lifecycle.upgrade().ok_or(MembershipError::NoCluster)?.leave(false).await
    }

    /// Like [`leave`](Self::leave), although the cluster loses the rows of this node's local tables.
    ///
    /// # Errors
    /// The other errors of `leave`.
    pub async fn leave_accepting_data_loss(&self) -> Result<(), MembershipError> {
        self.0.lifecycle.upgrade().ok_or(MembershipError::NoCluster)?.leave(true).await
    }

    /// Sets the placement of new tables for the whole cluster. Unless it is [`Placement::Local`], also replicates the
    /// local databases that are empty on all nodes, and returns the names of those that have keys.
    ///
    /// # Errors
    /// [`Error::Unsupported`] outside a cluster; [`Error::BadSchema`] for named nodes; [`Error::NeedsUpgrade`] below
    /// format level 19; [`Error::NoQuorum`], also if a node that may have keys is down.
    pub async fn set_default_copies(&self, placement: Placement) -> Result<Vec<String>, Error> {
        let (catalog, subject) = (&self.0.catalog, placement.to_string());
        let chosen = catalog.default_copies().choose(placement);
        let kept = audited(catalog, "set_default_copies", &subject, chosen).await?;
        Ok(kept.into_iter().map(|kept| kept.database).collect())
    }

    /// Simulates a network split from exactly these nodes. Does nothing if this node has stopped.
    pub(crate) fn cut_off(&self, nodes: Vec<String>) {
        drop(self.0.lifecycle.upgrade().map(|lifecycle| lifecycle.cut_off(nodes)));
    }

    pub(crate) fn voters(&self) -> usize {
        self.0.lifecycle.upgrade().map_or(0, |lifecycle| lifecycle.voters())
    }

    pub(crate) fn is_running(&self) -> bool {
        self.0.lifecycle.strong_count() > 0
    }

    /// Stops without handing anything over to other nodes.
    pub(crate) async fn abort(&self) {
        if let Some(node) = self.0.node.lock().await.take() {
            node.abort().await;
        }
    }

    /// Removes a permanently lost node from the cluster. Writes that only that node has stored are lost.
    ///
    /// # Errors
    /// [`MembershipError::NoNode`]; [`MembershipError::Refused`] if the node is running;
    /// [`MembershipError::Unavailable`] without a quorum.
    pub async fn forget(&self, name: &str) -> Result<(), MembershipError> {
        self.0.lifecycle.upgrade().ok_or(MembershipError::NoCluster)?.forget(name).await
    }
}
