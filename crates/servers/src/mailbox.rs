//! A key's mailbox, which is a range of the inbox.
//!
//! Senders and the receiver read it outside their transactions, and use only single rows inside them, so many senders to
//! one key never conflict.
//!
//! Invariant: a message's position is above that of every message that was in the mailbox when its transaction read the
//! range. A message therefore follows all that were committed before it was sent.

use std::collections::{HashMap, HashSet};

use mnemon::{KeyRange, Table, Term, Transaction};
use parking_lot::Mutex;

use crate::Error;
use crate::entry::{Entry, EntryId};
use crate::service::Service;
use crate::turn::Turn;

fn range(key: &Term) -> KeyRange {
    KeyRange::of(EntryId::message(key.clone(), 0, "")..EntryId::timer(key.clone(), ""))
}

/// Returns the committed messages of a key, oldest first.
pub(crate) async fn list(service: &Service, key: &Term) -> Result<Vec<EntryId>, mnemon::Error> {
    Ok(service.tables.inbox.range(range(key)).await?.into_iter().map(|entry| entry.id).collect())
}

/// What one attempt of a transaction knows about a mailbox.
#[derive(Clone)]
struct View {
    committed: usize,
    /// A failed savepoint may have undone any of these.
    sent: Vec<EntryId>,
}

/// The views of an attempt, by a handle's session and a key.
#[derive(Default)]
struct Views(Mutex<HashMap<(String, Term), View>>);

/// The mailbox of one key, in one attempt of a transaction.
pub(crate) struct Mailbox<'a> {
    pub(crate) service: &'a Service,
    pub(crate) key: &'a Term,
    pub(crate) transaction: &'a Transaction,
}

impl Mailbox<'_> {
    fn with_view<T>(&self, access: impl FnOnce(&mut View) -> T) -> Option<T> {
        let name = (self.service.session.clone(), self.key.clone());
        self.transaction.extension::<Views>().0.lock().get_mut(&name).map(access)
    }

    /// Returns the number of committed messages. From then on, the service's own numbers are high enough for positions.
    async fn committed(&self) -> Result<usize, mnemon::Error> {
        if let Some(committed) = self.with_view(|view| view.committed) {
            return Ok(committed);
        }
        let waiting = list(self.service, self.key).await?;
        self.service.next_number(waiting.last().map_or(0, EntryId::position));
        let name = (self.service.session.clone(), self.key.clone());
        let view = View { committed: waiting.len(), sent: Vec::new() };
        Ok(self.transaction.extension::<Views>().0.lock().entry(name).or_insert(view).committed)
    }

    /// Fails if the mailbox is full. The messages of a handler's own batch do not count, so that any handler can proceed
    /// once there is room for one message.
    pub(crate) async fn check_room(&self) -> Result<(), Error> {
        let (mut length, limit) = (self.committed().await?, self.service.settings.mailbox_limit);
        let turn = Turn::current();
        let maybe_too_many = |view: &mut View| (length + view.sent.len() >= limit).then(|| view.sent.clone());
        if turn.is_none() {
            for id in self.with_view(maybe_too_many).flatten().unwrap_or_default() {
                length += usize::from(self.transaction.get(&self.service.tables.inbox, &id).await?.is_some());
            }
        }
        if length < limit {
            return Ok(());
        }
        if let Some(turn) = turn {
            if self.waits_for(&turn).await? {
                return Ok(());
            }
            *turn.full_mailbox.lock() = Some((self.service.name.clone(), self.key.clone()));
        }
        Err(Error::MailboxFull { servers: self.service.name.clone() })
    }

    /// Whether this mailbox can shrink only after the turn's message has been handled: its first message is that one, or
    /// waits for a mailbox of which the same is true.
    async fn waits_for(&self, turn: &Turn) -> Result<bool, mnemon::Error> {
        let Some(own) = turn.message.entry.as_ref().filter(|id| !id.is_timer()) else { return Ok(false) };
        let (mut next, mut visited) = (Some((self.service.name.clone(), self.key.clone())), HashSet::new());
        while let Some((servers, key)) = next.filter(|mailbox| visited.insert(mailbox.clone())) {
            let Some(first) = self.inbox_of(&servers, turn)?.range(range(&key).limit(1)).await?.pop() else {
                break;
            };
            if servers == turn.service.name && first.id == *own {
                return Ok(true);
            }
            next = first.waits_for;
        }
        Ok(false)
    }

    fn inbox_of(&self, servers: &str, turn: &Turn) -> Result<Table<Entry>, mnemon::Error> {
        match [self.service, &turn.service].into_iter().find(|service| service.name == servers) {
            Some(service) => Ok(service.tables.inbox.clone()),
            None => self.service.node.table(&format!("{servers}_inbox")),
        }
    }

    /// Adds a message, even if the mailbox is full.
    pub(crate) async fn append(
        &self,
        payload: Term,
        stable_id: String,
        since_ms: u64,
    ) -> Result<(), mnemon::Error> {
        self.committed().await?;
        let id = EntryId::message(self.key.clone(), self.service.next_number(0), &self.service.session);
        self.with_view(|view| view.sent.push(id.clone()));
        self.transaction
            .write(&self.service.tables.inbox, &Entry::new(id, payload, stable_id, since_ms))
            .await
    }
}
