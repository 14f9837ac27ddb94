//! Runs the callbacks of a [`Server`] on encoded values, so that the rest of the crate needs no type parameters.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures_util::future::BoxFuture;
use mnemon::term::to_record;
use mnemon::{Record, Table, Term};

use crate::fault::Fault;
use crate::service::Service;
use crate::turn::Turn;
use crate::{Context, Server};

/// Performs an effect, and returns the message that reports its result.
pub(crate) type Performance<'a> = BoxFuture<'a, Result<Option<Term>, Fault>>;

pub(crate) trait Behaviour: Send + Sync {
    /// Reads the state, runs the handler, writes the state and returns the reply.
    fn handle<'a>(&'a self, turn: Arc<Turn>, message: &'a Term) -> BoxFuture<'a, Result<Term, Fault>>;

    /// Fails unless this program knows every part of a message.
    fn check(&self, message: &Term) -> Result<(), Fault>;

    fn are_equal(&self, message: &Term, other: &Term) -> bool;

    /// Decodes an effect.
    fn effect<'a>(&'a self, effect: &Term, id: &'a str) -> Result<Performance<'a>, Fault>;

    /// The message that reports the final failure of an effect.
    fn report_failure(&self, effect: &Term, error: &str) -> Option<Term>;
}

pub(crate) struct Typed<S: Server> {
    pub(crate) service: Arc<Service>,
    pub(crate) table: Table<S>,
    pub(crate) shared: Arc<S::Shared>,
}

impl<S: Server> Typed<S> {
    async fn run(&self, turn: Arc<Turn>, message: &Term) -> Result<Term, Fault> {
        let (codecs, transaction) = (&self.service.codecs, &turn.transaction);
        let key = codecs.key.load::<S::Key>(&turn.key)?;
        let message = codecs.message.load(message)?;
        let context = Context::<S> {
            turn: turn.clone(),
            shared: self.shared.clone(),
            deletes_state: AtomicBool::new(false),
        };
        let stored = match transaction.get(&self.table, &key).await {
            Err(mnemon::Error::Term(cause)) => {
                return Err(Fault::Stuck(format!("cannot decode a state: {cause}")));
            }
            stored => stored?,
        };
        let is_new = stored.is_none();
        let mut state = stored.map_or_else(|| codecs.key.values.decode(&turn.key).map(S::new), Ok)?;
        let before = to_record(&state)?;
        let reply = codecs.reply.values.encode(turn.clone().run(state.handle(message, &context)).await?)?;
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
    fn handle<'a>(&'a self, turn: Arc<Turn>, message: &'a Term) -> BoxFuture<'a, Result<Term, Fault>> {
        Box::pin(self.run(turn, message))
    }

    fn check(&self, message: &Term) -> Result<(), Fault> {
        self.service.codecs.message.load::<S::Message>(message).map(drop)
    }

    fn are_equal(&self, message: &Term, other: &Term) -> bool {
        self.service.codecs.message.are_equal::<S::Message>(message, other)
    }

    fn effect<'a>(&'a self, effect: &Term, id: &'a str) -> Result<Performance<'a>, Fault> {
        let codecs = &self.service.codecs;
        let effect = codecs.effect.load(effect)?;
        Ok(Box::pin(async move {
            let result = S::perform_and_report(effect, id, &self.shared).await?;
            let stored = result.map(|message| codecs.message.store(message)).transpose();
            stored.map_err(|cause| {
                Fault::Permanent(format!("it has succeeded, but its result cannot be stored: {cause}"))
            })
        }))
    }

    fn report_failure(&self, effect: &Term, error: &str) -> Option<Term> {
        let codecs = &self.service.codecs;
        let effect = codecs.effect.load(effect).ok()?;
        let message = catch_unwind(AssertUnwindSafe(|| S::report_failure(effect, error))).ok()??;
        codecs.message.store(message).ok()
    }
}
