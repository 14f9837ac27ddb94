//! Transactions over several replication groups. `docs/internals/transactions.md` describes the protocol.
//!
//! The node that runs a transaction is its coordinator, and stores nothing. If it fails, the groups' leaders finish its
//! transactions (`recovery.rs`).

mod attempt;
mod call;
mod contention;
mod coordinator;
mod read_states;
mod readers;
mod recovery;
mod rows;
mod tracking;
mod unique_partition;
mod validation;

pub use attempt::{CrossGroupAttempt, Effects};
pub use contention::Contention;
pub(crate) use contention::RowLock;
pub(crate) use coordinator::{Coordinator, Coordinators, with_definitions};
pub(crate) use read_states::ReadState;
pub use rows::Extent;
pub use tracking::TrackedMessage;
pub(crate) use unique_partition::UniquePartition;
pub use validation::WatchedKey;

use mnemon_control::FormatLevel;
use mnemon_store::group::EVENTUAL_GROUP;

use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::{Destination, Location};
use crate::schema::Consistency;

impl Catalog {
    /// Whether a table or database is strong and replicated, so that it can share a transaction with other groups.
    #[must_use]
    pub fn is_transactional(&self, name: &str) -> bool {
        self.check_transactional(name).is_ok()
    }

    /// Like [`is_transactional`](Self::is_transactional), but with the reason for a refusal.
    ///
    /// # Errors
    /// `CrossGroup` for a local or eventual table. `NoTable`, `Loading`, `Damaged` or `Transforming` if this node
    /// cannot determine the placement.
    pub fn check_transactional(&self, name: &str) -> Result<(), TableError> {
        let is_strong = match self.partitions_of(name) {
            Some(of) => of.partition_layout.consistency != Consistency::Eventual,
            None => match self.locate(&Destination::whole(name)) {
                Location::Here { group: Some(group), .. } | Location::Remote { group } => {
                    self.is_raft_group(group)
                }
                // On a starting node, a closed local database stands in for the replicated one.
                Location::Here { table, group: None } => table.check_open().map(|()| false)?,
                Location::Missing(cause) => return Err(cause),
                Location::Outdated => return Err(TableError::Transforming(name.to_owned())),
            },
        };
        if is_strong { Ok(()) } else { Err(TableError::CrossGroup(name.to_owned())) }
    }

    /// Whether this node is in a cluster whose nodes all support transactions over several groups.
    #[must_use]
    pub fn has_two_phase_commit(&self) -> bool {
        self.router.placer().is_some() && self.router.has_level(FormatLevel::TWO_PHASE_COMMIT)
    }

    /// The Raft group that has a destination's rows. `None` if they are local or eventual, or cannot be found.
    #[must_use]
    pub fn raft_group(&self, to: &Destination) -> Option<u32> {
        let group = match self.locate(to) {
            Location::Here { group, .. } => group?,
            Location::Remote { group } => group,
            Location::Missing(_) | Location::Outdated => return None,
        };
        self.is_raft_group(group).then_some(group)
    }

    fn is_raft_group(&self, group: u32) -> bool {
        self.router.placer().is_some() && group != EVENTUAL_GROUP && self.eventual_partition(group).is_none()
    }
}
