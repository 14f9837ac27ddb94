//! Transactions over several replication groups. `docs/internals/transactions.md` describes the protocol.
//!
//! The node that runs a transaction is its coordinator, and stores nothing. If it fails, the groups' leaders finish its
//! transactions (`recovery.rs`).

mod call;
mod commit_id;
mod coordinator;
mod database_reads;
mod groups;
mod key_reads;
mod read_states;
mod readers;
mod recovery;
mod row_lock;
mod rows;
mod simultaneous;
mod tracking;
mod unique_partition;
mod validation;

pub use call::catch_up_with;
pub use commit_id::{CommitId, CommitOutcome};
pub(crate) use coordinator::{Coordinator, Coordinators, with_definitions};
pub(crate) use groups::TableReads;
pub use groups::{Groups, WantedRow};
pub(crate) use read_states::ReadState;
pub(crate) use recovery::LOCK_WAIT;
pub use recovery::LockedTable;
pub(crate) use row_lock::RowLock;
pub use rows::Extent;
pub(crate) use simultaneous::{Homes, PlannedReads};
pub use tracking::TrackedMessage;
pub(crate) use unique_partition::UniquePartition;
pub use validation::WatchedKey;
