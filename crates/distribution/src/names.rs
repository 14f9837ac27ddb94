//! Global names on the side of those who have them: a name is taken before its server starts, and free when that has ended.
//!
//! What must stay true: a server runs under a global name only while this node can reach most others. When it has not for too long, the
//! server is ended, before the others give the name away.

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

/// How often a node that has names makes sure that it may keep them.
const CONFIRM_EVERY: Duration = Duration::from_millis(500);
/// How often a node that holds names checks its lease, and so how soon it stops their servers after a suspend.
const CHECK_LEASE_EVERY: Duration = Duration::from_millis(100);
/// How long a server that has lost its name may take to end before it is killed.
const END_WITHIN: Duration = Duration::from_secs(1);
/// The longest name, in bytes.
const NAME_MAX: usize = 255;

/// Who has a global name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The node.
    pub node: String,
    /// Which of all claims to names this is.
    pub claim: u64,
}

/// Names that all nodes agree on. For who connects the nodes.
pub trait GlobalNames: Send + Sync {
    /// Takes a name for this node, if nobody has it. Gives who has it then, and whether that is by this call.
    ///
    /// # Errors
    /// `NoQuorum`, `TooManyNames`, `ConnectionLost`: it may have been taken.
    fn take(&self, name: &str) -> BoxFuture<Result<(Holder, bool), Error>>;

    /// Ends a claim; `false`: it is to be tried again.
    fn free(&self, name: &str, claim: u64) -> BoxFuture<bool>;

    /// Who has a name, as far as this node knows.
    fn holder(&self, name: &str) -> Option<Holder>;

    /// All names that are taken.
    fn all(&self) -> Vec<(String, Holder)>;

    /// Waits for the next change of any name after this call.
    fn changed(&self) -> BoxFuture<()>;

    /// Whether this node can reach most others, and knows of all names that were taken or freed before.
    fn confirm(&self) -> BoxFuture<bool>;

    /// For how long a claim holds after the last question that was confirmed.
    fn lease(&self) -> Duration;

    /// The reading of the monotonic clock that the lease is measured with. It must include time in which the machine was suspended.
    fn now(&self) -> Duration;
}

/// Names of a node that is alone.
pub(crate) struct OwnNames {
    own: String,
    names: watch::Sender<(BTreeMap<String, u64>, u64)>,
}

impl OwnNames {
    pub(crate) fn new(own: &str) -> Self {
        Self { own: own.to_owned(), names: watch::Sender::default() }
    }

    fn held_by(&self, claim: u64) -> Holder {
        Holder { node: self.own.clone(), claim }
    }
}

impl GlobalNames for OwnNames {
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

/// The names that this node has.
pub(crate) struct Held {
    names: BTreeMap<String, (u64, Option<Pid>)>,
    /// When the last question was asked to which most nodes have answered, by [`GlobalNames::now`].
    confirmed: Duration,
    /// Requests for names that are under way.
    taking: usize,
    /// One of them has ended without an answer.
    may_have_more: bool,
}

impl Held {
    pub(crate) fn new() -> Mutex<Self> {
        let (names, confirmed) = (BTreeMap::new(), Duration::ZERO);
        Mutex::new(Self { names, confirmed, taking: 0, may_have_more: false })
    }
}

/// What a server with a global name is called in its own node's system.
pub(crate) fn local_name(name: &str) -> String {
    format!("global:{name}")
}

/// A name that this node has taken. It is free when this is dropped.
pub(crate) struct Taken {
    cluster: Cluster,
    name: String,
    claim: u64,
}

impl Drop for Taken {
    fn drop(&mut self) {
        let mut held = self.cluster.0.held.lock();
        if held.names.get(&self.name).is_some_and(|(claim, _)| *claim == self.claim) {
            held.names.remove(&self.name);
        }
        // The keeper looks whether it was done.
        held.may_have_more = true;
        drop(held);
        drop(self.cluster.0.names.free(&self.name, self.claim));
    }
}

impl Taken {
    /// Starts the server that is to have the name; linked to `me` if there is one.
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
    /// Takes a name for a server of this node.
    ///
    /// # Errors
    /// `NameTaken`, `BadName`, `TooManyNames`, `NoQuorum`, and `ConnectionLost`, after which it is taken and freed again, or was not taken.
    pub(crate) async fn take_name(&self, name: &str) -> Result<Taken, Error> {
        if name.is_empty() || name.len() > NAME_MAX {
            return Err(Error::BadName { bytes: name.len(), limit: NAME_MAX });
        }
        let (this, name) = (self.clone(), name.to_owned());
        // Goes to its end whatever becomes of the caller, so that no name stays taken for nobody.
        let taken = tokio::spawn(async move { this.take(name).await });
        taken.await.unwrap_or_else(|_| Err(Error::ConnectionLost { node: self.name().to_owned() }))
    }

    async fn take(self, name: String) -> Result<Taken, Error> {
        let asked = self.0.names.now();
        self.0.held.lock().taking += 1;
        let answer = self.0.names.take(&name).await;
        let mut held = self.0.held.lock();
        held.taking -= 1;
        match answer {
            Ok((Holder { claim, .. }, true)) => {
                if held.names.is_empty() {
                    held.confirmed = asked;
                }
                held.names.insert(name.clone(), (claim, None));
                drop(held);
                Ok(Taken { cluster: self, name, claim })
            }
            Ok((Holder { node, .. }, false)) => Err(Error::NameTaken { name, node }),
            Err(cause) => {
                held.may_have_more |= cause.is_outcome_unknown();
                Err(cause)
            }
        }
    }

    /// Waits until this node gets a name.
    pub(crate) async fn wait_for_name(&self, name: &str) -> Result<Taken, Error> {
        let mut told = None;
        loop {
            let changed = self.0.names.changed();
            if self.0.names.holder(name).is_none() {
                match self.take_name(name).await {
                    Err(Error::NameTaken { .. }) => {}
                    Err(cause) if cause.is_retryable() || cause.is_outcome_unknown() => {
                        if told.as_ref() != Some(&cause) {
                            tracing::warn!(name, %cause, "a global name cannot be taken yet");
                            told = Some(cause);
                        }
                        sleep(CONFIRM_EVERY).await;
                        continue;
                    }
                    done => return done,
                }
            }
            changed.await;
        }
    }

    /// Makes sure that this node may keep its names, and ends the servers whose names it has lost. For who connects the nodes, to be
    /// polled as long as they are connected.
    #[doc(hidden)]
    pub async fn keep_names(self) {
        loop {
            tokio::select! {
                biased;
                () = self.lease_expired() => self.lose_names(|_, _| true),
                () = self.renew_lease() => {}
            }
        }
    }

    /// Waits for the next renewal, and attempts it once.
    async fn renew_lease(&self) {
        sleep(CONFIRM_EVERY).await;
        let is_idle = {
            let held = self.0.held.lock();
            held.names.is_empty() && !held.may_have_more
        };
        let asked = self.0.names.now();
        if !is_idle && self.0.names.confirm().await {
            self.0.held.lock().confirmed = asked;
            self.settle_names().await;
        }
    }

    /// Waits until this node holds names whose lease has expired. It polls the lease clock, because tokio's timers stop during a suspend.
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
                None => sleep(CONFIRM_EVERY).await,
            }
        }
    }

    /// Waits until the names of servers that have ended are free, for a short time. For a node that stops.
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
        // Without it they are free when the others have not heard of this node for a while.
        drop(tokio::time::timeout(END_WITHIN, freed).await);
    }

    /// Compares what this node has with what all agree on.
    async fn settle_names(&self) {
        self.lose_names(|name, claim| self.0.names.holder(name).is_none_or(|holder| holder.claim != claim));
        if !self.0.held.lock().may_have_more {
            return;
        }
        let mut is_left = false;
        for (name, holder) in self.0.names.all() {
            let is_ours = holder.node == self.0.name;
            let is_forgotten = {
                let held = self.0.held.lock();
                held.taking == 0 && !held.names.contains_key(&name)
            };
            if is_ours && is_forgotten {
                is_left |= !self.0.names.free(&name, holder.claim).await;
            }
        }
        let mut held = self.0.held.lock();
        held.may_have_more = is_left || held.taking > 0;
    }

    /// Ends the servers of names that this node has no more.
    fn lose_names(&self, is_lost: impl Fn(&str, u64) -> bool) {
        let lost: Vec<_> = {
            let mut held = self.0.held.lock();
            held.names.extract_if(.., |name, (claim, _)| is_lost(name, *claim)).collect()
        };
        for (name, (_, pid)) in lost {
            tracing::warn!(name, "this node has lost a global name, and ends its server");
            let Some(pid) = pid else { continue };
            let system = self.system().clone();
            system.exit(pid, ExitReason::NoConnection);
            tokio::spawn(async move {
                if tokio::time::timeout(END_WITHIN, system.watch(pid)).await.is_err() {
                    system.exit(pid, ExitReason::Kill);
                }
            });
        }
    }
}
