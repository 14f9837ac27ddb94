//! Failed messages and effects, which are retried with backoff and finally set aside.

use std::sync::atomic::Ordering::Relaxed;
use std::time::SystemTime;

use mnemon::servers_support::{ValueCodec, WorkKind};
use mnemon::{Record, Term, Transaction};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::entry::{Entry, EntryId};
use crate::fault::Fault;
use crate::host::Host;
use crate::mailbox::Mailbox;
use crate::service::Service;
use crate::timers::{self, Timer};
use crate::{Error, effects};

/// A sent message, timer or effect that has failed too often.
#[derive(Clone, Debug, PartialEq, Eq, Record, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The argument of [`Servers::retry_dead_letter`](crate::Servers::retry_dead_letter). For an effect, its stable ID.
    pub id: String,
    /// The key of its server.
    pub key: Term,
    /// Whether it is an effect rather than a message.
    pub is_effect: bool,
    /// The message or effect; see [`decode`](Self::decode).
    pub payload: Term,
    /// The cause of the last failure.
    pub error: String,
    /// The time of the last failure.
    pub failed_at: SystemTime,
    /// The name of its timer or schedule.
    #[serde(default)]
    pub timer: Option<String>,
    #[index]
    #[serde(default)]
    pub(crate) timer_id: Option<String>,
    #[serde(default)]
    since_ms: Option<u64>,
}

impl DeadLetter {
    /// Decodes the payload as the server's type of message or effect.
    ///
    /// # Errors
    /// Fails if it is not a `T`.
    pub fn decode<T: Serialize + DeserializeOwned>(&self) -> Result<T, Error> {
        Ok(ValueCodec::of::<T>().decode(&self.payload)?)
    }
}

/// A failed attempt. Report it once its transaction has committed.
pub(crate) struct Failure {
    pub(crate) kind: WorkKind,
    pub(crate) key: Term,
    pub(crate) error: String,
    pub(crate) attempt: u32,
    pub(crate) sequel: Sequel,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sequel {
    Retry,
    /// The caller or the server learns of it.
    Report,
    DeadLetter,
}

impl Failure {
    pub(crate) fn report(&self, service: &Service) {
        let Self { kind, key, error, attempt, sequel } = self;
        service.counters.failures[*kind as usize].fetch_add(1, Relaxed);
        let (servers, kind) = (&service.name, kind.name());
        match sequel {
            Sequel::Retry => {
                tracing::warn!(servers, %key, kind, attempt, error, "a server's work has failed, and will be retried")
            }
            Sequel::Report => {
                tracing::warn!(servers, %key, kind, attempt, error, "a server's work has failed")
            }
            Sequel::DeadLetter => {
                tracing::error!(servers, %key, kind, attempt, error, "a server's work has become a dead letter")
            }
        }
    }
}

/// Replaces a failed entry with its next attempt. After the last one, its server is notified or it becomes a dead letter.
pub(crate) async fn record_failure(
    host: &Host,
    transaction: &Transaction,
    mut entry: Entry,
    fault: &Fault,
) -> Result<Failure, mnemon::Error> {
    let (service, error, attempt) = (&*host.service, fault.to_string(), entry.failures.saturating_add(1));
    let (table, retries) = (service.tables.of(&entry.id), service.settings.retries_of(&entry.id));
    let (kind, key) = (entry.id.kind(), entry.id.key().clone());
    let sequel = if attempt < retries.attempts && !matches!(fault, Fault::Permanent(_)) {
        entry = entry.postponed(service.ms_after(retries.delay_after(attempt)));
        // It has an outcome, so it was not what ended the earlier runs.
        entry.runs.clear();
        (entry.failures, entry.error, entry.waits_for) = (attempt, Some(error.clone()), None);
        transaction.write(table, &entry).await?;
        Sequel::Retry
    } else {
        transaction.remove(table, &entry.id).await?;
        give_up(host, transaction, entry, &error).await?
    };
    Ok(Failure { kind, key, error, attempt, sequel })
}

async fn give_up(
    host: &Host,
    transaction: &Transaction,
    entry: Entry,
    error: &str,
) -> Result<Sequel, mnemon::Error> {
    let (service, is_effect) = (&*host.service, entry.id.is_effect());
    if is_effect && let Some(message) = host.behaviour.report_failure(&entry.payload, error) {
        return effects::deliver(service, transaction, &entry, message).await.map(|()| Sequel::Report);
    }
    // A rule that this program cannot use has made the entry wait instead.
    if let Ok(Some(next)) = timers::successor(service, &entry) {
        transaction.write(&service.tables.inbox, &next).await?;
    }
    let timer = Timer::of(service, &entry.id);
    let mut id = entry.stable_id();
    // An idempotency key may have been used again.
    while transaction.get(&service.tables.dead_letters, &id).await?.is_some() {
        id.push('+');
    }
    let letter = DeadLetter {
        id,
        key: entry.id.key().clone(),
        is_effect,
        payload: entry.content().clone(),
        error: error.to_owned(),
        failed_at: service.node.now(),
        timer: timer.as_ref().map(|timer| timer.name.to_owned()),
        timer_id: timer.as_ref().map(Timer::id),
        since_ms: entry.first_due_ms(),
    };
    transaction.write(&service.tables.dead_letters, &letter).await.map(|()| Sequel::DeadLetter)
}

pub(crate) async fn retry(service: &Service, id: &str) -> Result<bool, mnemon::Error> {
    let tables = &service.tables;
    let requeue = |transaction: Transaction| async move {
        let Some(letter) = transaction.get(&tables.dead_letters, id).await? else { return Ok(false) };
        transaction.remove(&tables.dead_letters, id).await?;
        let since_ms = letter.since_ms.unwrap_or_else(|| service.now_ms());
        if letter.is_effect {
            let id = EntryId::effect(service, letter.key, letter.id.clone());
            transaction.write(&tables.outbox, &Entry::new(id, letter.payload, letter.id, since_ms)).await?;
        } else {
            let mailbox = Mailbox { service, key: &letter.key, transaction: &transaction };
            mailbox.append(letter.payload, letter.id, since_ms).await?;
        }
        Ok(true)
    };
    service.node.transaction(requeue).await
}
