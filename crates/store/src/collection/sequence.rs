//! A sequence of byte strings addressed by position: a persistent counted B+ tree of packed pages.
//!
//! Lists are stored as sequences. Sorted sets keep their sequence sorted, so a rank is a position. A clone
//! shares every page, and a change copies one page and the branches above it if they are shared.

mod offsets;
mod page;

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

/// A sequence of byte strings, indexed from 0.
///
/// ```
/// use mnemon_store::collection::Sequence;
///
/// let mut sequence: Sequence = [&b"a"[..], b"c"].into_iter().collect();
/// let before = sequence.clone();
/// sequence.insert(1, &[b"b"]);
/// assert_eq!(sequence.iter().collect::<Vec<_>>(), [b"a", b"b", b"c"]);
/// assert_eq!(before.get(1), Some(&b"c"[..]));
/// ```
#[derive(Clone)]
pub struct Sequence {
    root: Child,
    bytes: usize,
}

impl Default for Sequence {
    fn default() -> Self {
        Self { root: Child::page(Arc::default()), bytes: 0 }
    }
}

impl PartialEq for Sequence {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.bytes == other.bytes && self.iter().eq(other.iter())
    }
}

impl Eq for Sequence {}

impl std::fmt::Debug for Sequence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<'a> FromIterator<&'a [u8]> for Sequence {
    fn from_iter<I: IntoIterator<Item = &'a [u8]>>(elements: I) -> Self {
        let mut sequence = Self::default();
        elements.into_iter().for_each(|element| sequence.insert(sequence.len(), &[element]));
        sequence
    }
}

impl Sequence {
    /// Returns the number of elements.
    #[must_use]
    pub fn len(&self) -> usize {
        self.root.count
    }

    /// Whether the sequence is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Estimates the memory used, assuming the full pages that result from growth at the ends.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.bytes + self.len() * ELEMENT_OVERHEAD
    }

    /// The element at a position. O(log n).
    #[must_use]
    pub fn get(&self, mut position: usize) -> Option<&[u8]> {
        let mut node = &self.root.node;
        loop {
            match node {
                Node::Page(page) => return page.get(position),
                Node::Branch(children) => {
                    let (place, within) = find(children, position)?;
                    (node, position) = (&children.get(place)?.node, within);
                }
            }
        }
    }

    /// Inserts the concatenation of `parts` at `position`, or at the end if `position` is past it. O(log n).
    pub fn insert(&mut self, position: usize, parts: &[&[u8]]) {
        let position = position.min(self.len());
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

    /// Removes the element at a position. Returns `false` if there is none. O(log n).
    pub fn remove(&mut self, position: usize) -> bool {
        let Some(removed) = self.get(position).map(<[u8]>::len) else { return false };
        self.bytes -= removed;
        self.root.remove(position);
        // Collapse a root with a single child.
        while let Node::Branch(children) = &self.root.node {
            let [only] = &***children else { break };
            self.root = only.clone();
        }
        true
    }

    /// Removes the elements in `from..to`. O(k log n), where k is the smaller of the number removed and the
    /// number kept.
    pub fn remove_range(&mut self, from: usize, to: usize) {
        let (from, to) = (from.min(self.len()), to.min(self.len()));
        let gone = to.saturating_sub(from);
        if gone > self.len() - gone {
            let stay = self.iter().take(from).chain(self.iter_from(to));
            *self = stay.collect();
        } else {
            for _ in 0..gone {
                self.remove(from);
            }
        }
    }

    /// Returns the first position at which `holds` is false, assuming that it is true for all earlier ones.
    /// O(log n).
    pub fn partition_point(&self, holds: impl FnMut(&[u8]) -> bool) -> usize {
        self.search(|_| None, holds)
    }

    /// Like `partition_point`, for a sorted sequence, but faster because it compares cached prefixes first.
    /// The predicate must be true for elements whose first eight bytes are below `prefix`, and false for
    /// those above it.
    pub fn partition_point_at(&self, prefix: [u8; 8], holds: impl FnMut(&[u8]) -> bool) -> usize {
        let sought = u64::from_be_bytes(prefix);
        self.search(|prefix| (prefix != sought).then_some(prefix < sought), holds)
    }

    fn search(&self, by_prefix: impl Fn(u64) -> Option<bool>, mut holds: impl FnMut(&[u8]) -> bool) -> usize {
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

    /// All elements.
    pub fn iter(&self) -> Iter<'_> {
        self.iter_from(0)
    }

    /// Iterates from `position`. O(log n) to start, then O(1) per element.
    pub fn iter_from(&self, position: usize) -> Iter<'_> {
        let mut iter = Iter { above: Vec::new(), page: None };
        if position < self.len() {
            iter.descend(&self.root.node, position);
        }
        iter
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

/// Elements of a sequence, in order.
pub struct Iter<'s> {
    /// The branches on the path to the current page, each with the index of its next child.
    above: Vec<(&'s [Child], usize)>,
    page: Option<(&'s Page, usize)>,
}

impl<'s> Iter<'s> {
    fn descend(&mut self, mut node: &'s Node, mut position: usize) {
        loop {
            match node {
                Node::Page(page) => {
                    self.page = Some((page, position));
                    return;
                }
                Node::Branch(children) => {
                    let Some((place, within)) = find(children, position) else { return };
                    self.above.push((children, place + 1));
                    let Some(child) = children.get(place) else { return };
                    (node, position) = (&child.node, within);
                }
            }
        }
    }
}

impl<'s> Iterator for Iter<'s> {
    type Item = &'s [u8];

    fn next(&mut self) -> Option<&'s [u8]> {
        loop {
            let (page, place) = self.page.as_mut()?;
            if let Some(element) = page.get(*place) {
                *place += 1;
                return Some(element);
            }
            self.page = None;
            while let Some((children, place)) = self.above.last_mut() {
                if let Some(child) = children.get(*place) {
                    *place += 1;
                    self.descend(&child.node, 0);
                    break;
                }
                self.above.pop();
            }
        }
    }
}

#[cfg(test)]
mod tests;
