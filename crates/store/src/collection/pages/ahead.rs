//! Prefetches elements into the CPU cache, descending the trie one level at a time for many fields at once.

use smallvec::SmallVec;

use super::Pages;
use super::node::{Branch, Lookup, Node, SlotRange};
use super::page::Page;
use super::rank::Rank;
use crate::prefetch::{CACHE_LINE, KEYS_MAX, prefetch_line};

/// The lookups in progress.
type Lookups<T> = SmallVec<T, KEYS_MAX>;

impl<R: Rank> Pages<R> {
    /// Prefetches these fields into the CPU cache; see
    /// [`TableReplica::prefetch_fields`](crate::TableReplica::prefetch_fields). O(fields · log n).
    pub(crate) fn prefetch<'f>(&self, fields: impl Iterator<Item = &'f [u8]>) {
        let sought = fields.take(KEYS_MAX).map(Lookup::new::<R>);
        let mut ways: Lookups<(Lookup<'_>, &Branch)> = sought.map(|sought| (sought, &self.root)).collect();
        let mut pages: Lookups<(u8, &Page)> = SmallVec::new();
        while !ways.is_empty() {
            // Each pass reads the nodes that the previous pass prefetched.
            for (sought, branch) in &ways {
                prefetch_line(std::ptr::from_ref(sought.child_of(branch).0).cast());
            }
            ways.retain_mut(|(sought, branch)| match sought.child_of(branch) {
                (Node::Empty, _) => false,
                (Node::Page(_, page), values) => {
                    prefetch_line(page.address());
                    prefetch_line(page.address().wrapping_add(CACHE_LINE));
                    pages.push((sought.tag(values), page));
                    false
                }
                (Node::Branch(_, below), _) => {
                    prefetch_line(below.address());
                    (*sought, *branch) = (sought.below::<R>(), below);
                    true
                }
            });
        }
        for (tag, page) in pages {
            page.fetch(tag);
        }
    }
}

impl Lookup<'_> {
    fn child_of<'b>(&self, branch: &'b Branch) -> (&'b Node, u32) {
        let (at, values) = branch.child(self.bits, self.level);
        (&branch.children()[at], values)
    }

    fn tag(&self, values: u32) -> u8 {
        SlotRange { level: self.level, values }.tag(self.bits)
    }
}
