//! The expiry times of a hash's fields.
//!
//! Only commits remove expired fields. Until then, a reader gets a clone with a *horizon*, which hides the fields
//! that expire at or before it. Invariant: every field with an expiry time is stored in the hash.

use super::Hash;
use crate::collection::{ScoreBound, SortedSet, Span};

/// The latest expiry time of a field, as in Redis. Times up to it are exact as scores.
pub const MAX_FIELD_EXPIRY_MS: u64 = (1 << 46) - 1;
/// Bytes per expiry time, besides the two copies of the field.
const EXPIRY_OVERHEAD: usize = 44;

#[derive(Clone, Default)]
pub(super) struct FieldExpiry {
    /// The fields that expire, with their times as scores. Never empty.
    pub(super) times: SortedSet,
    pub(super) horizon_ms: u64,
    /// A memory estimate. Unlike that of `times`, it does not change when a replica reloads the hash.
    pub(super) bytes: usize,
}

impl FieldExpiry {
    pub(super) fn time_of(&self, field: &[u8]) -> Option<u64> {
        self.times.score(field).map(|score| score as u64)
    }

    fn nth(&self, rank: usize) -> Option<(&[u8], u64)> {
        self.times.get(rank).map(|(field, score)| (field, score as u64))
    }

    fn has_passed(&self, at_ms: u64, now_ms: u64) -> bool {
        at_ms <= now_ms.max(self.horizon_ms)
    }

    fn first_expired(&self, now_ms: u64) -> Option<&[u8]> {
        self.nth(0).filter(|(_, at_ms)| self.has_passed(*at_ms, now_ms)).map(|(field, _)| field)
    }

    fn count_expired(&self, now_ms: u64) -> usize {
        let bound = |ms: u64| ScoreBound { score: ms as f64, excluded: false };
        self.times.ranks(&Span::Scores(bound(0), bound(now_ms.max(self.horizon_ms)))).len()
    }
}

impl Hash {
    /// Whether any stored field has an expiry time, even if it has passed.
    #[must_use]
    #[inline]
    pub fn has_field_expiry(&self) -> bool {
        self.expiry.is_some()
    }

    /// When a field expires, in milliseconds since the epoch; `None` if it is absent or never expires. O(log n).
    #[must_use]
    pub fn expires_at(&self, field: &[u8]) -> Option<u64> {
        let expiry = self.expiry.as_ref()?;
        expiry.time_of(field).filter(|at_ms| *at_ms > expiry.horizon_ms)
    }

    /// The earliest time that [`expires_at`](Self::expires_at) returns for any field. O(log n).
    #[must_use]
    pub fn next_expiry_ms(&self) -> Option<u64> {
        Some(self.expiry.as_ref()?.nth(self.count_hidden())?.1)
    }

    /// Sets the expiry time of a field, if it exists. The time is limited to [`MAX_FIELD_EXPIRY_MS`]. O(log n).
    pub fn expire_at(&mut self, field: &[u8], at_ms: u64) {
        if self.get(field).is_some() {
            let expiry = self.expiry.get_or_insert_default();
            if expiry.times.insert(field, at_ms.clamp(1, MAX_FIELD_EXPIRY_MS) as f64).is_none() {
                expiry.bytes += 2 * field.len() + EXPIRY_OVERHEAD;
            }
        }
    }

    /// Removes the expiry time of a stored field, and returns whether it had one.
    #[inline]
    pub(super) fn persist(&mut self, field: &[u8]) -> bool {
        let Some(expiry) = &mut self.expiry else { return false };
        if expiry.times.remove(field).is_none() {
            return false;
        }
        expiry.bytes -= 2 * field.len() + EXPIRY_OVERHEAD;
        if expiry.times.is_empty() {
            self.expiry = None;
        } else if expiry.first_expired(0).is_none() {
            expiry.horizon_ms = 0;
        }
        true
    }

    /// Returns a clone that no longer stores the hidden fields, or `None` if there are none. O(hidden × log n).
    #[must_use]
    pub fn compacted(&self) -> Option<Self> {
        let mut hidden = self.expired_fields(0).peekable();
        hidden.peek()?;
        let mut hash = self.clone();
        for field in hidden {
            hash.remove(field);
        }
        Some(hash)
    }

    /// Hides the fields that have expired at `now_ms`. O(1).
    pub(crate) fn hide_expired(&mut self, now_ms: u64) {
        if let Some(expiry) = &mut self.expiry {
            expiry.horizon_ms = expiry.horizon_ms.max(now_ms);
        }
    }

    /// The earliest expiry time of a stored field.
    pub(crate) fn first_due_ms(&self) -> Option<u64> {
        Some(self.expiry.as_ref()?.nth(0)?.1)
    }

    /// Counts the stored fields that are hidden or have expired at `now_ms`. O(log n).
    #[inline]
    pub(crate) fn count_expired(&self, now_ms: u64) -> usize {
        self.expiry.as_ref().map_or(0, |expiry| expiry.count_expired(now_ms))
    }

    #[inline]
    pub(super) fn count_hidden(&self) -> usize {
        self.count_expired(0)
    }

    /// The stored fields that are hidden or have expired at `now_ms`, earliest first.
    pub(super) fn expired_fields(&self, now_ms: u64) -> impl Iterator<Item = &[u8]> {
        let count = self.count_expired(now_ms);
        self.expiry.iter().flat_map(move |expiry| expiry.times.range(0..count)).map(|(field, _)| field)
    }

    /// Whether a field is stored, and is hidden or has expired at `now_ms`.
    pub(super) fn has_expired(&self, field: &[u8], now_ms: u64) -> bool {
        let Some(expiry) = &self.expiry else { return false };
        expiry.time_of(field).is_some_and(|at_ms| expiry.has_passed(at_ms, now_ms))
    }

    #[inline]
    pub(super) fn hides(&self, field: &[u8]) -> bool {
        self.expiry.as_ref().is_some_and(|expiry| expiry.horizon_ms > 0) && self.has_expired(field, 0)
    }
}
