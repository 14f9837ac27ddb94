//! Bounds the tombstones of a cache while a replica is absent.
//!
//! A replica over its limit drops its oldest tombstones, although not all replicas have them. The newest timestamp among
//! them is the table's *horizon*. Data from before the horizon that arrives later may be something that was deleted. The
//! replica then deletes the key with an ordinary tombstone, which also removes it from the sender:
//!
//! - If the row may be evicted, this is an eviction of the whole key.
//! - Otherwise it deletes only old parts that it has [received](crate::received) before, or that the sender could have evicted.
//!
//! Invariant: the tombstone of a row that may not be evicted is never dropped.

use std::sync::atomic::{AtomicU64, Ordering};

use mnemon_store::{Row, Victims};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::change::{Change, value_of};
use crate::eventual_replica::{EventualReplica, numbered};
use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::Parts;
use crate::messages::append;
use crate::received::{Prefix, Received, Scattered};
use crate::table::{Locked, Table, Tombstone};

/// Younger tombstones are kept even above the limit, so that the writes of a working peer never arrive too late.
const MIN_AGE_MS: u64 = 5_000;

/// A table's tombstone limit, and a summary of the dropped tombstones.
#[derive(Default)]
pub(crate) struct Horizon {
    until: AtomicU64,
    pub(crate) received: Mutex<Received>,
    pub(crate) limit: Mutex<Option<(u64, Victims)>>,
    /// The bytes of tombstones that count towards the node's memory limit.
    pub(crate) counted_bytes: AtomicU64,
}

/// A horizon as it is passed on. It holds for every replica that has all of the sender's rows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Dropped {
    until: HybridTimestamp,
    received: Prefix,
}

/// The horizons of a replica, by table number. Older versions send and read only a part of them.
#[derive(Default)]
pub(crate) struct Horizons {
    dropped: Vec<(u32, Dropped)>,
    scattered: Vec<(u32, Scattered)>,
}

impl Horizons {
    pub(crate) fn append_to(&self, message: Vec<u8>) -> Vec<u8> {
        append(&self.scattered, append(&self.dropped, message))
    }

    pub(crate) fn decode(bytes: &[u8]) -> Self {
        let (dropped, rest) = postcard::take_from_bytes(bytes).unwrap_or_default();
        Self { dropped, scattered: postcard::from_bytes(rest).unwrap_or_default() }
    }
}

impl Horizon {
    /// The newest timestamp of a dropped tombstone.
    pub(crate) fn until(&self) -> HybridTimestamp {
        HybridTimestamp::from_bits(self.until.load(Ordering::SeqCst))
    }

    fn advance(&self, until: HybridTimestamp) {
        self.until.fetch_max(until.bits(), Ordering::SeqCst);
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
        table.horizon.advance(until);
        self.peers.abandon_writes_until(until);
        table.purge_tombstones(until, may_drop);
    }

    /// The horizons of all tables. A peer needs the received writes even before a tombstone is dropped here, because it
    /// never sees the rows that were overwritten or deleted.
    pub(crate) fn horizons(&self) -> Horizons {
        self.record_received();
        let mut horizons = Horizons::default();
        for table in self.tables.load().values() {
            let (until, is_cache) = (table.horizon.until(), table.horizon.limit.lock().is_some());
            let received = table.horizon.received.lock();
            horizons.dropped.push((table.number(), Dropped { until, received: received.prefix.clone() }));
            horizons.scattered.push((table.number(), received.scattered(is_cache)));
        }
        horizons
    }

    /// Adopts the horizons of a peer whose rows this replica now has.
    pub(crate) fn adopt_horizons(&self, horizons: &Horizons) {
        let tables = self.tables.load();
        for (number, scattered) in &horizons.scattered {
            numbered(&tables, *number)
                .inspect(|table| table.horizon.received.lock().add_scattered(scattered));
        }
        for (number, dropped) in &horizons.dropped {
            let Some(table) = numbered(&tables, *number) else { continue };
            table.horizon.received.lock().add_prefix(&dropped.received);
            table.horizon.advance(dropped.until);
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
    let received = table.horizon.received.lock();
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
