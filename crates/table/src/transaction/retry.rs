//! The loop that runs a transaction until an attempt is final. Closures, `EXEC`, scripts and commands that read before
//! they write all use it. `turn.rs` decides what happens between two attempts.
//!
//! Invariant: only an attempt that certainly had no effect is repeated.

use mnemon_store::TableId;

use super::turn::Turn;
use crate::catalog::Catalog;
use crate::error::TableError;

/// Why a transaction must run again. This never reaches a user.
#[derive(Clone, Debug)]
pub enum Again {
    /// Something that the attempt has read has changed, or is locked. Holds that row or table, if it is known.
    Conflict(Option<(TableId, Option<Box<[u8]>>)>),
    /// Another transaction has an explicit lock on a row of the attempt.
    Locked,
    /// The attempt needs a lock that can only be taken before it starts.
    Unlocked,
    /// This table has moved, or is fenced for a move or a restore.
    Relocated(String),
    /// This node had an outdated schema or location of this table.
    Outdated(String),
}

/// Why an attempt cannot commit.
#[derive(Debug)]
pub enum Stop {
    /// Another attempt may succeed.
    Again(Again),
    /// The transaction fails.
    Failed(TableError),
}

impl From<Again> for Stop {
    fn from(again: Again) -> Self {
        Self::Again(again)
    }
}

impl From<TableError> for Stop {
    fn from(error: TableError) -> Self {
        match error {
            TableError::Conflict => Again::Conflict(None).into(),
            TableError::Locked => Again::Locked.into(),
            TableError::Transforming(table) => Again::Relocated(table).into(),
            other => Self::Failed(other),
        }
    }
}

/// The form in which the router, or another node, learns of it.
impl From<Stop> for TableError {
    fn from(stop: Stop) -> Self {
        match stop {
            Stop::Again(Again::Conflict(_) | Again::Locked | Again::Unlocked) => Self::Conflict,
            Stop::Again(Again::Relocated(table) | Again::Outdated(table)) => Self::Transforming(table),
            Stop::Failed(error) => error,
        }
    }
}

/// An attempt that has not committed, with the turn that the next one continues.
pub struct Rejection {
    pub(super) stop: Stop,
    pub(super) turn: Turn,
}

impl Rejection {
    /// Ends the transaction with an error.
    #[must_use]
    pub fn failed(error: TableError) -> Self {
        Self { stop: Stop::Failed(error), turn: Turn::default() }
    }

    /// Why the attempt was rejected.
    #[must_use]
    pub fn stop(&self) -> &Stop {
        &self.stop
    }

    /// Whether other writers have caused it, or must first be locked out.
    #[must_use]
    pub fn is_conflict(&self) -> bool {
        matches!(self.stop, Stop::Again(Again::Conflict(_) | Again::Locked | Again::Unlocked))
    }

    /// Ends the transaction, and returns the cause.
    #[must_use]
    pub fn into_error(self) -> TableError {
        self.stop.into()
    }

    /// For a command that is bound to one replica, and leaves moves to the router: returns the cause, and ends the
    /// transaction.
    ///
    /// # Errors
    /// Itself, if it is a conflict.
    pub fn unless_conflict(self) -> Result<TableError, Self> {
        if self.is_conflict() { Err(self) } else { Ok(self.into_error()) }
    }
}

impl std::fmt::Debug for Rejection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.stop.fmt(f)
    }
}

/// Work that [`retry`] can repeat.
pub trait Retried {
    /// The result of the final attempt.
    type Output;

    /// Runs the work once, usually on an [`Attempt`](super::Attempt) that has this turn.
    fn attempt(&mut self, turn: Turn) -> impl Future<Output = Result<Self::Output, Rejection>>;
}

/// Runs `work` until an attempt is final. The first attempt has `turn`.
///
/// # Errors
/// The error of that attempt; `Aborted` if the retry time has passed.
pub async fn retry<W: Retried>(
    catalog: &Catalog,
    mut turn: Turn,
    mut work: W,
) -> Result<W::Output, TableError> {
    loop {
        turn = match work.attempt(turn).await {
            Ok(output) => return Ok(output),
            Err(Rejection { stop: Stop::Failed(error), .. }) => return Err(error),
            Err(Rejection { stop: Stop::Again(again), turn }) => turn.await_next(catalog, again).await?,
        };
    }
}
