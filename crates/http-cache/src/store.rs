//! Response stores: a server process, tables, or a custom implementation.

mod process;
mod shared;
mod table;
mod text;

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::FetchError;
pub(crate) use process::ProcessStore;
pub(crate) use shared::SharedStore;
pub(crate) use table::{open_table, with_placement};

/// Where responses are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreKind {
    /// In the state of a server process inside this program.
    Process,
    /// In a local in-memory table.
    #[default]
    Local,
    /// In a local table that survives a restart. The node needs a data directory.
    Disc,
    /// In a strongly consistent in-memory table that is replicated to all nodes.
    Replicated,
    /// In a replicated table that is also stored on disk, so it survives a restart of all nodes.
    ReplicatedDisc,
    /// In an eventually consistent in-memory table on all nodes. Each node accepts writes even during a
    /// network partition.
    Eventual,
    /// In a partitioned in-memory table with one copy of each partition. The cache can exceed the memory of
    /// one machine, but a node's partitions are lost when it fails.
    Partitioned,
}

impl StoreKind {
    /// All store kinds.
    pub const ALL: [Self; 7] = [
        Self::Process,
        Self::Local,
        Self::Disc,
        Self::Replicated,
        Self::ReplicatedDisc,
        Self::Eventual,
        Self::Partitioned,
    ];

    /// The name of this kind in text form.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Process => "process",
            Self::Local => "local",
            Self::Disc => "disc",
            Self::Replicated => "replicated",
            Self::ReplicatedDisc => "replicated-disc",
            Self::Eventual => "eventual",
            Self::Partitioned => "partitioned",
        }
    }

    /// The default table name for this kind.
    #[must_use]
    pub fn table(self) -> String {
        format!("http_cache_{}", self.name().replace('-', "_"))
    }

    /// Whether the nodes of a cluster share one store and agree on which node sends each request to the
    /// origin.
    #[must_use]
    pub fn is_shared(self) -> bool {
        matches!(self, Self::Replicated | Self::ReplicatedDisc | Self::Partitioned)
    }

    /// Whether the node must belong to a cluster. A single-node cluster is enough.
    #[must_use]
    pub fn needs_cluster(self) -> bool {
        !matches!(self, Self::Process | Self::Local | Self::Disc)
    }
}

impl fmt::Display for StoreKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for StoreKind {
    type Err = FetchError;

    /// # Errors
    /// `Store` for a name that `Display` does not produce. The message lists the valid names.
    fn from_str(text: &str) -> Result<Self, FetchError> {
        Self::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(text)).ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            FetchError::Store(format!("unknown store kind {text:?}; expected one of {names}"))
        })
    }
}

/// A stored response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The store key, normally the URL. For every variant of a URL but the first, a line break and the
    /// request headers are appended. The keys of tag invalidation tokens start with `tag:`. Credentials are
    /// removed from the URL, and `#` and a digest are appended instead. The key of the list of a URL's
    /// redirect targets ends with a line break and `redirects`.
    pub url: String,
    /// Text that describes when, and for which requests, the response may be used.
    #[serde(with = "text")]
    pub policy: Bytes,
    /// The HTTP status code.
    pub status: u16,
    /// The time at which the response becomes stale, in milliseconds since the epoch.
    pub fresh_until_ms: u64,
    /// The body.
    pub body: Bytes,
}

/// The future returned by a store operation.
pub type StoreFuture<'s, T> = Pin<Box<dyn Future<Output = Result<T, FetchError>> + Send + 's>>;

/// Storage for responses. Implement this trait to provide a custom store.
pub trait AnswerStore: Send + Sync + 'static {
    /// Returns the entry for a URL, if any.
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>>;

    /// Stores a response for `ttl`, replacing any entry for the same URL.
    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()>;

    /// Removes the entry for a URL.
    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()>;

    /// Removes all entries.
    fn clear(&self) -> StoreFuture<'_, ()>;

    /// Decides whether this cache should send a request, when several programs share the store. A claim lasts
    /// for [`CLAIM_TIME`] and is renewed by calling this method again. The default implementation always
    /// returns [`Claim::Alone`], which is correct for a store used by a single program.
    fn claim<'s>(&'s self, _request: &'s str, _cache: &'s str) -> StoreFuture<'s, Claim> {
        Box::pin(async { Ok(Claim::Alone) })
    }

    /// Releases the claim on a request. If `is_kept` is `true`, the response was stored and the other caches
    /// read it from the store. Otherwise `claim` returns [`Claim::Alone`] to each of them for a while.
    fn release<'s>(&'s self, _request: &'s str, _is_kept: bool) -> StoreFuture<'s, ()> {
        Box::pin(async { Ok(()) })
    }
}

/// How long a cache's claim to send a request on behalf of all caches lasts, unless it is renewed.
pub const CLAIM_TIME: Duration = Duration::from_secs(3);

/// Which cache sends a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The calling cache sends the request without coordinating with other caches.
    Alone,
    /// The calling cache sends the request on behalf of all caches.
    Own,
    /// Another cache is sending the request.
    Other,
}

pub(crate) fn failed(cause: impl fmt::Display) -> FetchError {
    FetchError::Store(cause.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_kinds_round_trip_and_errors_list_the_valid_ones() {
        for kind in StoreKind::ALL {
            assert_eq!(kind.to_string().parse(), Ok(kind));
        }
        let refused = "redis".parse::<StoreKind>().unwrap_err().to_string();
        assert!(refused.contains("\"redis\""), "{refused}");
        let all = "process, local, disc, replicated, replicated-disc, eventual, partitioned";
        assert!(refused.ends_with(all), "{refused}");
    }
}
