//! Key ranges in Rust's range syntax.

use std::ops::{Bound, Range, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive};

use mnemon_table::TableError;
use serde::Serialize;

use crate::{codec, keys};

/// A key range of an `ordered_set`: a Rust range with an optional limit and direction.
///
/// ```
/// use mnemon::KeyRange;
///
/// let newest = KeyRange::of(100..=199).limit(5).reverse();
/// let by_name = KeyRange::of("a".."c");
/// let all = KeyRange::of(..);
/// # let _ = (newest, by_name, all);
/// ```
#[derive(Clone, Debug)]
#[must_use = "a key range does nothing until it is passed to `range`"]
pub struct KeyRange {
    bounds: Result<mnemon_table::KeyRange, TableError>,
    /// See [`keys::is_stored_form`].
    pub(crate) is_stored_form: bool,
}

impl KeyRange {
    /// Creates a range from its bounds. If a bound cannot be encoded, the error is returned when the range is
    /// used.
    pub fn of(keys: impl IntoKeyRange) -> Self {
        keys.into_key_range()
    }

    /// Limits the number of records returned.
    pub fn limit(mut self, records: usize) -> Self {
        if let Ok(range) = &mut self.bounds {
            range.limit = Some(records);
        }
        self
    }

    /// Returns records in descending key order.
    pub fn reverse(mut self) -> Self {
        if let Ok(range) = &mut self.bounds {
            range.reverse = true;
        }
        self
    }

    pub(crate) fn bounds(self) -> Result<mnemon_table::KeyRange, TableError> {
        self.bounds
    }

    fn between<K: Serialize>(from: Bound<K>, to: Bound<K>) -> Self {
        let bounds = || {
            Ok(mnemon_table::KeyRange { from: encoded(from)?, to: encoded(to)?, limit: None, reverse: false })
        };
        Self { bounds: bounds(), is_stored_form: keys::is_stored_form::<K>() }
    }
}

fn encoded<K: Serialize>(bound: Bound<K>) -> Result<Bound<mnemon_term::Term>, TableError> {
    Ok(match bound {
        Bound::Included(key) => Bound::Included(codec::term(&key)?),
        Bound::Excluded(key) => Bound::Excluded(codec::term(&key)?),
        Bound::Unbounded => Bound::Unbounded,
    })
}

/// Conversion into a key range. Implemented for all standard ranges over serializable keys, pairs of
/// [`Bound`]s, and [`KeyRange`] itself.
pub trait IntoKeyRange {
    /// Performs the conversion.
    fn into_key_range(self) -> KeyRange;
}

impl IntoKeyRange for KeyRange {
    fn into_key_range(self) -> KeyRange {
        self
    }
}

impl IntoKeyRange for RangeFull {
    fn into_key_range(self) -> KeyRange {
        KeyRange::between::<()>(Bound::Unbounded, Bound::Unbounded)
    }
}

impl<K: Serialize> IntoKeyRange for (Bound<K>, Bound<K>) {
    fn into_key_range(self) -> KeyRange {
        KeyRange::between(self.0, self.1)
    }
}

impl<K: Serialize> IntoKeyRange for Range<K> {
    fn into_key_range(self) -> KeyRange {
        KeyRange::between(Bound::Included(self.start), Bound::Excluded(self.end))
    }
}

impl<K: Serialize> IntoKeyRange for RangeInclusive<K> {
    fn into_key_range(self) -> KeyRange {
        let (from, to) = self.into_inner();
        KeyRange::between(Bound::Included(from), Bound::Included(to))
    }
}

impl<K: Serialize> IntoKeyRange for RangeFrom<K> {
    fn into_key_range(self) -> KeyRange {
        KeyRange::between(Bound::Included(self.start), Bound::Unbounded)
    }
}

impl<K: Serialize> IntoKeyRange for RangeTo<K> {
    fn into_key_range(self) -> KeyRange {
        KeyRange::between(Bound::Unbounded, Bound::Excluded(self.end))
    }
}

impl<K: Serialize> IntoKeyRange for RangeToInclusive<K> {
    fn into_key_range(self) -> KeyRange {
        KeyRange::between(Bound::Unbounded, Bound::Included(self.end))
    }
}
