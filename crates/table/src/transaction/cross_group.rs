//! Transactions over several replication groups. `docs/internals/transactions.md` describes the protocol.
//!
//! The node that runs a transaction is its coordinator, and stores nothing. If it fails, the groups' leaders finish its
//! transactions (`recovery.rs`).

mod attempt;
mod call;
mod commit_id;
mod contention;
mod coordinator;
mod point_reads;
mod read_states;
mod readers;
mod recovery;
mod rows;
mod tracking;
mod unique_partition;
mod validation;

pub use attempt::{CrossGroupAttempt, Effects};
pub use call::catch_up_with;
pub use commit_id::{CommitId, CommitOutcome};
pub use contention::Contention;
pub(crate) use contention::RowLock;
pub(crate) use coordinator::{Coordinator, Coordinators, with_definitions};
pub(crate) use point_reads::PointReads;
pub(crate) use read_states::ReadState;
pub(crate) use recovery::LOCK_WAIT;
pub use recovery::LockedTable;
pub use rows::Extent;
pub use tracking::TrackedMessage;
pub(crate) use unique_partition::UniquePartition;
pub use validation::WatchedKey;
