//! Logs changes in the connections to other nodes, once per change regardless of retries.

use std::collections::HashSet;
use std::mem::{Discriminant, discriminant};

use parking_lot::Mutex;

use crate::endpoint::End;
use crate::error::ClusterError;
use crate::identity::NodeId;

/// The maximum number of failures remembered. Further failures are not logged, because this many suggests
/// forged node IDs.
const MAX_LOGGED_FAILURES: usize = 1_000;

/// The failures that were logged and are still current.
#[derive(Default)]
pub(crate) struct LinkLog(Mutex<HashSet<(NodeId, Discriminant<ClusterError>)>>);

impl LinkLog {
    /// Logs a new failure between this node and `node`, regardless of which side dialled.
    pub(crate) fn failed(&self, node: NodeId, error: &ClusterError) {
        let mut logged = self.0.lock();
        if logged.len() < MAX_LOGGED_FAILURES && logged.insert((node, discriminant(error))) {
            tracing::warn!(%node, "{error}");
        }
    }

    #[cfg(test)]
    pub(crate) fn failures(&self) -> usize {
        self.0.lock().len()
    }

    pub(crate) fn reached(&self, node: NodeId, is_monitored: bool, name: &str, address: &str) {
        self.met(node);
        if is_monitored {
            tracing::info!(%node, name, address, "connected to a node");
        } else {
            tracing::debug!(%node, name, address, "opened an auxiliary connection to a node");
        }
    }

    /// Clears the failures of `node` after a successful handshake, so that later failures are logged again.
    pub(crate) fn met(&self, node: NodeId) {
        self.0.lock().retain(|(other, _)| *other != node);
    }

    pub(crate) fn ended(&self, node: NodeId, is_monitored: bool, address: &str, cause: &End) {
        if is_monitored {
            tracing::info!(%node, address, %cause, "the connection to a node has closed");
        } else {
            tracing::debug!(%node, address, %cause, "an auxiliary connection to a node has closed");
        }
    }
}
