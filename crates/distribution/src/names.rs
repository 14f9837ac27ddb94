//! The holder's side of global names: a name is claimed before its server starts and released after the
//! server exits.
//!
//! Invariant: a server runs under a global name only while this node can reach a quorum. The claim is a
//! lease. If it cannot be renewed in time, the server is stopped before the other nodes reassign the name.

use std::collections::BTreeMap;
use std::time::Duration;

use mnemon_otp::{ExitReason, GenServer, Me, Pid, ServerRef, Start};
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::error::Error;
use crate::network::BoxFuture;

/// The interval at which a node that holds names renews its lease.
const LEASE_RENEWAL_INTERVAL: Duration = Duration::from_millis(500);
/// How often a node that holds names checks its lease. This bounds the delay between resuming from a machine
/// suspend and stopping the servers whose lease has expired.
const CHECK_LEASE_EVERY: Duration = Duration::from_millis(100);
/// How long a server that has lost its name may take to exit before it is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest name, in bytes.
const NAME_MAX: usize = 255;

/// The holder of a global name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The node.
    pub node: String,
    /// The ID of this claim, unique across all names.
    pub claim: u64,
}

/// The cluster-wide table of global names. Implemented by the transport.
pub trait GlobalNames: Send + Sync {
    /// Claims a name for this node if it is free. Returns the resulting holder and whether this call acquired
    /// the name.
    ///
    /// # Errors
    /// `NoQuorum`, `TooManyNames`, or `ConnectionLost`, after which the name may have been claimed.
    fn take(&self, name: &str) -> BoxFuture<Result<(Holder, bool), Error>>;

    /// Releases a claim. Returns `false` if the release must be retried.
    fn free(&self, name: &str, claim: u64) -> BoxFuture<bool>;

    /// Returns the holder of a name according to this node's copy of the table.
    fn holder(&self, name: &str) -> Option<Holder>;

    /// Returns all claimed names.
    fn all(&self) -> Vec<(String, Holder)>;

    /// Returns a future that completes when any global name is next claimed or released.
    fn changed(&self) -> BoxFuture<()>;

    /// Checks that this node can reach a quorum and has seen all earlier claims and releases.
    fn confirm(&self) -> BoxFuture<bool>;

    /// How long a claim stays valid after the start of the last successful `confirm`.
    fn lease(&self) -> Duration;

    /// The current time on the monotonic clock that measures the lease. The clock must keep counting while
    /// the machine is suspended.
    fn now(&self) -> Duration;
}

/// The name table of a standalone node.
pub(crate) struct StandaloneNames {
    own: String,
    names: watch::Sender<(BTreeMap<String, u64>, u64)>,
}

impl StandaloneNames {
    pub(crate) fn new(own: &str) -> Self {
        Self { own: own.to_owned(), names: watch::Sender::default() }
    }

    fn held_by(&self, claim: u64) -> Holder {
        Holder { node: self.own.clone(), claim }
    }
}

impl GlobalNames for StandaloneNames {
    fn take(&self, name: &str) -> BoxFuture<Result<(Holder, bool), Error>> {
        let (mut claim, mut is_new) = (0, false);
        self.names.send_modify(|(names, made)| {
            claim = *names.entry(name.to_owned()).or_insert_with(|| {
                (*made, is_new) = (*made + 1, true);
                *made
            });
        });
        Box::pin(std::future::ready(Ok((self.held_by(claim), is_new))))
    }

    fn free(&self, name: &str, claim: u64) -> BoxFuture<bool> {
        self.names.send_modify(|(names, _)| {
            if names.get(name) == Some(&claim) {
                names.remove(name);
            }
        });
        Box::pin(std::future::ready(true))
    }

    fn holder(&self, name: &str) -> Option<Holder> {
        self.names.borrow().0.get(name).map(|claim| self.held_by(*claim))
    }

    fn all(&self) -> Vec<(String, Holder)> {
        self.names.borrow().0.iter().map(|(name, claim)| (name.clone(), self.held_by(*claim))).collect()
    }

    fn changed(&self) -> BoxFuture<()> {
        let mut names = self.names.subscribe();
        Box::pin(async move { drop(names.changed().await) })
    }

    fn confirm(&self) -> BoxFuture<bool> {
        Box::pin(std::future::ready(true))
    }

    fn lease(&self) -> Duration {
        Duration::MAX
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }
}

/// The names that this node holds.
pub(crate) struct HeldNames {
    names: BTreeMap<String, (u64, Option<Pid>)>,
    /// The start time of the last lease renewal that a quorum confirmed, as read from [`GlobalNames::now`].
    confirmed: Duration,
    /// The number of claims in progress.
    pending_claims: usize,
    /// Set if a claim or release has an unknown outcome. The cluster-wide table may then assign names to this
    /// node that are missing from `names`.
    may_have_stale_claims: bool,
}

impl HeldNames {
    pub(crate) fn new() -> Mutex<Self> {
        let (names, confirmed) = (BTreeMap::new(), Duration::ZERO);
        Mutex::new(Self { names, confirmed, pending_claims: 0, may_have_stale_claims: false })
    }
}

/// The local name of the server that holds a global name.
pub(crate) fn local_name(name: &str) -> String {
    format!("global:{name}")
}

/// A name claimed by this node. Dropping it releases the name.
pub(crate) struct ClaimedName {
    cluster: Cluster,
    name: String,
    claim: u64,
}

impl Drop for ClaimedName {
    fn drop(&mut self) {
        let mut held = self.cluster.0.held.lock();
        if held.names.get(&self.name).is_some_and(|(claim, _)| *claim == self.claim) {
            held.names.remove(&self.name);
        }
        // `keep_names` checks later that the release succeeded.
        held.may_have_stale_claims = true;
        drop(held);
        drop(self.cluster.0.names.free(&self.name, self.claim));
    }
}

impl ClaimedName {
    /// Starts the server for this name, linked to `me` if given.
    pub(crate) async fn start<S>(self, start: Start<S>, me: Option<&Me>) -> Result<ServerRef<S>, Error>
    where
        S: GenServer<Call: DeserializeOwned, Cast: DeserializeOwned, Reply: Serialize>,
    {
        let (cluster, name) = (self.cluster.clone(), self.name.clone());
        let (system, own) = (cluster.system(), local_name(&name));
        cluster.expose::<S>(&*own);
        let start = start.name(own);
        let started = match me {
            Some(me) => start.start_link(me).await,
            None => start.start(system).await,
        };
        let server = started.map_err(|cause| Error::NotStarted { name: name.clone(), cause })?;
        let is_held = match cluster.0.held.lock().names.get_mut(&name) {
            Some((claim, pid)) if *claim == self.claim => {
                *pid = Some(server.pid());
                true
            }
            _ => false,
        };
        if !is_held {
            system.exit(server.pid(), ExitReason::NoConnection);
        }
        let end = system.watch(server.pid());
        tokio::spawn(async move {
            end.await;
            drop(self);
        });
        Ok(server)
    }
}

impl Cluster {
    /// Claims a name for a server on this node.
    ///
    /// # Errors
    /// `NameTaken`, `BadName`, `TooManyNames`, `NoQuorum`, or `ConnectionLost`. After `ConnectionLost`, the
    /// name was either not claimed or is released again.
    pub(crate) async fn claim_name(&self, name: &str) -> Result<ClaimedName, Error> {
        if name.is_empty() || name.len() > NAME_MAX {
            return Err(Error::BadName { bytes: name.len(), limit: NAME_MAX });
        }
        let (this, name) = (self.clone(), name.to_owned());
        // Spawned so that it completes even if the caller is cancelled. Otherwise a claim could leak.
        let taken = tokio::spawn(async move { this.take(name).await });
        taken.await.unwrap_or_else(|_| Err(Error::ConnectionLost { node: self.name().to_owned() }))
    }

    async fn take(self, name: String) -> Result<ClaimedName, Error> {
        let asked = self.0.names.now();
        self.0.held.lock().pending_claims += 1;
        let answer = self.0.names.take(&name).await;
        let mut held = self.0.held.lock();
        held.pending_claims -= 1;
        match answer {
            Ok((Holder { claim, .. }, true)) => {
                if held.names.is_empty() {
                    held.confirmed = asked;
                }
                held.names.insert(name.clone(), (claim, None));
                drop(held);
                Ok(ClaimedName { cluster: self, name, claim })
            }
            Ok((Holder { node, .. }, false)) => Err(Error::NameTaken { name, node }),
            Err(cause) => {
                held.may_have_stale_claims |= cause.is_outcome_unknown();
                Err(cause)
            }
        }
    }

    /// Waits until this node acquires a name.
    pub(crate) async fn wait_for_name(&self, name: &str) -> Result<ClaimedName, Error> {
        let mut last_warning = None;
        loop {
            let changed = self.0.names.changed();
            if self.0.names.holder(name).is_none() {
                match self.claim_name(name).await {
                    Err(Error::NameTaken { .. }) => {}
                    Err(cause) if cause.is_retryable() || cause.is_outcome_unknown() => {
                        if last_warning.as_ref() != Some(&cause) {
                            tracing::warn!(name, %cause, "cannot register a global name yet");
                            last_warning = Some(cause);
                        }
                        sleep(LEASE_RENEWAL_INTERVAL).await;
                        continue;
                    }
                    done => return done,
                }
            }
            changed.await;
        }
    }

    /// Renews the lease on this node's names, and stops the servers whose names are lost. The transport must
    /// poll this future for as long as the nodes are connected.
    #[doc(hidden)]
    pub async fn keep_names(self) {
        loop {
            tokio::select! {
                biased;
                () = self.lease_expired() => self.stop_lost_servers(|_, _| true),
                () = self.renew_lease() => {}
            }
        }
    }

    /// Waits until the next lease renewal is due, then makes one attempt to renew the lease.
    async fn renew_lease(&self) {
        sleep(LEASE_RENEWAL_INTERVAL).await;
        let is_idle = {
            let held = self.0.held.lock();
            held.names.is_empty() && !held.may_have_stale_claims
        };
        let asked = self.0.names.now();
        if !is_idle && self.0.names.confirm().await {
            self.0.held.lock().confirmed = asked;
            self.reconcile_names().await;
        }
    }

    /// Waits until this node holds names whose lease has expired. Polls the lease clock, because tokio's
    /// timers stop while the machine is suspended.
    async fn lease_expired(&self) {
        loop {
            let confirmed = {
                let held = self.0.held.lock();
                (!held.names.is_empty()).then_some(held.confirmed)
            };
            let age = confirmed.map(|confirmed| self.0.names.now().saturating_sub(confirmed));
            match age.map(|age| self.0.names.lease().saturating_sub(age)) {
                Some(Duration::ZERO) => return,
                Some(left) => sleep(left.min(CHECK_LEASE_EVERY)).await,
                None => sleep(LEASE_RENEWAL_INTERVAL).await,
            }
        }
    }

    /// Waits briefly until the names of exited servers are released. Called during node shutdown.
    #[doc(hidden)]
    pub async fn free_names(&self) {
        let is_ours = |(_, holder): (String, Holder)| holder.node == self.0.name;
        let freed = async {
            loop {
                let changed = self.0.names.changed();
                if !self.0.names.all().into_iter().any(is_ours) {
                    return;
                }
                changed.await;
            }
        };
        // On timeout, the other nodes release the names once this node has been silent for a while.
        drop(tokio::time::timeout(EXIT_TIMEOUT, freed).await);
    }

    /// Reconciles the names that this node holds with the cluster-wide table.
    async fn reconcile_names(&self) {
        self.stop_lost_servers(|name, claim| {
            self.0.names.holder(name).is_none_or(|holder| holder.claim != claim)
        });
        if !self.0.held.lock().may_have_stale_claims {
            return;
        }
        let mut is_left = false;
        for (name, holder) in self.0.names.all() {
            let is_ours = holder.node == self.0.name;
            let is_forgotten = {
                let held = self.0.held.lock();
                held.pending_claims == 0 && !held.names.contains_key(&name)
            };
            if is_ours && is_forgotten {
                is_left |= !self.0.names.free(&name, holder.claim).await;
            }
        }
        let mut held = self.0.held.lock();
        held.may_have_stale_claims = is_left || held.pending_claims > 0;
    }

    /// Stops the servers whose names this node has lost.
    fn stop_lost_servers(&self, is_lost: impl Fn(&str, u64) -> bool) {
        let lost: Vec<_> = {
            let mut held = self.0.held.lock();
            held.names.extract_if(.., |name, (claim, _)| is_lost(name, *claim)).collect()
        };
        for (name, (_, pid)) in lost {
            tracing::warn!(name, "this node has lost a global name; stopping its server");
            let Some(pid) = pid else { continue };
            let system = self.system().clone();
            system.exit(pid, ExitReason::NoConnection);
            tokio::spawn(async move {
                if tokio::time::timeout(EXIT_TIMEOUT, system.watch(pid)).await.is_err() {
                    system.exit(pid, ExitReason::Kill);
                }
            });
        }
    }
}
