//! A row: its version, key, value and optional expiry time, in a single shared allocation.
//!
//! A `Row` is immutable and cheap to clone (one reference count). Readers can take it from a shard and use it
//! after releasing the lock, and before-images and events need no copy. A changed row is a new `Row`.

mod allocation;
mod expiry;

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU16, Ordering};

use mnemon_derive::ThreadSafe;

use crate::collection::Collection;
use allocation::Allocation;

/// The bytes that a row counts besides its key and value. Bounds and eviction depend on it, so all versions agree on it.
const OVERHEAD: usize = 40;
const EXPIRY_LEN: usize = 8;
const HAS_EXPIRY: u8 = 1;
const HAS_FIELD_EXPIRY: u8 = 2;
/// The maximum read count that the eviction policy tracks per row.
const HEAT_MAX: u8 = 3;

struct Header {
    version: u64,
    key_len: u32,
    flags: u8,
    /// The number of recent reads. Only bounded tables maintain it.
    heat: AtomicU8,
    /// The number of the last batch of read hints that included the row, or 0.
    hint_batch: AtomicU16,
}

#[inline]
fn flags_of(collection: &Collection) -> u8 {
    if collection.has_field_expiry() { HAS_FIELD_EXPIRY } else { 0 }
}

/// `one == other`, inlined for short keys, which are the common case.
#[inline]
fn same_bytes(one: &[u8], other: &[u8]) -> bool {
    const HALF: usize = 4;
    const WORD: usize = 8;
    let half_ends = |bytes: &[u8]| Some((*bytes.first_chunk::<HALF>()?, *bytes.last_chunk::<HALF>()?));
    let ends = |bytes: &[u8]| Some((*bytes.first_chunk::<WORD>()?, *bytes.last_chunk::<WORD>()?));
    one.len() == other.len()
        && match one.len() {
            HALF..WORD => half_ends(one) == half_ends(other),
            WORD..=16 => ends(one) == ends(other),
            _ => one == other,
        }
}

/// A row of a table: key bytes and value, with the commit clock of its last change.
///
/// The payload is `[expiry: 8 bytes, when flagged] key [body]`. Most rows have no time to live and use no
/// space for it.
#[derive(Clone, ThreadSafe)]
pub struct Row(Allocation);

/// The value of a row.
#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    /// A string of `db0`…`db15`, or the encoded record of a user's table.
    Bytes(&'a [u8]),
    /// A hash of `db0`…`db15`, or the objects of a bag's key.
    Collection(&'a Collection),
}

impl Row {
    /// A row whose value is plain bytes. Keys are at most `u32::MAX` bytes long; front ends refuse longer ones.
    #[must_use]
    pub fn bytes(version: u64, expires_at: Option<u64>, key: &[u8], body: &[u8]) -> Self {
        Self::build(version, expires_at, key, body, None)
    }

    /// A row whose value is a collection.
    #[must_use]
    pub fn collection(version: u64, expires_at: Option<u64>, key: &[u8], value: Arc<Collection>) -> Self {
        Self::build(version, expires_at, key, &[], Some(value))
    }

    fn build(
        version: u64,
        expires_at: Option<u64>,
        key: &[u8],
        body: &[u8],
        collection: Option<Arc<Collection>>,
    ) -> Self {
        let flags = collection.as_deref().map_or(0, flags_of);
        let header = Header {
            version,
            key_len: u32::try_from(key.len()).expect("front ends limit a key's length far below 4 GiB"),
            flags: if expires_at.is_some() { flags | HAS_EXPIRY } else { flags },
            heat: AtomicU8::new(0),
            hint_batch: AtomicU16::new(0),
        };
        let expiry = expires_at.map(u64::to_le_bytes);
        let parts = [expiry.as_ref().map_or(&[][..], |bytes| bytes), key, body];
        Self(Allocation::new(header, collection, parts))
    }

    /// Returns a copy of the row with a new version and expiry.
    #[must_use]
    pub fn restamped(&self, version: u64, expires_at: Option<u64>) -> Self {
        Self::build(version, expires_at, self.key(), self.body(), self.as_collection().cloned())
    }

    /// Returns the row's address without dereferencing it.
    pub(crate) fn address(&self) -> *const u8 {
        self.0.address()
    }

    fn header(&self) -> &Header {
        self.0.header()
    }

    fn key_start(&self) -> usize {
        if self.header().flags & HAS_EXPIRY != 0 { EXPIRY_LEN } else { 0 }
    }

    /// The commit clock of the commit that wrote this row. Never 0: 0 stands for "absent".
    #[must_use]
    pub fn version(&self) -> u64 {
        self.header().version
    }

    /// Whether the row has this key.
    #[inline]
    pub(crate) fn is_of(&self, key: &[u8]) -> bool {
        same_bytes(self.key(), key)
    }

    /// The key's bytes.
    #[inline]
    #[must_use]
    pub fn key(&self) -> &[u8] {
        let start = self.key_start();
        &self.0.payload()[start..start + self.header().key_len as usize]
    }

    /// The value's bytes; empty when the value is a collection.
    #[inline]
    #[must_use]
    pub fn body(&self) -> &[u8] {
        &self.0.payload()[self.key_start() + self.header().key_len as usize..]
    }

    /// The value.
    #[inline]
    #[must_use]
    pub fn value(&self) -> Value<'_> {
        match self.as_collection() {
            Some(collection) => Value::Collection(collection),
            None => Value::Bytes(self.body()),
        }
    }

    /// The collection, when the value is one.
    #[must_use]
    pub fn as_collection(&self) -> Option<&Arc<Collection>> {
        self.0.collection()
    }

    /// When the row expires, in milliseconds since the epoch; `None`: never.
    #[must_use]
    pub fn expires_at(&self) -> Option<u64> {
        if self.header().flags & HAS_EXPIRY == 0 {
            return None;
        }
        let bytes: [u8; EXPIRY_LEN] =
            self.0.payload()[..EXPIRY_LEN].try_into().expect("a row with the expiry flag has expiry bytes");
        Some(u64::from_le_bytes(bytes))
    }

    /// Returns the row's memory use: its allocation plus, for a collection, an estimate for the elements.
    #[must_use]
    pub fn memory(&self) -> usize {
        OVERHEAD + self.0.payload().len() + self.as_collection().map_or(0, |c| c.memory())
    }

    /// Estimates the memory that a reference to this version retains while the row is edited. The versions of a
    /// collection share all but a few pages.
    #[must_use]
    pub fn unshared_memory(&self) -> usize {
        const PAGES_BYTES: usize = 16 << 10;
        OVERHEAD + self.0.payload().len() + self.as_collection().map_or(0, |c| c.memory().min(PAGES_BYTES))
    }

    /// Overwrites the value in place with one of the same length. Does nothing and returns `false` if the row
    /// is shared, so that no reader, snapshot or event sees it change.
    pub(crate) fn overwrite(&mut self, version: u64, body: &[u8]) -> bool {
        if self.expires_at().is_some() || self.as_collection().is_some() || self.body().len() != body.len() {
            return false;
        }
        self.alter(version, |own| own.copy_from_slice(body))
    }

    /// Modifies the value's bytes in place. Does nothing and returns `false` if the row is shared.
    pub(crate) fn alter(&mut self, version: u64, change: impl FnOnce(&mut [u8])) -> bool {
        let start = self.key_start() + self.header().key_len as usize;
        let Some(own) = self.0.unique() else { return false };
        own.header.version = version;
        change(&mut own.payload[start..]);
        true
    }

    /// Modifies the collection in place if `is_wanted` accepts it, and also returns whether it is now empty.
    /// Returns `change` unused if the row or the collection is shared, so that no reader, snapshot or event
    /// sees it change.
    pub(crate) fn change_collection<R, F>(
        &mut self,
        version: u64,
        is_wanted: impl FnOnce(&Collection) -> bool,
        change: F,
    ) -> Result<(R, bool), F>
    where
        F: FnOnce(&mut Collection) -> R,
    {
        let Some(own) = self.0.unique() else { return Err(change) };
        let collection = own.collection.and_then(Option::as_mut).and_then(Arc::get_mut);
        let Some(collection) = collection.filter(|collection| is_wanted(collection)) else {
            return Err(change);
        };
        own.header.version = version;
        let result = change(collection);
        own.header.flags = (own.header.flags & HAS_EXPIRY) | flags_of(collection);
        Ok((result, collection.is_empty()))
    }

    /// Extracts the collection for modification. It is moved out if the row is not shared. Otherwise the
    /// result shares its elements, so a snapshot's before-image costs one tree path and not the whole value.
    pub(crate) fn into_collection(mut self) -> Option<Arc<Collection>> {
        match self.0.unique() {
            Some(own) => own.collection?.take(),
            None => self.as_collection().cloned(),
        }
    }

    /// Records a read for the eviction policy. Skips the store once the count is saturated, so a hot row's
    /// cache line stays shared among readers.
    pub(crate) fn record_read(&self) {
        let heat = &self.header().heat;
        let seen = heat.load(Ordering::Relaxed);
        if seen < HEAT_MAX {
            heat.store(seen + 1, Ordering::Relaxed);
        }
    }

    pub(crate) fn hint_batch(&self) -> u16 {
        self.header().hint_batch.load(Ordering::Relaxed)
    }

    pub(crate) fn set_hint_batch(&self, number: u16) {
        self.header().hint_batch.store(number, Ordering::Relaxed);
    }

    pub(crate) fn heat(&self) -> u8 {
        self.header().heat.load(Ordering::Relaxed)
    }

    pub(crate) fn set_heat(&self, heat: u8) {
        self.header().heat.store(heat.min(HEAT_MAX), Ordering::Relaxed);
    }
}

impl std::fmt::Debug for Row {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Row")
            .field("key", &self.key())
            .field("version", &self.version())
            .field("expires_at", &self.expires_at())
            .field("value", &self.value())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_body_and_expiry_come_back() {
        let plain = Row::bytes(7, None, b"key", b"body");
        assert_eq!((plain.key(), plain.body(), plain.expires_at()), (&b"key"[..], &b"body"[..], None));
        let timed = plain.restamped(8, Some(1_000));
        assert_eq!((timed.key(), timed.body(), timed.version()), (&b"key"[..], &b"body"[..], 8));
        assert!(!timed.is_expired(999) && timed.is_expired(1_000));
    }

    #[test]
    fn a_row_is_overwritten_only_while_nobody_else_holds_it() {
        let mut row = Row::bytes(7, None, b"key", b"body");
        assert!(row.overwrite(8, b"new!") && !row.overwrite(9, b"longer"));
        let held = row.clone();
        assert!(!row.overwrite(9, b"more"));
        assert_eq!((held.body(), held.version()), (&b"new!"[..], 8));
        drop(held);
        assert!(row.overwrite(9, b"more"));
        assert_eq!((row.key(), row.body(), row.version()), (&b"key"[..], &b"more"[..], 9));
    }

    #[test]
    fn a_collection_is_changed_in_place_only_while_nobody_else_holds_it() {
        let set = |value: &'static [u8]| {
            move |collection: &mut Collection| match collection {
                Collection::Hash(hash) => hash.insert(b"f", value),
                _ => false,
            }
        };
        let value = |row: &Row| match row.value() {
            Value::Collection(Collection::Hash(hash)) => hash.get(b"f").map(<[u8]>::to_vec),
            _ => None,
        };
        let hash = Arc::new(Collection::Hash(crate::collection::Hash::default()));
        let mut row = Row::collection(7, None, b"key", hash);
        assert!(matches!(row.change_collection(8, |_| true, set(b"one")), Ok((true, false))));
        let held = row.clone();
        assert!(row.change_collection(9, |_| true, set(b"two")).is_err());
        drop(held);
        let restamped = row.restamped(9, None);
        assert!(row.change_collection(10, |_| true, set(b"two")).is_err(), "the collection is shared");
        assert_eq!(
            (value(&row), value(&restamped), row.version()),
            (Some(b"one".to_vec()), Some(b"one".to_vec()), 8)
        );
        drop(restamped);
        let refused = row.change_collection(10, |_| false, set(b"two")).is_err();
        assert!(refused && row.version() == 8, "it is not the one that is wanted");
        assert!(matches!(row.change_collection(10, |_| true, set(b"two")), Ok((false, false))));
        assert_eq!((value(&row), row.version()), (Some(b"two".to_vec()), 10));
    }

    #[test]
    fn the_last_of_many_threads_releases_the_collection() {
        let hash = Arc::new(Collection::Hash(crate::collection::Hash::default()));
        let rows = vec![Row::collection(7, Some(9), b"key", hash.clone()); 4];
        std::thread::scope(|scope| {
            for row in rows {
                scope.spawn(move || assert!(vec![row; 1_000].iter().all(|row| row.key() == b"key")));
            }
        });
        assert_eq!(Arc::strong_count(&hash), 1);
        assert_eq!(Row::bytes(1, None, b"", b"").body(), b"");
    }

    #[test]
    fn a_row_of_56_bytes_counts_as_96() {
        assert_eq!(Row::bytes(1, None, &[b'k'; 16], &[b'v'; 40]).memory(), 96);
        assert_eq!(size_of::<Option<Row>>(), 8);
    }
}
