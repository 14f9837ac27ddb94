//! Eviction. [`S3Fifo`] ranks the rows of each shard of a table with its own bounds. [`NodeRanking`] ranks the rows of
//! all replicas that share a node's memory limit.

mod bounds;
mod ghosts;
mod memory_totals;
mod node_ranking;
mod s3fifo;
mod stamped_queues;
mod victim;

use std::sync::Arc;

pub(crate) use bounds::Bounds;
pub(crate) use memory_totals::MemoryTotals;
pub use node_ranking::{Busy, NodeRanking};
pub(crate) use s3fifo::{Lengths, Probe, S3Fifo, Search};
use stamped_queues::StampedQueues;
pub(crate) use stamped_queues::{Queue, Verdict};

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
    /// Hashed rows under the node's memory limit.
    Shared(StampedQueues),
    /// Takes victims from the shard's expiry queue.
    NextToExpire,
}

impl Policy {
    /// The policy of a table with its own bounds.
    pub(crate) fn new(kind: Kind) -> Self {
        match kind {
            Kind::OrderedSet => Self::Ordered(S3Fifo::new()),
            Kind::Set | Kind::Bag => Self::Hashed(S3Fifo::new()),
        }
    }

    fn shared(victims: Victims, totals: &Arc<MemoryTotals>) -> Self {
        match victims {
            Victims::NextToExpire => Self::NextToExpire,
            _ => Self::Shared(StampedQueues::new(victims == Victims::Expiring, totals.clone())),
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
            Self::Shared(queues) => !queues.needs_expiry || row.expires_at().is_some(),
            Self::NextToExpire => false,
        }
    }

    pub(crate) fn inserted(&mut self, at: HashedKey<'_>, row: &Row) {
        match self {
            Self::Hashed(queues) => queues.insert(at.hash),
            Self::Shared(queues) => queues.push(Queue::Small, at.hash, row),
            Self::Ordered(queues) => queues.insert(at.key.into()),
            Self::NextToExpire => {}
        }
    }

    pub(crate) fn lengths(&self) -> Lengths {
        match self {
            Self::Hashed(queues) => queues.lengths(),
            Self::Ordered(queues) => queues.lengths(),
            Self::Shared(_) | Self::NextToExpire => Lengths::default(),
        }
    }

    pub(crate) fn clear(&mut self) {
        match self {
            Self::Hashed(queues) => queues.clear(),
            Self::Shared(queues) => queues.clear(),
            Self::NextToExpire => {}
            Self::Ordered(queues) => queues.clear(),
        }
    }
}
