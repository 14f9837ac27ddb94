//! The collection of a row. A small one is packed into the row's allocation, and any other is shared with the row's other
//! versions.

use std::borrow::Cow;
use std::sync::Arc;

use super::{HAS_EXPIRY, HAS_FIELD_EXPIRY, PACKING_SHIFT, Row, Shared};
use crate::collection::packed::{Buffer, Packing};
use crate::collection::{Bag, Collection, CollectionType};

#[inline]
pub(super) fn flags_of(collection: &Collection) -> u8 {
    if collection.has_field_expiry() { HAS_FIELD_EXPIRY } else { 0 }
}

impl Row {
    /// A row whose value is a collection.
    #[must_use]
    pub fn collection(version: u64, expires_at: Option<u64>, key: &[u8], value: Arc<Collection>) -> Self {
        Self::packing(version, expires_at, key, &value)
            .unwrap_or_else(|| Self::sharing(version, expires_at, key, Shared::Collection(value)))
    }

    fn packing(version: u64, expires_at: Option<u64>, key: &[u8], value: &Collection) -> Option<Self> {
        let (packing, bytes) = value.packed()?;
        Some(Self::build(version, expires_at, key, (packing as u8) << PACKING_SHIFT, bytes, None))
    }

    /// Whether the value is a collection.
    #[must_use]
    #[inline]
    pub fn is_collection(&self) -> bool {
        self.is_packed() || self.unpacked().is_some()
    }

    #[inline]
    pub(crate) fn is_packed(&self) -> bool {
        self.header().flags >> PACKING_SHIFT != 0
    }

    /// The collection, unless it is packed. A packed one has at most about 16 KiB.
    #[must_use]
    #[inline]
    pub fn unpacked(&self) -> Option<&Arc<Collection>> {
        if let Shared::Collection(collection) = self.0.shared()? { Some(collection) } else { None }
    }

    /// The collection, when the value is one. O(1), and allocates nothing.
    #[must_use]
    #[inline]
    pub fn as_collection(&self) -> Option<Cow<'_, Collection>> {
        match Packing::from_number(self.header().flags >> PACKING_SHIFT) {
            Some(packing) => Some(Cow::Owned(Collection::unpack(packing, Buffer::InRow(self.clone())))),
            None => self.unpacked().map(|collection| Cow::Borrowed(&**collection)),
        }
    }

    /// The collection, in a form that outlives the row. O(1).
    #[must_use]
    pub fn to_collection(&self) -> Option<Arc<Collection>> {
        self.unpacked().cloned().or_else(|| Some(Arc::new(self.as_collection()?.into_owned())))
    }

    /// The objects of a bag's key.
    #[must_use]
    #[inline]
    pub fn as_bag(&self) -> Option<&Bag> {
        Bag::of(self.unpacked()?)
    }

    /// The encoded records of a table's row: one, or in a bag all those of its key in insertion order.
    pub fn records(&self) -> impl Iterator<Item = &[u8]> {
        self.as_bytes().into_iter().chain(self.as_bag().into_iter().flat_map(Bag::iter))
    }

    /// Returns the next version of a row's collection, or `None` if it ends up empty. If others hold the old version, one
    /// path of its tree is copied.
    pub(crate) fn with_changed_collection<R>(
        old: Option<Self>,
        (version, key): (u64, &[u8]),
        empty: impl FnOnce() -> Collection,
        change: impl FnOnce(&mut Collection) -> R,
    ) -> (R, Option<Self>) {
        let expires_at = old.as_ref().and_then(Self::expires_at);
        let small =
            old.as_ref().filter(|row| row.is_packed()).and_then(Self::as_collection).map(Cow::into_owned);
        if let Some(Shared::Collection(mut shared)) = old.and_then(Self::into_shared) {
            let result = change(Arc::make_mut(&mut shared));
            return (
                result,
                (!shared.is_empty()).then(|| Self::collection(version, expires_at, key, shared)),
            );
        }
        let mut small = small.unwrap_or_else(empty);
        let result = change(&mut small);
        if small.is_empty() {
            return (result, None);
        }
        let packed = Self::packing(version, expires_at, key, &small);
        (result, Some(packed.unwrap_or_else(|| Self::collection(version, expires_at, key, Arc::new(small)))))
    }

    /// Modifies the collection if `is_wanted` accepts it, and also returns whether it is now empty. The caller must then
    /// remove the row. Returns `change` unused if a reader, a snapshot, an event or the expiry queue could see the change.
    pub(crate) fn change_collection<R, F>(
        &mut self,
        version: u64,
        is_wanted: impl FnOnce(&Collection) -> bool,
        change: F,
    ) -> Result<(R, bool), F>
    where
        F: FnOnce(&mut Collection) -> R,
    {
        if self.is_packed() {
            let wanted =
                self.as_collection().filter(|collection| !self.can_expire() && is_wanted(collection));
            let Some(collection) = wanted.map(Cow::into_owned) else { return Err(change) };
            let (result, new) =
                Self::with_changed_collection(None, (version, self.key()), || collection, change);
            let Some(new) = new else { return Ok((result, true)) };
            new.set_heat(self.heat());
            *self = new;
            return Ok((result, false));
        }
        let Some(own) = self.0.unique() else { return Err(change) };
        let Some(Some(Shared::Collection(shared))) = own.shared else { return Err(change) };
        let Some(collection) = Arc::get_mut(shared).filter(|collection| is_wanted(collection)) else {
            return Err(change);
        };
        own.header.version = version;
        let result = change(collection);
        own.header.flags = (own.header.flags & HAS_EXPIRY) | flags_of(collection);
        Ok((result, collection.is_empty()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collection::Hash;

    fn set(value: &'static [u8]) -> impl FnOnce(&mut Collection) -> bool {
        move |collection| Hash::of_mut(collection).is_some_and(|hash| hash.insert(b"f", value))
    }

    fn value(row: &Row) -> Vec<u8> {
        Hash::of_row(row).unwrap().get(b"f").unwrap().to_vec()
    }

    fn large_hash() -> Arc<Collection> {
        let mut hash = Hash::default();
        hash.enlarge();
        Arc::new(Collection::Hash(hash))
    }

    #[test]
    fn a_collection_is_changed_in_place_only_while_nobody_else_holds_it() {
        let mut row = Row::collection(7, None, b"key", large_hash());
        assert!(matches!(row.change_collection(8, |_| true, set(b"one")), Ok((true, false))));
        let held = row.clone();
        assert!(row.change_collection(9, |_| true, set(b"two")).is_err());
        drop(held);
        let restamped = row.restamped(9, None);
        assert!(row.change_collection(10, |_| true, set(b"two")).is_err(), "the collection is shared");
        assert_eq!((value(&row), value(&restamped), row.version()), (b"one".to_vec(), b"one".to_vec(), 8));
        drop(restamped);
        let refused = row.change_collection(10, |_| false, set(b"two")).is_err();
        assert!(refused && row.version() == 8, "it is not the one that is wanted");
        assert!(matches!(row.change_collection(10, |_| true, set(b"two")), Ok((false, false))));
        assert_eq!((value(&row), row.version()), (b"two".to_vec(), 10));
    }

    #[test]
    fn a_small_collection_is_part_of_its_row() {
        let empty = || Collection::Hash(Hash::default());
        let mut row = Row::with_changed_collection(None, (7, b"key"), empty, set(b"one")).1.unwrap();
        assert_eq!(row.memory(), Row::bytes(7, None, b"key", b"...fone").memory());
        let held = row.restamped(8, Some(9));
        assert!(matches!(row.change_collection(8, |_| true, set(b"three")), Ok((false, false))));
        assert_eq!((value(&row), value(&held), row.body()), (b"three".to_vec(), b"one".to_vec(), &b""[..]));
    }

    #[test]
    fn the_last_of_many_threads_releases_the_collection() {
        let hash = large_hash();
        let rows = vec![Row::collection(7, Some(9), b"key", hash.clone()); 4];
        std::thread::scope(|scope| {
            for row in rows {
                scope.spawn(move || assert!(vec![row; 1_000].iter().all(|row| row.key() == b"key")));
            }
        });
        assert_eq!(Arc::strong_count(&hash), 1);
    }
}
