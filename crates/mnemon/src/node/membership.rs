//! The cluster that a node is in: where the others are, and what they know each other by.

use std::net::SocketAddr;
use std::time::Duration;

use super::{Node, NodeBuilder};
use crate::Placement;

impl NodeBuilder {
    /// Makes the node a member of a cluster, in which all nodes have the tables made with [`TableBuilder::copies`](crate::TableBuilder::copies).
    /// The others reach it at this address; port 0 takes a free one, which [`Node::cluster_addr`] tells. Without [`join`](Self::join) it founds a
    /// cluster; a node that was ever a member goes on as that. Needs a [data directory](Self::data), and a [`secret`](Self::secret) where other
    /// machines reach the address. Default: none, the node is alone.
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
    /// // Both programs say the same; the first one makes the table.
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

    /// Joins the cluster of these nodes, each `host:port` as the others reach it; one that answers is enough. `dns:host:port` stands for all
    /// addresses that the host has.
    pub fn join(self, nodes: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self(self.0.join(nodes))
    }

    /// So many nodes start together, and one of them founds the cluster when all have seen each other. [`join`](Self::join) names each of them,
    /// this one included.
    pub fn expect(self, nodes: usize) -> Self {
        Self(self.0.expect(nodes))
    }

    /// Where the other nodes reach this one, `host:port`, if not at the address of [`cluster`](Self::cluster).
    pub fn advertise(self, address: impl Into<String>) -> Self {
        Self(self.0.advertise(address))
    }

    /// How long requests to tables of several nodes wait for a leader or a majority before they are refused with
    /// [`Error::NoQuorum`](crate::Error::NoQuorum). Default: 5 seconds; an election takes one to two.
    pub fn quorum_wait(self, wait: Duration) -> Self {
        Self(self.0.quorum_wait(wait))
    }

    /// Where the node is: nodes of one zone may fail together, so those that vote and copies of partitions are spread over zones. Default: none.
    pub fn zone(self, zone: impl Into<String>) -> Self {
        Self(self.0.zone(zone))
    }

    /// How long another node of the cluster may be away before others get copies of the partitions that it has. Default: 10 minutes.
    pub fn replace_after(self, time: Duration) -> Self {
        Self(self.0.replace_after(time))
    }

    /// How long replicated tables in RAM poll for the next message before they sleep, while messages come that fast. It costs processor time
    /// and saves the time of waking up. Zero turns it off; more than 2 ms count as that. Default: 200 µs.
    pub fn busy_poll(self, time: Duration) -> Self {
        Self(self.0.busy_poll(time))
    }

    /// The secret that all nodes of the cluster share: a node that does not know it is refused.
    pub fn secret(self, secret: impl Into<String>) -> Self {
        Self(self.0.secret(secret))
    }

    /// Which nodes have tables that are made without [`TableBuilder::copies`](crate::TableBuilder::copies) and kept in RAM and on disc; with
    /// [`Placement::All`] also `db0`…`db15` of the cluster that this node founds. Default: each node its own.
    pub fn default_copies(self, placement: Placement) -> Self {
        Self(self.0.default_copies(placement))
    }

    /// Where clients connect that speak to clusters of Redis, which find `db0` if it is partitioned. Needs [`cluster`](Self::cluster) and
    /// [`resp`](Self::resp). Default: none.
    pub fn resp_cluster(self, address: SocketAddr) -> Self {
        Self(self.0.resp_cluster(address))
    }
}

impl Node {
    /// Where the other nodes of its cluster reach this one; `None` when it is in none.
    #[must_use]
    pub fn cluster_addr(&self) -> Option<SocketAddr> {
        self.addresses().cluster
    }
}
