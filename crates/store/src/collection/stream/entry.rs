//! The compact form of a stream's entries in memory.
//!
//! An entry is the number of its shape, its ID and its values, in postcard's encoding. A *shape* is a list of field names
//! that several entries share. Shape 0 means that the entry has its names between its values.

use std::sync::Arc;

use serde::Serialize;
use serde_bytes::Bytes;

use super::StreamId;
use crate::encoding;

const SHAPES_MAX: usize = 16;
const SHAPE_BYTES_MAX: usize = 512;

/// An entry: its ID, and fields with their values.
#[derive(Clone, Copy)]
pub struct StreamEntry<'s> {
    id: StreamId,
    names: &'s [u8],
    values: &'s [u8],
}

impl<'s> StreamEntry<'s> {
    /// Returns the entry's ID.
    #[must_use]
    pub fn id(&self) -> StreamId {
        self.id
    }

    /// Iterates over alternating fields and values.
    pub fn fields(&self) -> impl Iterator<Item = &'s [u8]> + use<'s> {
        let (Self { mut names, mut values, .. }, mut is_name) = (*self, false);
        std::iter::from_fn(move || {
            is_name = !is_name;
            let from = if is_name && !names.is_empty() { &mut names } else { &mut values };
            let (field, rest) = postcard::take_from_bytes::<&[u8]>(from).ok()?;
            *from = rest;
            Some(field)
        })
    }
}

impl PartialEq for StreamEntry<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.fields().eq(other.fields())
    }
}

impl Eq for StreamEntry<'_> {}

impl std::fmt::Debug for StreamEntry<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("StreamEntry").field(&self.id).field(&self.fields().collect::<Vec<_>>()).finish()
    }
}

fn append(bytes: Vec<u8>, value: impl Serialize) -> Vec<u8> {
    encoding::append(&value, bytes).expect("encoding numbers and bytes cannot fail")
}

/// The first shapes that a stream has seen.
#[derive(Clone, Default)]
pub(super) struct Shapes(Arc<Vec<Box<[u8]>>>);

impl Shapes {
    pub(super) fn encode(&mut self, id: StreamId, fields: &[&[u8]]) -> Vec<u8> {
        let every = |first, step| fields.iter().skip(first).step_by(step).map(|field| Bytes::new(field));
        let names = Vec::with_capacity(32 + fields.iter().map(|field| field.len() + 2).sum::<usize>());
        let mut bytes = every(0, 2).fold(names, append);
        let is_shape = fields.len().is_multiple_of(2) && bytes.len() <= SHAPE_BYTES_MAX;
        let shape = is_shape.then(|| self.number_of(&bytes)).flatten();
        bytes.clear();
        let rest = if shape.is_some() { every(1, 2) } else { every(0, 1) };
        rest.fold(append(bytes, (shape.unwrap_or(0), id)), append)
    }

    fn number_of(&mut self, names: &[u8]) -> Option<usize> {
        let known = self.0.iter().position(|shape| **shape == *names);
        if known.is_none() && self.0.len() < SHAPES_MAX {
            Arc::make_mut(&mut self.0).push(names.into());
            return Some(self.0.len());
        }
        known.map(|at| at + 1)
    }

    #[inline]
    pub(super) fn decode<'s>(&'s self, element: &'s [u8]) -> StreamEntry<'s> {
        let ((shape, id), values) =
            postcard::take_from_bytes::<(usize, StreamId)>(element).unwrap_or_default();
        let names = shape.checked_sub(1).and_then(|at| self.0.get(at)).map_or(&[][..], |names| names);
        StreamEntry { id, names, values }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_share_their_names_as_far_as_there_are_shapes() {
        let (mut shapes, id) = (Shapes::default(), StreamId { ms: 1 << 40, sequence: 1 });
        for number in (0..2 * SHAPES_MAX).chain(0..2) {
            let name = format!("name{number:02}");
            let fields: [&[u8]; 4] = [name.as_bytes(), b"1", b"", b""];
            let bytes = shapes.encode(id, &fields);
            assert_eq!(bytes.len(), if number < SHAPES_MAX { 11 } else { 19 });
            assert!(shapes.decode(&bytes).id() == id && shapes.decode(&bytes).fields().eq(fields));
        }
    }
}
