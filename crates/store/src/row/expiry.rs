//! A row's state at a given time, which depends on its own expiry and on that of its hash fields.
//!
//! A flag marks rows with expiring fields, so other rows are judged without visiting their collection.

use std::sync::Arc;

use super::{HAS_EXPIRY, HAS_FIELD_EXPIRY, Row};
use crate::collection::{Collection, CollectionType, Hash};

impl Row {
    /// Whether the value is a hash that stores a field with an expiry time.
    #[must_use]
    #[inline]
    pub fn has_field_expiry(&self) -> bool {
        self.header().flags & HAS_FIELD_EXPIRY != 0
    }

    /// Whether the row or any of its fields has an expiry time.
    #[inline]
    #[must_use]
    pub fn can_expire(&self) -> bool {
        self.header().flags & (HAS_EXPIRY | HAS_FIELD_EXPIRY) != 0
    }

    #[inline]
    fn expiring_hash(&self) -> Option<&Hash> {
        if self.has_field_expiry() { Hash::of(self.unpacked()?) } else { None }
    }

    /// The earliest time at which the row or one of its fields must be removed.
    #[inline]
    pub(crate) fn due_ms(&self) -> Option<u64> {
        match self.expiring_hash().and_then(Hash::first_due_ms) {
            Some(first) => Some(self.expires_at().map_or(first, |own| own.min(first))),
            None => self.expires_at(),
        }
    }

    /// Whether the row, or every one of its fields, has expired at `now_ms`. A row is live up to, but not including,
    /// its expiry time.
    #[must_use]
    #[inline]
    pub fn is_expired(&self, now_ms: u64) -> bool {
        self.expires_at().is_some_and(|at| at <= now_ms)
            || self.expiring_hash().is_some_and(|hash| hash.count_expired(now_ms) == hash.stored_len())
    }

    /// Counts the fields that have expired at `now_ms` but are still stored.
    #[inline]
    pub(crate) fn count_expired_fields(&self, now_ms: u64) -> usize {
        self.expiring_hash().map_or(0, |hash| hash.count_expired(now_ms))
    }

    /// The row as a reader sees it at `now_ms`: absent if it has expired, and otherwise without its expired fields.
    #[inline]
    pub(crate) fn live_at(self, now_ms: u64) -> Option<Self> {
        if self.is_expired(now_ms) {
            return None;
        }
        if self.count_expired_fields(now_ms) > 0 { self.with_horizon(now_ms) } else { Some(self) }
    }

    /// Like `live_at`, but reads the clock only if the result depends on it.
    #[inline]
    pub(crate) fn live_by(self, now_ms: impl FnOnce() -> u64) -> Option<Self> {
        if self.can_expire() { self.live_at(now_ms()) } else { Some(self) }
    }

    #[cold]
    fn with_horizon(&self, now_ms: u64) -> Option<Self> {
        let mut hash = self.expiring_hash()?.clone();
        hash.hide_expired(now_ms);
        Some(Self::collection(
            self.version(),
            self.expires_at(),
            self.key(),
            Arc::new(Collection::Hash(hash)),
        ))
    }

    /// The value with which [`Check::Key`](crate::Check::Key) validates a read that returned this row. It differs from
    /// the version if fields are hidden, so the check fails once another field expires. Compare it only for equality.
    #[must_use]
    #[inline]
    pub fn read_version(&self) -> u64 {
        self.read_version_at(0)
    }

    /// The [`read_version`](Self::read_version) that a read at `now_ms` would get.
    #[inline]
    pub(crate) fn read_version_at(&self, now_ms: u64) -> u64 {
        // The count occupies the high bits, which the commit clock reaches last.
        self.version() ^ (self.count_expired_fields(now_ms) as u64).reverse_bits()
    }
}
