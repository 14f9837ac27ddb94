//! Reads and changes the time to live of one key.

use std::pin::pin;
use std::time::Duration;

use mnemon_table::TableError as Error;
use mnemon_term::Term;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Table, to_ms};
use crate::budget;

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Returns the time until a key expires, or `None` if it is absent or does not expire.
    ///
    /// # Errors
    /// See [`Table`] for the errors common to all methods.
    pub async fn ttl<K: Serialize + ?Sized>(&self, key: &K) -> Result<Option<Duration>, Error> {
        budget::consume().await;
        let work = pin!(async move {
            Ok(self.table.time_to_live_ms(self.checked_key(key)?).await?.map(Duration::from_millis))
        });
        self.traced("ttl", work).await
    }

    /// Makes a key expire after `ttl`, and returns whether it exists. Zero deletes it.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    #[doc(alias = "touch")]
    #[doc(alias = "set_ttl")]
    pub async fn expire<K: Serialize + ?Sized>(&self, key: &K, ttl: Duration) -> Result<bool, Error> {
        self.set_expiry(self.checked_key(key)?, Some(to_ms(ttl))).await
    }

    /// Removes a key's time to live until its next write, and returns whether it had one.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    pub async fn persist<K: Serialize + ?Sized>(&self, key: &K) -> Result<bool, Error> {
        self.set_expiry(self.checked_key(key)?, None).await
    }

    fn checked_key<K: Serialize + ?Sized>(&self, key: &K) -> Result<Term, Error> {
        let key = self.keys().term(key)?;
        self.check_key(&key).map(|()| key)
    }

    async fn set_expiry(&self, key: Term, ttl_ms: Option<u64>) -> Result<bool, Error> {
        budget::consume().await;
        let work = pin!(self.table.with_current_schema(|| self.table.expire_key(key.clone(), ttl_ms)));
        self.traced("expire", work).await
    }
}
