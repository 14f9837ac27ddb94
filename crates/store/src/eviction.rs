//! Eviction from full tables. The only policy is [`S3Fifo`], which runs per shard of a bounded table.

mod bounds;
mod s3fifo;
mod victim;

pub(crate) use bounds::Bounds;
pub(crate) use s3fifo::{Probe, S3Fifo};

use crate::kind::Kind;
use crate::rows::HashedKey;

/// The policy of one shard. The variants differ in how the queues identify rows.
pub(crate) enum Policy {
    /// A hashed row is identified by its eight-byte hash. If two keys share a hash, either may be evicted.
    Hashed(S3Fifo<u64>),
    /// An ordered row is identified by its key.
    Ordered(S3Fifo<Box<[u8]>>),
}

impl Policy {
    pub(crate) fn new(kind: Kind) -> Self {
        match kind {
            Kind::OrderedSet => Self::Ordered(S3Fifo::new()),
            Kind::Set | Kind::Bag => Self::Hashed(S3Fifo::new()),
        }
    }

    pub(crate) fn inserted(&mut self, at: HashedKey<'_>) {
        match self {
            Self::Hashed(queues) => queues.insert(at.hash),
            Self::Ordered(queues) => queues.insert(at.key.into()),
        }
    }

    pub(crate) fn clear(&mut self) {
        match self {
            Self::Hashed(queues) => queues.clear(),
            Self::Ordered(queues) => queues.clear(),
        }
    }
}
