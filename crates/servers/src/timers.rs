//! Sets, repeats and cancels a key's named timers.

use mnemon::{Term, Transaction};

use crate::entry::{Entry, EntryId, schedule_payload};
use crate::schedule::{Schedule, Times};
use crate::service::Service;
use crate::{DeadLetter, Error, ids, turn};

/// A named timer of one key.
pub(crate) struct Timer<'a> {
    pub(crate) service: &'a Service,
    pub(crate) key: &'a Term,
    pub(crate) name: &'a str,
}

impl<'a> Timer<'a> {
    pub(crate) fn of(service: &'a Service, id: &'a EntryId) -> Option<Self> {
        Some(Self { service, key: id.key(), name: id.timer_name()? })
    }

    fn entry_id(&self) -> EntryId {
        EntryId::timer(self.key.clone(), self.name)
    }

    /// The ID by which it finds its dead letters.
    pub(crate) fn id(&self) -> String {
        self.service.id_within(self.key, [&"timer".into(), &self.name.into()])
    }

    /// The ID of a schedule's run depends only on its time, so it is the same after any restore.
    fn run_at(&self, at_ms: u64, payload: Term) -> Entry {
        let id = ids::derive([&self.id().as_str().into(), &at_ms.cast_signed().into()]);
        Entry::new(self.entry_id(), payload, id, at_ms).postponed(at_ms)
    }

    pub(crate) async fn set(
        &self,
        transaction: &Transaction,
        Schedule(times): &Schedule,
        message: Term,
    ) -> Result<(), Error> {
        let (inbox, now_ms) = (&self.service.tables.inbox, self.service.now_ms());
        let entry = match times {
            Times::Once { at_ms } => {
                let id = turn::next_id(self.service, turn::Product::Timer);
                Entry::new(self.entry_id(), message, id, *at_ms).postponed(now_ms.max(*at_ms))
            }
            Times::Repeated(rule) => {
                let payload = schedule_payload(rule, message)?;
                match transaction.get(inbox, &self.entry_id()).await? {
                    Some(same) if same.payload == payload => return Ok(()),
                    Some(mut same) if same.rule().is_some_and(|stored| stored.as_ref() == Ok(rule)) => {
                        same.payload = payload;
                        same
                    }
                    _ => self.run_at(rule.first(now_ms)?, payload),
                }
            }
        };
        Ok(transaction.write(inbox, &entry).await?)
    }

    pub(crate) async fn cancel(&self, transaction: &Transaction) -> Result<(), mnemon::Error> {
        let letters = &self.service.tables.dead_letters;
        for letter in transaction.find(letters).filter(DeadLetter::TIMER_ID.eq(Some(self.id()))).all().await?
        {
            transaction.remove(letters, &letter.id).await?;
        }
        transaction.remove(&self.service.tables.inbox, &self.entry_id()).await
    }
}

/// The row that replaces a schedule's when its run ends. `None` for any other entry, and after the last run.
pub(crate) fn successor(service: &Service, entry: &Entry) -> Result<Option<Entry>, Error> {
    let Some((rule, timer)) = entry.rule().zip(Timer::of(service, &entry.id)) else { return Ok(None) };
    let at_ms = rule?.next(entry.since_ms.unwrap_or(entry.due_ms), service.now_ms())?;
    Ok(at_ms.map(|at_ms| timer.run_at(at_ms, entry.payload.clone())))
}
