//! The rows of sent messages, timers and effects.
//!
//! A key's mailbox is a range of the inbox. Senders and the receiver read it outside their transactions, and use only
//! single rows inside them, so many senders to one key never conflict.
//!
//! Invariant: a message's position is above that of every message that was in the mailbox when its transaction read the
//! range. A message therefore follows all that were committed before it was sent.

use std::collections::HashMap;

use mnemon::term::{from_term, to_term};
use mnemon::{KeyRange, Record, Term, Transaction};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::service::Service;

const EFFECT: &str = "effect";
const MESSAGE: &str = "message";
/// Sorts after [`MESSAGE`].
const TIMER: &str = "timer";

/// A server's key, the kind of entry, a message's position, and a name that is unique among these.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct EntryId(Term, String, u64, String);

impl EntryId {
    pub(crate) fn timer(key: Term, name: &str) -> Self {
        Self(key, TIMER.to_owned(), 0, name.to_owned())
    }

    pub(crate) fn effect(key: Term, id: String) -> Self {
        Self(key, EFFECT.to_owned(), 0, id)
    }

    pub(crate) fn key(&self) -> &Term {
        &self.0
    }

    pub(crate) fn is_timer(&self) -> bool {
        self.1 == TIMER
    }

    pub(crate) fn is_effect(&self) -> bool {
        self.1 == EFFECT
    }

    pub(crate) fn name(&self) -> &str {
        &self.3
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
    /// The cause of the last failure.
    pub(crate) error: Option<String>,
}

impl Entry {
    pub(crate) fn new(id: EntryId, payload: Term) -> Self {
        Self { id, due_ms: 0, payload, failures: 0, error: None }
    }
}

/// Encodes a value for an entry. A value that its own program cannot decode is refused, because it would wait forever.
pub(crate) fn payload<T: Serialize + DeserializeOwned>(value: &T) -> Result<Term, Error> {
    let term = to_term(value)?;
    from_term::<T>(&term)?;
    Ok(term)
}

/// Returns the committed messages of a key, oldest first.
pub(crate) async fn mailbox(service: &Service, key: &Term) -> Result<Vec<EntryId>, mnemon::Error> {
    let start = EntryId(key.clone(), MESSAGE.to_owned(), 0, String::new());
    let entries = service.tables.inbox.range(KeyRange::of(start..EntryId::timer(key.clone(), ""))).await?;
    Ok(entries.into_iter().map(|entry| entry.id).collect())
}

/// Sends a message in a transaction of its own.
pub(crate) async fn send(service: &Service, key: &Term, payload: &Term) -> Result<(), Error> {
    let send =
        |transaction| async move { send_in(&transaction, service, key.clone(), payload.clone()).await };
    service.node.transaction(send).await
}

/// A handle's session and a key.
type MailboxName = (String, Term);

/// The lengths of the mailboxes that one attempt of a transaction uses.
#[derive(Default)]
pub(crate) struct Lengths {
    /// The committed length of each mailbox that the attempt has sent to.
    committed: Mutex<HashMap<MailboxName, usize>>,
    /// The number of messages that the attempt has added to each mailbox, less those that it has consumed. It must be
    /// restored when a savepoint is rolled back.
    pub(crate) growth: Mutex<HashMap<MailboxName, isize>>,
}

pub(crate) async fn send_in(
    transaction: &Transaction,
    to: &Service,
    key: Term,
    payload: Term,
) -> Result<(), Error> {
    let (lengths, name) = (transaction.extension::<Lengths>(), (to.session.clone(), key.clone()));
    let is_known = lengths.committed.lock().contains_key(&name);
    // After the first message, the service's own numbers are high enough.
    let waiting = if is_known { Vec::new() } else { mailbox(to, &key).await? };
    let position = to.next_number(waiting.last().map_or(0, |last| last.2));
    let committed = *lengths.committed.lock().entry(name.clone()).or_insert(waiting.len());
    let growth = lengths.growth.lock().get(&name).copied().unwrap_or(0);
    if committed.saturating_add_signed(growth) >= to.settings.mailbox_limit {
        return Err(Error::MailboxFull { servers: to.name.clone() });
    }
    *lengths.growth.lock().entry(name).or_default() += 1;
    let id = EntryId(key, MESSAGE.to_owned(), position, to.session.clone());
    Ok(transaction.write(&to.tables.inbox, &Entry::new(id, payload)).await?)
}

/// Deletes a message or a timer that is being handled.
pub(crate) async fn consume(
    transaction: &Transaction,
    of: &Service,
    id: &EntryId,
) -> Result<(), mnemon::Error> {
    if !id.is_timer() {
        let name = (of.session.clone(), id.key().clone());
        *transaction.extension::<Lengths>().growth.lock().entry(name).or_default() -= 1;
    }
    transaction.remove(&of.tables.inbox, id).await
}
