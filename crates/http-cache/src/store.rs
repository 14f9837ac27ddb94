//! Where answers are kept: in a server's state, in tables, or wherever else.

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
pub(crate) use table::{open_table, placed};

/// Where answers are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreKind {
    /// In the state of a server of this program.
    Process,
    /// In a table of this node, in memory.
    #[default]
    Local,
    /// In a table of this node that is there again after a restart. The node needs a data directory.
    Disc,
    /// In a table that all nodes of the cluster have in memory and agree on.
    Replicated,
    /// The same, on disc as well: also there after all nodes have been restarted.
    ReplicatedDisc,
    /// In a table that all nodes have in memory and write by themselves, whatever the network does.
    Eventual,
    /// In a table whose partitions are spread over the nodes of the cluster, each in the memory of one of them. So it may be larger than the
    /// memory of a machine, and a node that fails takes its part along.
    Partitioned,
}

impl StoreKind {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::Process,
        Self::Local,
        Self::Disc,
        Self::Replicated,
        Self::ReplicatedDisc,
        Self::Eventual,
        Self::Partitioned,
    ];

    /// How it is written.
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

    /// The table that has its answers, unless another one is named.
    #[must_use]
    pub fn table(self) -> String {
        format!("http_cache_{}", self.name().replace('-', "_"))
    }

    /// Whether the nodes of a cluster have one store together, and agree on which of them asks an origin.
    #[must_use]
    pub fn is_shared(self) -> bool {
        matches!(self, Self::Replicated | Self::ReplicatedDisc | Self::Partitioned)
    }

    /// Whether the node has to be in a cluster, which may have one node only.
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
    /// `Store` for any other word than those that `Display` writes; it lists them.
    fn from_str(text: &str) -> Result<Self, FetchError> {
        Self::ALL.into_iter().find(|kind| kind.name() == text).ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            FetchError::Store(format!("there is no store {text:?}; the stores are {names}"))
        })
    }
}

/// What is kept of an answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The address. With a line break behind it other variants of the same address, and behind `tag:` what tags are known by.
    /// Credentials are removed from the address, and `#` and a digest are appended instead.
    pub url: String,
    /// When and for whom it may be used: text.
    #[serde(with = "text")]
    pub policy: Bytes,
    /// The answer's status.
    pub status: u16,
    /// Until when it is fresh, in milliseconds since the epoch.
    pub fresh_until_ms: u64,
    /// The body.
    pub body: Bytes,
}

/// What a store answers later.
pub type StoreFuture<'s, T> = Pin<Box<dyn Future<Output = Result<T, FetchError>> + Send + 's>>;

/// A place for answers. Implement it to keep them elsewhere.
pub trait AnswerStore: Send + Sync + 'static {
    /// What is kept of an address.
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>>;

    /// Keeps an answer for so long, in the place of what was kept of its address.
    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()>;

    /// Forgets what is kept of an address.
    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()>;

    /// Forgets everything.
    fn clear(&self) -> StoreFuture<'_, ()>;

    /// Whether this cache is to make a request, where several programs share the store. A claim lasts for [`CLAIM_TIME`] and is
    /// prolonged by another one. For a store that one program has, which need not implement it, it is always [`Claim::Alone`].
    fn claim<'s>(&'s self, _request: &'s str, _cache: &'s str) -> StoreFuture<'s, Claim> {
        Box::pin(async { Ok(Claim::Alone) })
    }

    /// Ends a claim. If the answer `is_kept`, the others take it from the store. Else they are each [`Claim::Alone`] for a while.
    fn release<'s>(&'s self, _request: &'s str, _is_kept: bool) -> StoreFuture<'s, ()> {
        Box::pin(async { Ok(()) })
    }
}

/// How long a request belongs to a cache that says nothing more.
pub const CLAIM_TIME: Duration = Duration::from_secs(3);

/// Who makes a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The one who asks, and nothing is shared.
    Alone,
    /// The one who asks, for all.
    Own,
    /// Another one.
    Other,
}

pub(crate) fn failed(cause: impl fmt::Display) -> FetchError {
    FetchError::Store(cause.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_read_as_they_are_written_and_others_are_told_which_there_are() {
        for kind in StoreKind::ALL {
            assert_eq!(kind.to_string().parse(), Ok(kind));
        }
        let refused = "redis".parse::<StoreKind>().unwrap_err().to_string();
        assert!(refused.contains("\"redis\""), "{refused}");
        let all = "process, local, disc, replicated, replicated-disc, eventual, partitioned";
        assert!(refused.ends_with(all), "{refused}");
    }
}
