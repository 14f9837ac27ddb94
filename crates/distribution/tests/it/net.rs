//! An in-memory network.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_distribution::{BoxFuture, Cluster, DownReason, Error, GlobalNames, Holder, Network};
use mnemon_otp::System;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

/// All nodes by name, and the list of partitioned nodes.
pub(crate) struct Net {
    nodes: Mutex<BTreeMap<String, Cluster>>,
    cut: watch::Sender<Vec<String>>,
    /// The global names that the connected nodes agree on.
    names: watch::Sender<Names>,
    started: Instant,
    /// Simulated suspend time, which is added to the lease clock but not to tokio's clock.
    pub(crate) suspended: Mutex<Duration>,
}

#[derive(Default)]
struct Names {
    held: BTreeMap<String, Holder>,
    claims: u64,
}

/// How long a partitioned node keeps its names.
pub(crate) const LEASE: Duration = Duration::from_secs(6);

/// One node's interface to the network.
#[derive(Clone)]
struct Port {
    own: String,
    net: Weak<Net>,
}

impl Net {
    /// Creates nodes `n1`, `n2` and so on, each with a separate system.
    pub(crate) fn of(count: usize) -> (Arc<Self>, Vec<Cluster>) {
        let cut = watch::Sender::new(Vec::new());
        let net = Arc::new(Self {
            nodes: Mutex::default(),
            cut,
            names: watch::Sender::default(),
            started: Instant::now(),
            suspended: Mutex::default(),
        });
        let names: Vec<String> = (1..=count).map(|number| format!("n{number}")).collect();
        for name in &names {
            let port = Port { own: name.clone(), net: Arc::downgrade(&net) };
            let port = Arc::new(port);
            let cluster = Cluster::connected(name, &System::new().expect("a runtime"), port.clone(), port);
            tokio::spawn(cluster.clone().keep_names());
            tokio::spawn(cluster.clone().keep_groups());
            net.nodes.lock().insert(name.clone(), cluster);
        }
        net.show();
        let nodes = net.nodes.lock().values().cloned().collect();
        (net, nodes)
    }

    /// Cuts these nodes off from all others.
    pub(crate) fn cut(&self, nodes: &[&str]) {
        self.cut.send_replace(nodes.iter().map(|node| (*node).to_owned()).collect());
        self.show();
    }

    /// Releases a node's names, as the remaining nodes do when it stays silent.
    pub(crate) fn free_names_of(&self, node: &str) {
        self.names.send_modify(|names| names.held.retain(|_, holder| holder.node != node));
    }

    /// Updates each node's view of which nodes are reachable.
    fn show(&self) {
        let nodes = self.nodes.lock().clone();
        for (own, cluster) in &nodes {
            let others = nodes.keys().filter(|other| *other != own);
            let seen = |other: &String| (!self.reaches(own, other)).then_some(DownReason::Silent);
            cluster.set_nodes(others.map(|other| (other.clone(), seen(other))).collect());
        }
    }

    fn reaches(&self, one: &str, other: &str) -> bool {
        !self.cut.borrow().iter().any(|cut| cut == one || cut == other)
    }

    fn find(&self, from: &str, to: &str) -> Result<Cluster, Error> {
        let nodes = self.nodes.lock();
        let Some(found) = nodes.get(to) else {
            let all: Vec<&str> = nodes.keys().map(String::as_str).collect();
            return Err(Error::NoNode { node: to.to_owned(), nodes: all.join(", ") });
        };
        if self.reaches(from, to) {
            Ok(found.clone())
        } else {
            Err(Error::NoConnection { node: to.to_owned(), cause: "cut".to_owned() })
        }
    }
}

impl Network for Port {
    fn request(&self, node: &str, request: Vec<u8>, within: Duration) -> BoxFuture<Result<Vec<u8>, Error>> {
        let net = self.net();
        let answer = net.find(&self.own, node).map(|to| to.answer(&request));
        let (own, node, mut cut) = (self.own.clone(), node.to_owned(), net.cut.subscribe());
        Box::pin(async move {
            let lost = cut.wait_for(|cut| cut.contains(&own) || cut.contains(&node));
            let reply = async {
                tokio::select! {
                    reply = answer? => Ok(reply),
                    _ = lost => Err(Error::ConnectionLost { node: node.clone() }),
                }
            };
            let late = |_| Error::Timeout { node: node.clone(), within };
            tokio::time::timeout(within, reply).await.map_err(late)?
        })
    }

    fn send(&self, node: &str, message: Vec<u8>) -> Result<(), Error> {
        let net = self.net();
        net.find(&self.own, node)?.receive(&self.own, &message);
        Ok(())
    }

    fn cut_off(&self, nodes: &[&str]) {
        self.net().cut(nodes);
    }
}

impl Port {
    fn net(&self) -> Arc<Net> {
        self.net.upgrade().expect("the network outlives its nodes")
    }

    fn is_cut(&self) -> bool {
        self.net().cut.borrow().contains(&self.own)
    }
}

impl GlobalNames for Port {
    fn take(&self, name: &str) -> BoxFuture<Result<(Holder, bool), Error>> {
        if self.is_cut() {
            return Box::pin(std::future::ready(Err(Error::NoQuorum("cut".to_owned()))));
        }
        let mut taken = None;
        self.net().names.send_modify(|names| {
            let claim = names.claims + 1;
            let holder = names.held.entry(name.to_owned()).or_insert_with(|| {
                names.claims = claim;
                Holder { node: self.own.clone(), claim }
            });
            taken = Some((holder.clone(), names.claims == claim));
        });
        Box::pin(std::future::ready(Ok(taken.expect("it was set"))))
    }

    fn free(&self, name: &str, claim: u64) -> BoxFuture<bool> {
        // A server may exit after its test has finished.
        let Some(net) = self.net.upgrade() else { return Box::pin(std::future::ready(true)) };
        let is_cut = self.is_cut();
        if !is_cut {
            net.names.send_modify(|names| {
                if names.held.get(name).is_some_and(|holder| holder.claim == claim) {
                    names.held.remove(name);
                }
            });
        }
        Box::pin(std::future::ready(!is_cut))
    }

    fn holder(&self, name: &str) -> Option<Holder> {
        self.net().names.borrow().held.get(name).cloned()
    }

    fn all(&self) -> Vec<(String, Holder)> {
        let net = self.net();
        let names = net.names.borrow();
        names.held.iter().map(|(name, holder)| (name.clone(), holder.clone())).collect()
    }

    fn changed(&self) -> BoxFuture<()> {
        let mut names = self.net().names.subscribe();
        Box::pin(async move { drop(names.changed().await) })
    }

    fn confirm(&self) -> BoxFuture<bool> {
        let (mut cut, own) = (self.net().cut.subscribe(), self.own.clone());
        Box::pin(async move { cut.wait_for(|cut| !cut.contains(&own)).await.is_ok() })
    }

    fn lease(&self) -> Duration {
        LEASE
    }

    fn now(&self) -> Duration {
        self.net.upgrade().map_or(Duration::ZERO, |net| net.started.elapsed() + *net.suspended.lock())
    }
}
