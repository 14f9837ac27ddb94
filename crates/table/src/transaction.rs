//! Transactions: work reads rows and buffers its writes, which are then applied atomically.
//!
//! Concurrency control is optimistic. An [`Attempt`] records its reads with their versions, and becomes one
//! [`mnemon_store::Commit`], which is rejected if anything read has changed. [`retry`] then runs the work again, with a
//! [`Turn`] that makes other writers wait if the conflicts continue.
//!
//! Front ends drive an attempt themselves. A closure uses one through a [`Transaction`], and always sees a consistent
//! state.

mod attempt;
mod closure;
mod consistent;
pub mod cross_group;
mod explicit_locks;
mod lock_use;
mod replica_reads;
mod retry;
mod retry_queues;
mod retry_time;
mod turn;

pub use attempt::{Attempt, CallStart, Committing, Effects};
pub(crate) use closure::{SnapshotSession, TransactionStep};
pub use closure::{Transaction, TransactionOptions};
pub use explicit_locks::{ExplicitLock, lock_owner};
pub use lock_use::HeldLocks;
pub use retry::{Again, Rejection, Retried, Stop, retry};
pub(crate) use retry_queues::RetryQueues;
pub use turn::Turn;
