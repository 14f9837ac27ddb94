//! A consumer group: its last delivered entry and each consumer's unacknowledged entries.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::StreamId;

/// The estimated bytes per pending entry. Also used as the overhead per consumer, excluding its name.
const PENDING_BYTES: usize = 64;

/// An entry that was delivered to a consumer and is not yet acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// The consumer that owns the entry.
    pub consumer: Arc<[u8]>,
    /// The time of the last delivery, in milliseconds since the epoch.
    pub given_ms: u64,
    /// The number of deliveries.
    pub count: u64,
}

/// A group of consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The ID of the last entry delivered to the group.
    pub last: StreamId,
    /// Entries that were delivered and not acknowledged.
    pub pending: OrdMap<StreamId, Pending>,
    /// The consumers and their last-seen times.
    pub consumers: OrdMap<Arc<[u8]>, u64>,
}

/// Options for claiming entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// Claim only entries that have been idle for at least this many milliseconds.
    pub idle_ms: u64,
    /// The delivery time to record instead of the current time.
    pub given_ms: Option<u64>,
    /// The delivery count to record. By default, the count is incremented.
    pub count: Option<u64>,
    /// Also claim entries that are not pending.
    pub force: bool,
    /// Return only IDs, which does not count as a delivery.
    pub only_ids: bool,
}

impl Group {
    pub(super) fn memory(&self) -> usize {
        let consumers: usize = self.consumers.keys().map(|name| name.len() + PENDING_BYTES).sum();
        consumers + self.pending.len() * PENDING_BYTES
    }

    /// Updates a consumer's last-seen time and returns its shared name.
    pub fn touch_consumer(&mut self, consumer: &[u8], now_ms: u64) -> Arc<[u8]> {
        let name =
            self.consumers.get_key_value(consumer).map_or_else(|| consumer.into(), |(name, _)| name.clone());
        self.consumers.insert(name.clone(), now_ms);
        name
    }

    /// Transfers a pending entry to a consumer if the conditions hold. Otherwise the consumer's last-seen
    /// time is not updated.
    pub(crate) fn claim(&mut self, id: StreamId, consumer: &[u8], claim: &Claim, now_ms: u64) -> bool {
        let known = self.pending.get(&id);
        let is_wanted = match known {
            Some(pending) => now_ms.saturating_sub(pending.given_ms) >= claim.idle_ms,
            None => claim.force,
        };
        if is_wanted {
            let before = known.map_or(0, |pending| pending.count);
            let count = claim.count.unwrap_or(before + u64::from(!claim.only_ids));
            let given_ms = claim.given_ms.unwrap_or(now_ms);
            let consumer = self.touch_consumer(consumer, now_ms);
            self.pending.insert(id, Pending { consumer, given_ms, count });
        }
        is_wanted
    }
}
