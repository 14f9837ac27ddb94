//! The rows of sent messages, timers and effects.

use mnemon::servers_support::WorkKind;
use mnemon::term::{from_term, to_term};
use mnemon::{Record, Term};
use serde::{Deserialize, Serialize};

use crate::ids;
use crate::schedule::Rule;
use crate::service::Service;

const EFFECT: &str = "effect";
const MESSAGE: &str = "message";
/// Sorts after [`MESSAGE`].
const TIMER: &str = "timer";
/// Starts the payload of a schedule. A release without schedules cannot decode that, so it cannot end one by handling it.
const SCHEDULE: Term = Term::atom("$schedule");

/// A server's key, the kind of entry, a message's position, and a name that is unique among these.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct EntryId(Term, String, u64, String);

impl EntryId {
    pub(crate) const LENGTH: usize = 4;

    pub(crate) fn message(key: Term, position: u64, session: &str) -> Self {
        Self(key, MESSAGE.to_owned(), position, session.to_owned())
    }

    pub(crate) fn timer(key: Term, name: &str) -> Self {
        Self(key, TIMER.to_owned(), 0, name.to_owned())
    }

    /// A message with a delay is a timer that has no name.
    pub(crate) fn delayed(key: Term, position: u64, session: &str) -> Self {
        Self(key, TIMER.to_owned(), position, session.to_owned())
    }

    /// The position is random, because an idempotency key that is used again repeats the `id`.
    pub(crate) fn effect(service: &Service, key: Term, id: String) -> Self {
        Self(key, EFFECT.to_owned(), service.random_number(), id)
    }

    pub(crate) fn key(&self) -> &Term {
        &self.0
    }

    pub(crate) fn kind(&self) -> WorkKind {
        match &*self.1 {
            EFFECT => WorkKind::Effect,
            TIMER => WorkKind::Timer,
            _ => WorkKind::Message,
        }
    }

    pub(crate) fn is_timer(&self) -> bool {
        self.1 == TIMER
    }

    pub(crate) fn is_effect(&self) -> bool {
        self.1 == EFFECT
    }

    pub(crate) fn position(&self) -> u64 {
        self.2
    }

    pub(crate) fn timer_name(&self) -> Option<&str> {
        (self.is_timer() && self.2 == 0).then_some(&self.3)
    }
}

/// A row of the inbox or the outbox.
#[derive(Clone, Debug, Record, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) id: EntryId,
    /// When it may next be tried. It is 0 for a new message or effect, which must not depend on the sender's clock.
    #[index]
    pub(crate) due_ms: u64,
    pub(crate) payload: Term,
    pub(crate) failures: u32,
    /// The cause of the last failure, or of the wait.
    pub(crate) error: Option<String>,
    /// See [`Self::stable_id`].
    #[serde(default)]
    stable_id: Option<String>,
    /// When it was sent or emitted, or the time for which a timer was set.
    #[serde(default)]
    pub(crate) since_ms: Option<u64>,
    /// The recorded attempts that have no outcome.
    #[serde(default)]
    pub(crate) runs: Vec<Run>,
    /// The name and key of the server for whose full mailbox it waits.
    #[serde(default)]
    pub(crate) waits_for: Option<(String, Term)>,
}

/// The session that has started an attempt, and whether that ran alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Run(pub(crate) String, pub(crate) bool);

impl Entry {
    pub(crate) fn new(id: EntryId, payload: Term, stable_id: String, since_ms: u64) -> Self {
        Self {
            stable_id: (!id.is_effect()).then_some(stable_id),
            id,
            due_ms: 0,
            payload,
            failures: 0,
            error: None,
            since_ms: Some(since_ms),
            runs: Vec::new(),
            waits_for: None,
        }
    }

    /// The IDs of its effects, messages and timers derive from this one. Earlier releases have stored none.
    pub(crate) fn stable_id(&self) -> String {
        let EntryId(key, kind, position, name) = &self.id;
        match &self.stable_id {
            Some(id) => id.clone(),
            None if self.id.is_effect() => name.clone(),
            None => {
                let numbers = [position, &self.due_ms].map(|number| Term::from(number.cast_signed()));
                ids::derive([key, &kind.as_str().into(), &name.as_str().into(), &numbers[0], &numbers[1]])
            }
        }
    }

    /// Changes the time of the next attempt, and nothing that derives from it.
    pub(crate) fn postponed(self, due_ms: u64) -> Self {
        let stable_id = (!self.id.is_effect()).then(|| self.stable_id());
        Self { due_ms, stable_id, since_ms: self.first_due_ms(), ..self }
    }

    /// When it first became due, if that is known.
    pub(crate) fn first_due_ms(&self) -> Option<u64> {
        self.since_ms.or((self.id.is_timer() && self.failures == 0).then_some(self.due_ms))
    }

    /// The message or effect.
    pub(crate) fn content(&self) -> &Term {
        self.schedule_parts().map_or(&self.payload, |(_, message)| message)
    }

    /// The rule of a schedule, which may be that of a later release.
    pub(crate) fn rule(&self) -> Option<Result<Rule, mnemon::term::Error>> {
        self.schedule_parts().map(|(rule, _)| from_term(rule))
    }

    fn schedule_parts(&self) -> Option<(&Term, &Term)> {
        let Term::Tuple(parts) = &self.payload else { return None };
        if let [tag, rule, message] = &parts[..]
            && *tag == SCHEDULE
        {
            Some((rule, message))
        } else {
            None
        }
    }
}

pub(crate) fn schedule_payload(rule: &Rule, message: Term) -> Result<Term, mnemon::term::Error> {
    Ok(Term::tuple([SCHEDULE, to_term(rule)?, message]))
}
