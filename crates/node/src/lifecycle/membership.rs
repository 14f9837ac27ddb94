//! Membership changes that the embedding program requests.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_api::{CutOff, ErrorCode, Failure, Leave};
use mnemon_cluster::ClusterStatus;

use super::Lifecycle;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Boxed, so that it is not compiled again in every program.
type Changing<'f> = Pin<Box<dyn Future<Output = Result<(), MembershipError>> + Send + 'f>>;

/// The reason why a node cannot leave its cluster or be removed from it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MembershipError {
    /// This node is standalone or has stopped.
    #[error("this node is not running in a cluster")]
    NoCluster,
    /// The cluster has no node with that name.
    #[error("{0}")]
    NoNode(String),
    /// The cluster has not confirmed the change in time. It may still take effect, and is safe to retry.
    #[error("{0}")]
    Unavailable(String),
    /// The change is not allowed, for example because the node has the only replica of a table.
    #[error("{0}")]
    Refused(String),
}

impl Lifecycle {
    /// Moves the node's tables to other nodes, however long that takes, and leaves the cluster. Unless
    /// `accept_data_loss` is set, refuses while the node has rows in tables that are local by default.
    ///
    /// # Errors
    /// [`MembershipError`].
    pub fn leave(&self, accept_data_loss: bool) -> Changing<'_> {
        Box::pin(async move {
            loop {
                match self.running_cluster()?.leave(Leave { accept_data_loss }).await {
                    Err(moving) if moving.code() == Some(ErrorCode::Moving) => {
                        tokio::time::sleep(POLL_INTERVAL).await
                    }
                    left => return left.map_err(classify),
                }
            }
        })
    }

    /// Removes a permanently lost node.
    ///
    /// # Errors
    /// [`MembershipError`].
    pub fn forget<'f>(&'f self, name: &'f str) -> Changing<'f> {
        Box::pin(async { self.running_cluster()?.forget(name).await.map_err(classify) })
    }

    /// Simulates a network split from exactly these nodes.
    ///
    /// # Errors
    /// `Refused` unless the node has the `lab` setting.
    pub fn cut_off(&self, nodes: Vec<String>) -> Result<(), MembershipError> {
        self.running_cluster()?.cut_off(&CutOff { nodes, one_way: false }).map_err(classify)
    }

    /// The number of voters in the main group, or 0 outside a cluster.
    #[must_use]
    pub fn voters(&self) -> usize {
        self.cluster.iter().flat_map(ClusterStatus::nodes).filter(|node| node.role != "follower").count()
    }

    fn running_cluster(&self) -> Result<&ClusterStatus, MembershipError> {
        let cluster = self.cluster.as_ref().filter(|_| !self.is_stopping.load(Ordering::SeqCst));
        cluster.ok_or(MembershipError::NoCluster)
    }
}

fn classify(failure: Failure) -> MembershipError {
    match failure.code() {
        Some(ErrorCode::NoNode) => MembershipError::NoNode(failure.message),
        Some(ErrorCode::Joining | ErrorCode::NoQuorum | ErrorCode::OutcomeUnknown) => {
            MembershipError::Unavailable(failure.message)
        }
        _ => MembershipError::Refused(failure.message),
    }
}
