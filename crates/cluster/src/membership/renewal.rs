//! Replaces this node's replica of the main group if it is damaged.
//!
//! The replica may have lost votes and acknowledged entries, so the node must not use its member ID again. It asks the
//! leader for a new one, sets the files aside and receives a snapshot. It keeps its node ID, and with it its replicas of
//! the data groups. Below level 19, it gives up its whole membership instead (`outdated.rs`).
//!
//! Invariants:
//! - The files are set aside only after the group has committed the new ID, which proves that it has a quorum without
//!   them. They are never deleted.
//! - The marker [`DAMAGED`] exists from before that commit until the directory has the new ID, so a crash in between
//!   only causes another renewal.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::join_all;
use mnemon_control::FormatLevel;
use mnemon_disc::{DiscError, random_uuid, volume};
use mnemon_links::ClusterError;
use mnemon_replica::{GroupDirectory, GroupError, Member, MemberId, Membership, RaftReplica};
use mnemon_store::{GroupId, Replica as _, Store};
use tokio::time::{Instant, sleep};

use super::joining::{ANSWER_WITHIN, Entering, blocking};
use super::outdated::OUTDATED;
use super::rejoining::FormerCluster;
use super::standing::REPLY_WITHIN;
use crate::error::Error;
use crate::health::damage::{KeptFiles, REPORT_EVERY};
use crate::network::discovering::resolved;
use crate::network::wire::{DamageReport, Reply, Request, Standing, decode, encode};

/// The file that marks the main group's replica as unusable, whatever the state of its files.
pub(super) const DAMAGED: &str = "damaged";
/// The file that names the other members, in case the replica cannot be read.
pub(super) const MEMBERS: &str = "members";

const REMOVED: &str = "this node's replica of the main group is damaged, and the node was removed from the cluster. To \
     rejoin as a new node, move the directory `cluster` out of its data directory and start it with --join";

pub(super) fn has_file(directory: &Path, name: &str) -> bool {
    volume::current().read(&directory.join(name)).is_ok()
}

/// Opens the main group's directory. Returns the node's ID, and the directory or a description of its damage. Blocks.
pub(crate) fn open_directory(path: &Path) -> Result<(u128, Result<GroupDirectory, String>), Error> {
    let cause = match GroupDirectory::open(path, random_uuid) {
        Ok(directory) if directory.membership().is_none() && has_file(path, MEMBERS) => {
            "the manifest is missing".to_owned()
        }
        Ok(directory) => return Ok((directory.node(), Ok(directory))),
        // The ID may be that of another node.
        Err(cause @ GroupError::Disc(DiscError::Foreign { .. })) => {
            return Err(Error::Data(cause.to_string()));
        }
        Err(cause) if cause.is_damage() => cause.to_string(),
        Err(cause) => return Err(Error::Data(cause.to_string())),
    };
    match GroupDirectory::node_at(path) {
        Ok(node) => Ok((node, Err(cause))),
        Err(_) => Err(Error::Data(format!("{}: {cause}", path.display()))),
    }
}

/// Keeps the file [`MEMBERS`] up to date, until the replica closes.
pub(crate) async fn record_members(main: Arc<RaftReplica>, path: PathBuf) {
    // Until it has caught up, the replica shows earlier members.
    while main.read().await.is_err() {
        if main.closed().is_some() {
            return;
        }
        sleep(REPORT_EVERY).await;
    }
    let (own, mut status) = (main.membership(), main.status());
    let mut stored = FormerCluster::read(&path, MEMBERS);
    loop {
        let current = FormerCluster::of_members(own, status.borrow_and_update().members.clone());
        if stored.as_ref() != Some(&current) {
            let path = path.clone();
            stored = blocking(move || current.write(&path, MEMBERS).map(|()| current)).await.ok();
        }
        tokio::select! {
            _ = status.changed() => {}
            () = sleep(10 * REPORT_EVERY), if stored.is_none() => {}
            _ = main.ended() => return,
        }
    }
}

/// Another node that has replied.
struct Contact {
    name: String,
    address: String,
    /// Whether it knows the requests of this module.
    can_renew: bool,
    /// `None` unless its replica of the main group is running.
    standing: Option<Standing>,
}

/// This node's place in the main group.
struct Admission {
    membership: Membership,
    members: Vec<Member>,
    seed: [u64; 4],
}

/// Why a node has got no new member ID.
enum NotRenewed {
    Later(String),
    Removed,
    /// The cluster's format level is too low.
    Unsupported,
}

impl Entering {
    /// Waits until the other members have a leader, and returns a directory without the damaged replica. It is empty if
    /// the node must join again. `store` must be empty.
    pub(super) async fn replace_damaged(
        &self,
        cause: String,
        store: &Store,
    ) -> Result<GroupDirectory, String> {
        self.check_no_second_cluster()?;
        let cause = format!("in {}, {cause}", self.path.display());
        let known = FormerCluster::read(&self.path, MEMBERS);
        let mut addresses = known.as_ref().map(|known| known.addresses.clone()).unwrap_or_default();
        if addresses.is_empty() && self.join.is_empty() {
            return Err(format!("{cause}. If this node's cluster has other nodes, start it with --join"));
        }
        tracing::error!(
            cause,
            "this node's replica of the main group is damaged; it must be copied from the other nodes"
        );
        let (mut report, began) =
            (DamageReport::new((GroupId::MAIN, cause.clone()), vec![], vec![], None), Instant::now());
        loop {
            self.peers.damage.record(&self.name, report.clone());
            let (contacts, silent) = self.contact_members(&mut addresses, &report).await;
            let is_leader =
                |of: &&Contact| of.standing.as_ref().is_some_and(|of| of.footprint.is_from_leader);
            let (leader, damage) = (contacts.iter().find(is_leader), (GroupId::MAIN, cause.clone()));
            let intact = contacts.iter().filter(|of| of.standing.is_some());
            let intact = BTreeSet::from_iter(intact.map(|of| of.name.clone()));
            let starting = contacts
                .iter()
                .filter(|of| of.standing.is_none() && !self.peers.damage.has(GroupId::MAIN, &of.name));
            let absent = silent.into_iter().chain(starting.map(|of| of.name.clone())).collect();
            let leaderless = leader.is_none().then(|| began.elapsed());
            report = DamageReport::new(damage.clone(), intact.into_iter().collect(), absent, leaderless);
            let obstacle = match leader {
                Some(leader) => match self.replace_through(leader, known.as_ref(), store).await? {
                    Ok((directory, kept)) => {
                        self.peers.damage.record_replacement(damage, kept);
                        return Ok(directory);
                    }
                    Err(obstacle) => obstacle,
                },
                None if report.is_blocked => report.advice(),
                None => "waiting for the other nodes to elect a leader".to_owned(),
            };
            self.wait_to_retry(format!("its replica of the main group is damaged ({cause}); {obstacle}"))
                .await;
        }
    }

    /// Sends the report to the other members. Returns those that reply, and the addresses of the rest.
    async fn contact_members(
        &self,
        known: &mut Vec<String>,
        report: &DamageReport,
    ) -> (Vec<Contact>, Vec<String>) {
        let discovered = tokio::time::timeout(REPLY_WITHIN, resolved(&self.peers, &self.join)).await;
        let discovered = discovered.unwrap_or_default().addresses;
        let all = BTreeSet::from_iter(known.iter().chain(&discovered));
        let replies = join_all(Vec::from_iter(all.iter().map(|address| self.contact(address, report)))).await;
        let is_silent = |reply: &Result<_, _>| {
            reply.as_ref().is_err_and(|cause| !matches!(cause, ClusterError::Itself { .. }))
        };
        let silent = all.iter().zip(&replies).filter(|(_, reply)| is_silent(reply));
        let silent = silent.filter(|(address, _)| known.is_empty() || known.contains(address));
        let silent = silent.map(|(address, _)| format!("the node at {address}")).collect();
        let contacts = Vec::from_iter(replies.into_iter().flatten());
        for contact in &contacts {
            let listed = contact.standing.iter().flat_map(|of| &of.addresses).chain([&contact.address]);
            let new = Vec::from_iter(BTreeSet::from_iter(
                listed.filter(|address| !known.contains(address)).cloned(),
            ));
            known.extend(new);
        }
        (contacts, silent)
    }

    async fn contact(&self, address: &str, report: &DamageReport) -> Result<Contact, ClusterError> {
        let (name, can_renew) = self.ask_level(address).await?;
        let call = |request| self.peers.links().call_address(address, encode(&request), REPLY_WITHIN);
        if can_renew {
            call(Request::Damaged(report.clone())).await?;
        }
        let standing = match decode(&call(Request::Standing).await?.1) {
            Some(Reply::Standing(standing)) => Some(standing),
            _ => None,
        };
        Ok(Contact { name, address: address.to_owned(), can_renew, standing })
    }

    /// The name of the node at an address, and whether both nodes may use the requests of this module.
    async fn ask_level(&self, address: &str) -> Result<(String, bool), ClusterError> {
        let (peer, reply) =
            self.peers.links().call_address(address, encode(&Request::FormatLevel), REPLY_WITHIN).await?;
        let is_enough =
            |level: FormatLevel| level.min(self.peers.highest_level) >= FormatLevel::SAFE_DEFAULTS;
        Ok((peer.name, matches!(decode(&reply), Some(Reply::FormatLevel(level)) if is_enough(level))))
    }

    /// Returns the new directory and the place of the old files, or the reason to try again.
    async fn replace_through(
        &self,
        leader: &Contact,
        known: Option<&FormerCluster>,
        store: &Store,
    ) -> Result<Result<(GroupDirectory, Option<KeptFiles>), String>, String> {
        // This fails if the directory is an incomplete copy of a running node's.
        let standings = self.ask_members(std::slice::from_ref(&leader.address)).await?;
        let mut renewed = Err(NotRenewed::Unsupported);
        if leader.can_renew {
            renewed = self.renew(&leader.address, MemberId::NONE).await;
        }
        if let Ok(current) = renewed {
            self.write_when_possible(|| Ok(volume::write_file(&self.path, DAMAGED, &[])?)).await?;
            renewed = self.renew(&leader.address, current.membership.member).await;
        }
        match renewed {
            Ok(admission) => return self.adopt(&admission, store).await.map(Ok),
            Err(NotRenewed::Later(cause)) => return Ok(Err(cause)),
            Err(NotRenewed::Removed) if !self.is_disposable => return Err(REMOVED.to_owned()),
            Err(NotRenewed::Removed | NotRenewed::Unsupported) => {}
        }
        let standing = standings.into_iter().find(|standing| standing.footprint.is_from_leader);
        match standing.zip(known) {
            Some((standing, known)) if standing.only_copies.is_empty() => {
                let (directory, kept) = self.give_up_membership(known.id, standing).await?;
                Ok(Ok((directory, Some(KeptFiles::Directory(kept)))))
            }
            _ => Ok(Err(format!(
                "replacing it needs format level {}; upgrade the other nodes and remove `max_format_level`",
                FormatLevel::SAFE_DEFAULTS
            ))),
        }
    }

    /// Asks the member at an address to give this node an ID above `after`. With 0, it only reports the current one.
    async fn renew(&self, address: &str, after: MemberId) -> Result<Admission, NotRenewed> {
        let request = encode(&Request::Renew { node: self.peers.own().0, after });
        let reply = self.peers.links().call_address(address, request, ANSWER_WITHIN).await;
        match decode(&reply.map_err(|cause| NotRenewed::Later(cause.to_string()))?.1) {
            Some(Reply::Admitted { cluster, number, members, seed }) => {
                Ok(Admission { membership: Membership { cluster, member: number }, members, seed })
            }
            Some(Reply::Gone) => Err(NotRenewed::Removed),
            Some(Reply::Later(cause)) => Err(NotRenewed::Later(cause)),
            _ => Err(NotRenewed::Unsupported),
        }
    }

    /// Sets the damaged files aside, and records the new member ID.
    async fn adopt(
        &self,
        admission: &Admission,
        store: &Store,
    ) -> Result<(GroupDirectory, Option<KeptFiles>), String> {
        debug_assert!(has_file(&self.path, DAMAGED), "a new member ID was committed without the marker");
        let kept = self.write_when_possible(|| GroupDirectory::set_aside(&self.path)).await?;
        let mut directory =
            self.write_when_possible(|| GroupDirectory::open(&self.path, random_uuid)).await?;
        self.write_when_possible(|| directory.store_hash_seed(admission.seed)).await?;
        self.write_when_possible(|| directory.join(admission.membership, &admission.members, store)).await?;
        for marker in [OUTDATED, DAMAGED].into_iter().filter(|marker| has_file(&self.path, marker)) {
            let disc = volume::current().open_shared(&self.path).map_err(|cause| cause.to_string())?;
            disc.remove(marker)
                .map_err(|cause| format!("cannot delete {marker} in {}: {cause}", self.path.display()))?;
        }
        tracing::warn!(
            member = admission.membership.member.0,
            kept_in = %self.path.join("old-*").display(),
            "set the damaged replica of the main group aside; the node copies it again under a new member ID"
        );
        Ok((directory, kept.map(KeptFiles::Renamed)))
    }

    /// The cluster's hash seed, if one of the members at these addresses replies now.
    pub(super) async fn fetch_hash_seed(&self, addresses: &[String]) -> Option<[u64; 4]> {
        for address in addresses {
            if matches!(self.ask_level(address).await, Ok((_, true)))
                && let Ok(admission) = self.renew(address, MemberId::NONE).await
            {
                return Some(admission.seed);
            }
        }
        None
    }
}
