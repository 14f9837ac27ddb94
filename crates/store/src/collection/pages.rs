//! The elements of a large hash: a persistent trie over the bits of the fields' hashes, with packed pages as leaves.
//!
//! Invariants:
//! - Elements are ordered by field hash, so the order depends only on the fields and not on the history of
//!   changes.
//! - A clone shares everything. Changing either copy then copies one page of at most a few KiB and the
//!   branches above it, each with at most 64 children.
//! - No choice of fields makes a change more expensive than that: when the bits of the first hash are
//!   exhausted, the trie continues with a collision-resistant hash.
//!
//! The meaning of fields and values is defined by [`hash`](super::hash).

mod ahead;
mod node;
mod page;
mod rank;
mod walk;

use std::marker::PhantomData;

use node::{Branch, Lookup, Node, Put};
pub(crate) use rank::{FieldRank, Rank};
pub(crate) use walk::Elements;

/// One field with its value, borrowed from the hash.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Element<'a> {
    field: &'a [u8],
    value: &'a [u8],
}

impl<'a> Element<'a> {
    #[inline]
    pub(super) fn new(field: &'a [u8], value: &'a [u8]) -> Self {
        Self { field, value }
    }

    /// The field.
    #[must_use]
    pub fn field(&self) -> &'a [u8] {
        self.field
    }

    /// Its value.
    #[must_use]
    pub fn value(&self) -> &'a [u8] {
        self.value
    }
}

impl std::fmt::Debug for Element<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}: {:?}", self.field, self.value)
    }
}

/// A map from fields to values. At most 2³² elements.
pub(crate) struct Pages<R = FieldRank> {
    root: Branch,
    len: usize,
    rank: PhantomData<R>,
}

impl<R> Clone for Pages<R> {
    fn clone(&self) -> Self {
        Self { root: self.root.clone(), len: self.len, rank: PhantomData }
    }
}

impl<R> Default for Pages<R> {
    fn default() -> Self {
        Self { root: Branch::over(Node::Empty), len: 0, rank: PhantomData }
    }
}

impl<R: Rank> Pages<R> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the value of a field. O(log n), with about two cache misses in addition to the branches.
    pub(crate) fn get(&self, field: &[u8]) -> Option<&[u8]> {
        self.root.get::<R>(Lookup::new::<R>(field))
    }

    /// Sets a field and returns the length of its previous value. O(log n + page size).
    pub(crate) fn insert(&mut self, field: &[u8], value: &[u8]) -> Option<usize> {
        match self.root.put::<R>(Lookup::new::<R>(field), value) {
            Put::Replaced(old) => Some(old),
            Put::New | Put::Full => {
                self.len += 1;
                None
            }
        }
    }

    /// Removes a field and returns the length of its value. O(log n + page size).
    pub(crate) fn remove(&mut self, field: &[u8]) -> Option<usize> {
        // Look up first, so that removing an absent field does not copy shared nodes.
        self.get(field)?;
        let old = self.root.remove::<R>(Lookup::new::<R>(field))?;
        self.len -= 1;
        if self.len == 0 {
            *self = Self::default();
        }
        Some(old)
    }

    /// The elements in the order of their hashes.
    pub(crate) fn iter(&self) -> Elements<'_> {
        Elements::below(&self.root)
    }

    /// The elements whose hash is at least `hash`.
    pub(crate) fn iter_from(&self, hash: u64) -> Elements<'_> {
        Elements::from::<R>(&self.root, hash)
    }

    /// Returns the element at index `number`. O(64 log n).
    pub(crate) fn nth(&self, number: usize) -> Option<Element<'_>> {
        walk::nth(&self.root, u32::try_from(number).ok()?)
    }
}

impl<R: Rank> std::fmt::Debug for Pages<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests;
