//! Returns a node that has lost its membership to its cluster, as a new member with the same name.
//!
//! Invariant: the cluster is recorded on disk before the node asks to join it. A node without `--join` would
//! otherwise found a second cluster if it crashed just after its admission.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use mnemon_api::{Alarm, Severity};
use mnemon_disc::volume;
use mnemon_links::FormerPeer;
use mnemon_replica::{GroupError, RaftReplica};
use mnemon_table::Catalog;
use serde::{Deserialize, Serialize};

use super::State;
use super::joining::Entering;
use super::outdated::stop_to_rejoin;
use crate::health::status::ClusterStatus;
use crate::network::wire::{decode, encode};

/// The file that names the cluster to join. It is ignored once the directory belongs to a member.
pub(super) const REJOIN: &str = "rejoin";
/// How often a founder that is still alone checks for former peers.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

const RESTART_FOUNDER: &str = "this node has founded an empty cluster, but another cluster expects a node with its \
     name at its address; start the node again, and it rejoins that cluster as a new member";

/// A cluster that has a member with this node's name.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FormerCluster {
    pub(crate) id: u128,
    /// The addresses of some of its members.
    pub(crate) addresses: Vec<String>,
}

impl FormerCluster {
    /// The cluster of the first peer.
    pub(crate) fn of(peers: &[FormerPeer]) -> Option<Self> {
        let id = peers.first()?.cluster;
        let members = peers.iter().filter(|peer| peer.cluster == id);
        Some(Self { id, addresses: members.map(|peer| peer.address.clone()).collect() })
    }

    pub(crate) fn read(directory: &Path, name: &str) -> Option<Self> {
        let mut bytes = Vec::new();
        volume::current().read(&directory.join(name)).ok()?.read_to_end(&mut bytes).ok()?;
        decode(&bytes)
    }

    pub(crate) fn write(&self, directory: &Path, name: &str) -> Result<(), GroupError> {
        Ok(volume::write_file(directory, name, &encode(self))?)
    }
}

impl Entering {
    /// If this node has a former cluster, makes it join that one instead of founding a cluster.
    pub(super) async fn prefer_former_cluster(&mut self) -> Result<(), String> {
        let mut former = FormerCluster::read(&self.path, REJOIN);
        if former.is_none() && self.join.is_empty() {
            former = FormerCluster::of(&self.peers.links().wait_for_former_peers().await);
            if let Some(former) = &former {
                tracing::warn!(
                    members = former.addresses.join(", "),
                    "this node has no cluster data, but a running cluster expects a node with its name at its \
                     address; rejoining that cluster as a new member instead of founding another"
                );
                self.write_when_possible(|| former.write(&self.path, REJOIN)).await?;
            }
        }
        if let Some(former) = former {
            self.peers.links().join_cluster(former.id);
            self.join.extend(former.addresses);
            self.expect = None;
        }
        Ok(())
    }
}

/// Stops a founder whose former peers reach it too late, if it is still alone and empty. Its next start rejoins
/// them. Any other founder keeps running, and raises the [alarm](second_cluster_alarm).
pub(crate) async fn stop_when_founded_by_mistake(cluster: &ClusterStatus, main: &RaftReplica, path: PathBuf) {
    // A node may look empty while it is starting.
    drop(cluster.state.clone().wait_for(|state| *state == State::In).await);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if main.closed().is_some() || main.status().borrow().last_member != 1 {
            return;
        }
        if let Some(former) = FormerCluster::of(&cluster.peers.links().former_peers())
            && is_empty(&cluster.catalog)
        {
            return stop_to_rejoin(former, path, &cluster.state_sender, RESTART_FOUNDER).await;
        }
    }
}

/// Whether the node has no table other than empty databases. A write that races with this check is not destroyed,
/// because the node's files are only moved aside.
fn is_empty(catalog: &Catalog) -> bool {
    catalog.directory().remote_tables().is_empty()
        && catalog.directory().everything_partitioned().is_empty()
        && catalog
            .directory()
            .tables()
            .iter()
            .all(|table| table.is_database() && table.here().is_none_or(|rows| rows.size() == 0))
}

/// The alarm of a member that another cluster also takes for its own.
pub(crate) fn second_cluster_alarm(peers: &[FormerPeer]) -> Option<Alarm> {
    let former = FormerCluster::of(peers)?;
    let names: Vec<&str> = peers.iter().map(|peer| peer.name.as_str()).collect();
    Some(Alarm {
        name: "second_cluster".to_owned(),
        text: format!(
            "members of another cluster ({}) expect a node with this name at this address: this node has \
             probably lost its data directory and founded a second cluster, so its clients see different data",
            names.join(", ")
        ),
        severity: Severity::Critical,
        cure: format!(
            "Export the data that you need from this node. Then stop it, move the directory `cluster` out of \
             its data directory, and start it with --join {}. If two clusters are intended, run `mnemon ctl \
             forget` with this node's name in the other cluster.",
            former.addresses.join(",")
        ),
        ..Alarm::default()
    })
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn former_peers_raise_a_critical_alarm_that_names_their_addresses() {
        let peer =
            |name: &str| FormerPeer { cluster: 1, name: name.to_owned(), address: format!("{name}:7101") };
        assert_eq!(second_cluster_alarm(&[]), None);
        let alarm = second_cluster_alarm(&[peer("n2"), peer("n3")]).unwrap();
        assert_eq!(alarm.severity, Severity::Critical);
        assert!(alarm.cure.contains("--join n2:7101,n3:7101"), "{}", alarm.cure);
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<FormerCluster>("former_cluster");
    }
}
