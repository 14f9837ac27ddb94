//! Enters the cluster by resuming an existing membership, founding a new cluster, or asking to join one.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, Shared};
use mnemon_control::FormatLevel;
use mnemon_disc::{random_uuid, volume};
use mnemon_links::ClusterError;
use mnemon_replica::{
    GroupClock, GroupDirectory, GroupError, KnownDamage, Member, MemberId, Membership, Opening, RaftReplica,
    Setup, Timing,
};
use mnemon_store::{GroupId, Replica as _, Store};
use mnemon_table::schema::Placement;
use mnemon_table::{Catalog, TableError};
use tokio::sync::watch;

use super::founding::is_founder;
use super::outdated::OUTDATED;
use super::rejoining::FormerCluster;
use super::renewal::{DAMAGED, MEMBERS, has_file};
use super::{State, announce, format_level, hash_seed};
use crate::eventual::EventualReplicas;
use crate::health::Health;
use crate::network::addresses::Announcer;
use crate::network::discovering::{Resolved, resolved};
use crate::network::group_links::{GroupCopy, GroupLinks};
use crate::network::peers::Peers;
use crate::network::wire::{Reply, Request, decode, encode};
use crate::replicas::groups::GroupController;
use crate::services::dispatcher::Dispatcher;

/// Timeout for a join request.
pub(crate) const ANSWER_WITHIN: Duration = Duration::from_secs(15);
/// Delay between attempts to enter the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const LOADING: &str = "the replicated tables are still loading";

/// The state needed to enter the cluster.
pub(crate) struct Entering {
    /// The directory, or a description of its damage. `None` once the replica owns it.
    pub(crate) directory: Option<Result<GroupDirectory, String>>,
    /// The path of `directory`.
    pub(crate) path: PathBuf,
    /// The hash seed derived from the secret, if there is one.
    pub(crate) secret_seed: Option<[u64; 4]>,
    pub(crate) join: Vec<String>,
    /// How many nodes start together, one of which founds the cluster.
    pub(crate) expect: Option<usize>,
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) zone: Option<String>,
    pub(crate) is_disposable: bool,
    pub(crate) peers: Arc<Peers>,
    pub(crate) controller: GroupController,
    pub(crate) health: Health,
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(crate) local_tables: Shared<BoxFuture<'static, Result<(), String>>>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) timing: Timing,
    pub(crate) state_sender: watch::Sender<State>,
    pub(crate) give: watch::Sender<Option<Arc<RaftReplica>>>,
}

/// The state in which a starting node has found its directory.
enum Resumption {
    /// It belongs to no member yet.
    New(Box<GroupDirectory>),
    Intact(Box<Opening>, Arc<GroupLinks>),
    Outdated {
        cluster: FormerCluster,
        is_torn: bool,
    },
    Damaged(String),
}

/// Enters the cluster and publishes the outcome.
pub(crate) async fn enter(mut entering: Entering) {
    let state = match entering.join_and_serve().await {
        Ok(()) => State::In,
        Err(cause) => {
            // The catalog stays incomplete. Otherwise replicated databases would reopen as empty local ones.
            tracing::error!(cause, "this node could not join its cluster");
            State::Refused(cause)
        }
    };
    announce(&entering.state_sender, state);
}

impl Entering {
    async fn join_and_serve(&mut self) -> Result<(), String> {
        // Load local tables first, to detect name conflicts with the cluster's tables.
        self.local_tables.clone().await?;
        self.catalog.write_directory().hold_empty_databases();
        let clock = Arc::new(GroupClock::new({
            // Weak to avoid a cycle: the catalog owns the group, which owns the clock.
            let catalog = Arc::downgrade(&self.catalog);
            let started_ms = self.catalog.now_ms();
            move || catalog.upgrade().map_or(started_ms, |catalog| catalog.now_ms())
        }));
        let Some(found) = self.directory.take() else { return Ok(()) };
        let has_cluster = !found.as_ref().is_ok_and(|directory| directory.membership().is_none());
        // Set before the slow log replay, so that other nodes do not mistake this one for a non-member.
        self.peers.has_cluster.store(has_cluster, Ordering::SeqCst);
        self.peers.links().serve(self.dispatcher.clone());
        let mut directory = match self.resume(found, &clock).await? {
            Resumption::New(directory) => *directory,
            Resumption::Intact(opening, links) => return self.serve(*opening, links, clock).await,
            Resumption::Outdated { cluster, is_torn } => {
                self.replace_outdated(cluster, is_torn, &self.empty_store(&clock)).await?
            }
            Resumption::Damaged(cause) => self.replace_damaged(cause, &self.empty_store(&clock)).await?,
        };
        let seed = match directory.membership() {
            Some(own) => hash_seed::of_member(&directory, &self.path, self.derive_seed(own.cluster)),
            None => self.join_or_found(&mut directory, &clock).await?,
        };
        // This run has an ID of its own, so no other member can know more about it.
        *self.peers.unconfirmed_log.lock() = None;
        let (opening, links) = self.open(directory, seed, &clock).await??;
        self.serve(opening, links, clock).await
    }

    /// Opens and loads the main group's replica, unless the node must not use it.
    async fn resume(
        &self,
        found: Result<GroupDirectory, String>,
        clock: &Arc<GroupClock>,
    ) -> Result<Resumption, String> {
        let is_marked = has_file(&self.path, DAMAGED);
        let (own, directory) =
            match (found.map(|of| (of.membership(), of)), FormerCluster::read(&self.path, OUTDATED)) {
                (Ok((None, directory)), _) if !is_marked => return Ok(Resumption::New(Box::new(directory))),
                (_, Some(cluster)) => return Ok(Resumption::Outdated { cluster, is_torn: is_marked }),
                (Err(cause), None) => return Ok(Resumption::Damaged(cause)),
                (Ok((Some(own), directory)), None) if !is_marked => (own, directory),
                (Ok(_), None) => {
                    return Ok(Resumption::Damaged("an earlier run has found a damaged file".to_owned()));
                }
            };
        self.restore_hash_seed(&directory).await;
        let seed = hash_seed::of_member(&directory, &self.path, self.derive_seed(own.cluster));
        let (opening, links) = match self.open(directory, seed, clock).await? {
            Ok(opened) => opened,
            Err(cause) => return Ok(Resumption::Damaged(cause)),
        };
        let cluster = FormerCluster::of_members(own, opening.members());
        if !has_file(&self.path, MEMBERS) {
            // The directory is from an earlier version. `record_members` repeats a failed write.
            drop(cluster.write(&self.path, MEMBERS));
        }
        self.peers.had_torn_log.store(opening.has_torn_log(), Ordering::SeqCst);
        if self.is_outdated(&cluster, own.member, opening.extent()).await? {
            blocking(move || {
                drop(opening);
                Ok(())
            })
            .await?;
            return Ok(Resumption::Outdated {
                cluster,
                is_torn: self.peers.had_torn_log.load(Ordering::SeqCst),
            });
        }
        Ok(match unless_damaged(move || opening.load(&KnownDamage::new())).await? {
            Ok(opening) => Resumption::Intact(Box::new(opening), links),
            Err(cause) => Resumption::Damaged(cause),
        })
    }

    /// Replaces a damaged file with the hash seed, if the other members have a quorum.
    async fn restore_hash_seed(&self, directory: &GroupDirectory) {
        if let Err(cause) = mnemon_disc::hash_seed::read(&self.path)
            && let Some(known) = FormerCluster::read(&self.path, MEMBERS)
            && let Some(seed) = self.fetch_hash_seed(&known.addresses).await
            && directory.store_hash_seed(seed).is_ok()
        {
            tracing::warn!(%cause, "restored the hash seed from another node");
        }
    }

    /// Makes an empty directory that of a member, and returns the cluster's hash seed.
    async fn join_or_found(
        &mut self,
        directory: &mut GroupDirectory,
        clock: &Arc<GroupClock>,
    ) -> Result<[u64; 4], String> {
        debug_assert!(directory.membership().is_none(), "a member would take another identity");
        self.prefer_former_cluster().await?;
        let store = self.empty_store(clock);
        if self.join.is_empty() {
            self.found(directory, &store).await
        } else {
            self.join(directory, &store).await
        }
    }

    fn empty_store(&self, clock: &Arc<GroupClock>) -> Store {
        Store::new(self.catalog.group_store(Box::new(clock.clone())))
    }

    fn derive_seed(&self, cluster: u128) -> [u64; 4] {
        self.secret_seed.unwrap_or_else(|| hash_seed::from_cluster_id(cluster))
    }

    fn own(&self, number: MemberId) -> Member {
        let (name, address) = (self.name.clone(), self.address.clone());
        Member { number, node: self.peers.own().0, name, address }
    }

    /// Repeats a write for as long as it fails because the disk is full.
    pub(super) async fn write_when_possible<T>(
        &self,
        mut write: impl FnMut() -> Result<T, GroupError>,
    ) -> Result<T, String> {
        loop {
            match write() {
                Err(cause) if cause.is_disc_full() => self.wait_to_retry(cause.to_string()).await,
                written => return written.map_err(text),
            }
        }
    }

    /// Reports why this node has not entered the cluster yet, and waits before the next attempt.
    pub(super) async fn wait_to_retry(&self, causes: String) {
        let state = State::Entering(causes.clone());
        if !causes.is_empty() && *self.state_sender.borrow() != state {
            tracing::warn!(causes, "waiting to join the cluster");
            announce(&self.state_sender, state);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    /// Founds a cluster and returns its hash seed.
    async fn found(&self, directory: &mut GroupDirectory, store: &Store) -> Result<[u64; 4], String> {
        let cluster = u128::from_be_bytes(random_uuid());
        let copies = self.controller.default_copies.clone().unwrap_or(Placement::All);
        self.peers.has_cluster.store(true, Ordering::SeqCst);
        let seed = self.derive_seed(cluster);
        self.write_when_possible(|| directory.store_hash_seed(seed)).await?;
        self.write_when_possible(|| {
            directory.found_cluster(cluster, &self.own(MemberId(1)), copies.to_string(), store)
        })
        .await?;
        tracing::info!("this node has founded a cluster");
        Ok(seed)
    }

    /// Sends join requests to the configured nodes until one accepts or rejects this node. Returns the
    /// cluster's hash seed.
    async fn join(&self, directory: &mut GroupDirectory, store: &Store) -> Result<[u64; 4], String> {
        // From now on, block local writes that the cluster's databases would shadow.
        let kept = self.catalog.admin().await_databases();
        let request = encode(&Request::Join { node: self.own(MemberId::NONE), kept });
        loop {
            let Resolved { addresses, failures: mut causes } = resolved(&self.peers, &self.join).await;
            if let Some(expected) = self.expect {
                match is_founder(&self.peers, &self.join, expected).await {
                    Ok(()) => return self.found(directory, store).await,
                    Err(cause) => causes.push(cause),
                }
            }
            for address in &addresses {
                match self.peers.links().call_address(address, request.clone(), ANSWER_WITHIN).await {
                    // All nodes may be given the same list.
                    Err(ClusterError::Itself { .. }) if addresses.len() > 1 => {}
                    Err(ClusterError::Itself { .. }) if !self.join.contains(address) => {
                        causes.push("only this node has been discovered so far".to_owned());
                    }
                    Ok((peer, reply)) => match decode(&reply) {
                        Some(Reply::Admitted { cluster, number, members, seed }) => {
                            let membership = Membership { cluster, member: number };
                            self.peers.has_cluster.store(true, Ordering::SeqCst);
                            // After a crash between these writes, the node asks to join again.
                            self.write_when_possible(|| directory.store_hash_seed(seed)).await?;
                            self.write_when_possible(|| directory.join(membership, &members, store)).await?;
                            tracing::info!(
                                node = self.name,
                                group = GroupId::MAIN.0,
                                member = number.0,
                                by = peer.name,
                                "this node has joined the cluster"
                            );
                            return Ok(seed);
                        }
                        Some(Reply::Refused(cause)) => return Err(cause),
                        Some(Reply::Later(cause)) => causes.push(format!("{address}: {cause}")),
                        _ => {
                            return Err(format!(
                                "unexpected reply from the node at {address}; check that it runs the \
                                 same version"
                            ));
                        }
                    },
                    Err(refused) if is_permanent(&refused) => return Err(refused.to_string()),
                    Err(cause) => causes.push(cause.to_string()),
                }
            }
            self.wait_to_retry(causes.join("; ")).await;
        }
    }

    /// Opens the main group's replica, which neither sends nor receives anything yet. The inner error describes damage.
    async fn open(
        &self,
        directory: GroupDirectory,
        seed: [u64; 4],
        clock: &Arc<GroupClock>,
    ) -> Result<Result<(Opening, Arc<GroupLinks>), String>, String> {
        // The seed must be final before the store of any replica is created.
        self.catalog.set_group_hash_seed(seed);
        let links = Arc::new(GroupLinks::new(&self.peers, GroupId::MAIN));
        let setup = Setup {
            store: self.empty_store(clock),
            links: links.clone(),
            watcher: Some(self.catalog.follower()),
            clock: Some(clock.clone()),
            timing: self.timing,
            in_ram: false,
        };
        // Replaying the log can be slow.
        Ok(unless_damaged(move || RaftReplica::open(directory, setup)).await?.map(|opening| (opening, links)))
    }

    /// Starts the main group's replica as the member recorded in the directory.
    async fn serve(
        &self,
        opening: Opening,
        links: Arc<GroupLinks>,
        clock: Arc<GroupClock>,
    ) -> Result<(), String> {
        let Self { peers, catalog, .. } = self;
        let member = opening.member().clone();
        debug_assert!(
            self.controller.copies.get(GroupId::MAIN).is_none(),
            "the node enters its cluster twice"
        );
        links.set_own(member.membership().member);
        peers.links().join_cluster(member.membership().cluster);
        catalog.write_directory().add_group(member.clone());
        let has_crashed = self.controller.record_start().await;
        // Cannot fail: a node enters its cluster only once.
        let _ = self.controller.eventual.set(EventualReplicas::new(
            catalog,
            member.membership().member.0,
            self.name.clone(),
            clock,
            volume::current().exists(&self.controller.copies.leave_marker()),
        ));
        self.controller.copies.insert(GroupCopy::new(member.clone(), links));
        blocking(move || opening.start()).await?;
        catalog.write_directory().release_held_databases();
        self.give.send_replace(Some(member.clone()));
        announce(&self.state_sender, State::Entering(LOADING.to_owned()));
        self.catch_up(&member).await;
        // Any proposal records this run's start number, by which the other members recognise an older directory.
        // It is queued at once, and needs no task to await it.
        drop(member.confirm_members());
        if let Err(cause) = member.free_earlier_names().await {
            tracing::warn!(%cause, "cannot release the global process names that this node held before it restarted; they \
                 will be released later");
        }
        if has_crashed {
            self.controller.record_crash(&member).await;
        }
        self.health.caught_up(&member).await;
        self.controller.eventual_caught_up().await;
        self.catalog.admin().groups_are_here();
        self.place_databases(&member).await?;
        peers.has_joined.store(true, Ordering::SeqCst);
        Ok(())
    }

    /// Replicates the databases of a new cluster, unless its default is local. This needs the founder to be the sole
    /// member, because another node might already have keys in its local databases.
    async fn place_databases(&self, member: &RaftReplica) -> Result<(), String> {
        let is_new = member.status().borrow().last_member == MemberId(1)
            && member.default_copies().is_some_and(|stored| stored.last_member == MemberId::NONE);
        let default_copies = self.catalog.default_copies();
        if !is_new || default_copies.get() == Some(Placement::Local) {
            return Ok(());
        }
        while let Err(cause) = default_copies.share_databases().await {
            // A full disk causes both kinds of error.
            let is_transient = cause.is_retryable() || matches!(cause, TableError::OutcomeUnknown(_));
            let cause = format!("cannot replicate the databases to all nodes: {cause}");
            if !is_transient || member.closed().is_some() {
                return Err(cause);
            }
            self.wait_to_retry(cause).await;
        }
        Ok(())
    }

    /// Waits for the entries committed while this node was down, and announces its current address.
    async fn catch_up(&self, member: &Arc<RaftReplica>) {
        let others = async {
            let mut started = tokio::time::Instant::now();
            while let Err(cause) = member.read().await {
                tracing::warn!(%cause, "waiting for the other nodes of the cluster");
                announce(&self.state_sender, State::Entering(cause.to_string()));
                if member.closed().is_some() || matches!(*self.state_sender.borrow(), State::Removed(_)) {
                    return false;
                }
                // A replica on a stalled disk refuses reads at once.
                tokio::time::sleep_until(started + mnemon_disc::STALL_CHECK_INTERVAL).await;
                started = tokio::time::Instant::now();
            }
            true
        };
        // Announce the address in the meantime, so that the other nodes can connect.
        let announcer = self.announcer();
        let is_there = tokio::select! {
            is_there = others => is_there,
            () = announcer.announce() => false,
        };
        if !is_there {
            return;
        }
        if member.status().borrow().level < FormatLevel::OLDEST {
            let cause =
                format!("waiting for the leader to raise the format level to {}", FormatLevel::OLDEST);
            announce(&self.state_sender, State::Entering(cause));
            format_level::await_oldest(member).await;
            announce(&self.state_sender, State::Entering(LOADING.to_owned()));
        }
        let (mut status, own) = (member.status(), member.membership().member);
        // Until this node votes, the cluster may be unable to tolerate the loss of another node.
        tokio::select! {
            _ = status.wait_for(|now| now.is_settled(own)) => {}
            _ = member.ended() => {}
        }
    }

    pub(crate) fn announcer(&self) -> Announcer {
        Announcer { peers: self.peers.clone(), join: self.join.clone(), address: self.address.clone() }
    }
}

/// Whether the error is permanent, so that retrying is pointless.
fn is_permanent(refused: &ClusterError) -> bool {
    !matches!(
        refused,
        ClusterError::Unreachable { .. }
            | ClusterError::NotRunning { .. }
            | ClusterError::TimedOut { .. }
            | ClusterError::Busy { .. }
            | ClusterError::Closed { .. }
            | ClusterError::NoReply { .. }
    )
}

fn text(cause: GroupError) -> String {
    cause.to_string()
}

/// Like [`blocking`], but returns a description of damage as the inner error.
pub(crate) async fn unless_damaged<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, GroupError> + Send + 'static,
) -> Result<Result<T, String>, String> {
    blocking(move || match work() {
        Err(cause) if cause.is_damage() => Ok(Err(text(cause))),
        done => done.map(Ok),
    })
    .await
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, GroupError> + Send + 'static,
) -> Result<T, String> {
    match mnemon_platform::spawn_blocking(work).await {
        Ok(done) => done.map_err(text),
        Err(stopped) => Err(stopped.to_string()),
    }
}
