//! A long sequence: a persistent counted B+ tree of packed pages.
//!
//! A clone shares every page, and a change copies one page and the branches above it if they are shared.

mod offsets;
mod page;

use std::ops::Range;
use std::sync::Arc;

use page::Page;

use crate::prefetch::{ROWS_MIN, prefetch_slice};

/// Maximum number of children per branch.
const MAX_CHILDREN: usize = 32;
/// Overhead per element in a full page: its offset, plus its share of the page header and the branches above.
const ELEMENT_OVERHEAD: usize = 3;

#[derive(Clone)]
enum Node {
    Page(Arc<Page>),
    Branch(Arc<Vec<Child>>),
}

/// A node and the number of elements below it.
#[derive(Clone)]
struct Child {
    count: usize,
    /// The first eight bytes of the node's first element. A search can compare them without visiting the node,
    /// which is rarely in the CPU cache.
    prefix: u64,
    node: Node,
}

/// Where an insertion falls in the whole sequence. Most lists grow at an end, so a split there leaves the old
/// page full instead of halving it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Edge {
    First,
    Last,
    Inside,
}

#[derive(Clone)]
pub(super) struct Tree {
    root: Child,
    bytes: usize,
}

impl Default for Tree {
    fn default() -> Self {
        Self { root: Child::page(Arc::default()), bytes: 0 }
    }
}

impl<'a> FromIterator<&'a [u8]> for Tree {
    fn from_iter<I: IntoIterator<Item = &'a [u8]>>(elements: I) -> Self {
        let mut tree = Self::default();
        elements.into_iter().for_each(|element| tree.insert(tree.len(), &[element]));
        tree
    }
}

/// [`Sequence`](super::Sequence) documents these methods, and keeps their positions in range.
impl Tree {
    pub(super) fn len(&self) -> usize {
        self.root.count
    }

    /// Assumes the full pages that result from growth at the ends.
    pub(super) fn memory(&self) -> usize {
        self.bytes + self.len() * ELEMENT_OVERHEAD
    }

    /// The page that has a position, and the position within it.
    fn page_at(&self, mut position: usize) -> Option<(&Page, usize)> {
        let mut node = &self.root.node;
        loop {
            match node {
                Node::Page(page) => return Some((page, position)),
                Node::Branch(children) => {
                    let (place, within) = find(children, position)?;
                    (node, position) = (&children.get(place)?.node, within);
                }
            }
        }
    }

    pub(super) fn get(&self, position: usize) -> Option<&[u8]> {
        let (page, within) = self.page_at(position)?;
        page.get(within)
    }

    pub(super) fn insert(&mut self, position: usize, parts: &[&[u8]]) {
        let edge = match position {
            _ if position == self.len() => Edge::Last,
            0 => Edge::First,
            _ => Edge::Inside,
        };
        self.bytes += parts.iter().map(|part| part.len()).sum::<usize>();
        if let Some(sibling) = self.root.insert(position, parts, edge) {
            let children = vec![self.root.clone(), sibling];
            self.root = Child::over(children);
        }
    }

    fn remove(&mut self, position: usize) {
        let Some(removed) = self.get(position).map(<[u8]>::len) else { return };
        self.bytes -= removed;
        self.root.remove(position);
        // Collapse a root with a single child.
        while let Node::Branch(children) = &self.root.node {
            let [only] = &***children else { break };
            self.root = only.clone();
        }
    }

    pub(super) fn remove_range(&mut self, from: usize, to: usize) {
        let gone = to - from;
        if gone > self.len() - gone {
            *self = self.range(0..from).chain(self.range(to..self.len())).collect();
        } else {
            for _ in 0..gone {
                self.remove(from);
            }
        }
    }

    /// `by_prefix` may decide the predicate from an element's first eight bytes.
    pub(super) fn search(
        &self,
        by_prefix: impl Fn(u64) -> Option<bool>,
        mut holds: impl FnMut(&[u8]) -> bool,
    ) -> usize {
        let (mut node, mut before) = (&self.root.node, 0);
        loop {
            if self.len() >= ROWS_MIN {
                node.prefetch();
            }
            match node {
                Node::Page(page) => return before + page.partition_point(holds),
                Node::Branch(children) => {
                    // The boundary is in the last child whose first element satisfies the predicate.
                    let behind = children.partition_point(|child| {
                        by_prefix(child.prefix).unwrap_or_else(|| child.first().is_some_and(&mut holds))
                    });
                    let place = behind.saturating_sub(1);
                    before += children.iter().take(place).map(|child| child.count).sum::<usize>();
                    let Some(child) = children.get(place) else { return before };
                    node = &child.node;
                }
            }
        }
    }

    pub(super) fn range(&self, positions: Range<usize>) -> Iter<'_> {
        Iter { tree: self, positions, page: None }
    }
}

/// The first eight bytes as a number, padded with zeros. Elements whose prefixes differ sort as their prefixes do.
fn prefix_of(element: &[u8]) -> u64 {
    let padded = || std::array::from_fn(|at| element.get(at).copied().unwrap_or(0));
    u64::from_be_bytes(element.first_chunk().copied().unwrap_or_else(padded))
}

impl Node {
    fn prefetch(&self) {
        match self {
            Self::Page(page) => page.prefetch(),
            Self::Branch(children) => prefetch_slice(children),
        }
    }

    fn prefix(&self) -> u64 {
        match self {
            Self::Page(page) => page.get(0).map_or(0, prefix_of),
            Self::Branch(children) => children.first().map_or(0, |child| child.prefix),
        }
    }
}

impl Child {
    fn new(count: usize, node: Node) -> Self {
        Self { count, prefix: node.prefix(), node }
    }

    fn page(page: Arc<Page>) -> Self {
        Self::new(page.len(), Node::Page(page))
    }

    fn over(children: Vec<Self>) -> Self {
        Self::new(children.iter().map(|child| child.count).sum(), Node::Branch(Arc::new(children)))
    }

    fn first(&self) -> Option<&[u8]> {
        match &self.node {
            Node::Page(page) => page.get(0),
            Node::Branch(children) => children.first()?.first(),
        }
    }

    /// Inserts an element. If the node splits, returns its new right sibling.
    fn insert(&mut self, position: usize, parts: &[&[u8]], edge: Edge) -> Option<Self> {
        self.count += 1;
        let sibling = match &mut self.node {
            Node::Page(page) => Page::insert(page, position, parts, edge).map(Self::page),
            Node::Branch(children) => {
                let children = Arc::make_mut(children);
                let (place, within) = find(children, position).unwrap_or_else(|| {
                    let last = children.len().saturating_sub(1);
                    (last, children.last().map_or(0, |child| child.count))
                });
                let sibling = children.get_mut(place)?.insert(within, parts, edge);
                if let Some(sibling) = sibling {
                    children.insert(place + 1, sibling);
                }
                let middle = match edge {
                    Edge::First => 1,
                    Edge::Last => children.len() - 1,
                    Edge::Inside => children.len() / 2,
                };
                (children.len() > MAX_CHILDREN).then(|| Self::over(children.split_off(middle)))
            }
        };
        if let Some(sibling) = &sibling {
            self.count -= sibling.count;
        }
        if position == 0 {
            self.prefix = self.node.prefix();
        }
        sibling
    }

    fn remove(&mut self, position: usize) {
        self.count -= 1;
        self.remove_below(position);
        if position == 0 {
            self.prefix = self.node.prefix();
        }
    }

    fn remove_below(&mut self, position: usize) {
        match &mut self.node {
            Node::Page(page) => Arc::make_mut(page).remove(position),
            Node::Branch(children) => {
                let children = Arc::make_mut(children);
                let Some((place, within)) = find(children, position) else { return };
                let Some(child) = children.get_mut(place) else { return };
                child.remove(within);
                if child.count == 0 {
                    children.remove(place);
                    return;
                }
                for before in [Some(place), place.checked_sub(1)].into_iter().flatten() {
                    if let Some([one, other]) = children.get_mut(before..before + 2)
                        && one.try_merge(other)
                    {
                        children.remove(before + 1);
                    }
                }
            }
        }
    }

    /// Merges the next sibling into this node if the result is at most half full.
    fn try_merge(&mut self, next: &Self) -> bool {
        let merged = match (&mut self.node, &next.node) {
            (Node::Page(own), Node::Page(other)) => Page::try_merge(own, other),
            (Node::Branch(own), Node::Branch(other)) if own.len() + other.len() <= MAX_CHILDREN / 2 => {
                Arc::make_mut(own).extend(other.iter().cloned());
                true
            }
            _ => false,
        };
        if merged {
            self.count += next.count;
        }
        merged
    }
}

/// Returns the index of the child that contains `position`, and the position within that child.
fn find(children: &[Child], mut position: usize) -> Option<(usize, usize)> {
    for (place, child) in children.iter().enumerate() {
        if position < child.count {
            return Some((place, position));
        }
        position -= child.count;
    }
    None
}

/// Consecutive elements of a tree.
pub(super) struct Iter<'t> {
    tree: &'t Tree,
    positions: Range<usize>,
    /// The page that was read last, and the positions of its elements.
    page: Option<(&'t Page, Range<usize>)>,
}

impl<'t> Iter<'t> {
    #[inline]
    fn get(&mut self, position: usize) -> Option<&'t [u8]> {
        if !self.page.as_ref().is_some_and(|(_, positions)| positions.contains(&position)) {
            let (page, within) = self.tree.page_at(position)?;
            self.page = Some((page, position - within..position - within + page.len()));
        }
        let (page, positions) = self.page.as_ref()?;
        page.get(position - positions.start)
    }
}

impl<'t> Iterator for Iter<'t> {
    type Item = &'t [u8];

    #[inline]
    fn next(&mut self) -> Option<&'t [u8]> {
        self.positions.next().and_then(|position| self.get(position))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.positions.size_hint()
    }
}

impl DoubleEndedIterator for Iter<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        self.positions.next_back().and_then(|position| self.get(position))
    }
}

impl ExactSizeIterator for Iter<'_> {}

#[cfg(test)]
mod tests;
