//! Failed messages and effects, which are retried with backoff and finally set aside.

use std::time::SystemTime;

use mnemon::{Record, Term, Transaction};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::inbox::{self, Entry, EntryId};
use crate::service::Service;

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
    /// The message or effect, which [`mnemon::term::from_term`] decodes.
    pub payload: Term,
    /// The cause of the last failure.
    pub error: String,
    /// The time of the last failure.
    pub failed_at: SystemTime,
}

/// Replaces a failed entry with its next attempt, or with a dead letter. Returns whether it will be retried.
pub(crate) async fn record_failure(
    service: &Service,
    transaction: &Transaction,
    entry: Entry,
    error: String,
) -> Result<bool, mnemon::Error> {
    let Entry { id, payload, failures, .. } = entry;
    let (key, is_effect, tables) = (id.key().clone(), id.is_effect(), &service.tables);
    let table = if is_effect { &tables.outbox } else { &tables.inbox };
    if failures.saturating_add(1) >= service.settings.attempts {
        transaction.remove(table, &id).await?;
        let id = if is_effect { id.name().to_owned() } else { service.new_id() };
        let letter = DeadLetter { id, key, is_effect, payload, error, failed_at: service.node.now() };
        return transaction.write(&tables.dead_letters, &letter).await.map(|()| false);
    }
    let (first, longest) = service.settings.backoff;
    let due_ms = service.ms_after(first.saturating_mul(2_u32.saturating_pow(failures)).min(longest));
    let entry = Entry { id, due_ms, payload, failures: failures + 1, error: Some(error) };
    transaction.write(table, &entry).await.map(|()| true)
}

pub(crate) async fn retry(service: &Service, id: &str) -> Result<bool, Error> {
    let tables = &service.tables;
    let requeue = |transaction: Transaction| async move {
        let Some(letter) = transaction.get(&tables.dead_letters, id).await? else { return Ok(false) };
        transaction.remove(&tables.dead_letters, id).await?;
        if letter.is_effect {
            let effect = Entry::new(EntryId::effect(letter.key, letter.id), letter.payload);
            transaction.write(&tables.outbox, &effect).await?;
        } else {
            inbox::send_in(&transaction, service, letter.key, letter.payload).await?;
        }
        Ok(true)
    };
    service.node.transaction(requeue).await
}
