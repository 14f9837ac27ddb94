//! `fetch`: reads a record, loading it on a miss. Concurrent callers share one load.
//!
//! Invariants: a load may return data as old as its start, so its result is cached only if the key has not
//! been written, deleted or cleared since. A caller that arrives after such a change does not wait for a load
//! that began before it.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;

use mnemon_store::Lease;
use mnemon_term::{Record, Term};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::TableError;
use crate::object::{Object, first_object};
use crate::prepared::Prepared;
use crate::table::Table;

/// A loaded record, and whether to cache it.
#[derive(Clone, Debug)]
pub enum Load {
    /// Write it to the table, with the table's time to live.
    Commit(Prepared<Record>),
    /// Write it to the table, with this time to live in milliseconds.
    CommitFor(Prepared<Record>, u64),
    /// Return it to the waiting callers without caching it.
    Ignore(Prepared<Record>),
}

/// The result of `fetch`.
#[derive(Clone, Debug)]
pub enum Fetched {
    /// The record was in the table.
    Found(Object),
    /// The record was absent. This is the result of this or a concurrent caller's load, or a record written
    /// during the load.
    Loaded(Record),
}

impl Fetched {
    /// The record.
    ///
    /// # Errors
    /// Same as [`Object::to_record`].
    pub fn to_record(&self) -> Result<Record, TableError> {
        match self {
            Self::Found(object) => object.to_record(),
            Self::Loaded(record) => Ok(record.clone()),
        }
    }
}

type Answer = Option<Result<Record, TableError>>;

/// A table's running loads, by encoded key.
#[derive(Default)]
pub(crate) struct Loads(Mutex<HashMap<Vec<u8>, RunningLoad>>);

/// A load that callers can wait for.
struct RunningLoad {
    answer: watch::Receiver<Answer>,
    /// A lease on the key. The result may be cached only if the key has not changed since the lease was
    /// taken.
    lease: Arc<Lease>,
}

impl RunningLoad {
    /// Whether the key is unchanged since the load began, so that a new caller can share its result.
    fn is_current(&self, table: &Table) -> bool {
        Arc::ptr_eq(self.lease.copy(), table.shared_copy()) && self.lease.holds()
    }
}

impl Table {
    /// Returns the record under `key`, running `loader` on a miss. Concurrent callers for the same key wait
    /// for the running load. Its error or panic is returned to all of them and is not cached, so the next
    /// call loads again. The load continues if its caller is dropped. Must be called inside a tokio runtime.
    ///
    /// A write, delete or clear of the key during the load takes precedence, and the loaded record is not
    /// cached. Waiting callers receive the stored record if there is one, and otherwise the loaded record.
    /// Callers that arrive after the change do not wait for that load.
    ///
    /// # Errors
    /// `LoadFailed` with the loader's error or panic; errors of writing the record.
    pub async fn fetch<F, L, E>(self: &Arc<Self>, key: &Term, loader: F) -> Result<Fetched, TableError>
    where
        F: FnOnce(Term) -> L,
        L: Future<Output = Result<Load, E>> + Send + 'static,
        E: std::fmt::Display + Send + 'static,
    {
        self.caught_up().await?;
        if let Some(found) = self.dirty_read(key)? {
            return Ok(Fetched::Found(found));
        }
        let bytes = self.key_bytes(key);
        let mut answer = {
            let mut loads = self.loads.0.lock();
            match loads.get(&bytes).filter(|load| load.is_current(self)) {
                Some(in_progress) => in_progress.answer.clone(),
                None => {
                    let lease = Arc::new(self.shared_copy().lease(&bytes));
                    // Another load may have finished between the first read and taking the lock.
                    if let Some(found) = self.dirty_read(key)? {
                        return Ok(Fetched::Found(found));
                    }
                    let (sender, answer) = watch::channel(None);
                    let in_progress = RunningLoad { answer: answer.clone(), lease: lease.clone() };
                    loads.insert(bytes.clone(), in_progress);
                    let load = tokio::spawn(loader(key.clone()));
                    tokio::spawn(finish(self.clone(), (bytes, lease), load, sender));
                    answer
                }
            }
        };
        let loaded = answer.wait_for(Option::is_some).await;
        match loaded.as_deref() {
            Ok(Some(Ok(record))) => Ok(Fetched::Loaded(record.clone())),
            Ok(Some(Err(error))) => Err(error.clone()),
            Ok(None) | Err(_) => Err(TableError::LoadFailed(
                "the tokio runtime shut down before the loader finished".to_owned(),
            )),
        }
    }
}

/// Awaits a load, caches its record if requested, and notifies the waiting callers.
async fn finish<E: std::fmt::Display>(
    table: Arc<Table>,
    (key, lease): (Vec<u8>, Arc<Lease>),
    load: tokio::task::JoinHandle<Result<Load, E>>,
    sender: watch::Sender<Answer>,
) {
    let answer = match load.await {
        Ok(Ok(loaded)) => keep(&table, &key, loaded, &lease).await,
        Ok(Err(error)) => Err(TableError::LoadFailed(error.to_string())),
        Err(stopped) if stopped.is_panic() => {
            Err(TableError::LoadFailed(format!("the loader panicked: {}", panic_text(stopped.into_panic()))))
        }
        Err(_) => Err(TableError::LoadFailed("the loader was cancelled".to_owned())),
    };
    // Remove the load only after storing its record, so that no caller loads it again in between.
    let mut loads = table.loads.0.lock();
    // A newer load, started after a change, may have replaced this entry.
    if loads.get(&key).is_some_and(|load| Arc::ptr_eq(&load.lease, &lease)) {
        loads.remove(&key);
    }
    drop(loads);
    sender.send_replace(Some(answer));
}

async fn keep(table: &Table, key: &[u8], load: Load, lease: &Lease) -> Result<Record, TableError> {
    let (record, expiry) = match load {
        Load::Commit(record) => (record, Some(table.default_expiry())),
        Load::CommitFor(record, ttl_ms) => (record, Some(table.expiry_in(ttl_ms))),
        Load::Ignore(record) => (record, None),
    };
    if *table.record_key(record.value.as_ref())? != *key {
        return Err(TableError::LoadFailed(
            "the loader returned a record whose key differs from the requested key".to_owned(),
        ));
    }
    let Some(expiry) = expiry else { return Ok(record.value) };
    match table.fill(lease, record.as_ref(), expiry).await {
        Ok(()) => Ok(record.value),
        Err(TableError::Conflict) => {
            table.row(key)?.and_then(first_object).map_or(Ok(record.value), |newer| newer.to_record())
        }
        Err(refused) => Err(refused),
    }
}

fn panic_text(panic: Box<dyn std::any::Any + Send>) -> String {
    panic
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned())
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "no message".to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use mnemon_store::ManualClock;
    use mnemon_term::TermRef;

    use super::*;
    use crate::catalog::Catalog;
    use crate::schema::{AttributeType, Schema};

    async fn pages() -> Arc<Table> {
        let catalog = Catalog::local(Box::new(ManualClock::at(1)));
        let schema = Schema::builder("pages").attribute("url", AttributeType::Any);
        let schema = schema.attribute("body", AttributeType::Any).build().unwrap();
        catalog.create(schema).await.unwrap()
    }

    fn page(body: &str) -> Record {
        Record::new([TermRef::from("/"), TermRef::from(body)]).unwrap()
    }

    #[tokio::test]
    async fn concurrent_fetches_share_one_load() {
        let table = pages().await;
        let loads = Arc::new(AtomicUsize::new(0));
        let open = Arc::new(tokio::sync::Notify::new());
        let waiters: Vec<_> = (0..20)
            .map(|_| {
                let (table, loads, open) = (table.clone(), loads.clone(), open.clone());
                tokio::spawn(async move {
                    let loader = |_| async move {
                        loads.fetch_add(1, Ordering::SeqCst);
                        open.notified().await;
                        Ok::<_, String>(Load::Commit(page("home").into()))
                    };
                    table.fetch(&Term::from("/"), loader).await.unwrap().to_record().unwrap()
                })
            })
            .collect();
        while loads.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        open.notify_one();
        for waiter in waiters {
            assert_eq!(waiter.await.unwrap(), page("home"));
        }
        assert_eq!(loads.load(Ordering::SeqCst), 1);
        assert!(table.dirty_read(&Term::from("/")).unwrap().is_some());
    }

    #[tokio::test]
    async fn an_ignored_record_is_returned_but_not_cached() {
        let table = pages().await;
        let loader = |_| async { Ok::<_, String>(Load::Ignore(page("secret").into())) };
        assert_eq!(table.fetch(&Term::from("/"), loader).await.unwrap().to_record().unwrap(), page("secret"));
        assert!(table.dirty_read(&Term::from("/")).unwrap().is_none());
    }

    #[tokio::test]
    async fn loader_errors_and_panics_are_returned_and_not_cached() {
        let table = pages().await;
        let key = Term::from("/");
        let failed = table.fetch(&key, |_| async { Err::<Load, _>("offline") }).await;
        assert!(matches!(failed, Err(TableError::LoadFailed(cause)) if cause == "offline"));
        let panicked = table.fetch(&key, |_| async { panic!("boom") as Result<Load, String> }).await;
        assert!(matches!(panicked, Err(TableError::LoadFailed(cause)) if cause.contains("boom")));
        let other_key = Record::new([TermRef::from("/other"), TermRef::from("x")]).unwrap();
        let stray = table.fetch(&key, |_| async { Ok::<_, String>(Load::Commit(other_key.into())) }).await;
        assert!(matches!(stray, Err(TableError::LoadFailed(_))));
        let loaded =
            table.fetch(&key, |_| async { Ok::<_, String>(Load::Commit(page("home").into())) }).await;
        assert_eq!(loaded.unwrap().to_record().unwrap(), page("home"));
    }
}
