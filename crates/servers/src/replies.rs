//! Recorded replies, which deduplicate calls.
//!
//! Calls and messages with an idempotency key have one row each, which later moves to disk (`archive.rs`). Other calls share one row per key and calling session. Each of these
//! names the oldest call to its key that the session still waits for, so the row holds only the replies in flight.
//!
//! An expired row is indistinguishable from one that never existed, and a pause or a split can delay a commit for any
//! time. A transaction that finds no row therefore also reads a [`Deadline`].

use std::collections::hash_map::{Entry, HashMap};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon::{Record, Term, Transaction};
use serde::{Deserialize, Serialize};

use crate::service::Service;
use crate::wire::{Origin, Request};
use crate::{archive, routing};

/// How long a session's replies are kept.
pub(crate) const CALL_LIFETIME: Duration = Duration::from_mins(10);

/// A server's key, whether the name is the idempotency key of a call, and that name.
pub(crate) type RepliesId = (Term, bool, String);

#[derive(Record, Serialize, Deserialize)]
pub(crate) struct Replies {
    pub(crate) id: RepliesId,
    /// The session no longer waits for calls with lower numbers.
    pub(crate) oldest: u64,
    replies: Vec<(u64, Term)>,
    /// Set for an idempotency key, unless an earlier release has recorded it.
    #[serde(default)]
    pub(crate) receipt: Option<Receipt>,
}

impl Replies {
    pub(crate) fn marker(id: RepliesId, number: u64) -> Self {
        Self { id, oldest: number, replies: Vec::new(), receipt: None }
    }

    fn empty(id: RepliesId) -> Self {
        Self::marker(id, 0)
    }

    pub(crate) fn reply(&self, number: u64) -> Option<&Term> {
        self.replies.iter().find(|(known, _)| *known == number).map(|(_, reply)| reply)
    }
}

/// The message that has used an idempotency key, when it did, and when the key expires. A hash of the message would differ
/// for a set in another order, and after a rollout that adds a field.
#[derive(Serialize, Deserialize)]
pub(crate) struct Receipt(Term, u64, u64);

impl Receipt {
    pub(crate) fn message(&self) -> &Term {
        &self.0
    }

    pub(crate) fn recorded_ms(&self) -> u64 {
        self.1
    }

    pub(crate) fn time_left(&self, service: &Service) -> Duration {
        Duration::from_millis(self.2.saturating_sub(service.now_ms()).max(1))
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
        let own = id(routing::hash(service, key) % Self::ROWS);
        let was_cleared = || matches!(service.tables.replies.dirty_read(&own), Ok(None));
        if service.stored_deadline_ms.load(Relaxed) != at_ms || was_cleared() {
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
    Replied {
        /// The message, if it had an idempotency key.
        message: Option<Term>,
        reply: Term,
    },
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

/// Where the reply to a call or a sent message is recorded.
pub(crate) struct Place {
    id: RepliesId,
    /// The call's number in its session, and the lowest number that must be kept. `None` for an idempotency key.
    numbers: Option<(u64, u64)>,
}

impl Place {
    pub(crate) fn of_call(Request { key, origin, .. }: &Request) -> Self {
        match origin {
            Origin::Keyed(name) => Self { id: (key.clone(), true, name.clone()), numbers: None },
            Origin::Session { name, number, oldest } => {
                Self { id: (key.clone(), false, name.clone()), numbers: Some((*number, *oldest)) }
            }
            Origin::Inquiry => unreachable!("the dispatcher answers inquiries"),
        }
    }

    pub(crate) fn of_sent(key: &Term, idempotency_key: &str) -> Self {
        Self { id: (key.clone(), false, format!("sent {idempotency_key}")), numbers: None }
    }

    /// The IDs of the message's effects derive from this one, which is the same in every retry.
    pub(crate) fn stable_id(&self, service: &Service) -> String {
        let (key, is_call, name) = &self.id;
        match self.numbers {
            Some((number, _)) => format!("{name}-{number}"),
            // The message is left out, because a retry may store it differently.
            None => service.id_within(key, [&i64::from(*is_call).into(), &name.as_str().into()]),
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

    /// `sent_ms` is the time of the first try that may have had an effect.
    pub(crate) async fn look_up(&mut self, place: &Place, sent_ms: u64) -> Result<Seen, mnemon::Error> {
        let (service, transaction) = (self.service, self.transaction);
        let (row, _) = match self.rows.entry(place.id.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let stored = transaction.get(&service.tables.replies, &place.id).await?;
                if let (None, Some(deadline)) = (&stored, self.deadline) {
                    if deadline.has_passed(service, transaction).await? {
                        return Ok(Seen::Abandoned);
                    }
                    if place.numbers.is_none()
                        && let Some(archived) = archive::look_up(service, transaction, &place.id).await?
                    {
                        return Ok(archived);
                    }
                }
                unknown.insert((stored.unwrap_or_else(|| Replies::empty(place.id.clone())), false))
            }
        };
        let (age, lifetime) =
            (Duration::from_millis(service.now_ms().saturating_sub(sent_ms)), shortest_lifetime(service));
        // It could be a duplicate from a paused node, whose reply has expired. The other half allows for clock skew.
        let is_too_old = !lifetime.is_zero() && age > lifetime / 2;
        let (number, _) = place.numbers.unwrap_or_default();
        Ok(match row.reply(number) {
            Some(reply) => {
                Seen::Replied { message: row.receipt.as_ref().map(|of| of.0.clone()), reply: reply.clone() }
            }
            None if number < row.oldest || is_too_old => Seen::Abandoned,
            None => Seen::New,
        })
    }

    /// Records the reply to a message that [`look_up`](Self::look_up) has found to be new. The retention of an idempotency
    /// key starts after `delay`.
    pub(crate) fn record(&mut self, place: &Place, message: &Term, reply: Term, delay: Duration) {
        let (service, retention) = (self.service, self.service.settings.retention);
        let Some((row, is_changed)) = self.rows.get_mut(&place.id).filter(|_| !retention.is_zero()) else {
            return;
        };
        let (number, oldest) = place.numbers.unwrap_or_default();
        row.oldest = row.oldest.max(oldest);
        row.replies.retain(|(number, _)| *number >= row.oldest);
        row.replies.push((number, reply));
        if place.numbers.is_none() {
            let expiry_ms = service.ms_after(retention.saturating_add(delay));
            row.receipt = Some(Receipt(message.clone(), service.now_ms(), expiry_ms));
        }
        *is_changed = true;
    }

    pub(crate) async fn write(self) -> Result<(), mnemon::Error> {
        for (row, _) in self.rows.values().filter(|(_, is_changed)| *is_changed) {
            let ttl = row.receipt.as_ref().map_or(CALL_LIFETIME, |receipt| receipt.time_left(self.service));
            self.transaction.write_with_ttl(&self.service.tables.replies, row, ttl).await?;
        }
        Ok(())
    }
}
