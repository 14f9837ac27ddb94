//! The router, which runs a request where its rows are. All front ends use it.
//!
//! A front end splits a request into [`Call`]s, one for each partition. An unpartitioned table counts as one
//! partition. The router tries each call on the replicas of its partition, and repeats it while the rows move.
//!
//! This is the only loop that resends a call. Transactions and sessions restart above it, with new requests
//! that have their own deadlines. Blocking commands and `wait_for_tables`, which can wait longer than one
//! deadline, also send new requests. A typed write is encoded again after a schema change (`preparation.rs`), within
//! its original deadline.
//!
//! Invariants: a write is repeated only after a rejection, which means that it had no effect. No attempt
//! starts after the request's deadline. A running write is interrupted only by [`Router::limit_wait`].

mod call;
mod cluster;
mod deadline;
mod destination;
mod lease;
pub(crate) mod local_move;
mod moves;
mod partial;
pub(crate) mod partitioned;
mod preparation;
pub(crate) mod remote;
pub(crate) mod remote_events;
pub(crate) mod row_stream;
pub(crate) mod row_transfer;
mod transport;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use mnemon_control::FormatLevel;
use mnemon_derive::ThreadSafe;
use mnemon_store::{GroupId, StoreError};
use tokio::time::{Instant, timeout, timeout_at};

use crate::catalog::Catalog;
use crate::error::TableError;
use crate::transaction::cross_group::Coordinators;
use crate::type_faults::TypeFaults;
use deadline::{Deadline, MOVE_WAIT};
use moves::Moves;
use remote::{Causes, Sessions};

pub use call::{Attempting, Call, Outcome, Rejected};
pub use cluster::{ClusterView, Placing, Redundancy};
pub(crate) use destination::Layout;
pub use destination::{Address, Destination, Location};
pub(crate) use moves::Extent;
pub use partial::{Applied, describe_partial_write};
pub use transport::{Peer, Protocol, Transport};

/// Routes requests to replicas. All tables of a catalog share one router.
#[derive(Default, ThreadSafe)]
pub struct Router {
    pub(crate) diagnostics: Arc<crate::diagnostics::Diagnostics>,
    pub(crate) moves: Moves,
    /// The state that this node's replicas keep for requests with several steps.
    pub(crate) sessions: Sessions,
    pub(crate) causes: Causes,
    pub(crate) type_faults: Arc<TypeFaults>,
    pub(crate) coordinators: Coordinators,
    /// Incremented before and after this node applies a schema change of any group.
    pub(crate) schema_changes: AtomicU64,
    /// The time since boot from which [`lacks_lease`](Self::lacks_lease) is true.
    pub(crate) lease_end_ms: AtomicU64,
    /// The highest format level seen so far, which saves asking the cluster on each write.
    level: AtomicU16,
    catalog: OnceLock<Weak<Catalog>>,
    cluster: OnceLock<Weak<dyn ClusterView>>,
    transport: OnceLock<Weak<dyn Transport>>,
}

/// A call and the result of its last attempt.
struct Part<C: Call> {
    call: C,
    reply: Option<C::Reply>,
    next: Next,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Retry,
    /// The table has been partitioned, merged or dropped, so the request must be split again.
    Split,
    Finish,
}

impl<C: Call> Part<C> {
    fn all(calls: Vec<C>) -> Vec<Self> {
        calls.into_iter().map(|call| Self { call, reply: None, next: Next::Retry }).collect()
    }

    /// Whether the call has changed nothing so far.
    fn is_repeatable(&self) -> bool {
        let outcome = self.reply.as_ref().map(C::outcome);
        self.call.only_reads() || matches!(outcome, None | Some(Outcome::Rejected(_)))
    }
}

impl Router {
    /// Connects the router to a cluster. Only the first call has an effect.
    pub(crate) fn connect(
        &self,
        catalog: Weak<Catalog>,
        cluster: Weak<dyn ClusterView>,
        transport: Weak<dyn Transport>,
    ) {
        let _ = self.catalog.set(catalog);
        let _ = self.cluster.set(cluster);
        let _ = self.transport.set(transport);
    }

    pub(crate) fn cluster(&self) -> Option<Arc<dyn ClusterView>> {
        self.cluster.get()?.upgrade()
    }

    /// Whether this node runs in a cluster, or did before it stopped.
    pub(crate) fn is_connected(&self) -> bool {
        self.cluster.get().is_some()
    }

    fn has_stopped(&self) -> bool {
        self.is_connected() && self.transport().is_none()
    }

    /// Whether this node has a replica of a group, but does not lead it.
    #[must_use]
    pub fn follows(&self, group: GroupId) -> bool {
        self.cluster().and_then(|cluster| cluster.replica(group)).is_some_and(|replica| !replica.is_leader())
    }

    /// Whether a node of the cluster may run an earlier release.
    #[must_use]
    pub fn may_have_older_nodes(&self) -> bool {
        !self.has_level(FormatLevel::SAFE_DEFAULTS)
    }

    /// Whether this node is standalone, or its cluster has reached a format level.
    #[must_use]
    pub fn has_level(&self, level: FormatLevel) -> bool {
        if self.level.load(Ordering::Relaxed) >= level.0 {
            return true;
        }
        let Some(current) = self.cluster().map(|cluster| cluster.format_level()) else { return true };
        self.level.fetch_max(current.0, Ordering::Relaxed);
        current >= level
    }

    /// Raises the cluster's format level if necessary. Fails with `NeedsUpgrade` if it cannot reach `level`.
    pub(crate) async fn require_level(&self, level: FormatLevel) -> Result<(), TableError> {
        match self.cluster().filter(|_| !self.has_level(level)) {
            Some(cluster) => cluster.require_level(level).await,
            None => Ok(()),
        }
    }

    /// The catalog, if this node is running in a cluster.
    pub(crate) fn catalog(&self) -> Option<Arc<Catalog>> {
        self.cluster.get().filter(|cluster| cluster.strong_count() > 0)?;
        self.catalog.get()?.upgrade()
    }

    pub(crate) fn transport(&self) -> Option<Arc<dyn Transport>> {
        self.transport.get()?.upgrade()
    }

    fn quorum_wait(&self) -> Duration {
        self.transport().map_or(Duration::ZERO, |transport| transport.quorum_wait())
    }

    fn deadline(&self, began: Instant) -> Deadline {
        Deadline::new(began, self.quorum_wait())
    }

    /// Limits the time that this node spends on plain reads and writes that another node has forwarded.
    ///
    /// A replica times out its own requests, but not while its thread is blocked on a stalled disk. The node's
    /// links stay up in that case, so the caller would keep waiting. The limit exceeds the replica's timeout,
    /// whose error is more precise. It is applied here because the caller cannot distinguish a stalled replica
    /// from a large reply on a slow link.
    ///
    /// # Errors
    /// `OutcomeUnknown` if `work` has not finished in time.
    pub fn limit_wait<F: Future>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<F::Output, TableError>> + use<F> {
        let quorum_wait = self.quorum_wait();
        let limit = quorum_wait + quorum_wait.max(MOVE_WAIT);
        timeout(limit, work).map(move |result| result.map_err(|_| stalled(limit)))
    }

    /// Runs reads on behalf of a request that started at `began`. Returns `None` if its deadline passes first.
    pub async fn until_deadline<F: Future>(&self, began: Instant, reads: F) -> Option<F::Output> {
        let deadline = self.deadline(began);
        timeout_at(deadline.last, deadline.cover(reads)).await.ok()
    }

    /// The node on which a call for a group is tried first, unless that is this node or none is reachable.
    pub fn first_peer(&self, group: GroupId) -> Option<Peer> {
        let transport = self.transport()?;
        let node = *transport.replicas(group).first().filter(|node| **node != transport.own_node())?;
        Some(Peer::new(transport, node, group))
    }

    /// The other members of the cluster by name, each with its peer if it is reachable.
    #[must_use]
    pub fn other_members(&self) -> Vec<(String, Option<Peer>)> {
        let Some((cluster, transport)) = self.cluster().zip(self.transport()) else { return Vec::new() };
        let reachable = transport.replicas(GroupId::MAIN);
        let others = cluster.node_ids().into_iter().filter(|(_, node)| *node != transport.own_node());
        let peer =
            |node| reachable.contains(&node).then(|| Peer::new(transport.clone(), node, GroupId::MAIN));
        others.map(|(name, node)| (name, peer(node))).collect()
    }

    /// The other reachable members, for requests of [`Protocol::Scripts`].
    #[must_use]
    pub fn peers_for_scripts(&self) -> Vec<Peer> {
        self.other_members().into_iter().filter_map(|(_, peer)| peer).collect()
    }

    /// Runs a request, and returns each of its calls with its last reply.
    ///
    /// `split` returns the calls for the table's current layout, and a value that describes how to merge their
    /// replies. It runs again if the layout changes before anything was applied.
    ///
    /// # Errors
    /// The error of `split`.
    pub async fn route<C: Call, M, E>(
        &self,
        split: impl FnMut() -> Result<(Vec<C>, M), E>,
    ) -> Result<(Vec<(C, C::Reply)>, M), E> {
        self.route_since(Instant::now(), split).await
    }

    /// Like [`route`](Self::route), for a request whose deadline counts from `began`.
    ///
    /// # Errors
    /// The error of `split`.
    pub async fn route_since<C: Call, M, E>(
        &self,
        began: Instant,
        mut split: impl FnMut() -> Result<(Vec<C>, M), E>,
    ) -> Result<(Vec<(C, C::Reply)>, M), E> {
        let mut deadline = self.deadline(began);
        let (calls, mut merge) = split()?;
        let mut parts = Part::all(calls);
        loop {
            self.attempt_pending(&mut parts, deadline).await;
            let has = |next| parts.iter().any(|part| part.next == next);
            let splits = has(Next::Split) && parts.iter().all(Part::is_repeatable);
            let is_finished = !splits && !has(Next::Retry);
            if is_finished || !deadline.pause().await {
                let replies = parts.into_iter().filter_map(|part| Some((part.call, part.reply?)));
                return Ok((replies.collect(), merge));
            }
            if splits {
                let calls;
                (calls, merge) = split()?;
                parts = Part::all(calls);
            }
        }
    }

    /// Runs one call that cannot be split again, and returns it with its last reply.
    ///
    /// # Errors
    /// `Transforming` if its partition ceases to exist.
    pub async fn call<C: Call>(&self, call: C) -> Result<(C, C::Reply), TableError> {
        let table = call.destination().table().to_owned();
        let mut call = Some(call);
        let routed = self.route(|| call.take().map(|call| (vec![call], ())).ok_or(())).await;
        routed.ok().and_then(|(mut replies, ())| replies.pop()).ok_or(TableError::Transforming(table))
    }

    async fn attempt_pending<C: Call>(&self, parts: &mut [Part<C>], deadline: Deadline) {
        if let [only] = parts {
            return self.attempt(only, deadline).await;
        }
        let mut attempts = Vec::new();
        for part in parts {
            if part.next == Next::Retry {
                attempts.push(self.attempt(part, deadline));
            }
        }
        join_all(attempts).await;
    }

    async fn attempt<C: Call>(&self, part: &mut Part<C>, deadline: Deadline) {
        let (call, to) = (&part.call, part.call.destination());
        debug_assert!(part.is_repeatable(), "a write is repeated only after a rejection");
        let was_moving = self.is_moving(call);
        if to.is_for_client()
            && let Err(cause) = self.moves.agreed_on(to.table()).await
        {
            (part.reply, part.next) = (Some(C::failed(cause)), Next::Finish);
            return;
        }
        let location = call.locate();
        let mut reply = match &location {
            Location::Here { table, group } => self.try_replicas(call, Some(table), *group, deadline).await,
            Location::Remote { group } => self.try_replicas(call, None, Some(*group), deadline).await,
            Location::Missing(cause) => C::failed(cause.clone()),
            Location::Outdated => C::failed(TableError::Transforming(to.table().to_owned())),
        };
        if C::outcome(&reply) == Outcome::Rejected(Rejected::NoTable)
            && to.is_partition()
            && to.is_for_client()
        {
            // A partition is also dropped when its table gets another layout. The next split finds a dropped table.
            reply = C::failed(TableError::Transforming(to.table().to_owned()));
        }
        let outcome = C::outcome(&reply);
        part.reply = Some(reply);
        part.next = match outcome {
            Outcome::Rejected(Rejected::Locked) if call.is_outdated() => Next::Finish,
            _ if matches!(location, Location::Outdated) => Next::Split,
            Outcome::Rejected(Rejected::NoReplica) if self.has_stopped() => Next::Finish,
            Outcome::Unknown if call.only_reads() => Next::Retry,
            Outcome::Done | Outcome::Unknown => Next::Finish,
            // Waiting for the move to end does not help, but the replica may have applied it before this node.
            Outcome::Rejected(Rejected::Unsupported) if !matches!(location, Location::Missing(_)) => {
                let is_current = !(was_moving || self.is_moving(call))
                    || matches!(self.moves.extent_of(to.table()), Some(Extent::Node(_)))
                    || self.moves.agreed().await.is_ok();
                if is_current && call.locate().is_same(&location) { Next::Finish } else { Next::Retry }
            }
            Outcome::Rejected(rejected) => {
                let is_transient = was_moving || self.is_transient(call, &location, rejected, deadline).await;
                if is_transient && rejected != Rejected::Unavailable { Next::Retry } else { Next::Finish }
            }
        };
    }

    fn is_moving(&self, call: &impl Call) -> bool {
        let mut used = std::iter::once(call.destination()).chain(call.transaction_tables());
        used.any(|to| self.moves.has(to.table()) || self.moves.has(to.name()))
    }

    /// Whether a call that was rejected at `tried` may succeed before the deadline.
    async fn is_transient<C: Call>(
        &self,
        call: &C,
        tried: &Location,
        rejected: Rejected,
        deadline: Deadline,
    ) -> bool {
        let to = call.destination();
        let has_moved = || self.is_moving(call) || !call.locate().is_same(tried);
        match (rejected, tried) {
            (Rejected::StaleSchema, _) => true,
            (Rejected::Locked, _) if call.outlasts_schema_change() => true,
            _ if has_moved() => true,
            // Only a move or the loss of its replicas locks or removes a partition.
            (Rejected::Locked | Rejected::Loading, _) if to.is_partition() => true,
            // The table's group may be fenced for a move that this node has not yet applied, or that was just aborted.
            (Rejected::Locked, Location::Here { group: Some(_), .. } | Location::Remote { .. }) => true,
            (Rejected::NoQuorum | Rejected::NoReplica | Rejected::Loading, Location::Remote { group }) => {
                Instant::now() < deadline.quorum
                    && self.transport().is_some_and(|transport| !transport.is_down(*group))
            }
            _ => false,
        }
    }

    /// Tries a call on each replica in turn, until one runs it. `here` is this node's replica.
    async fn try_replicas<C: Call>(
        &self,
        call: &C,
        mut here: Option<&Arc<crate::Table>>,
        group: Option<GroupId>,
        deadline: Deadline,
    ) -> C::Reply {
        let cluster = group.zip(self.transport());
        let mut nodes = match &cluster {
            Some((group, transport)) if call.needs_first_replica() => Some(transport.replicas(*group).into()),
            _ => None::<VecDeque<u128>>,
        };
        let (mut rejection, mut has_asked_all) = (None, false);
        while rejection.is_none() || Instant::now() < deadline.last {
            let is_own_turn = nodes.as_ref().zip(cluster.as_ref()).is_none_or(|(nodes, (_, transport))| {
                nodes.front().is_none_or(|first| *first == transport.own_node())
            });
            let reply = if let Some(table) = here.take_if(|_| is_own_turn) {
                let reply = call.run_here(table.clone()).await;
                if C::outcome(&reply) == Outcome::Rejected(Rejected::NoQuorum) {
                    // The local replica has already waited for a quorum.
                    return reply;
                }
                reply
            } else {
                let Some((group, transport)) = &cluster else { break };
                let nodes = nodes.get_or_insert_with(|| transport.replicas(*group).into());
                if nodes.is_empty() && !std::mem::replace(&mut has_asked_all, true) {
                    // While a group moves, its replicas may be on other nodes than its placement says.
                    nodes.extend(transport.other_nodes(*group));
                }
                let Some(node) = nodes.pop_front() else { break };
                if node == transport.own_node() {
                    continue;
                }
                let address = Address::new(call.destination().clone(), *group);
                let Some(reply) = call.run_on(Peer::new(transport.clone(), node, *group), address).await
                else {
                    continue;
                };
                reply
            };
            let outcome = C::outcome(&reply);
            if !outcome.allows_failover(call.only_reads()) {
                return reply;
            }
            if rejection.as_ref().is_none_or(|earlier| outcome.relevance() >= C::outcome(earlier).relevance())
            {
                rejection = Some(reply);
            }
        }
        rejection.unwrap_or_else(|| {
            if let Some(damage) = group.and_then(|group| self.damage_error(call.destination().table(), group))
            {
                return C::failed(damage);
            }
            let cause = cluster.map(|(group, transport)| transport.describe_outage(group));
            C::failed(cause.map_or(StoreError::Closed, StoreError::NoQuorum).into())
        })
    }
}

fn stalled(limit: Duration) -> TableError {
    let cause = format!(
        "the node that has the table did not finish the request within {} s; check its disk and its load",
        limit.as_secs()
    );
    StoreError::OutcomeUnknown(cause).into()
}

impl std::fmt::Debug for Router {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Router").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
