//! Returns a node that has lost its membership to its cluster, as a new member with the same name.
//!
//! Invariant: the cluster is recorded on disk before the node asks to join it. A node without `--join` would
//! otherwise found a second cluster if it crashed just after its admission.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_disc::volume;
use mnemon_links::FormerPeer;
use mnemon_replica::{GroupError, Member, MemberId, Membership, RaftReplica};
use mnemon_table::Catalog;
use serde::{Deserialize, Serialize};

use super::State;
use super::joining::Entering;
use super::outdated::{OUTDATED, mark_and_stop};
use super::renewal::has_file;
use crate::health::status::ClusterStatus;
use crate::network::wire::{decode, encode};

/// The file that names the cluster to join. It is ignored once the directory belongs to a member.
pub(super) const REJOIN: &str = "rejoin";
/// The file that names another cluster which expects this node. The node does not start while it exists.
const SECOND_CLUSTER: &str = "second-cluster";
/// How often a member checks for former peers.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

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

    /// The cluster of a member, with the addresses of the other members.
    pub(super) fn of_members(own: Membership, members: Vec<Member>) -> Self {
        let others = members.into_iter().filter(|member| member.number != own.member);
        Self { id: own.cluster, addresses: others.map(|member| member.address).collect() }
    }

    pub(crate) fn read(directory: &Path, name: &str) -> Option<Self> {
        let mut bytes = Vec::new();
        volume::current().read(&directory.join(name)).ok()?.read_to_end(&mut bytes).ok()?;
        decode(&bytes)
    }

    pub(crate) fn write(&self, directory: &Path, name: &str) -> Result<(), GroupError> {
        Ok(volume::write_file(directory, name, &encode(self))?)
    }

    /// Explains why the member with the directory `path` does not run.
    fn describe_conflict(&self, path: &Path) -> String {
        format!(
            "this node does not serve its cluster, because members of another cluster expect a node with its name at \
             its address; it was probably started without its data directory, and founded a second cluster. To \
             join the other cluster, move {directory} out of the data directory and start the node with --join \
             {members}. To export this cluster's data first, or to keep both clusters, delete {marker} and start the \
             node with another --cluster address",
            directory = path.display(),
            members = self.addresses.join(","),
            marker = path.join(SECOND_CLUSTER).display(),
        )
    }
}

impl Entering {
    /// Fails if an earlier run has met another cluster that expects this node. That cluster may be down now.
    pub(super) fn check_no_second_cluster(&self) -> Result<(), String> {
        FormerCluster::read(&self.path, SECOND_CLUSTER)
            .map_or(Ok(()), |other| Err(other.describe_conflict(&self.path)))
    }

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
            debug_assert!(has_file(&self.path, REJOIN), "the cluster to rejoin is not recorded");
            // Nodes with `--expect` must not count this one towards a new cluster.
            self.peers.has_cluster.store(true, Ordering::SeqCst);
            self.peers.links().join_cluster(former.id);
            self.join.extend(former.addresses);
            self.expect = None;
        }
        Ok(())
    }
}

/// Stops a member that another cluster also takes for its own. A founder that is still alone and empty joins that
/// cluster at its next start. Otherwise both clusters have data, so the operator must choose.
pub(crate) async fn stop_when_founded_by_mistake(cluster: &ClusterStatus, main: &RaftReplica, path: PathBuf) {
    // A node may look empty while it is starting.
    drop(cluster.state.clone().wait_for(|state| *state == State::In).await);
    while main.closed().is_none() {
        if let Some(former) = FormerCluster::of(&cluster.peers.links().former_peers()) {
            let (file, cause) =
                if main.status().borrow().last_member == MemberId(1) && is_empty(&cluster.catalog) {
                    (OUTDATED, RESTART_FOUNDER.to_owned())
                } else {
                    (SECOND_CLUSTER, former.describe_conflict(&path))
                };
            // A program that embeds the node may keep running.
            let copies = cluster.copies.all();
            drop(
                mnemon_platform::spawn_blocking(move || copies.iter().for_each(|copy| copy.member.close()))
                    .await,
            );
            return mark_and_stop(cluster, former, (path, file), cause).await;
        }
        mnemon_platform::next_round(CHECK_INTERVAL).await;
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

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<FormerCluster>("former_cluster");
    }
}
