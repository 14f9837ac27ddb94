//! A sorted set in pages that have little spare capacity.
//!
//! Expiry times mostly arrive in ascending order, which leaves the nodes of a `BTreeSet` half empty.

use std::collections::VecDeque;

/// The length at which a page splits.
const PAGE_LEN: usize = 128;
/// The number of elements by which a full page grows.
const GROWTH: usize = 8;

/// Invariant: no page is empty, and the elements ascend through all pages.
pub(crate) struct SortedPages<T> {
    pages: VecDeque<Vec<T>>,
    len: usize,
}

impl<T> Default for SortedPages<T> {
    fn default() -> Self {
        Self { pages: VecDeque::new(), len: 0 }
    }
}

impl<T: Ord> SortedPages<T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.pages.iter().flatten()
    }

    pub(super) fn into_elements(self) -> impl Iterator<Item = T> {
        self.pages.into_iter().flatten()
    }

    /// The page in which an element belongs.
    fn page_of(&self, element: &T) -> usize {
        match self.pages.back() {
            Some(last) if last[0] <= *element => self.pages.len() - 1,
            _ => self.pages.partition_point(|page| page[0] <= *element).saturating_sub(1),
        }
    }

    /// Returns `false` if the set has an equal element.
    pub(super) fn insert(&mut self, element: T) -> bool {
        let number = self.page_of(&element);
        if self.pages.is_empty() {
            self.pages.push_back(Vec::new());
        }
        let page = &mut self.pages[number];
        let Err(place) = page.binary_search(&element) else { return false };
        if page.len() == page.capacity() {
            page.reserve_exact(GROWTH);
        }
        page.insert(place, element);
        self.len += 1;
        if page.len() == PAGE_LEN {
            let upper = page.split_off(PAGE_LEN / 2);
            // An allocator may ignore a request to shrink a block by half.
            *page = Vec::from_iter(page.drain(..));
            self.pages.insert(number + 1, upper);
        }
        true
    }

    /// Removes and returns the element that equals this one.
    pub(super) fn take(&mut self, element: &T) -> Option<T> {
        let number = self.page_of(element);
        let page = self.pages.get_mut(number)?;
        let taken = page.remove(page.binary_search(element).ok()?);
        self.len -= 1;
        if page.is_empty() {
            self.pages.remove(number);
        } else if page.len() + GROWTH < page.capacity() / 3 {
            page.shrink_to_fit();
        }
        Some(taken)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_agrees_with_a_btree_set(steps in prop::collection::vec((0..3_u8, 0..600_u16), 0..2_000)) {
            let (mut pages, mut tree) = (SortedPages::default(), BTreeSet::new());
            for (step, element) in steps {
                match step {
                    0 => prop_assert_eq!(pages.take(&element), tree.take(&element)),
                    _ => prop_assert_eq!(pages.insert(element), tree.insert(element)),
                }
            }
            prop_assert!(pages.iter().eq(&tree) && pages.len() == tree.len());
            prop_assert!(tree.iter().all(|element| pages.take(element).is_some()) && pages.pages.is_empty());
        }
    }

    #[test]
    fn ascending_elements_fill_their_pages() {
        let mut pages = SortedPages::default();
        assert!((0..10_000).all(|element| pages.insert(element)));
        assert!(pages.pages.iter().map(Vec::capacity).sum::<usize>() <= 10_000 + GROWTH);
    }
}
