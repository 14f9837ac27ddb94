//! Runs the callbacks of a [`Server`] on encoded values, so that the rest of the crate needs no type parameters.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures_util::future::BoxFuture;
use mnemon::otp::{ExitReason, catch_panic};
use mnemon::term::{from_term, to_record, to_term};
use mnemon::{Record, Table, Term};
use serde::de::DeserializeOwned;

use crate::context::Turn;
use crate::{BoxError, Context, Error, Server};

tokio::task_local! {
    static INSIDE_HANDLER: ();
}

pub(crate) fn refuse_inside_handler() -> Result<(), Error> {
    INSIDE_HANDLER.try_with(|()| Err(Error::InsideHandler)).unwrap_or(Ok(()))
}

/// Why a callback has not succeeded.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// The message is not at fault, and must not lose an attempt.
    Unavailable(mnemon::Error),
    /// The message has to wait for another version of the program, or for an operator.
    Stuck(String),
    Failed(String),
    TimedOut(Duration),
    Panicked(ExitReason),
}

impl From<mnemon::Error> for Fault {
    fn from(error: mnemon::Error) -> Self {
        use mnemon::Error::{Aborted, BadSchema, Damaged, NeedsUpgrade, NoTable, NotLoaded, ReadOnly};
        let needs_operator = matches!(
            error,
            BadSchema(_) | Damaged { .. } | NeedsUpgrade { .. } | NoTable(_) | NotLoaded { .. } | ReadOnly(_)
        );
        if needs_operator {
            Self::Stuck(error.to_string())
        // Inside a transaction, only the program itself returns `Aborted`.
        } else if error.is_outcome_unknown() || error.is_retryable() && !matches!(error, Aborted(_)) {
            Self::Unavailable(error)
        } else {
            Self::Failed(error.to_string())
        }
    }
}

impl From<mnemon::term::Error> for Fault {
    fn from(error: mnemon::term::Error) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<BoxError> for Fault {
    fn from(error: BoxError) -> Self {
        let mut causes =
            std::iter::successors(Some(&*error as &dyn std::error::Error), |error| error.source());
        let table_error = causes.find_map(|cause| match cause.downcast_ref() {
            Some(Error::Table(error)) => Some(error),
            _ => cause.downcast_ref::<mnemon::Error>(),
        });
        match table_error.cloned().map(Self::from) {
            Some(fault @ (Self::Unavailable(_) | Self::Stuck(_))) => fault,
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unavailable(error) => error.fmt(f),
            Self::Stuck(cause) | Self::Failed(cause) => f.write_str(cause),
            Self::TimedOut(limit) => write!(f, "it ran for longer than the `handler_timeout` of {limit:?}"),
            Self::Panicked(reason) => reason.fmt(f),
        }
    }
}

/// Limits the time of a callback, and catches its panics.
pub(crate) async fn guarded<T>(limit: Duration, work: BoxFuture<'_, Result<T, Fault>>) -> Result<T, Fault> {
    tokio::time::timeout(limit, catch_panic(work))
        .await
        .map_err(|_| Fault::TimedOut(limit))?
        .map_err(Fault::Panicked)?
}

pub(crate) trait Behaviour: Send + Sync {
    /// Reads the state, runs the handler, writes the state and returns the reply.
    fn handle<'a>(&'a self, turn: Turn, message: &'a Term) -> BoxFuture<'a, Result<Term, Fault>>;

    /// Decodes an effect. The returned future performs it.
    fn effect<'a>(&'a self, effect: &Term, id: &'a str) -> Result<BoxFuture<'a, Result<(), Fault>>, Fault>;
}

pub(crate) struct Typed<S: Server> {
    pub(crate) table: Table<S>,
    pub(crate) shared: Arc<S::Shared>,
}

fn decode<T: DeserializeOwned>(what: &str, term: &Term) -> Result<T, Fault> {
    from_term(term).map_err(|cause| Fault::Stuck(format!("cannot decode {what}: {cause}")))
}

impl<S: Server> Typed<S> {
    async fn run(&self, turn: Turn, message: &Term) -> Result<Term, Fault> {
        let (key, message) = (decode::<S::Key>("a key", &turn.key)?, decode("a message", message)?);
        let context =
            Context::<S> { turn, shared: self.shared.clone(), deletes_state: AtomicBool::new(false) };
        let transaction = context.transaction().clone();
        let stored = match transaction.get(&self.table, &key).await {
            Err(mnemon::Error::Term(cause)) => {
                return Err(Fault::Stuck(format!("cannot decode a state: {cause}")));
            }
            stored => stored?,
        };
        let is_new = stored.is_none();
        let mut state = stored.map_or_else(|| decode("a key", &context.turn.key).map(S::new), Ok)?;
        let before = to_record(&state)?;
        let reply = to_term(&INSIDE_HANDLER.scope((), state.handle(message, &context)).await?)?;
        if context.deletes_state.into_inner() {
            transaction.remove(&self.table, &key).await?;
            return Ok(reply);
        }
        let after = to_record(&state)?;
        if after != before {
            transaction.write(&self.table, &state).await?;
            let key_of = |state: &Record| state.as_ref().key().map(|key| key.to_term().ok());
            let is_moved = key_of(&after) != key_of(&before);
            if is_moved || is_new && transaction.get(&self.table, &key).await?.is_none() {
                return Err(Fault::Failed(
                    "the first field of the state must be the server's key".to_owned(),
                ));
            }
        }
        Ok(reply)
    }
}

impl<S: Server> Behaviour for Typed<S> {
    fn handle<'a>(&'a self, turn: Turn, message: &'a Term) -> BoxFuture<'a, Result<Term, Fault>> {
        Box::pin(self.run(turn, message))
    }

    fn effect<'a>(&'a self, effect: &Term, id: &'a str) -> Result<BoxFuture<'a, Result<(), Fault>>, Fault> {
        let effect = decode("an effect", effect)?;
        Ok(Box::pin(async move { Ok(S::perform(effect, id, &self.shared).await?) }))
    }
}
