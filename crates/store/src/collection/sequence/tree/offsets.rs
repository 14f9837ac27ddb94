//! The start offsets of a page's elements, in ascending order.

use std::ops::{AddAssign, Range, SubAssign};

/// The start offsets of a page's elements. They take two bytes each because most pages are short, or four if an
/// element follows a very long one.
#[derive(Clone)]
pub(super) enum Offsets {
    Short(Vec<u16>),
    Long(Vec<u32>),
}

impl Default for Offsets {
    fn default() -> Self {
        Self::Short(Vec::new())
    }
}

/// Reserves capacity for `more` items with little slack.
pub(super) fn reserve<T>(buffer: &mut Vec<T>, more: usize) {
    if buffer.capacity() - buffer.len() < more {
        buffer.reserve_exact(more + buffer.len() / 8);
    }
}

/// Shrinks the buffer, keeping capacity for `spare` more items. It allocates a new buffer because an
/// allocator may ignore a request to shrink; mimalloc does so until half of the block is free.
pub(super) fn shrink<T: Copy>(buffer: &mut Vec<T>, spare: usize) {
    if buffer.capacity() > buffer.len() + spare {
        let mut smaller = Vec::with_capacity(buffer.len() + spare);
        smaller.extend_from_slice(buffer);
        *buffer = smaller;
    }
}

/// Narrows an offset. The caller has checked that it fits.
fn narrow<T: TryFrom<usize> + Default>(offset: usize) -> T {
    T::try_from(offset).unwrap_or_default()
}

fn insert<T: AddAssign + Copy>(offsets: &mut Vec<T>, place: usize, offset: T, by: T) {
    reserve(offsets, 1);
    offsets.insert(place, offset);
    offsets.iter_mut().skip(place + 1).for_each(|behind| *behind += by);
}

fn remove<T: SubAssign + Copy>(offsets: &mut Vec<T>, places: Range<usize>, by: T) {
    let first = places.start;
    offsets.drain(places);
    offsets.iter_mut().skip(first).for_each(|behind| *behind -= by);
}

impl Offsets {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Short(offsets) => offsets.len(),
            Self::Long(offsets) => offsets.len(),
        }
    }

    pub(super) fn get(&self, place: usize) -> Option<usize> {
        match self {
            Self::Short(offsets) => offsets.get(place).map(|offset| usize::from(*offset)),
            Self::Long(offsets) => offsets.get(place).map(|offset| *offset as usize),
        }
    }

    /// Appends offsets. Elements are shorter than 4 GiB, because the size of a request is limited.
    pub(super) fn extend(&mut self, more: impl ExactSizeIterator<Item = usize>) {
        match self {
            Self::Short(offsets) => reserve(offsets, more.len()),
            Self::Long(offsets) => reserve(offsets, more.len()),
        }
        more.for_each(|offset| self.insert(self.len(), offset, 0));
    }

    /// Inserts an offset at index `place`, which may be the end, and adds `by` to the later offsets.
    pub(super) fn insert(&mut self, place: usize, offset: usize, by: usize) {
        let highest =
            if place < self.len() { self.get(self.len() - 1).unwrap_or_default() + by } else { offset };
        match self {
            Self::Short(offsets) if highest > usize::from(u16::MAX) => {
                let mut wider: Vec<u32> = offsets.iter().map(|offset| u32::from(*offset)).collect();
                insert(&mut wider, place, narrow(offset), narrow(by));
                *self = Self::Long(wider);
            }
            Self::Short(offsets) => insert(offsets, place, narrow(offset), narrow(by)),
            Self::Long(offsets) => insert(offsets, place, narrow(offset), narrow(by)),
        }
    }

    /// Removes the offsets at `places`, which must exist, and subtracts `by` from the later offsets.
    pub(super) fn remove(&mut self, places: Range<usize>, by: usize) {
        match self {
            // If no offsets follow, `by` may not fit in 16 bits.
            Self::Short(offsets) if places.end == offsets.len() => offsets.truncate(places.start),
            Self::Short(offsets) => remove(offsets, places, narrow(by)),
            Self::Long(offsets) => remove(offsets, places, narrow(by)),
        }
    }

    /// Shrinks the buffer, keeping capacity for `spare` more offsets.
    pub(super) fn shrink(&mut self, spare: usize) {
        match self {
            Self::Short(offsets) => shrink(offsets, spare),
            Self::Long(offsets) => shrink(offsets, spare),
        }
    }
}
