//! Bounds the tombstones of a cache while a replica is absent.
//!
//! A replica over its limit drops its oldest tombstones, although not all replicas have them. The newest timestamp among
//! them is the table's *horizon*. Data from before the horizon that arrives later may be something that was deleted. The
//! replica then deletes the key with an ordinary tombstone, which also removes it from the sender:
//!
//! - If the row may be evicted, this is an eviction of the whole key.
//! - Otherwise it deletes only old parts that it has received before, or that the sender could have evicted.
//!
//! Invariant: the tombstone of a row that may not be evicted is never dropped.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use mnemon_store::{Row, Victims};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::change::{Change, value_of};
use crate::eventual_replica::{EventualReplica, numbered};
use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::Parts;
use crate::table::{Locked, Table, Tombstone};

/// Younger tombstones are kept even above the limit, so that the writes of a working peer never arrive too late.
const MIN_AGE_MS: u64 = 5_000;

/// A table's tombstone limit, and a summary of the dropped tombstones.
#[derive(Default)]
pub(crate) struct Horizon {
    /// A copy of `Dropped::until`, for merges.
    until: AtomicU64,
    dropped: Mutex<Dropped>,
    pub(crate) limit: Mutex<Option<(u64, Victims)>>,
    /// The bytes of tombstones that count towards the node's memory limit.
    pub(crate) counted_bytes: AtomicU64,
}

/// A horizon as it is passed on. It holds for every replica that has all of the sender's rows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Dropped {
    until: HybridTimestamp,
    received: Received,
}

/// Writes to a table that a replica is known to have received.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Received {
    /// Those of all nodes up to this time, including former ones.
    pub(crate) of_all: HybridTimestamp,
    /// Those of each node up to its time.
    pub(crate) by_node: BTreeMap<u64, HybridTimestamp>,
}

impl Received {
    fn has(&self, write: HybridTimestamp) -> bool {
        write <= self.of_all || self.by_node.iter().any(|(node, until)| write.is_of(*node) && write <= *until)
    }
}

/// The horizons of a replica, by table number.
pub(crate) type Horizons = Vec<(u32, Dropped)>;

impl Horizon {
    /// The newest timestamp of a dropped tombstone.
    pub(crate) fn until(&self) -> HybridTimestamp {
        HybridTimestamp::from_bits(self.until.load(Ordering::SeqCst))
    }

    fn advance(&self, other: &Dropped) {
        let mut dropped = self.dropped.lock();
        dropped.until = dropped.until.max(other.until);
        self.until.store(dropped.until.bits(), Ordering::SeqCst);
        dropped.received.of_all = dropped.received.of_all.max(other.received.of_all);
        for (node, until) in &other.received.by_node {
            let own = dropped.received.by_node.entry(*node).or_default();
            *own = (*own).max(*until);
        }
    }

    /// Records the writes that were received, at a moment when none were missing.
    pub(crate) fn record_received(&self, received: &Received) {
        self.dropped.lock().received.clone_from(received);
    }

    fn evicts_all(&self) -> bool {
        self.limit.lock().is_some_and(|(_, victims)| victims == Victims::All)
    }
}

impl EventualReplica {
    /// Measures a table's tombstones, and drops the older ones if they exceed their limit.
    pub(crate) fn bound_tombstones(&self, table: &Table, now: HybridTimestamp) {
        let evicts_all = table.horizon.evicts_all();
        let limit = *table.horizon.limit.lock();
        // A row with deleted elements may still lose its time to live.
        let has_row = |gone: &Tombstone| {
            !gone.names.is_empty() && table.copy.get_including_expired(&gone.key).is_some()
        };
        let may_drop =
            |gone: &Tombstone| evicts_all || limit.is_some() && !gone.is_of_persistent_row && !has_row(gone);
        let (mut kept_bytes, mut droppable) = (0, Vec::new());
        table.visit_tombstones(|gone| match may_drop(gone) {
            true => droppable.push((gone.timestamp, gone.bytes())),
            false => kept_bytes += gone.bytes(),
        });
        let (max_bytes, bytes) =
            (limit.map_or(0, |(bytes, _)| bytes), droppable.iter().map(|of| of.1).sum::<u64>());
        // An eviction leaves a tombstone, so counting all of them could evict every row.
        table.horizon.counted_bytes.store(kept_bytes + bytes.min(max_bytes), Ordering::Relaxed);
        // All rows that are still to be loaded would count as late.
        if bytes <= max_bytes || self.peers.is_loading() {
            return;
        }
        droppable.sort_unstable();
        let (old, mut left) = (HybridTimestamp::at(now.time_ms().saturating_sub(MIN_AGE_MS)), bytes);
        let dropped = droppable.iter().take_while(|(timestamp, bytes)| {
            let is_needed = left > max_bytes / 2 && *timestamp < old;
            left -= bytes;
            is_needed
        });
        let Some(&(until, _)) = dropped.last() else { return };
        table.horizon.advance(&Dropped { until, received: Received::default() });
        self.peers.abandon_writes_until(until);
        table.purge_tombstones(until, may_drop);
    }

    /// The horizons of the tables that have dropped tombstones.
    pub(crate) fn horizons(&self) -> Horizons {
        let tables = self.tables.load();
        let bounded = tables.values().filter(|table| table.horizon.until() > HybridTimestamp::ZERO);
        bounded.map(|table| (table.number(), table.horizon.dropped.lock().clone())).collect()
    }

    /// Adopts the horizons of a peer whose rows this replica now has.
    pub(crate) fn adopt_horizons(&self, horizons: &Horizons) {
        let tables = self.tables.load();
        for (number, dropped) in horizons {
            numbered(&tables, *number).inspect(|table| table.horizon.advance(dropped));
        }
    }
}

/// The time up to which a key must be deleted before a change is merged, so that it cannot revive deleted data.
pub(crate) fn deletion_before(locked: &Locked<'_>, change: &Change<'_>) -> Option<HybridTimestamp> {
    let table = locked.table;
    if table.horizon.until() == HybridTimestamp::ZERO {
        return None;
    }
    let (row, parts) = (locked.row(), locked.known().map(|known| known.parts()).unwrap_or_default());
    let late = late_parts(table, change, &parts, row.as_ref());
    let has_ttl = |row: &Row| {
        row.expires_at().is_some() && (change.expires_at.is_some() || change.expiry <= parts.expiry)
    };
    if !late.is_empty()
        && (table.horizon.evicts_all() || row.as_ref().map_or(change.expires_at.is_some(), has_ttl))
    {
        return Some(change.latest().max(parts.latest()).just_after());
    }
    let received = &table.horizon.dropped.lock().received;
    let was_deleted = |written: &HybridTimestamp| change.expires_at.is_some() || received.has(*written);
    let data = late.into_iter().filter(was_deleted).max()?;
    // The old time to live must not pass to a new row.
    let until = Some(change.expiry)
        .filter(|set| *set <= table.horizon.until() && was_deleted(set))
        .map_or(data, |set| set.max(data));
    // If the row has older data, the key has not been deleted since.
    let shares = parts.shares.values().flatten().map(|share| share.begun);
    let mut own = [parts.whole, parts.rest].into_iter().chain(parts.elements.values().copied()).chain(shares);
    (row.is_none() || own.all(|written| written == HybridTimestamp::ZERO || written > until))
        .then(|| until.just_after())
}

/// The timestamps of a change's data that is from before the horizon and that this replica lacks.
fn late_parts(table: &Table, change: &Change<'_>, parts: &Parts, row: Option<&Row>) -> Vec<HybridTimestamp> {
    let value = change.whole.iter().filter(|whole| whole.body.is_some()).map(|whole| whole.timestamp);
    let elements = change.elements.iter().filter(|element| {
        element.value.is_some()
            && parts.element(&element.name, value_of(row, &element.name).is_some()) < element.timestamp
    });
    let shares = change.shares.iter().filter(|(place, share)| {
        !parts
            .shares
            .get(place)
            .into_iter()
            .flatten()
            .any(|own| (own.node, own.begun) == (share.node, share.begun))
    });
    let new =
        value.chain(elements.map(|element| element.timestamp)).chain(shares.map(|(_, share)| share.begun));
    let (deleted, horizon) = (parts.whole.max(table.cleared()), table.horizon.until());
    new.filter(|written| deleted < *written && *written <= horizon).collect()
}
