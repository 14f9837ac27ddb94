//! Global process names, replicated by the main group.

use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_distribution::{BoxFuture, Error, GlobalNames, Holder};
use mnemon_replica::{Claim, LeaseClock, NAME_LEASE, NAMES_MAX, RaftReplica};
use mnemon_store::{GroupId, Replica as _, StoreError};

use crate::replicas::copies::Copies;

/// How often to check whether the node has joined its cluster.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The global name registry. Reports holders by node name.
pub(crate) struct ClusterNames {
    pub(crate) own: String,
    pub(crate) copies: Weak<Copies>,
}

impl ClusterNames {
    fn member(&self) -> Option<Arc<RaftReplica>> {
        Some(self.copies.upgrade()?.get(GroupId::MAIN)?.member)
    }
}

fn holder(member: &RaftReplica, claim: Claim) -> Holder {
    let status = member.status();
    let status = status.borrow();
    let node = status.members.iter().find(|member| member.number == claim.member());
    Holder { node: node.map(|node| node.name.clone()).unwrap_or_default(), claim: claim.number() }
}

impl GlobalNames for ClusterNames {
    fn take(&self, name: &str) -> BoxFuture<Result<(Holder, bool), Error>> {
        let own = self.own.clone();
        let Some(member) = self.member() else {
            let cause = "this node is not in the cluster yet".to_owned();
            return Box::pin(std::future::ready(Err(Error::NoQuorum(cause))));
        };
        let taking = member.take_name(name);
        Box::pin(async move {
            match taking.await {
                Ok(Some((claim, is_new))) => Ok((holder(&member, claim), is_new)),
                Ok(None) => Err(Error::TooManyNames { limit: NAMES_MAX }),
                Err(StoreError::OutcomeUnknown(_)) => Err(Error::ConnectionLost { node: own }),
                Err(cause) => Err(Error::NoQuorum(cause.to_string())),
            }
        })
    }

    fn free(&self, name: &str, claim: u64) -> BoxFuture<bool> {
        match self.member() {
            Some(member) => {
                let freeing = member.free_name(name, claim);
                Box::pin(async move { freeing.await.is_ok() })
            }
            None => Box::pin(std::future::ready(false)),
        }
    }

    fn holder(&self, name: &str) -> Option<Holder> {
        let member = self.member()?;
        let claim = member.names().borrow().get(name).copied()?;
        Some(holder(&member, claim))
    }

    fn all(&self) -> Vec<(String, Holder)> {
        let Some(member) = self.member() else { return Vec::new() };
        let names = member.names().borrow().clone();
        names.into_iter().map(|(name, claim)| (name, holder(&member, claim))).collect()
    }

    fn changed(&self) -> BoxFuture<()> {
        match self.member() {
            Some(member) => {
                let mut names = member.names();
                // An error means that the replica has closed, so no more changes will occur.
                Box::pin(async move { drop(names.changed().await) })
            }
            None => Box::pin(mnemon_platform::next_round(CHECK_INTERVAL)),
        }
    }

    fn confirm(&self) -> BoxFuture<bool> {
        let member = self.member();
        Box::pin(async move {
            match member {
                Some(member) => member.read().await.is_ok(),
                None => false,
            }
        })
    }

    fn lease(&self) -> Duration {
        NAME_LEASE
    }

    fn now(&self) -> Duration {
        LeaseClock.now()
    }
}
