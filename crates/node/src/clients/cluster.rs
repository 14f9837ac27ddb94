//! Connects the RESP server to the cluster.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use mnemon_cluster::{ClientAddress, ClientServer, Cluster, ClusterStatus, SentinelNodes};
use mnemon_resp::{ClusterMap, ClusterNode, Host, SentinelView, Topology};
use mnemon_store::call::{Leader, Ran};
use mnemon_table::router::Protocol;

/// The server and the cluster both refer to this weakly.
pub(super) struct ClusterLink {
    host: Weak<Host>,
    cluster: ClusterStatus,
    cluster_port: Option<u16>,
}

impl ClusterLink {
    #[allow(
        unreachable_code,
        unused_variables,
        reason = "a build without replication has no `Cluster` value"
    )]
    pub(super) fn connect(cluster: &mut Cluster, host: &Arc<Host>, cluster_port: Option<u16>) -> Arc<Self> {
        let link = Arc::new(Self { host: Arc::downgrade(host), cluster: cluster.status(), cluster_port });
        cluster.connect_clients(&(link.clone() as _));
        host.set_topology(Arc::downgrade(&link) as _);
        link
    }
}

fn redis_node(ClientAddress { node, host, port, is_this }: ClientAddress) -> ClusterNode {
    ClusterNode { id: redis_id(node), host, port, is_this }
}

fn redis_id(node: u128) -> String {
    format!("{node:032x}00000000")
}

impl Topology for ClusterLink {
    fn map(&self, tables: &[String]) -> ClusterMap {
        let (nodes, holders) = self.cluster.client_map(tables);
        ClusterMap { nodes: nodes.into_iter().map(redis_node).collect(), holders }
    }
}

impl ClientServer for ClusterLink {
    fn cluster_port(&self) -> Option<u16> {
        self.cluster_port
    }

    fn sentinel_report(&self) -> Option<(u16, Vec<u8>)> {
        self.host.upgrade()?.sentinel_report()
    }

    fn serve<'f>(
        &self,
        protocol: Protocol,
        request: &'f [u8],
        max_bytes: usize,
    ) -> BoxFuture<'f, Option<Vec<u8>>> {
        match self.host.upgrade() {
            Some(host) => host.serve_commands(protocol, request, max_bytes),
            None => Box::pin(std::future::ready(None)),
        }
    }

    fn run_calls(&self, leader: &dyn Leader, calls: &[&[u8]]) -> Option<Ran> {
        Some(self.host.upgrade()?.run_calls(leader, calls))
    }

    fn set_sentinel_nodes(&self, SentinelNodes { running, absent, leader, is_cut_off }: SentinelNodes) {
        let Some(host) = self.host.upgrade() else { return };
        let is_ready = running.iter().any(|(node, _)| node.is_this)
            && self.cluster.failure().or_else(|| self.cluster.disc_failure()).is_none()
            && host.catalog().loading().is_empty();
        let nodes = running.into_iter().map(|(node, report)| (redis_node(node), report)).collect();
        let absent = absent.into_iter().map(redis_id).collect();
        host.set_sentinel_view(&SentinelView {
            nodes,
            absent,
            leader: leader.map(redis_id),
            is_cut_off,
            is_ready,
        });
    }
}
