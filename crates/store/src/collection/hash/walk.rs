//! Incremental access to a hash: cursor-based scans in bounded steps, and random sampling.
//!
//! A position in a large hash is a field's hash, truncated to 53 bits so that every client can represent it.
//! Field hashes use fixed seeds, so a position stays valid when the hash grows, shrinks or moves to another
//! node.

use super::{Element, FieldRank, Form, Hash, Rank};

/// The number of low bits of a field's hash that a position omits.
const DROPPED_HASH_BITS: u32 = 11;

/// One page of a hash scan.
#[derive(Debug)]
pub struct HashPage<'a> {
    /// The elements.
    pub elements: Vec<Element<'a>>,
    /// The position at which to continue, or 0 at the end.
    pub next: u64,
}

impl Hash {
    /// Whether the hash has outgrown the packed form, which preserves insertion order.
    #[must_use]
    pub fn is_large(&self) -> bool {
        matches!(self.form, Form::Large(_))
    }

    /// Returns elements starting at `position` (0 for the start): about `count` from a large hash, or all of
    /// a small one. An element that exists throughout a scan is returned at least once. O(count + log n).
    #[must_use]
    pub fn page(&self, position: u64, count: usize) -> HashPage<'_> {
        let mut page = self.stored_page(position, count);
        if self.has_field_expiry() {
            page.elements.retain(|element| !self.hides(element.field()));
        }
        page
    }

    fn stored_page(&self, position: u64, count: usize) -> HashPage<'_> {
        let pages = match &self.form {
            Form::Small(_) => return HashPage { elements: self.iter_stored().collect(), next: 0 },
            Form::Large(pages) => pages,
        };
        let Some(from) = position.checked_mul(1 << DROPPED_HASH_BITS) else {
            return HashPage { elements: Vec::new(), next: 0 };
        };
        let mut elements = Vec::new();
        let mut last = position;
        for element in pages.iter_from(from) {
            let at = FieldRank::bits(element.field(), 0) >> DROPPED_HASH_BITS;
            // Never stop between two elements with the same position, or the scan would not advance.
            if elements.len() >= count.max(1) && at > last {
                return HashPage { elements, next: at };
            }
            last = at;
            elements.push(element);
        }
        HashPage { elements, next: 0 }
    }

    /// Picks an element uniformly, using `random`. Returns `None` if the hash is empty. O(log n).
    #[must_use]
    pub fn draw(&self, random: u64) -> Option<Element<'_>> {
        self.nth(usize::try_from(random.checked_rem(self.len() as u64)?).ok()?)
    }

    /// Returns the element at index `place` in iteration order. O(log n), but O(n) if expired fields are hidden;
    /// see [`compacted`](Self::compacted).
    #[must_use]
    pub fn nth(&self, place: usize) -> Option<Element<'_>> {
        if self.count_hidden() > 0 {
            return self.iter().nth(place);
        }
        match &self.form {
            Form::Small(_) => self.iter_stored().nth(place),
            Form::Large(pages) => pages.nth(place),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn large(count: u32) -> Hash {
        let mut hash = Hash::default();
        hash.enlarge();
        for at in 0..count {
            hash.insert(at.to_string().as_bytes(), b"v");
        }
        hash
    }

    #[test]
    fn a_paged_scan_returns_every_unchanged_field() {
        let mut hash = large(3_000);
        let (mut met, mut position, mut steps) = (BTreeSet::new(), 0, 0_u32);
        loop {
            let page = hash.page(position, 10);
            assert!(page.elements.len() <= 12, "{}", page.elements.len());
            met.extend(page.elements.iter().map(|element| element.field().to_vec()));
            position = page.next;
            if position == 0 {
                break;
            }
            steps += 1;
            hash.insert(format!("new{steps}").as_bytes(), b"v");
            hash.remove((steps % 1_000 + 2_000).to_string().as_bytes());
        }
        assert!((0..2_000).all(|at| met.contains(at.to_string().as_bytes())));
    }

    #[test]
    fn a_position_past_the_end_is_the_end() {
        let hash = large(10);
        for position in [u64::MAX, 1 << 53, (1 << 53) - 1] {
            let page = hash.page(position, 5);
            assert!(page.elements.is_empty() && page.next == 0, "{position}");
        }
    }

    #[test]
    fn every_field_can_be_drawn() {
        let mut small = Hash::default();
        for at in 0..20_u8 {
            small.insert(&[at], b"v");
        }
        for hash in [large(20), small] {
            let step = 0x9e37_79b9_7f4a_7c15_u64;
            let drawn = (0..5_000).filter_map(|at| hash.draw(step.wrapping_mul(at)));
            let drawn: BTreeSet<Vec<u8>> = drawn.map(|element| element.field().to_vec()).collect();
            assert_eq!(drawn.len(), 20);
        }
        assert!(Hash::default().draw(7).is_none());
    }
}
