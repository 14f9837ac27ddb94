//! A page of a sequence, which stores its elements contiguously in one buffer.

use std::sync::Arc;

use super::Edge;
use super::offsets::{Offsets, reserve, shrink};
use crate::prefetch::prefetch_slice;

/// The size at which a page is split. A single element may be larger.
pub(super) const BYTES: usize = 2_048;
/// Maximum number of elements per page, regardless of their size.
const ELEMENTS: usize = 256;

#[derive(Clone, Default)]
pub(super) struct Page {
    /// Where each element begins.
    starts: Offsets,
    bytes: Vec<u8>,
    /// The number of removed elements whose bytes remain at the front. A queue pops from the front
    /// repeatedly, and shifting the rest each time would dominate the cost.
    removed_front: usize,
}

impl Page {
    pub(super) fn len(&self) -> usize {
        self.starts.len() - self.removed_front
    }

    /// Returns the start offset of an element, or the end of the data if `place` is one past the last.
    fn start(&self, place: usize) -> usize {
        self.starts.get(self.removed_front + place).unwrap_or(self.bytes.len())
    }

    /// The bytes of all elements.
    fn size(&self) -> usize {
        self.bytes.len() - self.start(0)
    }

    pub(super) fn get(&self, place: usize) -> Option<&[u8]> {
        let start = self.starts.get(self.removed_front + place)?;
        self.bytes.get(start..self.start(place + 1))
    }

    pub(super) fn prefetch(&self) {
        if let Offsets::Short(starts) = &self.starts {
            prefetch_slice(starts);
        }
        prefetch_slice(&self.bytes[..self.bytes.len().min(BYTES)]);
    }

    pub(super) fn partition_point(&self, mut holds: impl FnMut(&[u8]) -> bool) -> usize {
        let (mut from, mut to) = (0, self.len());
        while from < to {
            let middle = from.midpoint(to);
            if self.get(middle).is_some_and(&mut holds) { from = middle + 1 } else { to = middle }
        }
        from
    }

    /// Inserts an element. If the page splits, returns its new right sibling.
    pub(super) fn insert(
        page: &mut Arc<Self>,
        place: usize,
        parts: &[&[u8]],
        edge: Edge,
    ) -> Option<Arc<Self>> {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        let is_full = page.size() + len > BYTES || page.len() >= ELEMENTS;
        if page.len() == 0 || !is_full {
            Arc::make_mut(page).put(place, parts, len);
            return None;
        }
        if edge != Edge::Inside
            && let Some(full) = Arc::get_mut(page)
        {
            // The full page will rarely change again, so trim it, unless that means copying a page shared
            // with a snapshot.
            full.shrink(0);
        }
        match edge {
            Edge::Last => Some(Arc::new(Self::of(parts, len))),
            Edge::First => Some(std::mem::replace(page, Arc::new(Self::of(parts, len)))),
            Edge::Inside => {
                let middle = page.middle();
                let mut behind = page.part(middle, page.len());
                let mut before = page.part(0, middle);
                if place <= middle {
                    before.put(place, parts, len);
                } else {
                    behind.put(place - middle, parts, len);
                }
                *page = Arc::new(before);
                (behind.len() > 0).then(|| Arc::new(behind))
            }
        }
    }

    fn of(parts: &[&[u8]], len: usize) -> Self {
        let mut page = Self::default();
        page.put(0, parts, len);
        page
    }

    /// Returns the split point: near the middle by size, with an element on each side if there are at least
    /// two.
    fn middle(&self) -> usize {
        let half = self.start(0) + self.size() / 2;
        // An element ends where the next one begins.
        let before_half = (1..=self.len()).take_while(|next| self.start(*next) <= half).count();
        match before_half {
            0 => 1,
            // If the elements are too short to split by size, split by count.
            all if all == self.len() => (all / 2).max(1),
            middle => middle,
        }
    }

    fn part(&self, from: usize, to: usize) -> Self {
        let (first, last) = (self.start(from), self.start(to));
        let mut starts = Offsets::default();
        starts.extend((from..to).map(|place| self.start(place) - first));
        Self { starts, bytes: self.bytes.get(first..last).unwrap_or_default().to_vec(), removed_front: 0 }
    }

    fn put(&mut self, place: usize, parts: &[&[u8]], len: usize) {
        let is_short_of_room = self.bytes.capacity() - self.bytes.len() < len;
        if is_short_of_room && self.start(0) > self.bytes.len() / 8 {
            self.close_gap();
        }
        let start = self.start(place);
        reserve(&mut self.bytes, len);
        let end = self.bytes.len();
        self.bytes.resize(end + len, 0);
        self.bytes.copy_within(start..end, start + len);
        let mut at = start;
        for part in parts {
            self.bytes[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
        self.starts.insert(self.removed_front + place, start, len);
    }

    pub(super) fn remove(&mut self, place: usize) {
        if place >= self.len() {
            return;
        }
        if place == 0 {
            self.removed_front += 1;
            if self.removed_front > self.len() || self.start(0) > self.size() {
                self.close_gap();
            }
        } else {
            let (start, end, at) = (self.start(place), self.start(place + 1), self.removed_front + place);
            self.bytes.drain(start..end);
            self.starts.remove(at..at + 1, end - start);
        }
        if self.bytes.capacity() > 2 * self.bytes.len() + 64 {
            self.shrink(25);
        }
    }

    /// Shrinks the buffers, keeping `percent` percent of spare capacity.
    fn shrink(&mut self, percent: usize) {
        self.close_gap();
        let spare = self.bytes.len() * percent / 100;
        shrink(&mut self.bytes, spare);
        self.starts.shrink(self.starts.len() * percent / 100);
    }

    /// Moves the elements to the front of the buffer.
    fn close_gap(&mut self) {
        let gap = self.start(0);
        self.bytes.drain(..gap);
        self.starts.remove(0..self.removed_front, gap);
        self.removed_front = 0;
    }

    /// Merges the next page into this one if the result is at most half full.
    pub(super) fn try_merge(page: &mut Arc<Self>, next: &Self) -> bool {
        let fits = page.size() + next.size() <= BYTES / 2 && page.len() + next.len() <= ELEMENTS / 2;
        if fits {
            let own = Arc::make_mut(page);
            let (end, first) = (own.bytes.len(), next.start(0));
            reserve(&mut own.bytes, next.size());
            own.bytes.extend_from_slice(next.bytes.get(first..).unwrap_or_default());
            own.starts.extend((0..next.len()).map(|place| end + next.start(place) - first));
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn elements(page: &Page) -> Vec<Vec<u8>> {
        (0..page.len()).map(|place| page.get(place).unwrap().to_vec()).collect()
    }

    #[test]
    fn offsets_widen_after_an_element_over_64_kib() {
        let long = vec![7; 70_000];
        let mut page = Page::default();
        for element in [&b"a"[..], b"b", b"c"] {
            page.put(page.len(), &[element], 1);
        }
        page.put(1, &[&long[..60_000], &long[60_000..]], 70_000);
        assert_eq!(elements(&page), [&b"a"[..], &long, b"b", b"c"]);
        assert_eq!(elements(&page.part(2, 4)), [b"b", b"c"]);
        page.remove(0);
        page.remove(1);
        assert_eq!(elements(&page), [&long[..], b"c"]);
        page.remove(0);
        assert_eq!((elements(&page), page.bytes.len()), (vec![b"c".to_vec()], 1));
    }

    #[test]
    fn a_steady_queue_uses_bounded_memory() {
        let mut page = Page::default();
        for number in 0..10_000_u32 {
            page.put(page.len(), &[&number.to_be_bytes()], 4);
            if number >= 100 {
                assert_eq!(page.get(0), Some(&(number - 100).to_be_bytes()[..]));
                page.remove(0);
            }
        }
        assert_eq!((page.len(), page.size()), (100, 400));
        assert!(page.bytes.capacity() < 1_000, "{}", page.bytes.capacity());
        (0..100).for_each(|_| page.remove(0));
        assert_eq!((page.len(), page.bytes.len()), (0, 0));
    }
}
