//! `fetch`: using a table as a read-through cache.

use std::fmt::Display;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use mnemon_table::{Prepared, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

use super::{Table, to_ms};

/// A record loaded for [`Table::fetch`], and whether to cache it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load<T> {
    /// Cache the record with the table's time to live.
    Commit(T),
    /// Cache the record for the given duration.
    CommitFor(T, Duration),
    /// Return the record to the waiting callers without caching it.
    Ignore(T),
}

impl<T: Serialize + DeserializeOwned> Load<T> {
    fn encode(self, table: &Table<T>) -> Result<mnemon_table::Load, Error> {
        let encode = |value| {
            table.reencoding_now(|| table.encode(&value).map(|of| Prepared::new(of.schema_epoch, of.record)))
        };
        Ok(match self {
            Self::Commit(value) => mnemon_table::Load::Commit(encode(value)?),
            Self::CommitFor(value, ttl) => mnemon_table::Load::CommitFor(encode(value)?, to_ms(ttl)),
            Self::Ignore(value) => mnemon_table::Load::Ignore(encode(value)?),
        })
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Table<T> {
    /// Returns the record under `key`, running `loader` on a miss. The loaded record must have the same key.
    ///
    /// Concurrent callers for the same key wait for the running load, and their own loaders are dropped. A
    /// loader's error or panic is returned to all waiting callers and is not cached, so the next call loads
    /// again. The loader runs in a separate task and continues if its caller is dropped. Once that caller and those
    /// that were waiting with it are gone, later callers run their own loader. Must be called inside a tokio runtime.
    ///
    /// A write, delete or clear of the key during the load takes precedence: the loaded record is not cached,
    /// and later callers do not wait for that load.
    ///
    /// # Errors
    /// [`Error::LoadFailed`] if the loader fails, panics, fetches its own key or returns a different one, and the errors of
    /// [`write`](Self::write).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use mnemon::{Load, Node};
    ///
    /// async fn ask_the_service(city: &str) -> Result<Load<(String, f64)>, std::io::Error> {
    ///     // … a slow request whose result is cached for a minute.
    ///     Ok(Load::CommitFor((city.to_owned(), 21.5), Duration::from_secs(60)))
    /// }
    ///
    /// let node = Node::builder().start().await?;
    /// let weather = node.create_table::<(String, f64)>("weather").max_entries(1_000).await?;
    /// let (_, celsius) = weather.fetch("Paris", ask_the_service("Paris")).await?;
    /// assert_eq!(celsius, 21.5);
    /// # Ok(()) }
    /// ```
    pub async fn fetch<K, L, E>(&self, key: &K, loader: L) -> Result<T, Error>
    where
        K: Serialize + ?Sized,
        L: Future<Output = Result<Load<T>, E>> + Send + 'static,
        E: Display + Send + 'static,
    {
        if let Some(found) = self.read(key).await? {
            return Ok(found);
        }
        let key = self.keys().term(key)?;
        let table = self.clone();
        let encoded = async move {
            match loader.await {
                Ok(load) => load.encode(&table).map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            }
        };
        let fetched = self.traced("fetch", pin!(self.table.fetch(&key, move |_| encoded))).await?;
        match fetched {
            mnemon_table::Fetched::Found(object) => self.decode(&object),
            mnemon_table::Fetched::Loaded(record) => self.value(u64::MAX, record.as_ref()),
        }
    }

    /// Like [`fetch`](Self::fetch), but returns the loader's error unchanged. An error is not shared: after a load
    /// has failed, the next waiting caller runs its own loader.
    ///
    /// # Errors
    /// The error of `loader`, or the converted error of `fetch`.
    pub async fn try_fetch<K, L, E>(&self, key: &K, loader: L) -> Result<T, E>
    where
        K: Serialize + ?Sized,
        L: Future<Output = Result<Load<T>, E>> + Send + 'static,
        E: From<Error> + Send + 'static,
    {
        if let Some(found) = self.read(key).await? {
            return Ok(found);
        }
        self.table.check_not_loading(&self.keys().term(key)?)?;
        let own = Arc::new(Mutex::new((Some(loader), None)));
        loop {
            let shared = own.clone();
            let load = async move {
                let (loader, failure) = &mut *shared.lock().await;
                loader.take().ok_or("the loader has already run")?.await.map_err(|error| {
                    *failure = Some(error);
                    "the loader of another caller has failed"
                })
            };
            let error = match self.fetch(key, load).await {
                Ok(record) => return Ok(record),
                Err(error) => error,
            };
            let (unused_loader, failure) = &mut *own.lock().await;
            if unused_loader.is_none() || !matches!(error, Error::LoadFailed(_)) {
                return Err(failure.take().unwrap_or_else(|| error.into()));
            }
        }
    }
}
