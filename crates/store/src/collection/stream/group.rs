//! A consumer group: its last delivered entry and each consumer's unacknowledged entries.
//!
//! Invariant: each pending entry is listed by its consumer, and by no other.

use std::ops::RangeBounds;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::StreamId;

/// The estimated bytes per pending entry. Also used as the overhead per consumer, excluding its name.
const PENDING_BYTES: usize = 96;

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

/// A member of a group.
#[derive(Clone, Default)]
pub struct Consumer {
    /// The time of its last request, in milliseconds since the epoch.
    pub seen_ms: u64,
    /// The time of its last request other than a poll without a result. It is not stored, so after a restart or a copy it
    /// is the time at which the consumer had last been seen.
    pub active_ms: Option<u64>,
    pending: OrdSet<StreamId>,
}

impl Consumer {
    /// The number of its pending entries.
    #[must_use]
    pub fn count_pending(&self) -> usize {
        self.pending.len()
    }
}

/// Compares only what is stored.
impl PartialEq for Consumer {
    fn eq(&self, other: &Self) -> bool {
        self.seen_ms == other.seen_ms
    }
}

impl Eq for Consumer {}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Consumer").field(&self.seen_ms).finish()
    }
}

/// A group of consumers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The ID of the last entry delivered to the group.
    pub last: StreamId,
    pending: OrdMap<StreamId, Pending>,
    consumers: OrdMap<Arc<[u8]>, Consumer>,
    /// The total length of the consumers' names.
    name_bytes: usize,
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
    /// A group without consumers that has received the entries up to this one.
    #[must_use]
    pub fn after(last: StreamId) -> Self {
        Self { last, ..Self::default() }
    }

    pub(super) fn memory(&self) -> usize {
        self.name_bytes + (self.consumers.len() + self.pending.len()) * PENDING_BYTES
    }

    /// The entries that were delivered and not acknowledged.
    #[must_use]
    pub fn pending(&self) -> &OrdMap<StreamId, Pending> {
        &self.pending
    }

    /// The consumers by name.
    #[must_use]
    pub fn consumers(&self) -> &OrdMap<Arc<[u8]>, Consumer> {
        &self.consumers
    }

    /// The pending entries of one consumer in a range of IDs. O(log n) per entry.
    pub fn pending_of(
        &self,
        consumer: &[u8],
        ids: impl RangeBounds<StreamId>,
    ) -> impl Iterator<Item = (&StreamId, &Pending)> {
        let own = self.consumers.get(consumer).map(|consumer| consumer.pending.range(ids));
        own.into_iter().flatten().filter_map(|id| self.pending.get_key_value(id))
    }

    /// Creates a consumer if necessary, and returns it with its shared name.
    fn consumer_mut(&mut self, name: &[u8]) -> (Arc<[u8]>, &mut Consumer) {
        let known = self.consumers.get_key_value(name).map(|(name, _)| name.clone());
        self.name_bytes += if known.is_none() { name.len() } else { 0 };
        let name = known.unwrap_or_else(|| name.into());
        (name.clone(), self.consumers.entry(name).or_default())
    }

    /// Records a request of a consumer, and returns its shared name.
    pub fn touch_consumer(&mut self, name: &[u8], now_ms: u64) -> Arc<[u8]> {
        let (name, consumer) = self.consumer_mut(name);
        (consumer.seen_ms, consumer.active_ms) = (now_ms, Some(now_ms));
        name
    }

    /// Records that a consumer has polled and found no new entries.
    pub(super) fn record_poll(&mut self, name: &[u8], now_ms: u64) {
        self.consumer_mut(name).1.seen_ms = now_ms;
    }

    /// Removes a consumer with its pending entries, and returns their number.
    pub(super) fn remove_consumer(&mut self, name: &[u8]) -> usize {
        let Some(consumer) = self.consumers.remove(name) else { return 0 };
        self.name_bytes -= name.len();
        consumer.pending.iter().filter_map(|id| self.pending.remove(id)).count()
    }

    /// Adds or replaces a pending entry. Its consumer must exist.
    pub fn put_pending(&mut self, id: StreamId, pending: Pending) {
        debug_assert!(self.consumers.contains_key(&pending.consumer));
        let owner = pending.consumer.clone();
        let former = self.pending.insert(id, pending).map(|old| old.consumer);
        if former.as_ref() != Some(&owner) {
            if let Some(former) = former.and_then(|name| self.consumers.get_mut(&name)) {
                former.pending.remove(&id);
            }
            if let Some(owner) = self.consumers.get_mut(&owner) {
                owner.pending.insert(id);
            }
        }
    }

    /// Removes a pending entry, and returns whether it existed.
    pub(super) fn remove_pending(&mut self, id: StreamId) -> bool {
        let owner = self.pending.remove(&id).and_then(|old| self.consumers.get_mut(&old.consumer));
        owner.and_then(|owner| owner.pending.remove(&id)).is_some()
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
            self.put_pending(id, Pending { consumer, given_ms, count });
        }
        is_wanted
    }
}
