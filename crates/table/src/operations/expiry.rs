//! Reads and changes the time to live of one key.

use mnemon_control::FormatLevel;
use mnemon_term::Term;

use crate::error::TableError;
use crate::router::remote::Request;
use crate::table_version::TableVersion;

impl TableVersion {
    /// The milliseconds until a key expires, or `None` if it is absent or does not expire.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`, `NeedsUpgrade`.
    pub async fn time_to_live_ms(&self, key: Term) -> Result<Option<u64>, TableError> {
        self.require_record_options().await?;
        Ok(u64::try_from(self.ask(Request::TimeToLive(key)).await?.count()?).ok())
    }

    /// Sets or removes the time to live of a key. Returns `false` if the key is absent, or has none to remove.
    ///
    /// # Errors
    /// `NeedsUpgrade`, and the errors of a write.
    pub async fn expire_key(&self, key: Term, ttl_ms: Option<u64>) -> Result<bool, TableError> {
        self.require_record_options().await?;
        self.ask(Request::Expire { key, ttl_ms }).await?.flag()
    }

    /// Whether all nodes can apply the operations of format level 10.
    #[must_use]
    pub fn has_cache_features(&self) -> bool {
        self.router.has_level(FormatLevel::CACHE_FEATURES)
    }

    /// Checks that all nodes can read expiring hash fields. Call this before writing one.
    ///
    /// # Errors
    /// `Unsupported` if the cluster's format level is too low.
    pub fn check_field_expiry(&self) -> Result<(), TableError> {
        if self.has_cache_features() {
            return Ok(());
        }
        let cause = "expiring hash fields need format level 10; upgrade and start all nodes, or raise their \
                     max_format_level";
        Err(TableError::Unsupported { table: self.name(), cause })
    }

    /// Like `check_field_expiry`, but first tries to raise the level.
    pub(crate) async fn require_field_expiry(&self) -> Result<(), TableError> {
        self.router.require_level(FormatLevel::CACHE_FEATURES).await
    }

    /// Fails if a request could reach a node that is too old for it.
    pub(crate) async fn require_record_options(&self) -> Result<(), TableError> {
        if self.is_remote() { self.router.require_level(FormatLevel::RECORD_OPTIONS).await } else { Ok(()) }
    }
}
