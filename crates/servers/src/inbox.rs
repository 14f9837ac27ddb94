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

/// What one attempt of a transaction has done to a mailbox. A failed savepoint may have undone any of it.
#[derive(Clone, Default)]
struct Changes {
    /// The committed length, once the attempt has sent to the mailbox.
    committed: Option<usize>,
    sent: Vec<EntryId>,
    consumed: Vec<EntryId>,
}

impl Changes {
    /// The length of the mailbox if the transaction commits.
    async fn length(&self, transaction: &Transaction, of: &Service) -> Result<usize, mnemon::Error> {
        let mut length = self.committed.unwrap_or(0).saturating_sub(self.consumed.len());
        for id in self.sent.iter().chain(&self.consumed) {
            length += usize::from(transaction.get(&of.tables.inbox, id).await?.is_some());
        }
        Ok(length)
    }
}

#[derive(Default)]
struct Mailboxes(Mutex<HashMap<MailboxName, Changes>>);

fn with_changes<T>(
    transaction: &Transaction,
    of: &Service,
    key: &Term,
    access: impl FnOnce(&mut Changes) -> T,
) -> T {
    access(
        transaction.extension::<Mailboxes>().0.lock().entry((of.session.clone(), key.clone())).or_default(),
    )
}

pub(crate) async fn send_in(
    transaction: &Transaction,
    to: &Service,
    key: Term,
    payload: Term,
) -> Result<(), Error> {
    let is_known = with_changes(transaction, to, &key, |changes| changes.committed.is_some());
    // After the first message, the service's own numbers are high enough.
    let waiting = if is_known { Vec::new() } else { mailbox(to, &key).await? };
    let position = to.next_number(waiting.last().map_or(0, |last| last.2));
    let id = EntryId(key.clone(), MESSAGE.to_owned(), position, to.session.clone());
    let maybe_full = with_changes(transaction, to, &key, |changes| {
        let at_most = *changes.committed.get_or_insert(waiting.len()) + changes.sent.len();
        (at_most >= to.settings.mailbox_limit).then(|| changes.clone())
    });
    if let Some(changes) = maybe_full
        && changes.length(transaction, to).await? >= to.settings.mailbox_limit
    {
        return Err(Error::MailboxFull { servers: to.name.clone() });
    }
    with_changes(transaction, to, &key, |changes| changes.sent.push(id.clone()));
    Ok(transaction.write(&to.tables.inbox, &Entry::new(id, payload)).await?)
}

/// Deletes a message or a timer that is being handled.
pub(crate) async fn consume(
    transaction: &Transaction,
    of: &Service,
    id: &EntryId,
) -> Result<(), mnemon::Error> {
    if !id.is_timer() {
        with_changes(transaction, of, id.key(), |changes| changes.consumed.push(id.clone()));
    }
    transaction.remove(&of.tables.inbox, id).await
}
