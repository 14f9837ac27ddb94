//! Recorded replies, which deduplicate calls.
//!
//! Calls with an idempotency key have one row each. Other calls share one row per key and calling session. Each of these
//! names the oldest call to its key that the session still waits for, so the row holds only the replies in flight.
//!
//! An expired row is indistinguishable from one that never existed, and a pause or a split can delay a commit for any
//! time. A transaction that finds no row therefore also reads a [`Deadline`].

use std::collections::hash_map::{Entry, HashMap};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon::{Record, Term, Transaction};
use serde::{Deserialize, Serialize};

use crate::routing;
use crate::service::Service;
use crate::wire::{Origin, Request};

/// How long a session's replies are kept.
pub(crate) const CALL_LIFETIME: Duration = Duration::from_mins(10);

/// A server's key, whether the name is an idempotency key rather than a session, and that name.
type RepliesId = (Term, bool, String);

#[derive(Record, Serialize, Deserialize)]
pub(crate) struct Replies {
    id: RepliesId,
    /// The session no longer waits for calls with lower numbers.
    oldest: u64,
    replies: Vec<(u64, Term)>,
}

impl Replies {
    fn empty(id: RepliesId) -> Self {
        Self { id, oldest: 0, replies: Vec::new() }
    }
}

/// The minimum time for which a reply is stored.
fn shortest_lifetime(service: &Service) -> Duration {
    service.settings.retention.min(CALL_LIFETIME)
}

/// An empty row that expires before any reply that is recorded from now on. A transaction that has read it cannot commit
/// after that. All nodes share the same rows.
pub(crate) struct Deadline(RepliesId);

impl Deadline {
    /// The keys are spread over this many rows, because a transaction that keeps conflicting locks all that it reads.
    const ROWS: u64 = 64;

    /// Stores the rows, unless that has been done. Returns `None` if replies are not kept.
    pub(crate) async fn start(service: &Service, key: &Term) -> Result<Option<Self>, mnemon::Error> {
        let lifetime = shortest_lifetime(service);
        let Some(step_ms) = u64::try_from(lifetime.as_millis() / 4).ok().filter(|step| *step > 0) else {
            return Ok(None);
        };
        let at_ms = service.ms_after(lifetime / 2).next_multiple_of(step_ms);
        let id = |row: u64| (Term::nil(), false, format!("until {at_ms}, {row}"));
        let own = id(routing::hash(key) % Self::ROWS);
        if service.stored_deadline_ms.load(Relaxed) != at_ms {
            let (replies, own) = (&service.tables.replies, &own);
            let store = |transaction: Transaction| async move {
                if transaction.get(replies, own).await?.is_none() {
                    for row in 0..Self::ROWS {
                        let ttl = Duration::from_millis(at_ms.saturating_sub(service.now_ms()).max(1));
                        transaction.write_with_ttl(replies, &Replies::empty(id(row)), ttl).await?;
                    }
                }
                Ok::<_, mnemon::Error>(())
            };
            service.node.transaction(store).await?;
            service.stored_deadline_ms.store(at_ms, Relaxed);
        }
        Ok(Some(Self(own)))
    }

    async fn has_passed(&self, service: &Service, transaction: &Transaction) -> Result<bool, mnemon::Error> {
        let has_passed = transaction.get(&service.tables.replies, &self.0).await?.is_none();
        if has_passed {
            // The table may have been cleared, so the rows must be stored again.
            service.stored_deadline_ms.store(0, Relaxed);
        }
        Ok(has_passed)
    }
}

/// The state of a call.
pub(crate) enum Seen {
    New,
    Replied(Term),
    /// Its reply may have been discarded.
    Abandoned,
}

/// The rows that one attempt of a transaction has read, and whether it has changed each.
pub(crate) struct Ledger<'a> {
    service: &'a Service,
    transaction: &'a Transaction,
    deadline: Option<&'a Deadline>,
    rows: HashMap<RepliesId, (Replies, bool)>,
}

/// The row of a call, its number there, and the lowest number that must be kept.
fn place(request: &Request) -> (RepliesId, u64, u64) {
    match &request.origin {
        Origin::Keyed(name) => ((request.key.clone(), true, name.clone()), 0, 0),
        Origin::Session { name, number, oldest } => {
            ((request.key.clone(), false, name.clone()), *number, *oldest)
        }
    }
}

impl<'a> Ledger<'a> {
    pub(crate) fn new(
        service: &'a Service,
        transaction: &'a Transaction,
        deadline: Option<&'a Deadline>,
    ) -> Self {
        Self { service, transaction, deadline, rows: HashMap::new() }
    }

    pub(crate) async fn look_up(&mut self, request: &Request) -> Result<Seen, mnemon::Error> {
        let ((id, number, _), lifetime) = (place(request), shortest_lifetime(self.service));
        let (row, _) = match self.rows.entry(id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let stored = self.transaction.get(&self.service.tables.replies, unknown.key()).await?;
                if let (None, Some(deadline)) = (&stored, self.deadline)
                    && deadline.has_passed(self.service, self.transaction).await?
                {
                    return Ok(Seen::Abandoned);
                }
                let row = stored.unwrap_or_else(|| Replies::empty(unknown.key().clone()));
                unknown.insert((row, false))
            }
        };
        let age = Duration::from_millis(self.service.now_ms().saturating_sub(request.sent_ms));
        // It could be a duplicate from a paused node, whose reply has expired. The other half allows for clock skew.
        let is_too_old = !lifetime.is_zero() && age > lifetime / 2;
        Ok(match row.replies.iter().find(|(known, _)| *known == number) {
            Some((_, reply)) => Seen::Replied(reply.clone()),
            None if number < row.oldest || is_too_old => Seen::Abandoned,
            None => Seen::New,
        })
    }

    /// Records the reply to a call that [`look_up`](Self::look_up) has found to be new.
    pub(crate) fn record(&mut self, request: &Request, reply: Term) {
        let (id, number, oldest) = place(request);
        if let Some((row, is_changed)) =
            self.rows.get_mut(&id).filter(|_| !self.service.settings.retention.is_zero())
        {
            row.oldest = row.oldest.max(oldest);
            row.replies.retain(|(number, _)| *number >= row.oldest);
            row.replies.push((number, reply));
            *is_changed = true;
        }
    }

    pub(crate) async fn write(self) -> Result<(), mnemon::Error> {
        let retention = self.service.settings.retention;
        for (row, _) in self.rows.values().filter(|(_, is_changed)| *is_changed) {
            let (_, is_keyed, _) = row.id;
            let ttl = if is_keyed { retention } else { CALL_LIFETIME };
            self.transaction.write_with_ttl(&self.service.tables.replies, row, ttl).await?;
        }
        Ok(())
    }
}
