//! What the log says of other nodes: each change once, however often it is tried again.

use std::collections::HashSet;
use std::mem::{Discriminant, discriminant};

use parking_lot::Mutex;

use crate::endpoint::End;
use crate::error::ClusterError;
use crate::identity::NodeId;

/// Failures that are remembered. Past them no new ones are told: somebody makes up numbers of nodes.
const MOST: usize = 1_000;

/// The failures that were told and still hold.
#[derive(Default)]
pub(crate) struct Told(Mutex<HashSet<(NodeId, Discriminant<ClusterError>)>>);

impl Told {
    /// This failure is between this node and `node`, no matter who has dialled.
    pub(crate) fn failed(&self, node: NodeId, error: &ClusterError) {
        let mut told = self.0.lock();
        if told.len() < MOST && told.insert((node, discriminant(error))) {
            tracing::warn!(%node, "{error}");
        }
    }

    pub(crate) fn reached(&self, node: NodeId, is_kept: bool, name: &str, address: &str) {
        self.met(node);
        if is_kept {
            tracing::info!(%node, name, address, "connected to a node");
        } else {
            tracing::debug!(%node, name, address, "opened a connection to a node for a while");
        }
    }

    /// The nodes have come to terms: what fails from now on is news.
    pub(crate) fn met(&self, node: NodeId) {
        self.0.lock().retain(|(other, _)| *other != node);
    }

    pub(crate) fn ended(&self, node: NodeId, is_kept: bool, address: &str, cause: &End) {
        if is_kept {
            tracing::info!(%node, address, %cause, "the connection to a node has ended");
        } else {
            tracing::debug!(%node, address, %cause, "a connection to a node for a while has ended");
        }
    }
}
