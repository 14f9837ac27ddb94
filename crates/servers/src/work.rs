//! Lists, measures, retries and discards stored work, for the program and the console.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _};
use mnemon::servers_support::{Backlog, Work, WorkKind, WorkQueue};
use mnemon::term::{from_record, to_record};
use mnemon::{Error, Find, Record, Table, Transaction};

use crate::entry::{Entry, EntryId};
use crate::service::{Service, from_ms};
use crate::{DeadLetter, dead_letters, routing};

/// The number of rows of each table that a backlog counts.
const COUNTED_MAX: usize = 100_000;
/// A retry within this time keeps the servers from being idle.
const IMMINENT: Duration = Duration::from_secs(1);

fn encode_id(id: &EntryId) -> Result<String, Error> {
    Ok(BASE64_URL_SAFE_NO_PAD.encode(to_record(id)?.as_bytes()))
}

fn decode_id(id: &str) -> Option<EntryId> {
    from_record(Record::from_bytes(BASE64_URL_SAFE_NO_PAD.decode(id).ok()?).ok()?.as_ref()).ok()
}

impl Service {
    fn describe(&self, entry: Entry) -> Result<Work, Error> {
        Ok(Work {
            id: encode_id(&entry.id)?,
            kind: entry.id.kind(),
            key: entry.id.key().clone(),
            timer: entry.id.timer_name().map(str::to_owned),
            payload: entry.content().clone(),
            time: from_ms(if entry.due_ms == 0 { entry.since_ms.unwrap_or(0) } else { entry.due_ms }),
            failures: entry.failures,
            error: entry.error,
        })
    }

    fn due_within(&self, table: &Table<Entry>, time: Duration) -> Find<Entry> {
        table.find().filter(Entry::DUE_MS.le(self.ms_after(time))).order_by(Entry::DUE_MS).skip_unreadable()
    }

    async fn measure(&self) -> Result<Backlog, Error> {
        let (now_ms, mut backlog) = (self.now_ms(), Backlog::default());
        // A failed message or timer is postponed by at most its backoff.
        let inbox = self.due_within(&self.tables.inbox, self.settings.retries.longest).limit(COUNTED_MAX);
        let outbox = self.due_within(&self.tables.outbox, Duration::MAX).limit(COUNTED_MAX);
        let mut entries = inbox.stream().chain(outbox.stream());
        while let Some(entry) = entries.try_next().await? {
            let pending = match entry.id.kind() {
                WorkKind::Timer if entry.due_ms > now_ms && entry.failures == 0 => continue,
                WorkKind::Timer => &mut backlog.timers,
                WorkKind::Effect => &mut backlog.effects,
                _ => &mut backlog.messages,
            };
            let age_ms = entry.first_due_ms().map_or(0, |since_ms| now_ms.saturating_sub(since_ms));
            pending.count += 1;
            pending.age = pending.age.max(Duration::from_millis(age_ms));
        }
        backlog.dead_letters = self.tables.dead_letters.count().await?;
        Ok(backlog)
    }

    async fn waiting(&self, limit: usize) -> Result<Vec<Work>, Error> {
        let mut work = Vec::new();
        for table in [&self.tables.inbox, &self.tables.outbox] {
            for entry in self.due_within(table, Duration::MAX).limit(limit).all().await? {
                work.push(self.describe(entry)?);
            }
        }
        work.sort_by_key(|work| work.time);
        work.truncate(limit);
        Ok(work)
    }

    async fn newest_dead_letters(&self, limit: usize) -> Result<Vec<Work>, Error> {
        let describe = |letter: DeadLetter| Work {
            id: letter.id,
            kind: match (letter.is_effect, &letter.timer) {
                (true, _) => WorkKind::Effect,
                (false, Some(_)) => WorkKind::Timer,
                (false, None) => WorkKind::Message,
            },
            key: letter.key,
            timer: letter.timer,
            payload: letter.payload,
            time: letter.failed_at,
            failures: 0,
            error: Some(letter.error),
        };
        let newest = self.tables.dead_letters.find().order_by_descending(DeadLetter::FAILED_AT).limit(limit);
        Ok(newest.skip_unreadable().all().await?.into_iter().map(describe).collect())
    }

    async fn run_now(&self, id: &str) -> Result<bool, Error> {
        let Some(id) = &decode_id(id) else { return Ok(false) };
        let (table, now_ms) = (self.tables.of(id), self.now_ms());
        let run_now = |transaction: Transaction| async move {
            match transaction.get(table, id).await? {
                None => Ok(false),
                Some(entry) if entry.runs.iter().any(|run| routing::is_alive(self, &run.0)) => Ok(false),
                Some(entry) if entry.due_ms <= now_ms => Ok(true),
                Some(entry) => transaction.write(table, &entry.postponed(now_ms)).await.map(|()| true),
            }
        };
        self.node.transaction(run_now).await
    }

    async fn delete(&self, id: &str) -> Result<bool, Error> {
        let Some(id) = decode_id(id) else { return Ok(false) };
        self.tables.of(&id).remove(&id).await
    }

    async fn imminent(&self) -> Result<Option<Work>, Error> {
        let [inbox, outbox] =
            [&self.tables.inbox, &self.tables.outbox].map(|table| self.due_within(table, IMMINENT));
        let mut entries = inbox.stream().chain(outbox.stream());
        while let Some(entry) = entries.try_next().await? {
            if entry.failures > 0 || entry.due_ms <= self.now_ms() {
                return self.describe(entry).map(Some);
            }
        }
        Ok(None)
    }
}

impl WorkQueue for Service {
    fn backlog(&self) -> BoxFuture<'_, Result<Backlog, Error>> {
        Box::pin(self.measure())
    }

    fn list(&self, is_dead: bool, limit: usize) -> BoxFuture<'_, Result<Vec<Work>, Error>> {
        if is_dead { Box::pin(self.newest_dead_letters(limit)) } else { Box::pin(self.waiting(limit)) }
    }

    fn retry<'a>(&'a self, is_dead: bool, id: &'a str) -> BoxFuture<'a, Result<bool, Error>> {
        if is_dead { Box::pin(dead_letters::retry(self, id)) } else { Box::pin(self.run_now(id)) }
    }

    fn discard<'a>(&'a self, is_dead: bool, id: &'a str) -> BoxFuture<'a, Result<bool, Error>> {
        if is_dead { Box::pin(self.tables.dead_letters.remove(id)) } else { Box::pin(self.delete(id)) }
    }

    fn next_due(&self) -> BoxFuture<'_, Result<Option<Work>, Error>> {
        Box::pin(self.imminent())
    }
}
