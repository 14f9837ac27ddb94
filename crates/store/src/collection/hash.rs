//! A hash: fields and their values.
//!
//! Up to [`SMALL_FIELDS`] fields are packed in insertion order, like Redis's listpack. A larger
//! hash becomes a persistent trie of pages, ordered by field hash.

pub(crate) mod apply;
mod expiry;
pub(super) mod formats;
pub(crate) mod step;
mod walk;

use either::Either;

use crate::collection::packed::{Buffer, Packed};
use crate::collection::pages::{FieldRank, Pages, Rank};
use expiry::FieldExpiry;

pub use crate::collection::pages::Element;
pub use expiry::MAX_FIELD_EXPIRY_MS;
pub use walk::HashPage;

/// Maximum number of fields in a small hash (Redis: `hash-max-listpack-entries`).
pub const SMALL_FIELDS: usize = 128;
/// The longest field or value of a small hash (Redis: `hash-max-listpack-value`).
pub const SMALL_BYTES: usize = 64;
/// Overhead per element: its lengths, tag and offset, plus its share of the page header, the branches above
/// and the page's free space.
const ELEMENT_OVERHEAD: usize = 20;

#[derive(Clone)]
enum Form {
    /// Alternating fields and values.
    Small(Packed),
    Large(Pages),
}

/// Fields and their values. A clone shares them, and a later change copies one page instead of the whole
/// hash.
///
/// ```
/// use mnemon_store::collection::Hash;
///
/// let mut hash = Hash::default();
/// assert!(hash.insert(b"name", b"Ada"));
/// let before = hash.clone();
/// assert!(!hash.insert(b"name", b"Grace"), "the field was there");
/// assert_eq!(hash.get(b"name"), Some(&b"Grace"[..]));
/// assert_eq!(before.get(b"name"), Some(&b"Ada"[..]));
/// ```
#[derive(Clone)]
pub struct Hash {
    form: Form,
    bytes: usize,
    /// Present only while a stored field has an expiry time.
    expiry: Option<Box<FieldExpiry>>,
}

impl Default for Hash {
    fn default() -> Self {
        Self::unpack(Buffer::default())
    }
}

impl PartialEq for Hash {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len()
            && self.iter().all(|element| {
                other.get(element.field()) == Some(element.value())
                    && other.expires_at(element.field()) == self.expires_at(element.field())
            })
    }
}

impl Eq for Hash {}

impl std::fmt::Debug for Hash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[inline]
fn pairs(packed: &Packed) -> impl Iterator<Item = Element<'_>> {
    let mut strings = packed.iter();
    std::iter::from_fn(move || Some(Element::new(strings.next()?, strings.next()?)))
}

/// The position of a field among the strings, and its value.
#[inline]
fn find<'p>(packed: &'p Packed, field: &[u8]) -> Option<(usize, &'p [u8])> {
    // Fields often differ only at their end, which saves the call that compares them.
    let is_sought = |other: &[u8]| other.last() == field.last() && other == field;
    let (at, element) = pairs(packed).enumerate().find(|(_, element)| is_sought(element.field()))?;
    Some((2 * at, element.value()))
}

impl Hash {
    #[inline]
    pub(super) fn unpack(bytes: Buffer) -> Self {
        let packed = Packed(bytes);
        Self { bytes: packed.bytes(), form: Form::Small(packed), expiry: None }
    }

    pub(super) fn packed(&self) -> Option<&[u8]> {
        if let (Form::Small(packed), None) = (&self.form, &self.expiry) { Some(&packed.0) } else { None }
    }

    /// Returns the number of fields.
    #[must_use]
    pub fn len(&self) -> usize {
        self.stored_len() - self.count_hidden()
    }

    /// Returns the number of fields, including expired ones that are hidden.
    pub(crate) fn stored_len(&self) -> usize {
        match &self.form {
            Form::Small(packed) => packed.len() / 2,
            Form::Large(pages) => pages.len(),
        }
    }

    /// Whether the hash is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the field's value. O(log n); a small hash is searched linearly.
    #[must_use]
    pub fn get(&self, field: &[u8]) -> Option<&[u8]> {
        if self.hides(field) {
            return None;
        }
        match &self.form {
            Form::Small(packed) => find(packed, field).map(|(_, value)| value),
            Form::Large(pages) => pages.get(field),
        }
    }

    /// Prefetches these fields into the CPU cache; see
    /// [`TableReplica::prefetch_fields`](crate::TableReplica::prefetch_fields).
    pub(crate) fn prefetch<'f>(&self, fields: impl Iterator<Item = &'f [u8]>) {
        if let Form::Large(pages) = &self.form {
            pages.prefetch(fields);
        }
    }

    /// Sets a field and returns whether it is new. O(log n), plus copying a page of at most a few KiB if it
    /// is shared or full. The field loses its expiry time.
    pub fn insert(&mut self, field: &[u8], value: &[u8]) -> bool {
        self.persist(field);
        self.set_value(field, value)
    }

    /// Like `insert`, but keeps the field's expiry time.
    fn set_value(&mut self, field: &[u8], value: &[u8]) -> bool {
        self.grow_for(field, value);
        let old = match &mut self.form {
            Form::Small(packed) => {
                let found = find(packed, field).map(|(at, old)| (at + 1, old.len()));
                let end = packed.len();
                if found.is_none() {
                    packed.splice(end..end, Some(&[field]));
                }
                packed.splice(found.map_or(end + 1..end + 1, |(at, _)| at..at + 1), Some(&[value]));
                found.map(|(_, old)| old)
            }
            Form::Large(pages) => pages.insert(field, value),
        };
        self.bytes += value.len();
        match old {
            Some(old) => self.bytes -= old,
            None => self.bytes += field.len(),
        }
        old.is_none()
    }

    /// Removes a field and returns whether it existed. O(log n); may copy a page, like `insert`.
    pub fn remove(&mut self, field: &[u8]) -> bool {
        self.persist(field);
        let old = match &mut self.form {
            Form::Small(packed) => {
                let found = find(packed, field).map(|(at, old)| (at, old.len()));
                found.inspect(|(at, _)| packed.splice(*at..at + 2, None)).map(|(_, old)| old)
            }
            Form::Large(pages) => pages.remove(field),
        };
        if let Some(old) = old {
            self.bytes -= field.len() + old;
        }
        old.is_some()
    }

    /// Converts a small hash to a large one if the field would not fit. As in Redis, it is never converted
    /// back.
    fn grow_for(&mut self, field: &[u8], value: &[u8]) {
        let Form::Small(packed) = &self.form else { return };
        let fits = self.stored_len() < SMALL_FIELDS || find(packed, field).is_some();
        if !fits || field.len() > SMALL_BYTES || value.len() > SMALL_BYTES {
            self.enlarge();
        }
    }

    /// Converts a small hash to a large one, regardless of its size.
    pub(crate) fn enlarge(&mut self) {
        if let Form::Small(packed) = &self.form {
            let mut pages = Pages::default();
            for element in pairs(packed) {
                pages.insert(element.field(), element.value());
            }
            self.form = Form::Large(pages);
        }
    }

    /// Iterates over the elements: in insertion order for a small hash, and in hash order otherwise.
    pub fn iter(&self) -> impl Iterator<Item = Element<'_>> {
        self.iter_stored().filter(|element| !self.hides(element.field()))
    }

    fn iter_stored(&self) -> impl Iterator<Item = Element<'_>> {
        match &self.form {
            Form::Small(packed) => Either::Left(pairs(packed)),
            Form::Large(pages) => Either::Right(pages.iter()),
        }
    }

    /// An estimate of the bytes the hash takes.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.bytes
            + self.stored_len() * ELEMENT_OVERHEAD
            + self.expiry.as_ref().map_or(0, |expiry| size_of::<FieldExpiry>() + expiry.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_hash_keeps_the_order_of_insertion() {
        let mut hash = Hash::default();
        for field in ["c", "a", "b"] {
            assert!(hash.insert(field.as_bytes(), b"1"));
        }
        assert!(!hash.insert(b"a", b"2"));
        let fields: Vec<_> = hash.iter().map(|element| element.field().to_vec()).collect();
        assert_eq!(fields, [b"c", b"a", b"b"]);
        assert_eq!(hash.get(b"a"), Some(&b"2"[..]));
    }

    #[test]
    fn a_large_hash_finds_replaces_and_removes() {
        let mut hash = Hash::default();
        for i in 0..5_000u32 {
            assert!(hash.insert(&i.to_be_bytes(), b"x"));
        }
        let before = hash.clone();
        for i in 0..5_000u32 {
            assert!(!hash.insert(&i.to_be_bytes(), b"yy"));
            if i % 2 == 0 {
                assert!(hash.remove(&i.to_be_bytes()));
                assert!(!hash.remove(&i.to_be_bytes()));
            }
        }
        assert_eq!((hash.len(), before.len()), (2_500, 5_000));
        assert_eq!(before.get(&7u32.to_be_bytes()), Some(&b"x"[..]));
        assert_eq!(hash.get(&7u32.to_be_bytes()), Some(&b"yy"[..]));
        assert_eq!(hash.bytes, 2_500 * 6);
    }

    #[test]
    fn a_long_value_makes_a_hash_large_and_equality_ignores_the_form() {
        let (mut one, mut other) = (Hash::default(), Hash::default());
        one.insert(b"f", &[0; 65]);
        one.insert(b"f", b"v");
        other.insert(b"f", b"v");
        assert!(matches!(one.form, Form::Large(_)));
        assert_eq!(one, other);
    }
}
