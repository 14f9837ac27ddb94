//! The part of a request that addresses one partition, and the outcomes that decide whether it is retried.

use std::pin::Pin;
use std::sync::Arc;

use mnemon_store::StoreError;
use serde::{Deserialize, Serialize};

use super::{Address, Destination, Location, Peer};
use crate::error::TableError;
use crate::table::Table;

/// One attempt of a call.
pub type Attempting<'c, T> = Pin<Box<dyn Future<Output = T> + Send + 'c>>;

/// The part of a request that addresses one partition. An attempt must not retry or forward.
pub trait Call: Send + Sync {
    /// The result of an attempt.
    type Reply: Send;

    /// The partition or table that the call addresses.
    fn destination(&self) -> &Destination;

    /// All tables that a transaction uses. The call is also repeated while one of these moves.
    fn transaction_tables(&self) -> &[Destination] {
        &[]
    }

    /// Where the destination's rows are now.
    fn locate(&self) -> Location;

    /// Whether the call is safe to repeat after an unknown outcome.
    fn only_reads(&self) -> bool;

    /// Whether all nodes must choose the same replica, instead of preferring their own.
    fn needs_first_replica(&self) -> bool {
        false
    }

    /// Whether the call was prepared for a schema that has since changed, so that no attempt can succeed.
    fn is_outdated(&self) -> bool {
        false
    }

    /// Whether the call is valid under any schema, so that it can wait for a schema change to end.
    fn outlasts_schema_change(&self) -> bool {
        false
    }

    /// Runs the call on this node's replica.
    fn run_here(&self, table: Arc<Table>) -> Attempting<'_, Self::Reply>;

    /// Runs the call on another node. Returns `None` if that node is unreachable or has no replica.
    fn run_on(&self, peer: Peer, address: Address) -> Attempting<'_, Option<Self::Reply>>;

    /// The reply for an error.
    fn failed(error: TableError) -> Self::Reply;

    /// Classifies a reply.
    fn outcome(reply: &Self::Reply) -> Outcome;
}

/// The effect of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The reply is final. It may be an error, for example because of an argument or the stored value.
    Done,
    /// Nothing was applied, and another attempt may succeed.
    Rejected(Rejected),
    /// The call may have been applied, or may still be.
    Unknown,
}

/// Why an attempt was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rejected {
    /// The rows are being moved, transformed or restored, or the disk is busy.
    Locked,
    /// The replica is still loading the rows.
    Loading,
    /// The replica cannot reach a quorum.
    NoQuorum,
    /// The node has no replica, or has closed it, as it does when its group moves to other nodes.
    NoReplica,
    /// The table does not exist on that node.
    NoTable,
    /// The caller had an outdated schema, and now has the current one.
    StaleSchema,
    /// This replica will never run the call, because it is damaged or lacks the call's session.
    Unavailable,
    /// The table does not support the call. This is final unless the table has moved, or was partitioned, after
    /// the caller had looked it up.
    Unsupported,
}

impl Outcome {
    /// Classifies an error.
    #[must_use]
    pub fn of(error: &TableError) -> Self {
        Self::Rejected(match error {
            TableError::OutcomeUnknown(_) => return Self::Unknown,
            TableError::Transforming(_) | TableError::Store(StoreError::DiscBusy(_)) => Rejected::Locked,
            TableError::Loading { .. } => Rejected::Loading,
            TableError::NoQuorum(_) => Rejected::NoQuorum,
            TableError::NoCopy { .. } | TableError::Store(StoreError::Closed) => Rejected::NoReplica,
            TableError::NoTable(_) => Rejected::NoTable,
            TableError::Damaged { .. } | TableError::NotLoaded { .. } => Rejected::Unavailable,
            TableError::Unsupported { .. } => Rejected::Unsupported,
            _ => return Self::Done,
        })
    }

    /// Whether the call must not be attempted again.
    #[must_use]
    pub fn is_final(self, only_reads: bool) -> bool {
        self == Self::Done || self == Self::Unknown && !only_reads
    }

    /// Ranks the replies of several replicas. The highest says most about their group, and is the one to report.
    pub(super) fn relevance(self) -> u8 {
        match self {
            Self::Rejected(Rejected::Unavailable) => 0,
            Self::Rejected(Rejected::NoReplica) => 1,
            _ => 2,
        }
    }

    /// Whether another replica should be tried at once.
    pub(super) fn allows_failover(self, only_reads: bool) -> bool {
        match self {
            Self::Done
            | Self::Rejected(
                Rejected::Locked | Rejected::NoTable | Rejected::StaleSchema | Rejected::Unsupported,
            ) => false,
            Self::Rejected(_) => true,
            Self::Unknown => only_reads,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::NOT_IN_PARTITIONS;

    #[test]
    fn the_outcome_of_an_unsupported_call_does_not_depend_on_its_message() {
        for cause in [NOT_IN_PARTITIONS, "bags cannot hold counters"] {
            let outcome = Outcome::of(&TableError::Unsupported { table: "t".to_owned(), cause });
            assert_eq!(outcome, Outcome::Rejected(Rejected::Unsupported));
            assert!(!outcome.allows_failover(true));
        }
    }
}
