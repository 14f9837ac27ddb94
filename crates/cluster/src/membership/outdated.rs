//! Replaces the membership of a node that was started from an older copy of its directory.
//!
//! Such a node has forgotten votes and acknowledged writes, so it must not use its member IDs in any group. It moves
//! its `cluster` directory aside, takes a new node ID and replaces the member of its name. Local tables are kept.
//!
//! A node can change its ID only before the main group's replica starts. If that replica detects the mistake later,
//! the node records it and stops, and the next start replaces the membership.

use std::path::PathBuf;
use std::sync::atomic::Ordering;

use mnemon_disc::{random_uuid, volume};
use mnemon_links::NodeId;
use mnemon_replica::{GroupDirectory, LogExtent, MemberId, RaftReplica};
use mnemon_store::{GroupId, Store};

use super::joining::{Entering, blocking};
use super::rejoining::{FormerCluster, REJOIN};
use super::renewal::DAMAGED;
use super::standing::{REPLY_WITHIN, confirm_directory};
use super::{State, announce};
use crate::health::conditions::table_list;
use crate::health::status::ClusterStatus;
use crate::network::wire::{Reply, Request, Standing, decode, encode};

/// The file that marks a member's directory as unusable, and names the cluster to rejoin.
pub(super) const OUTDATED: &str = "outdated";

const NO_LEADER: &str = "this node's data directory is outdated, so it must rejoin as a new member, but the other \
     nodes have no leader; start the missing nodes or, if they cannot form a quorum without this one, run \
     `mnemon ctl recover` on one of them";
const TORN_LOG: &str = "the last log segment ends with an unreadable record that this node has acknowledged";
const RESTART_DAMAGED: &str = "start the node again, and it copies that replica from the other nodes";
const RESTART_OUTDATED: &str = "this node was started from an older copy of its data directory, or another \
     process has used a copy of it; start the node again, and it rejoins the cluster as a new member";

impl Entering {
    /// Whether another member knows of a start or an acknowledgement that the main group's log lacks, or a disposable
    /// node was removed. Fails if the directory is a copy of a running node's, or belongs to a second cluster.
    pub(super) async fn is_outdated(
        &self,
        cluster: &FormerCluster,
        number: MemberId,
        log: LogExtent,
    ) -> Result<bool, String> {
        self.check_no_second_cluster()?;
        if cluster.addresses.is_empty() && self.join.is_empty() {
            return Ok(false);
        }
        self.peers.links().join_cluster(cluster.id);
        let standings = self.ask_members(&cluster.addresses).await?;
        *self.peers.unconfirmed_log.lock() = standings.is_empty().then_some(log);
        if standings.iter().any(|standing| log.lacks_start(&standing.footprint)) {
            self.peers.had_torn_log.store(false, Ordering::SeqCst);
        }
        Ok(standings.iter().any(|standing| log.is_older_than(&standing.footprint))
            || self.is_disposable && self.was_removed(number, &standings).await)
    }

    /// Whether a member confirms the removal of this node's member ID.
    async fn was_removed(&self, number: MemberId, standings: &[Standing]) -> bool {
        let request = encode(&Request::IsMember { group: GroupId::MAIN, number });
        for address in standings.last().map_or(&[][..], |standing| &standing.addresses) {
            let reply = self.peers.links().call_address(address, request.clone(), REPLY_WITHIN).await;
            match reply.ok().and_then(|(_, reply)| decode(&reply)) {
                Some(Reply::Gone) => return true,
                Some(Reply::Member) => break,
                _ => {}
            }
        }
        false
    }

    /// Returns a directory that replaces the closed, outdated one. Waits for a leader first, because only its placement is
    /// current. `store` must be empty.
    ///
    /// If the log `is_torn`, its last record may be damaged instead. The node then keeps the tables that it alone has.
    pub(super) async fn replace_outdated(
        &self,
        cluster: FormerCluster,
        is_torn: bool,
        store: &Store,
    ) -> Result<GroupDirectory, String> {
        self.peers.links().join_cluster(cluster.id);
        let standing = loop {
            let standings = self.ask_members(&cluster.addresses).await?;
            match standings.into_iter().find(|standing| standing.footprint.is_from_leader) {
                Some(standing) => break standing,
                None => self.wait_to_retry(NO_LEADER.to_owned()).await,
            }
        };
        if is_torn && !standing.only_copies.is_empty() {
            let cause = format!(
                "{TORN_LOG}; if the directory is an older copy instead, {} may lack writes",
                table_list(&standing.only_copies)
            );
            return self.replace_damaged(cause, store).await;
        }
        self.check_no_only_copy(&standing.only_copies)?;
        Ok(self.give_up_membership(cluster.id, standing).await?.0)
    }

    /// Moves the closed directory aside. Returns an empty one that is bound to the cluster, and the path of the old one.
    pub(super) async fn give_up_membership(
        &self,
        id: u128,
        standing: Standing,
    ) -> Result<(GroupDirectory, PathBuf), String> {
        debug_assert!(self.give.borrow().is_none(), "the node changes its ID while its main replica runs");
        let kept_in = self.write_when_possible(|| Ok(volume::move_aside(&self.path)?)).await?;
        tracing::warn!(
            name: "outdated_directory",
            kept_in = %kept_in.display(),
            "this node's cluster data is damaged or outdated, for example an older copy of its directory; it was moved aside, \
             and the node rejoins as a new member"
        );
        let cluster = FormerCluster { id, addresses: standing.addresses };
        self.write_when_possible(|| cluster.write(&self.path, REJOIN)).await?;
        let directory = self.write_when_possible(|| GroupDirectory::open(&self.path, random_uuid)).await?;
        self.peers.renew(NodeId(directory.node()));
        Ok((directory, kept_in))
    }

    /// Refuses to replace the membership if the cluster would then report tables as lost.
    fn check_no_only_copy(&self, tables: &[String]) -> Result<(), String> {
        if tables.is_empty() {
            return Ok(());
        }
        Err(format!(
            "this node was started from an older copy of its data directory, and cannot rejoin as a new member \
             because it has the only replica of {}. Start it with its current data directory. If that is \
             lost, move {} out of the data directory, remove the node with `mnemon ctl forget`, start it with --join, \
             and restore these tables from a backup",
            table_list(tables),
            self.path.display()
        ))
    }
}

/// Stops the node if its directory, at `path`, turns out to be outdated or damaged after the main group's replica has
/// started.
pub(crate) async fn stop_when_outdated(cluster: &ClusterStatus, main: &RaftReplica, path: PathBuf) {
    let is_outdated =
        !confirm_directory(&cluster.peers, main).await || main.ended().await.is_some() && main.is_outdated();
    let damage = main.damage().filter(|_| main.status().borrow().members.len() > 1);
    if !is_outdated && damage.is_none() {
        return;
    }
    let (members, peers) = (main.status().borrow().members.clone(), &cluster.peers);
    let others = members.into_iter().filter(|member| member.node != peers.own().0);
    let mut addresses: Vec<String> = others.map(|member| member.address).collect();
    addresses.extend(peers.links().found().into_iter().map(|(_, address)| address));
    addresses.sort_unstable();
    addresses.dedup();
    let former = FormerCluster { id: main.membership().cluster, addresses };
    if let Some(damage) = damage {
        let cause = format!("this node's replica of the main group is damaged ({damage}); {RESTART_DAMAGED}");
        return mark_and_stop(cluster, former, (path, DAMAGED), cause).await;
    }
    if peers.had_torn_log.load(Ordering::SeqCst) {
        // The next start cannot see that any more. Without the marker, it only takes the directory for an older copy.
        let path = path.clone();
        drop(blocking(move || Ok(volume::write_file(&path, DAMAGED, &[])?)).await);
    }
    mark_and_stop(cluster, former, (path, OUTDATED), RESTART_OUTDATED.to_owned()).await;
}

/// Records the `former` cluster in a file that the next start reads, and stops the node with `cause`.
pub(super) async fn mark_and_stop(
    cluster: &ClusterStatus,
    former: FormerCluster,
    (path, file): (PathBuf, &'static str),
    cause: String,
) {
    if let Err(failure) = blocking(move || former.write(&path, file)).await {
        tracing::error!(cause = failure, "cannot record that this node must not resume its membership");
    }
    announce(&cluster.state_sender, State::Removed(cause));
}
