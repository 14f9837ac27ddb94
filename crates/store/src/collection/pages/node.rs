//! The nodes of the trie: branches and pages.
//!
//! A branch consumes six bits of the hash, which gives 64 slots. Each child covers 1, 2, 4, … or 64 adjacent
//! slots. As in extendible hashing, a full page is split in two on one more bit instead of into 64 pages, so
//! pages stay about two thirds full. Only a page that covers a single slot becomes a branch on the next
//! level.

use smallvec::SmallVec;
use triomphe::{Arc, ThinArc};

use super::Element;
use super::page::Page;
use super::rank::{BRANCH_BITS, LEVELS_MAX, ROUND_LEVELS, Rank};
use super::walk::Elements;

/// The number of slots in a branch, one for each value of its hash bits.
const BRANCH_SLOTS: u32 = 1 << BRANCH_BITS;
/// Maximum number of elements in a page. Larger pages waste less space but cost more to copy under a
/// snapshot.
pub(super) const PAGE_ELEMENTS: usize = 16;
/// Maximum size of a page's elements, unless a single element is larger.
const PAGE_BYTES: usize = 4096;
/// A branch with at most this many elements collapses into a page.
const COLLAPSE_THRESHOLD: u32 = 8;

/// A node of the trie. Its element count is stored inline, so reading the count does not follow the pointer.
#[derive(Clone, Default)]
pub(super) enum Node {
    #[default]
    Empty,
    /// A leaf, with its elements in hash order.
    Page(u32, Page),
    Branch(u32, Branch),
}

/// The children of a branch, with a bitmap that marks the first slot of each child.
#[derive(Clone)]
pub(super) struct Branch(ThinArc<u64, Node>);

/// The state of a field lookup as it descends the trie.
#[derive(Clone, Copy)]
pub(super) struct Lookup<'a> {
    field: &'a [u8],
    /// The field's hash for this level. The field is hashed again every `ROUND_LEVELS` levels.
    pub(super) bits: u64,
    /// The level of the current branch.
    pub(super) level: u32,
}

/// The part of the hash space that a node covers: a range of slots in its parent branch.
#[derive(Clone, Copy)]
pub(super) struct SlotRange {
    /// The branch's level.
    pub(super) level: u32,
    /// The number of slots covered, a power of two.
    pub(super) values: u32,
}

/// The result of inserting an element.
pub(super) enum Put {
    New,
    /// An existing value of this length was replaced.
    Replaced(usize),
    /// Nothing was inserted, because the page must be split first.
    Full,
}

impl<'a> Lookup<'a> {
    pub(super) fn new<R: Rank>(field: &'a [u8]) -> Self {
        Self { field, bits: R::bits(field, 0), level: 0 }
    }

    /// Descends one level, computing the field's next hash if the bits of the current one are used up.
    pub(super) fn below<R: Rank>(self) -> Self {
        let level = self.level + 1;
        let bits = if level.is_multiple_of(ROUND_LEVELS) {
            R::bits(self.field, level / ROUND_LEVELS)
        } else {
            self.bits
        };
        Self { level, bits, ..self }
    }
}

/// Extracts the six bits that a branch at `level` uses.
fn value(bits: u64, level: u32) -> u32 {
    (bits << (BRANCH_BITS * (level % ROUND_LEVELS)) >> (64 - BRANCH_BITS)) as u32
}

impl SlotRange {
    fn round(self) -> u32 {
        self.level / ROUND_LEVELS
    }

    /// Returns an element's tag: the first eight hash bits after the prefix that the whole page shares.
    pub(super) fn tag(self, bits: u64) -> u8 {
        let alike = BRANCH_BITS * (self.level % ROUND_LEVELS + 1) - self.values.trailing_zeros();
        (bits << alike >> 56) as u8
    }

    fn tag_of<R: Rank>(self, field: &[u8]) -> u8 {
        self.tag(R::bits(field, self.round()))
    }

    /// Whether a page at this position can be split when it is full. If not, the page grows instead.
    fn can_split(self) -> bool {
        self.values > 1 || self.level + 1 < LEVELS_MAX
    }
}

impl Branch {
    /// A branch with one child.
    pub(super) fn over(child: Node) -> Self {
        Self(ThinArc::from_header_and_iter(1, std::iter::once(child)))
    }

    /// Returns the branch's address without dereferencing it.
    pub(super) fn address(&self) -> *const u8 {
        self.0.heap_ptr().cast()
    }

    pub(super) fn children(&self) -> &[Node] {
        &self.0.slice
    }

    fn starts(&self) -> u64 {
        self.0.header.header
    }

    /// Returns the index of the child for `bits` at this level, and the number of slots that the child
    /// covers.
    pub(super) fn child(&self, bits: u64, level: u32) -> (usize, u32) {
        let up_to = u64::MAX >> (BRANCH_SLOTS - 1 - value(bits, level));
        let (before, behind) = (self.starts() & up_to, self.starts() & !up_to);
        let start = BRANCH_SLOTS - 1 - before.leading_zeros();
        (before.count_ones() as usize - 1, behind.trailing_zeros() - start)
    }

    /// Modifies the children in place, first copying the branch if it is shared.
    fn change<T>(&mut self, change: impl FnOnce(&mut [Node]) -> T) -> T {
        if self.0.with_arc(|shared| !shared.is_unique()) {
            // Cloning increments each child's reference count. Read all the counts first, so that the CPU
            // handles their cache misses in parallel.
            std::hint::black_box(self.children().iter().map(Node::ref_count).sum::<usize>());
            self.0 = ThinArc::from_header_and_iter(self.starts(), self.children().iter().cloned());
        }
        self.0.with_arc_mut(|shared| {
            let own = Arc::get_mut(shared).expect("a branch that was shared has just been copied");
            change(own.slice_mut())
        })
    }

    pub(super) fn get<R: Rank>(&self, mut sought: Lookup<'_>) -> Option<&[u8]> {
        let mut branch = self;
        loop {
            let (at, values) = branch.child(sought.bits, sought.level);
            match &branch.children()[at] {
                Node::Empty => return None,
                Node::Page(_, page) => {
                    let stand = SlotRange { level: sought.level, values };
                    return Some(page.get(page.find(stand.tag(sought.bits), sought.field)?).value);
                }
                Node::Branch(_, below) => (branch, sought) = (below, sought.below::<R>()),
            }
        }
    }

    /// Inserts an element. Never returns `Full`.
    pub(super) fn put<R: Rank>(&mut self, sought: Lookup<'_>, new: &[u8]) -> Put {
        loop {
            let (at, values) = self.child(sought.bits, sought.level);
            let stand = SlotRange { level: sought.level, values };
            match self.change(|children| children[at].put::<R>(sought, new, stand)) {
                Put::Full if values > 1 => self.divide::<R>(at, value(sought.bits, sought.level), stand),
                Put::Full => self.change(|children| children[at].deepen::<R>(stand)),
                done => return done,
            }
        }
    }

    /// Splits a page that covers several slots.
    fn divide<R: Rank>(&mut self, at: usize, value: u32, stand: SlotRange) {
        let start = value & !(stand.values - 1);
        let starts = self.starts() | 1 << (start + stand.values / 2);
        let children: SmallVec<Node, { BRANCH_SLOTS as usize }> = self.change(|children| {
            let halves = children[at].halves::<R>(stand);
            let (before, behind) = children.split_at_mut(at);
            let (before, behind) = (before.iter_mut(), behind.iter_mut().skip(1));
            before.map(std::mem::take).chain(halves).chain(behind.map(std::mem::take)).collect()
        });
        self.0 = ThinArc::from_header_and_iter(starts, children.into_iter());
    }

    /// Removes an element and returns the length of its value. Copies shared nodes even if the element is
    /// absent.
    pub(super) fn remove<R: Rank>(&mut self, sought: Lookup<'_>) -> Option<usize> {
        let (at, values) = self.child(sought.bits, sought.level);
        let stand = SlotRange { level: sought.level, values };
        self.change(|children| children[at].remove::<R>(sought, stand))
    }
}

impl Node {
    pub(super) fn len(&self) -> u32 {
        match self {
            Self::Empty => 0,
            Self::Page(len, _) | Self::Branch(len, _) => *len,
        }
    }

    fn ref_count(&self) -> usize {
        match self {
            Self::Empty => 0,
            Self::Page(_, page) => page.ref_count(),
            Self::Branch(_, branch) => ThinArc::strong_count(&branch.0),
        }
    }

    /// Builds a page from elements that are already in hash order.
    fn page<'e, R: Rank>(elements: &[Element<'e>], stand: SlotRange) -> Self {
        let tagged = elements.iter().map(|element| (stand.tag_of::<R>(element.field), *element));
        if elements.is_empty() { Self::Empty } else { Self::Page(elements.len() as u32, Page::pack(tagged)) }
    }

    fn put<R: Rank>(&mut self, sought: Lookup<'_>, new: &[u8], stand: SlotRange) -> Put {
        let tag = stand.tag(sought.bits);
        match self {
            Self::Empty => {
                let element = Element { field: sought.field, value: new };
                *self = Self::Page(1, Page::pack(std::iter::once((tag, element))));
                Put::New
            }
            Self::Page(len, page) => {
                if let Some(at) = page.find(tag, sought.field) {
                    return Put::Replaced(page.replace(at, new));
                }
                let bytes = page.bytes() + Page::bytes_for(sought.field, new);
                let is_full = page.len() >= PAGE_ELEMENTS || bytes > PAGE_BYTES;
                if is_full && page.len() > 1 && stand.can_split() {
                    return Put::Full;
                }
                let mut at = page.tags().iter().filter(|other| **other < tag).count();
                while page.tags().get(at) == Some(&tag)
                    && R::order(page.get(at).field, sought.field, stand.round()).is_lt()
                {
                    at += 1;
                }
                page.insert(at, tag, sought.field, new);
                *len += 1;
                Put::New
            }
            Self::Branch(len, branch) => {
                let put = branch.put::<R>(sought.below::<R>(), new);
                *len += u32::from(matches!(put, Put::New));
                put
            }
        }
    }

    /// Splits a page in two by the next hash bit of its elements.
    fn halves<R: Rank>(&self, stand: SlotRange) -> [Self; 2] {
        let elements: SmallVec<Element<'_>, PAGE_ELEMENTS> = Elements::of(self).collect();
        let upper = elements.partition_point(|element| stand.tag_of::<R>(element.field) < 0x80);
        let (lower, upper) = elements.split_at(upper);
        let half = SlotRange { values: stand.values / 2, ..stand };
        [Self::page::<R>(lower, half), Self::page::<R>(upper, half)]
    }

    /// Replaces a page that covers a single slot with a branch that contains that page.
    fn deepen<R: Rank>(&mut self, stand: SlotRange) {
        let below = SlotRange { level: stand.level + 1, values: BRANCH_SLOTS };
        if below.round() > stand.round() {
            // The elements keep their order, but their tags must be recomputed from the next round's hash.
            let elements: SmallVec<Element<'_>, PAGE_ELEMENTS> = Elements::of(self).collect();
            let page = Self::page::<R>(&elements, below);
            drop(elements);
            *self = page;
        }
        let page = std::mem::take(self);
        *self = Self::Branch(page.len(), Branch::over(page));
    }

    fn remove<R: Rank>(&mut self, sought: Lookup<'_>, stand: SlotRange) -> Option<usize> {
        match self {
            Self::Empty => None,
            Self::Page(len, page) => {
                let old = page.remove(page.find(stand.tag(sought.bits), sought.field)?);
                *len -= 1;
                if *len == 0 {
                    *self = Self::Empty;
                }
                Some(old)
            }
            Self::Branch(len, branch) => {
                let old = branch.remove::<R>(sought.below::<R>())?;
                *len -= 1;
                if *len <= COLLAPSE_THRESHOLD {
                    let elements: SmallVec<Element<'_>, { COLLAPSE_THRESHOLD as usize }> =
                        Elements::of(self).collect();
                    let page = Self::page::<R>(&elements, stand);
                    drop(elements);
                    *self = page;
                }
                Some(old)
            }
        }
    }
}

#[cfg(test)]
impl Branch {
    pub(super) fn depth(&self) -> u32 {
        let below = self.children().iter().map(|node| match node {
            Node::Branch(_, branch) => branch.depth(),
            Node::Page(..) | Node::Empty => 0,
        });
        1 + below.max().unwrap_or(0)
    }

    fn bytes(&self) -> usize {
        24 + size_of_val(self.children())
    }

    /// Bytes of all allocations.
    pub(super) fn allocated(&self) -> usize {
        let below = self.children().iter().map(|node| match node {
            Node::Empty => 0,
            Node::Page(_, page) => page.allocated(),
            Node::Branch(_, branch) => branch.allocated(),
        });
        self.bytes() + below.sum::<usize>()
    }

    /// Bytes of the allocations that are not shared.
    pub(super) fn unshared_bytes(&self) -> usize {
        let below = self.children().iter().filter(|node| node.ref_count() == 1).map(|node| match node {
            Node::Empty => 0,
            Node::Page(_, page) => page.allocated(),
            Node::Branch(_, branch) => branch.unshared_bytes(),
        });
        self.bytes() + below.sum::<usize>()
    }
}
