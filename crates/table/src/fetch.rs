//! `fetch`: reads a record, loading it on a miss. Concurrent callers on one node share one load.
//!
//! Invariants: a load may return data as old as its start, so its result is cached only if the key has not
//! been written, deleted or cleared since. A caller that arrives after such a change does not wait for a load
//! that began before it. A load that hangs blocks no caller for longer than its first callers wait for it.

mod lease;

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_term::{Record, Term};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::error::TableError;
use crate::object::Object;
use crate::prepared::Prepared;
use crate::schema::Schema;
use crate::table::Table;
pub(crate) use lease::KeyLease;

/// How long an obsolete load may continue. Otherwise loads would pile up while their source hangs.
const OBSOLETE_LOAD_LIMIT: Duration = Duration::from_secs(60);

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

tokio::task_local! {
    /// The key that this task is loading, and the keys of the loaders that have started it.
    static LOADING: Vec<(Arc<Loads>, Vec<u8>)>;
}

/// A table's running loads, by encoded key.
#[derive(Default)]
pub(crate) struct Loads(Mutex<HashMap<Vec<u8>, watch::Receiver<Progress>>>);

/// The state of a load, for the callers that wait for it.
#[derive(Default)]
struct Progress {
    /// The lease of the key. The result may be cached only if the key has not changed since it was taken.
    lease: Option<Arc<KeyLease>>,
    answer: Option<Result<Record, TableError>>,
    /// Alive while the caller that started the load is waiting. Callers that arrive in that time share its `Demand`.
    starter: Weak<Arc<Demand>>,
    /// Whether all those callers are gone. The load continues, but later callers start another one.
    is_abandoned: bool,
}

/// Marks a load as abandoned when it is dropped.
struct Demand(watch::Sender<Progress>);

impl Drop for Demand {
    fn drop(&mut self) {
        self.0.send_modify(|progress| progress.is_abandoned = true);
    }
}

/// The right to load a key. Dropping it unregisters the load and answers its callers.
struct Claim {
    loads: Arc<Loads>,
    key: Vec<u8>,
    progress: watch::Sender<Progress>,
    answer: Option<Result<Record, TableError>>,
}

impl Loads {
    /// Registers a load of the key, or returns the one that is already running.
    fn claim(self: &Arc<Self>, key: &[u8]) -> Result<Claim, watch::Receiver<Progress>> {
        let mut loads = self.0.lock();
        if let Some(running) = loads.get(key) {
            return Err(running.clone());
        }
        let (progress, running) = watch::channel(Progress::default());
        loads.insert(key.to_vec(), running);
        Ok(Claim { loads: self.clone(), key: key.to_vec(), progress, answer: None })
    }

    /// Unregisters a load, unless a newer one has replaced it.
    fn remove(&self, key: &[u8], load: &watch::Receiver<Progress>) {
        let mut loads = self.0.lock();
        if loads.get(key).is_some_and(|running| running.same_channel(load)) {
            loads.remove(key);
        }
    }
}

impl Claim {
    /// Whether nobody waits for the load, and another one has taken its place.
    fn is_obsolete(&self) -> bool {
        let own = self.progress.subscribe();
        let is_replaced =
            self.loads.0.lock().get(&self.key).is_none_or(|running| !running.same_channel(&own));
        is_replaced && own.borrow().is_abandoned
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        // Unregister the load before answering, so that no later caller receives its error.
        self.loads.remove(&self.key, &self.progress.subscribe());
        let stopped = || {
            Err(TableError::LoadFailed("the tokio runtime shut down before the loader finished".to_owned()))
        };
        self.progress
            .send_modify(|progress| progress.answer = Some(self.answer.take().unwrap_or_else(stopped)));
    }
}

/// Waits for a running load. Returns `None` if the key has changed since it began, or if it is abandoned.
async fn join(table: &Table, load: &mut watch::Receiver<Progress>) -> Option<Result<Record, TableError>> {
    let lease = load.wait_for(|progress| progress.lease.is_some()).await.ok()?.lease.clone()?;
    let starter = load.borrow().starter.clone();
    let _demand = starter.upgrade().map(|demand| Arc::clone(&*demand));
    if !lease.holds(table).await {
        return None;
    }
    drop(lease);
    answer_of(load).await
}

async fn answer_of(load: &mut watch::Receiver<Progress>) -> Option<Result<Record, TableError>> {
    load.wait_for(|progress| progress.answer.is_some() || progress.is_abandoned).await.ok()?.answer.clone()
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
        if let Some(found) = self.with_current_schema(|| self.read(key)).await? {
            return Ok(Fetched::Found(found));
        }
        let bytes = self.key_bytes(key);
        self.check_not_loading(key)?;
        let claim = loop {
            match self.loads.claim(&bytes) {
                Ok(claim) => break claim,
                Err(mut running) => match join(self, &mut running).await {
                    Some(answer) => return answer.map(Fetched::Loaded),
                    None => self.loads.remove(&bytes, &running),
                },
            }
        };
        // Another load may have finished since the first read.
        let lease = match self.with_current_schema(|| KeyLease::take(self, key)).await? {
            Ok(lease) => Arc::new(lease),
            Err(found) => return Ok(Fetched::Found(found)),
        };
        let starter = Arc::new(Arc::new(Demand(claim.progress.clone())));
        claim.progress.send_modify(|progress| {
            (progress.lease, progress.starter) = (Some(lease.clone()), Arc::downgrade(&starter))
        });
        let (mut running, schema) = (claim.progress.subscribe(), Arc::clone(&self.schema()));
        let mut callers = LOADING.try_with(Vec::clone).unwrap_or_default();
        callers.push((self.loads.clone(), bytes));
        let load = tokio::spawn(LOADING.scope(callers, loader(key.clone())));
        tokio::spawn(finish(self.clone(), (key.clone(), lease, schema), load, claim));
        answer_of(&mut running)
            .await
            .expect("a load is not abandoned while its starter waits")
            .map(Fetched::Loaded)
    }

    /// Checks that the calling task is not the loader of this key, nor one that such a loader has started.
    ///
    /// # Errors
    /// `LoadFailed`.
    pub fn check_not_loading(&self, key: &Term) -> Result<(), TableError> {
        let is_own =
            |(loads, loading): &(_, Vec<u8>)| Arc::ptr_eq(loads, &self.loads) && **loading == *self.key(key);
        if LOADING.try_with(|callers| callers.iter().any(is_own)).unwrap_or(false) {
            let cause = format!(
                "a loader of table {:?} has fetched its own key, and would wait forever",
                self.name()
            );
            return Err(TableError::LoadFailed(cause));
        }
        Ok(())
    }
}

/// Awaits a load, caches its record if requested, and notifies the waiting callers.
async fn finish<E: std::fmt::Display>(
    table: Arc<Table>,
    (key, lease, schema): (Term, Arc<KeyLease>, Arc<Schema>),
    mut load: tokio::task::JoinHandle<Result<Load, E>>,
    mut claim: Claim,
) {
    let ended = loop {
        match tokio::time::timeout(OBSOLETE_LOAD_LIMIT, &mut load).await {
            Ok(ended) => break ended,
            Err(_) if claim.is_obsolete() => load.abort(),
            Err(_) => {}
        }
    };
    let answer = match ended {
        Ok(Ok(loaded)) => keep(&table, &key, loaded, &lease, &schema).await,
        Ok(Err(error)) => Err(TableError::LoadFailed(error.to_string())),
        Err(stopped) if stopped.is_panic() => {
            Err(TableError::LoadFailed(format!("the loader panicked: {}", panic_text(stopped.into_panic()))))
        }
        Err(_) => Err(TableError::LoadFailed("the loader was cancelled".to_owned())),
    };
    // The claim ends only after the record is stored, so that no caller loads it again in between.
    claim.answer = Some(answer);
}

/// `schema` is the table's schema before the load.
async fn keep(
    table: &Table,
    key: &Term,
    load: Load,
    lease: &KeyLease,
    schema: &Schema,
) -> Result<Record, TableError> {
    let (record, ttl_ms, is_cached) = match load {
        Load::Commit(record) => (record, None, true),
        Load::CommitFor(record, ttl_ms) => (record, Some(ttl_ms), true),
        Load::Ignore(record) => (record, None, false),
    };
    let error = match store(table, key, &record, is_cached.then_some((lease, ttl_ms))).await {
        Ok(newer) => return Ok(newer.unwrap_or(record.value)),
        Err(error) => error,
    };
    // The loader cannot run again. If the table is only moving or gaining attributes, return the record uncached.
    let newest = table.schema_of(u64::MAX);
    let is_valid = match error {
        TableError::Transforming(_) => newest.extends(schema),
        TableError::BadRecord { .. } => newest.had_arity(record.value.as_ref().arity()),
        _ => false,
    };
    if is_valid { newest.extend_record(record.value) } else { Err(error) }
}

/// Validates a loaded record, and caches it if there is a lease. Returns the stored record if that is newer.
async fn store(
    table: &Table,
    key: &Term,
    record: &Prepared<Record>,
    caching: Option<(&KeyLease, Option<u64>)>,
) -> Result<Option<Record>, TableError> {
    if *table.record_key(record.value.as_ref())? != *table.key(key) {
        return Err(TableError::LoadFailed(
            "the loader returned a record whose key differs from the requested key".to_owned(),
        ));
    }
    if let Some((lease, ttl_ms)) = caching {
        if lease.fill(table, record, ttl_ms).await? {
            return Ok(None);
        }
        if let Some(newer) = table.read(key).await? {
            return newer.to_record().map(Some);
        }
    }
    // The callers decode the record with the current schema.
    table.check_epoch(record.schema_epoch).map(|()| None).map_err(|_| TableError::Transforming(table.name()))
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
    use crate::schema::AttributeType;

    async fn pages() -> Arc<Table> {
        let catalog = Catalog::local(Box::new(ManualClock::at(1)));
        let schema = Schema::builder("pages").attribute("url", AttributeType::Any);
        let schema = schema.attribute("body", AttributeType::Any).build().unwrap();
        catalog.admin().create(schema).await.unwrap()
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
        assert!(table.local().unwrap().dirty_read(&Term::from("/")).unwrap().is_some());
    }

    #[tokio::test]
    async fn a_load_is_returned_if_a_running_schema_change_only_appends_attributes() {
        for (second, is_returned) in [("body", true), ("title", false)] {
            let table = pages().await;
            let add = |schema: crate::schema::SchemaBuilder, name| schema.attribute(name, AttributeType::Any);
            let next =
                ["url", second, "hits"].into_iter().fold(Schema::builder("pages"), add).build().unwrap();
            let record = Prepared::new(table.schema_epoch(), page("home"));
            table.begin_layout_change(&next.with_defaults(&table.schema(), &[Term::Int(0)]).unwrap());
            table.begin_schema_epoch();
            let fetched =
                table.fetch(&Term::from("/"), |_| async { Ok::<_, String>(Load::Commit(record)) }).await;
            let extended =
                Record::new([TermRef::from("/"), TermRef::from("home"), TermRef::from(0i64)]).unwrap();
            let expected =
                if is_returned { Ok(extended) } else { Err(TableError::Transforming(table.name())) };
            assert_eq!(fetched.and_then(|fetched| fetched.to_record()), expected);
            assert_eq!(table.local().unwrap().size(), 0);
        }
    }

    #[tokio::test]
    async fn an_ignored_record_is_returned_but_not_cached() {
        let table = pages().await;
        let loader = |_| async { Ok::<_, String>(Load::Ignore(page("secret").into())) };
        assert_eq!(table.fetch(&Term::from("/"), loader).await.unwrap().to_record().unwrap(), page("secret"));
        assert!(table.local().unwrap().dirty_read(&Term::from("/")).unwrap().is_none());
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
