//! Reads and changes the time to live of one key.

use mnemon_term::Term;

use crate::error::TableError;
use crate::router::remote::Request;
use crate::table_version::TableVersion;

impl TableVersion {
    /// The milliseconds until a key expires, or `None` if it is absent or does not expire.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub async fn time_to_live_ms(&self, key: Term) -> Result<Option<u64>, TableError> {
        Ok(u64::try_from(self.ask(Request::TimeToLive(key)).await?.count()?).ok())
    }

    /// Sets or removes the time to live of a key. Returns `false` if the key is absent, or has none to remove.
    ///
    /// # Errors
    /// The errors of a write.
    pub async fn expire_key(&self, key: Term, ttl_ms: Option<u64>) -> Result<bool, TableError> {
        self.ask(Request::Expire { key, ttl_ms }).await?.flag()
    }
}
