//! A row: its version, key, value and optional expiry time, in a single shared allocation.
//!
//! A `Row` is immutable and cheap to clone (one reference count). Readers can take it from a shard and use it
//! after releasing the lock, and before-images and events need no copy. A changed row is a new `Row`.

mod allocation;
mod collection;
mod expiry;
mod string;

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU16, Ordering};

use mnemon_derive::ThreadSafe;

use crate::collection::Collection;
use allocation::Allocation;
pub(crate) use string::{IfShared, StringEdit};
use string::{LARGE_BYTES, LargeString};

/// The bytes that a row counts besides its key and value. Bounds and eviction depend on it, so all versions agree on it.
const OVERHEAD: usize = 40;
const EXPIRY_LEN: usize = 8;
const HAS_EXPIRY: u8 = 1;
const HAS_FIELD_EXPIRY: u8 = 2;
/// The higher bits of the flags are the [`Packing`](crate::collection::packed::Packing) of the value, or zero.
const PACKING_SHIFT: u32 = 2;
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

/// A value outside the row's allocation, which the versions of the row share.
#[derive(Clone)]
enum Shared {
    Collection(Arc<Collection>),
    String(Arc<LargeString>),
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
/// The payload is `[expiry: 8 bytes, when flagged] key [value, unless it is shared]`. Most rows have no time to live and use no
/// space for it.
#[derive(Clone, ThreadSafe)]
pub struct Row(Allocation);

/// The value of a row.
#[derive(Clone, Debug)]
pub enum Value<'a> {
    /// A string of `db0`…`db15`, or the encoded record of a user's table.
    Bytes(&'a [u8]),
    /// A collection of `db0`…`db15`, or the objects of a bag's key.
    Collection(Cow<'a, Collection>),
}

impl Row {
    /// A row whose value is plain bytes. Keys are at most `u32::MAX` bytes long; front ends refuse longer ones.
    #[must_use]
    pub fn bytes(version: u64, expires_at: Option<u64>, key: &[u8], body: &[u8]) -> Self {
        if body.len() >= LARGE_BYTES {
            return Self::sharing(version, expires_at, key, LargeString::share(body.to_vec()));
        }
        Self::build(version, expires_at, key, 0, body, None)
    }

    fn sharing(version: u64, expires_at: Option<u64>, key: &[u8], value: Shared) -> Self {
        let flags = if let Shared::Collection(value) = &value { collection::flags_of(value) } else { 0 };
        Self::build(version, expires_at, key, flags, &[], Some(value))
    }

    fn build(
        version: u64,
        expires_at: Option<u64>,
        key: &[u8],
        flags: u8,
        inline_value: &[u8],
        shared: Option<Shared>,
    ) -> Self {
        let header = Header {
            version,
            key_len: u32::try_from(key.len()).expect("front ends limit a key's length far below 4 GiB"),
            flags: if expires_at.is_some() { flags | HAS_EXPIRY } else { flags },
            heat: AtomicU8::new(0),
            hint_batch: AtomicU16::new(0),
        };
        let expiry = expires_at.map(u64::to_le_bytes);
        let parts = [expiry.as_ref().map_or(&[][..], |bytes| bytes), key, inline_value];
        Self(Allocation::new(header, shared, parts))
    }

    /// Returns a copy of the row with a new version and expiry. It shares a large value.
    #[must_use]
    pub fn restamped(&self, version: u64, expires_at: Option<u64>) -> Self {
        self.renamed(version, expires_at, self.key())
    }

    /// Like `restamped`, under another key.
    #[must_use]
    pub fn renamed(&self, version: u64, expires_at: Option<u64>, key: &[u8]) -> Self {
        let flags = self.header().flags & !HAS_EXPIRY;
        Self::build(version, expires_at, key, flags, self.inline_value(), self.0.shared().cloned())
    }

    /// Returns the row as it is now, whatever happens to `self`. A short string is copied, because overwriting it in
    /// place then costs less than replacing it.
    pub(crate) fn preserved(&self) -> Self {
        const COPIED_BYTES: usize = 512;
        let is_copied = self.expires_at().is_none() && !self.is_collection() && self.memory() <= COPIED_BYTES;
        if is_copied { self.restamped(self.version(), None) } else { self.clone() }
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

    /// The bytes after the key: a short string, or a packed collection.
    #[inline]
    pub(crate) fn inline_value(&self) -> &[u8] {
        &self.0.payload()[self.key_start() + self.header().key_len as usize..]
    }

    /// The value's bytes; empty when the value is a collection.
    #[inline]
    #[must_use]
    pub fn body(&self) -> &[u8] {
        match self.0.shared() {
            Some(Shared::String(string)) => string.bytes(),
            _ if self.is_packed() => &[],
            _ => self.inline_value(),
        }
    }

    /// The value.
    #[inline]
    #[must_use]
    pub fn value(&self) -> Value<'_> {
        self.as_collection().map_or_else(|| Value::Bytes(self.body()), Value::Collection)
    }

    /// The value's bytes, unless it is a collection.
    #[inline]
    #[must_use]
    pub fn as_bytes(&self) -> Option<&[u8]> {
        (!self.is_collection()).then(|| self.body())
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
        self.memory_with(Collection::memory)
    }

    /// Estimates the memory that a reference to this version retains while the row is edited. The versions of a
    /// collection share all but a few pages.
    #[must_use]
    pub fn unshared_memory(&self) -> usize {
        const PAGES_BYTES: usize = 16 << 10;
        self.memory_with(|collection| collection.memory().min(PAGES_BYTES))
    }

    #[inline]
    fn memory_with(&self, of_collection: impl FnOnce(&Collection) -> usize) -> usize {
        let shared = match self.0.shared() {
            None => 0,
            Some(Shared::String(string)) => string.len(),
            Some(Shared::Collection(collection)) => of_collection(collection),
        };
        OVERHEAD + self.0.payload().len() + shared
    }

    /// Overwrites a short string in place with one of the same length. Does nothing and returns `false` if the row
    /// is shared, so that no reader, snapshot or event sees it change.
    pub(crate) fn overwrite(&mut self, version: u64, body: &[u8]) -> bool {
        self.expires_at().is_none()
            && self.inline_value().len() == body.len()
            && self.alter(version, |own| own.copy_from_slice(body))
    }

    /// Modifies a short string in place. Does nothing and returns `false` if the row is shared or has another value.
    pub(crate) fn alter(&mut self, version: u64, change: impl FnOnce(&mut [u8])) -> bool {
        let (start, is_packed) = (self.key_start() + self.header().key_len as usize, self.is_packed());
        let Some(own) = self.0.unique().filter(|own| own.shared.is_none() && !is_packed) else {
            return false;
        };
        own.header.version = version;
        change(&mut own.payload[start..]);
        true
    }

    /// Extracts the shared value for modification. It is moved out if the row has no other owner.
    fn into_shared(mut self) -> Option<Shared> {
        match self.0.unique() {
            Some(own) => own.shared?.take(),
            None => self.0.shared().cloned(),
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
    fn a_row_of_56_bytes_counts_as_96() {
        assert_eq!(Row::bytes(1, None, &[b'k'; 16], &[b'v'; 40]).memory(), 96);
        assert_eq!(size_of::<Option<Row>>(), 8);
    }
}
