//! Per-key merge metadata: when each part of a key was written.
//!
//! The parts are the whole value, the TTL, the elements of a hash, set or bag, and counter shares (each
//! node's own sum of increments, as in a PN-counter). Each part merges independently: the last write wins,
//! and shares are summed. Writing the whole value discards all older parts.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasherDefault, Hasher};

use mnemon_store::Row;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use crate::change::value_of;
use crate::hybrid_clock::HybridTimestamp;

/// A hash long enough to identify a key.
pub(crate) type KeyHash = u128;

/// The seed prevents clients from choosing colliding keys.
pub(crate) fn hash_of(key: &[u8], seed: u64) -> KeyHash {
    xxh3_128_with_seed(key, seed)
}

/// An identity hasher for keys that are already hashes.
#[derive(Default)]
pub(crate) struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.first_chunk().into_iter().for_each(|word| self.0 ^= u64::from_le_bytes(*word));
    }

    fn write_u128(&mut self, hash: u128) {
        self.0 = hash as u64;
    }
}

pub(crate) type KnownKeys = HashMap<KeyHash, KeyTimestamps, BuildHasherDefault<IdentityHasher>>;

/// The timestamps of one key.
#[derive(Clone, Debug)]
pub(crate) enum KeyTimestamps {
    /// The common case: the value and its TTL were written, or deleted, together.
    Whole(HybridTimestamp),
    /// Its parts were written at different times.
    Parts(Box<Parts>),
}

/// The location of a counter within a value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum CounterLocation {
    /// The value is a number.
    Value,
    /// An attribute of a record.
    Attribute(u16),
    /// A hash field. Must be the last variant, so that fields sort last.
    Field(#[serde(with = "serde_bytes")] Box<[u8]>),
}

/// One node's increments to a counter since it was last written. A share is identified by its node and its
/// first change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Share {
    pub(crate) node: u64,
    /// Identifies the run of the node that last changed the share. It changes with every restart.
    pub(crate) start: u64,
    /// The timestamp of the share's first change.
    pub(crate) begun: HybridTimestamp,
    /// The timestamp of the share's latest change.
    pub(crate) last: HybridTimestamp,
    pub(crate) sum: i64,
}

/// The default record to which attribute increments are applied if the key has no written record. It is
/// needed because increments survive an older deletion or clear.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct InitialRecord {
    #[serde(with = "serde_bytes")]
    pub(crate) body: Box<[u8]>,
    /// The timestamp of the latest increment.
    pub(crate) counted: HybridTimestamp,
    /// The expiry that the latest increment would have given a new record.
    pub(crate) expires_at: Option<u64>,
}

/// When the parts of a key were written.
#[derive(Clone, Debug, Default)]
pub(crate) struct Parts {
    /// The last write of the whole value, or its deletion.
    pub(crate) whole: HybridTimestamp,
    /// The last change of the time to live.
    pub(crate) expiry: HybridTimestamp,
    /// The row's expiry, retained after the row is gone.
    pub(crate) expires_at: Option<u64>,
    /// Whether the last whole value was removed because it expired.
    pub(crate) is_lost: bool,
    /// The timestamp of all elements that are not in `elements`.
    pub(crate) rest: HybridTimestamp,
    /// Fields or objects that were written or deleted at other times than `rest`.
    pub(crate) elements: BTreeMap<Box<[u8]>, HybridTimestamp>,
    pub(crate) shares: BTreeMap<CounterLocation, Vec<Share>>,
    /// The default record for attribute counters. It merges by its own timestamp, because whether the key has
    /// shares at that moment depends on the order of the messages.
    pub(crate) initial: Option<Box<InitialRecord>>,
}

impl KeyTimestamps {
    pub(crate) fn into_parts(self) -> Box<Parts> {
        match self {
            Self::Whole(whole) => Box::new(Parts::whole(whole)),
            Self::Parts(parts) => parts,
        }
    }

    /// The timestamps in expanded form.
    pub(crate) fn parts(&self) -> Cow<'_, Parts> {
        match self {
            Self::Whole(whole) => Cow::Owned(Parts::whole(*whole)),
            Self::Parts(parts) => Cow::Borrowed(parts),
        }
    }

    /// When the key expires.
    pub(crate) fn expires_at(&self, row: Option<&Row>) -> Option<u64> {
        match (row, self) {
            (Some(row), _) => row.expires_at(),
            (None, Self::Parts(parts)) => parts.expires_at,
            (None, Self::Whole(_)) => None,
        }
    }
}

impl Parts {
    pub(crate) fn whole(whole: HybridTimestamp) -> Self {
        Self { whole, expiry: whole, ..Self::default() }
    }

    /// Converts to the compact form if possible. `is_there` is whether the key has a row.
    pub(crate) fn known(self: Box<Self>, is_there: bool) -> KeyTimestamps {
        let is_whole = self.whole == self.expiry
            && self.rest == HybridTimestamp::ZERO
            && self.elements.is_empty()
            && self.shares.is_empty()
            && self.initial.is_none()
            && (is_there || self.expires_at.is_none())
            && !self.is_lost;
        if is_whole { KeyTimestamps::Whole(self.whole) } else { KeyTimestamps::Parts(self) }
    }

    /// When an element was last written or deleted.
    pub(crate) fn element(&self, name: &[u8], is_there: bool) -> HybridTimestamp {
        match self.elements.get(name) {
            Some(timestamp) => *timestamp,
            None if is_there => self.rest,
            None => HybridTimestamp::ZERO,
        }
    }

    /// Whether any element was written after the whole value, which makes the key a collection.
    pub(crate) fn has_elements(&self) -> bool {
        let are_counted = || matches!(self.shares.last_key_value(), Some((CounterLocation::Field(_), _)));
        !self.elements.is_empty() || self.rest > HybridTimestamp::ZERO || are_counted()
    }

    /// The latest of all timestamps.
    pub(crate) fn latest(&self) -> HybridTimestamp {
        self.latest_element().max(self.whole).max(self.expiry)
    }

    /// When an element was last written, deleted or incremented.
    pub(crate) fn latest_element(&self) -> HybridTimestamp {
        let elements = self.elements.values().copied();
        let shares = self.shares.values().flatten().map(|share| share.last);
        elements.chain(shares).fold(self.rest, Ord::max)
    }

    /// The latest time at which a node began incrementing the whole value, or `None` if no node has.
    pub(crate) fn latest_counter(&self) -> Option<HybridTimestamp> {
        self.shares.get(&CounterLocation::Value)?.iter().map(|share| share.begun).max()
    }

    /// Records a write or deletion of the whole value, and discards all older parts.
    pub(crate) fn discard_before(&mut self, timestamp: HybridTimestamp) {
        self.whole = timestamp;
        self.is_lost = false;
        self.shares.retain(|_, shares| {
            shares.retain(|share| share.begun > timestamp);
            !shares.is_empty()
        });
        self.initial.take_if(|initial| initial.counted <= timestamp);
        let shares = &self.shares;
        self.elements.retain(|name, written| {
            if *written < timestamp {
                // Keep the element only if it has later increments.
                *written = HybridTimestamp::ZERO;
                return !shares.is_empty() && shares.contains_key(&CounterLocation::Field(name.clone()));
            }
            true
        });
        if self.rest < timestamp {
            self.rest = HybridTimestamp::ZERO;
        }
    }

    /// Records that the row expired. Its contents' timestamps are dropped, so that they can be merged again
    /// if another node extended the TTL. Earlier deletions are retained.
    pub(crate) fn mark_expired(&mut self, row: Option<&Row>) {
        self.elements.retain(|name, _| value_of(row, name).is_none());
        self.shares.clear();
        self.initial = None;
        self.rest = HybridTimestamp::ZERO;
        self.is_lost = row.is_none_or(|row| !row.is_collection());
    }

    /// Whether a received value should be accepted although its timestamp equals the local one. The value is
    /// missing here, but may not have expired on the sender.
    pub(crate) fn lacks_value(&self, is_there: bool) -> bool {
        (!is_there || self.is_lost) && !self.has_elements()
    }

    /// Adds an increment to a node's counter share. A share from before the node's restart is reused only if
    /// `is_complete` reports that this replica is missing no writes. Otherwise a peer may have a newer sum
    /// for that share, which would be overwritten.
    pub(crate) fn count(&mut self, place: CounterLocation, new: Share, is_complete: impl Fn() -> bool) {
        let shares = self.shares.entry(place).or_default();
        let own = shares.iter().position(|share| share.node == new.node && share.start == new.start);
        let earlier = || shares.iter().position(|share| share.node == new.node).filter(|_| is_complete());
        match own.or_else(earlier).map(|place| &mut shares[place]) {
            Some(share) => *share = Share { begun: share.begun, sum: share.sum.wrapping_add(new.sum), ..new },
            None => shares.push(new),
        }
    }

    /// Stores an increment's initial record, unless a later increment has set one or the whole value
    /// was written later.
    pub(crate) fn set_initial(&mut self, body: &[u8], counted: HybridTimestamp, expires_at: Option<u64>) {
        match &mut self.initial {
            _ if counted <= self.whole => {}
            Some(known) if known.counted >= counted => {}
            Some(known) if *known.body == *body => (known.counted, known.expires_at) = (counted, expires_at),
            slot => *slot = Some(Box::new(InitialRecord { body: body.into(), counted, expires_at })),
        }
    }

    /// Merges another node's share. Returns the change in the sum, or `None` if the share was already known.
    pub(crate) fn merge_share(&mut self, place: &CounterLocation, share: Share) -> Option<i64> {
        let shares = self.shares.entry(place.clone()).or_default();
        match shares.iter_mut().find(|own| (own.node, own.begun) == (share.node, share.begun)) {
            Some(own) if own.last >= share.last => None,
            Some(own) => Some(share.sum.wrapping_sub(std::mem::replace(own, share).sum)),
            None => {
                shares.push(share);
                Some(share.sum)
            }
        }
    }

    /// Records a write to a field, which discards its earlier increments.
    pub(crate) fn discard_field_shares(&mut self, name: &[u8], timestamp: HybridTimestamp) {
        if !matches!(self.shares.last_key_value(), Some((CounterLocation::Field(_), _))) {
            return;
        }
        let place = CounterLocation::Field(name.into());
        if let Some(shares) = self.shares.get_mut(&place) {
            shares.retain(|share| share.begun > timestamp);
            if shares.is_empty() {
                self.shares.remove(&place);
            }
        }
    }

    /// The sum of all shares of a counter, or `None` if it has none.
    pub(crate) fn sum(&self, place: &CounterLocation) -> Option<i64> {
        let shares = self.shares.get(place)?;
        Some(shares.iter().fold(0, |sum, share| sum.wrapping_add(share.sum)))
    }
}
