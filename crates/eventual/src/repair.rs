//! Anti-entropy: a node compares per-bucket digests of its keys with a peer's, and fetches the buckets that
//! differ.

use std::ops::Bound;
use std::sync::Arc;

use mnemon_store::collection::Collection;
use mnemon_store::{Row, Scan, Source, Value};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::change::PartFilter;
use crate::eventual_replica::EventualReplica;
use crate::horizon::Horizons;
use crate::hybrid_clock::HybridTimestamp;
use crate::items::{Item, append_key};
use crate::key_timestamps::{CounterLocation, KeyHash, Parts};
use crate::merging::Merged;
use crate::messages::{Answer, MESSAGE_TARGET_BYTES, Message, append};
use crate::table::{Locked, Table};

/// Number of hash buckets for the keys of all tables.
const BUCKETS: usize = 4096;

/// A summary of a node's data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Digests {
    start: u64,
    /// The digests cover the node's own writes up to this time.
    limit: HybridTimestamp,
    /// For each other node, the time up to which the digests cover its writes.
    heard: Vec<(u64, HybridTimestamp)>,
    buckets: Vec<u64>,
    /// Whether the node has tombstones, which the digests do not cover.
    has_gone: bool,
}

/// Where a page of rows begins.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Cursor {
    table: u32,
    /// The scan position in the rows, or `None` once all rows are sent. The tombstones are sent after the
    /// rows.
    rows: Option<Bound<Vec<u8>>>,
    /// The shard whose tombstones are sent next.
    shard: usize,
    /// The tombstones of that shard resume after this key hash.
    hash: Option<KeyHash>,
}

/// A request for the keys of some buckets, and for all tombstones.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct PageRequest {
    #[serde(with = "serde_bytes")]
    buckets: Vec<u8>,
    pub(crate) from: Option<Cursor>,
}

/// One page of the requested keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Page {
    /// The sender's time.
    now: HybridTimestamp,
    #[serde(with = "serde_bytes")]
    items: Vec<u8>,
    next: Option<Cursor>,
}

#[cfg(test)]
impl Digests {
    pub(crate) fn has_same_keys(&self, other: &Self) -> bool {
        self.buckets == other.buckets
    }
}

impl PageRequest {
    /// Requests all keys from the beginning.
    pub(crate) fn all() -> Self {
        Self { buckets: vec![u8::MAX; BUCKETS / 8], from: None }
    }

    fn has(&self, bucket: usize) -> bool {
        self.buckets.get(bucket / 8).is_some_and(|byte| byte >> (bucket % 8) & 1 == 1)
    }
}

fn bucket_of(table: u32, key: &[u8]) -> usize {
    xxh3_64_with_seed(key, u64::from(table)) as usize % BUCKETS
}

/// A row's digest, equal on all nodes that have the same row and would merge it identically. Timestamps up to
/// `settled` are left out: no older write can still arrive, so it does not matter which nodes retain them.
fn digest(table: u32, row: &Row, parts: &Parts, settled: HybridTimestamp) -> u64 {
    let key = xxh3_64_with_seed(row.key(), u64::from(table));
    let mix = |seed: u64, number: u64| xxh3_64_with_seed(&number.to_le_bytes(), seed);
    // For a counter, hash the shares: nodes may have different timestamps for the write that preceded them.
    let counted = |seed: u64, place: &CounterLocation, value: &[u8]| {
        let shares = parts.shares.get(place).filter(|shares| !shares.is_empty())?;
        let shares = shares.iter().fold(0, |sum, share| sum ^ mix(seed ^ share.node, share.last.bits()));
        Some(shares ^ xxh3_64_with_seed(value, seed))
    };
    let value = match row.value() {
        Value::Bytes(body) => {
            let places = parts.shares.keys().filter_map(|place| counted(key, place, body));
            places
                .reduce(|one, other| one.rotate_left(1) ^ other)
                .unwrap_or_else(|| mix(key, parts.whole.bits()))
        }
        Value::Collection(collection) => {
            let element = |name: &[u8], value: &[u8]| {
                let seed = xxh3_64_with_seed(name, key);
                let place = || CounterLocation::Field(name.into());
                let counted = if parts.shares.is_empty() { None } else { counted(seed, &place(), value) };
                counted.unwrap_or_else(|| mix(seed, parts.element(name, true).bits()))
            };
            match &*collection {
                Collection::Hash(hash) => {
                    hash.iter().fold(1, |sum, field| sum ^ element(field.field(), field.value()))
                }
                Collection::Bag(bag) => bag.iter().fold(1, |sum, object| sum ^ element(object, &[])),
                Collection::Set(set) => set.iter().fold(2, |sum, member| sum ^ element(&member, &[])),
                _ => 0,
            }
        }
    };
    let unsettled = [parts.whole, parts.expiry].into_iter().filter(|timestamp| *timestamp > settled);
    let unsettled = unsettled
        .fold(0_u64, |sum, timestamp| sum.rotate_left(7) ^ mix(key.rotate_left(9), timestamp.bits()));
    value ^ unsettled ^ mix(!key, row.expires_at().unwrap_or(0))
}

impl EventualReplica {
    pub(crate) fn digests(&self) -> Digests {
        self.digests_settled(self.peers.global_watermark())
    }

    pub(crate) fn digests_settled(&self, settled: HybridTimestamp) -> Digests {
        let (limit, heard) = (self.collect(), self.peers.heard());
        let mut buckets = vec![0; BUCKETS];
        for table in self.tables.load().values() {
            let number = table.number();
            let mut scan = Scan::all();
            while let Ok(Some(page)) = scan.next_page(&self.store, &table.copy, None) {
                for key in page.rows.iter().map(Row::key) {
                    let mut shard = table.lock(table.shard_of(key));
                    let locked = Locked::new(table, key, &mut shard);
                    // Reread the row under the lock, so that it matches its timestamps.
                    let Some((row, known)) = locked.row().zip(locked.known()) else { continue };
                    buckets[bucket_of(number, key)] ^= digest(number, &row, &known.parts(), settled);
                }
            }
        }
        Digests { start: self.peers.start, limit, heard, buckets, has_gone: self.waits() }
    }

    pub(crate) fn page(&self, asked: &PageRequest) -> Page {
        let (items, next) = self.items(asked, PartFilter::All);
        Page { now: self.clock.limit(self.store.now_ms()), items, next }
    }

    /// Encodes the selected parts of one page of requested keys, and returns the cursor for the next page.
    pub(crate) fn items(&self, asked: &PageRequest, filter: PartFilter<'_>) -> (Vec<u8>, Option<Cursor>) {
        let tables = self.tables.load_full();
        let mut items = Vec::new();
        let first = asked.from.as_ref().map_or(0, |from| from.table);
        let mut from = asked.from.clone();
        for table in tables.values().filter(|table| table.number() >= first) {
            let begin =
                || Cursor { table: table.number(), rows: Some(Bound::Unbounded), shard: 0, hash: None };
            let cursor = from.take().filter(|from| from.table == table.number()).unwrap_or_else(begin);
            if table.cleared() > HybridTimestamp::ZERO && matches!(cursor.rows, Some(Bound::Unbounded)) {
                items = append(&Item::Cleared { table: table.number(), timestamp: table.cleared() }, items);
            }
            let next;
            (items, next) = self.page_of(table, cursor, asked, filter, items);
            if next.is_some() {
                return (items, next);
            }
        }
        (items, None)
    }

    /// Appends a table's requested keys. Returns a cursor if the page is full.
    fn page_of(
        &self,
        table: &Table,
        mut cursor: Cursor,
        asked: &PageRequest,
        filter: PartFilter<'_>,
        mut items: Vec<u8>,
    ) -> (Vec<u8>, Option<Cursor>) {
        let is_asked = |key: &[u8]| asked.has(bucket_of(table.number(), key));
        if let Some(from) = &cursor.rows {
            let from = from.as_ref().map(Vec::as_slice);
            let mut scan = Scan::new(Source::Rows, from, Bound::Unbounded, false);
            while let Ok(Some(page)) = scan.next_page(&self.store, &table.copy, None) {
                for key in page.rows.iter().map(Row::key).filter(|key| is_asked(key)) {
                    items = append_key(table, key, filter, items);
                    if items.len() >= MESSAGE_TARGET_BYTES {
                        cursor.rows = Some(Bound::Excluded(table.copy.position(key)));
                        return (items, Some(cursor));
                    }
                }
            }
            cursor.rows = None;
        }
        while cursor.shard < table.shard_count() {
            let after = cursor.hash.take().map_or(Bound::Unbounded, Bound::Excluded);
            let shard = table.lock(cursor.shard);
            let gone = shard.gone.range((after, Bound::Unbounded));
            let gone: Vec<(KeyHash, Arc<[u8]>)> =
                gone.map(|(hash, gone)| (*hash, gone.key.clone())).collect();
            drop(shard);
            for (hash, key) in gone {
                items = append_key(table, &key, filter, items);
                if items.len() >= MESSAGE_TARGET_BYTES {
                    cursor.hash = Some(hash);
                    return (items, Some(cursor));
                }
            }
            cursor.shard += 1;
        }
        (items, None)
    }

    /// Merges another node's clear of a table. Rows written after it survive.
    pub(crate) fn merge_clearing(&self, table: &Table, timestamp: HybridTimestamp) {
        if timestamp <= table.cleared() {
            return;
        }
        table.copy.end_all_leases();
        table.clear_before(timestamp);
        let mut scan = Scan::all();
        while let Ok(Some(page)) = scan.next_page(&self.store, &table.copy, None) {
            for key in page.rows.iter().map(Row::key) {
                self.merge_deletion(table, key, timestamp);
            }
        }
    }

    /// Starts a repair from the first peer that may have missing rows, if any.
    #[must_use]
    pub fn repair(&self) -> Option<Repair> {
        self.peers.with_gaps().first().map(|peer| self.repair_from(*peer))
    }

    /// Starts a repair from `peer`.
    #[must_use]
    pub fn repair_from(&self, peer: u64) -> Repair {
        Repair { peer, repairs_scheduled: self.peers.repairs_scheduled(peer), step: Step::Compare }
    }

    /// Whether this replica has completed at least one repair from `peer`.
    #[must_use]
    pub fn has_loaded_from(&self, peer: u64) -> bool {
        self.peers.has_compared(peer)
    }

    /// Whether `peer`'s rows are rejected because its clock is too far ahead. That can last for hours, so
    /// callers should not wait for those rows. Always `false` until this replica has loaded the rows of some
    /// peer.
    #[must_use]
    pub fn rejects_rows_of(&self, peer: u64) -> bool {
        self.peers.is_ahead(peer)
    }

    /// The peers that may have rows missing here.
    #[must_use]
    pub fn incomplete(&self) -> Vec<u64> {
        self.peers.with_gaps()
    }
}

enum Step {
    Compare,
    Get { theirs: Box<Digests>, horizons: Horizons, asked: PageRequest },
    Done,
}

/// One anti-entropy session, which fetches missing rows from a peer one request at a time.
pub struct Repair {
    peer: u64,
    /// How many times anti-entropy with the peer had been scheduled when this repair began.
    repairs_scheduled: u64,
    step: Step,
}

impl Repair {
    /// Whether a message is a repair request, which is read-only for the receiver.
    #[must_use]
    pub fn is_request(message: &[u8]) -> bool {
        matches!(
            postcard::take_from_bytes(message),
            Ok((Message::Digests | Message::Page(_) | Message::NextPiece { .. }, _))
        )
    }

    /// The peer that is queried.
    #[must_use]
    pub fn peer(&self) -> u64 {
        self.peer
    }

    /// The next request, or `None` when the repair is finished.
    #[must_use]
    pub fn request(&self) -> Option<Vec<u8>> {
        match &self.step {
            Step::Compare => Some(EventualReplica::message_for_digests()),
            Step::Get { asked, .. } => Some(EventualReplica::message_for_page(asked.clone())),
            Step::Done => None,
        }
    }

    /// Processes the reply to the last request. Returns `false` and ends the repair if the reply is invalid,
    /// or if the peer was removed. May block for a full scan of the rows.
    pub fn take(&mut self, own: &EventualReplica, answer: &[u8]) -> bool {
        let Some(_permit) = own.peers.permit_merge(self.peer) else {
            self.step = Step::Done;
            return false;
        };
        let answer = postcard::take_from_bytes(answer);
        self.step = match (std::mem::replace(&mut self.step, Step::Done), answer) {
            (Step::Compare, Ok((Answer::Digests(theirs), rest))) => {
                let horizons = Horizons::decode(rest);
                own.peers.meet(self.peer, theirs.start);
                let mut buckets = vec![0_u8; BUCKETS / 8];
                let pairs = own.digests().buckets.into_iter().zip(&theirs.buckets).enumerate();
                for (bucket, _) in pairs.filter(|(_, (own, theirs))| own != *theirs) {
                    buckets[bucket / 8] |= 1 << (bucket % 8);
                }
                if buckets.iter().all(|byte| *byte == 0) && !theirs.has_gone {
                    self.finish(own, &theirs, &horizons)
                } else {
                    Step::Get {
                        theirs: Box::new(theirs),
                        horizons,
                        asked: PageRequest { buckets, from: None },
                    }
                }
            }
            (Step::Get { theirs, horizons, mut asked }, Ok((Answer::Page(Page { now, items, next }), _))) => {
                // A new replica needs the rows even if the cluster time was set back to before their
                // timestamps.
                if own.ahead_by(now).is_some() && !own.peers.is_new() {
                    own.peers.reject(self.peer);
                    return false;
                }
                // Order later local writes after the rows in this page.
                own.clock.see(now);
                if own.merge_items(&items, None) == Merged::Refused {
                    return false;
                }
                if next.is_some() {
                    asked.from = next;
                    Step::Get { theirs, horizons, asked }
                } else {
                    self.finish(own, &theirs, &horizons)
                }
            }
            _ => return false,
        };
        true
    }

    fn finish(&self, own: &EventualReplica, theirs: &Digests, horizons: &Horizons) -> Step {
        own.adopt_horizons(horizons);
        own.peers.caught_up(self.peer, theirs.limit, &theirs.heard, self.repairs_scheduled);
        Step::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        let row = Row::bytes(1, Some(2), b"key", b"value");
        let hashes =
            [bucket_of(3, b"key") as u64, digest(3, &row, &Parts::default(), HybridTimestamp::default())];
        mnemon_testkit::formats::pin_bytes("bucket_and_digest", &hashes.map(u64::to_le_bytes).concat());
    }
}
