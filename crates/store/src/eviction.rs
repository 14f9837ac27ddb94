//! Eviction from full tables. [`S3Fifo`] ranks the rows of each shard of a bounded table.

mod bounds;
mod ghosts;
mod s3fifo;
mod victim;

pub(crate) use bounds::Bounds;
pub(crate) use s3fifo::{Lengths, Probe, S3Fifo, Search};

use crate::kind::Kind;
use crate::retired_rows::Drain;
use crate::row::Row;
use crate::rows::HashedKey;

/// The rows that may be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victims {
    /// All rows, starting with the least used.
    All,
    /// Rows with a time to live, starting with the least used.
    Expiring,
    /// Rows with a time to live, starting with the next to expire.
    NextToExpire,
}

/// The policy of one shard. The variants differ in how the queues identify rows.
pub(crate) enum Policy {
    /// A hashed row is identified by its eight-byte hash. If two keys share a hash, either may be evicted.
    Hashed(S3Fifo<u64>),
    /// An ordered row is identified by its key.
    Ordered(S3Fifo<Box<[u8]>>),
    /// Like `Hashed`, for only the rows with a time to live.
    Expiring(S3Fifo<u64>),
    /// Takes victims from the shard's expiry queue.
    NextToExpire,
}

impl Policy {
    pub(crate) fn new(kind: Kind, victims: Victims) -> Self {
        match (kind, victims) {
            (Kind::OrderedSet, Victims::All) => Self::Ordered(S3Fifo::new()),
            (Kind::Set | Kind::Bag, Victims::All) => Self::Hashed(S3Fifo::new()),
            (Kind::Set | Kind::Bag, Victims::Expiring) => Self::Expiring(S3Fifo::new()),
            (Kind::OrderedSet, Victims::Expiring) | (_, Victims::NextToExpire) => Self::NextToExpire,
        }
    }

    /// Returns `None` unless the queues hold copies of keys.
    pub(crate) fn into_drain(self) -> Option<Drain> {
        let Self::Ordered(queues) = self else { return None };
        Some(Box::new(queues.into_entries().map(|key| size_of_val(&key) + key.len())))
    }

    /// Whether a row belongs in the queues.
    pub(crate) fn queues(&self, row: &Row) -> bool {
        match self {
            Self::Hashed(_) | Self::Ordered(_) => true,
            Self::Expiring(_) => row.expires_at().is_some(),
            Self::NextToExpire => false,
        }
    }

    pub(crate) fn inserted(&mut self, at: HashedKey<'_>) {
        match self {
            Self::Hashed(queues) | Self::Expiring(queues) => queues.insert(at.hash),
            Self::Ordered(queues) => queues.insert(at.key.into()),
            Self::NextToExpire => {}
        }
    }

    pub(crate) fn lengths(&self) -> Lengths {
        match self {
            Self::Hashed(queues) | Self::Expiring(queues) => queues.lengths(),
            Self::Ordered(queues) => queues.lengths(),
            Self::NextToExpire => Lengths::default(),
        }
    }

    pub(crate) fn clear(&mut self) {
        match self {
            Self::Hashed(queues) | Self::Expiring(queues) => queues.clear(),
            Self::NextToExpire => {}
            Self::Ordered(queues) => queues.clear(),
        }
    }
}
