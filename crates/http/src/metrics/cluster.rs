//! The metrics of a cluster, as one node sees it.

use crate::MonitoredNode;
use crate::exposition::Exposition;
use crate::exposition::Kind::{Counter, Gauge};

pub(super) fn write_cluster_metrics(node: &dyn MonitoredNode, text: &mut Exposition) {
    let Some(of) = node.replication() else { return };
    let nodes = node.nodes();
    let is_tolerant = crate::api::tolerates_a_failure(&nodes, &node.placement());
    for (name, kind, help, value) in [
        ("mnemon_cluster_nodes", Gauge, "Members of the cluster.", nodes.len() as u64),
        (
            "mnemon_cluster_has_quorum",
            Gauge,
            "1 if this node knows a leader of the main group.",
            of.has_quorum.into(),
        ),
        (
            "mnemon_cluster_tolerates_failure",
            Gauge,
            "1 if every table has a reachable replica to spare.",
            is_tolerant.into(),
        ),
        ("mnemon_cluster_jobs", Gauge, "Unfinished jobs of the cluster.", of.jobs),
        ("mnemon_cluster_jobs_submitted_total", Counter, "Jobs submitted to the cluster.", of.jobs_submitted),
        ("mnemon_groups", Gauge, "Raft groups with a replica on this node.", of.replicas),
        ("mnemon_groups_led", Gauge, "Raft groups that this node leads.", of.leaders),
        (
            "mnemon_groups_leaderless",
            Gauge,
            "Raft groups on this node without a known leader.",
            of.leaderless,
        ),
        (
            "mnemon_elections_won_total",
            Counter,
            "Times that this node has become a group's leader.",
            of.elections_won,
        ),
        (
            "mnemon_raft_entries_total",
            Counter,
            "Log entries that this node has built as a leader.",
            of.entries,
        ),
        ("mnemon_link_messages_total", Counter, "Writes to the connections to other nodes.", of.messages),
        (
            "mnemon_forwarded_requests_total",
            Counter,
            "Requests or batches sent to other nodes.",
            of.forwarded,
        ),
        ("mnemon_received_requests_total", Counter, "Requests or batches run for other nodes.", of.received),
    ] {
        text.single(name, kind, help, value);
    }
    let mut links = text.metric("mnemon_link_up", Gauge, "1 if this node can reach the peer.");
    for peer in nodes.iter().filter(|peer| !peer.is_this) {
        links.sample("", &[("peer", &peer.name)], u8::from(peer.state == "up"));
    }
    let help = "Log entries that the peer has not acknowledged, in the groups that this node leads.";
    let mut entries = text.metric("mnemon_replication_lag_entries", Gauge, help);
    of.lags.iter().for_each(|lag| entries.sample("", &[("peer", &lag.node)], lag.entries));
    let help = "Time that the peer takes to acknowledge an entry, in the groups that this node leads.";
    let mut seconds = text.metric("mnemon_replication_lag_seconds", Gauge, help);
    of.lags.iter().for_each(|lag| seconds.sample("", &[("peer", &lag.node)], lag.ms as f64 / 1e3));
}
