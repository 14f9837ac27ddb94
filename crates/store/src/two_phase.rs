//! The steps of two-phase commit, as a coordinator sends them to a replicated group.
//!
//! A transaction over several groups prepares its part in all groups but one, the *primary*. One entry in the
//! primary's log then applies that group's part and records the decision. Finally the other groups resolve their parts.

mod claims;
mod pending_writes;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use smallvec::SmallVec;

use crate::event::TableId;
use crate::explicit_locks::LockStep;
use crate::group_id::GroupId;
use crate::stamp::Stamp;
pub use claims::{Claim, Claims};
pub use pending_writes::{PendingSet, PendingWrites, Resolution};

/// Identifies one attempt of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TransactionId {
    /// A random number that the coordinator's node chooses when it starts.
    pub coordinator: u64,
    /// Increases with each attempt of that coordinator.
    pub number: u64,
}

/// A log entry of a transaction. The log stores variants by position, so only append new ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Waits for locks, so that the attempt that follows cannot conflict. Correctness does not depend on them.
    Lock(TransactionId, Claims),
    /// Releases or cancels a `Lock`, and returns whether it was held. Has no effect after `Prepare`.
    Unlock(TransactionId),
    /// Validates a commit and locks its rows until `Resolve`. Fails with `Conflict` instead of waiting.
    Prepare {
        /// The transaction.
        id: TransactionId,
        /// The group that decides.
        primary: GroupId,
        /// This group's part, as an encoded [`Commit`](crate::Commit).
        commit: ByteBuf,
    },
    /// Validates and applies the primary's part. If that succeeds, the transaction is committed.
    Decide {
        /// The transaction.
        id: TransactionId,
        /// The groups that have prepared.
        prepared: Groups,
        /// This group's part, as an encoded [`Commit`](crate::Commit).
        commit: ByteBuf,
    },
    /// Returns whether the primary has a decision to commit. If not, it rejects any later `Decide`, and any
    /// later commit with a [`Check::Request`](crate::Check::Request) for this ID.
    Inquire(TransactionId),
    /// Applies or discards a prepared commit, and releases its locks.
    Resolve {
        /// The transaction.
        id: TransactionId,
        /// Whether it was committed.
        is_committed: bool,
    },
    /// Deletes a decision that all groups have resolved.
    Forget(TransactionId),
    /// Shows that the coordinator is still running.
    Renew(TransactionId),
    /// Rejects the commits that have been waiting for locks since this log index, or longer.
    Expire(u64),
    /// Changes the explicit locks. From format level 19.
    Explicit(LockStep),
    /// Like a `Resolve` that commits, for a transaction that has a stamp. From format level 19.
    ResolveAt(TransactionId, Stamp),
}

/// The result of a step: `None` for "no". For "yes", the group's last stamp after `Prepare`, the transaction's stamp
/// after `Decide` and `Inquire`, and otherwise [`Stamp::NONE`].
pub type StepResult = Option<Stamp>;

impl Step {
    /// The step that passes a decision to a prepared group.
    #[must_use]
    pub fn resolve(id: TransactionId, decision: StepResult) -> Self {
        match decision {
            Some(stamp) if stamp != Stamp::NONE => Self::ResolveAt(id, stamp),
            _ => Self::Resolve { id, is_committed: decision.is_some() },
        }
    }
}

/// Group numbers.
pub type Groups = SmallVec<GroupId, 4>;

/// Work that a group's leader completes if the coordinator does not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unfinished {
    /// The log index of the coordinator's latest step.
    pub index: u64,
    /// The state of the work.
    pub stage: Stage,
}

/// The state of [`Unfinished`] work.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Commits are waiting for locks.
    Queued,
    /// A transaction holds locks or waits for them, and is not prepared.
    Locked(TransactionId),
    /// A transaction waits for the decision of this primary group.
    Prepared(TransactionId, GroupId),
    /// A transaction is committed with a stamp, and these groups may not have resolved it.
    Decided(TransactionId, Stamp, Groups),
}

/// Table IDs.
pub type TableIds = SmallVec<TableId, 4>;
