//! A page: some elements packed into one allocation.
//!
//! The layout is: one byte of each element's hash (its *tag*), the offset of each element, and then the
//! element data (field length, value length, field, value). A lookup therefore touches one cache line for the
//! tags and one for the element, and copying a page is a plain byte copy. Large elements are stored out of
//! line, in separate allocations. The page keeps elements in the order that its caller chooses and does not
//! compute hashes.

use smallvec::SmallVec;
use triomphe::{Arc, ThinArc};

use super::Element;
use crate::prefetch::prefetch_line;

/// Maximum combined size of a field and value that are stored inline.
const INLINE_MAX: usize = 512;
/// Once a page exceeds this size, all new elements are stored out of line, because offsets have 16 bits.
const BYTES_MAX: usize = 48 * 1024;
/// Size of an element's prefix: the field and value lengths, or [`OUT_OF_LINE`] and an index.
const PREFIX: usize = 4;
/// The marker stored in place of the field length when the element is in a separate allocation.
const OUT_OF_LINE: u16 = u16::MAX;
/// Tags are compared eight at a time.
const TAGS_PER_WORD: usize = 8;
/// The distance of a dummy read that a lookup uses as a prefetch. The bytes there are needed next and are
/// probably on the following cache line, so the CPU fetches both lines in parallel.
const READ_AHEAD_BYTES: usize = 48;
/// Size of a page excluding the slice: the reference count, the slice length and the header.
const HEADER_BYTES: usize = 16 + size_of::<Header>();

/// An out-of-line element: the field length, then the field and value.
type OutOfLine = ThinArc<u32, u8>;

#[derive(Clone, Default)]
struct Header {
    len: u16,
    /// Capacity for tags and offsets, a multiple of [`TAGS_PER_WORD`].
    slots: u16,
    /// Bytes used in the data area after the offsets.
    used: u16,
    /// Used bytes that no longer belong to any element.
    waste: u16,
    #[allow(clippy::box_collection, reason = "most pages have no such list; a box takes only one word")]
    out_of_line: Option<Box<Vec<OutOfLine>>>,
}

/// Several elements in one allocation. Clones share it, and changes copy on write.
#[derive(Clone)]
pub(crate) struct Page(ThinArc<Header, u8>);

impl Default for Page {
    fn default() -> Self {
        Self(ThinArc::from_header_and_slice(Header::default(), &[]))
    }
}

/// Compares eight tags at once (SWAR) and sets the high bit of each byte that may equal `tag`. False
/// positives are rare and harmless.
fn candidates(tags: [u8; TAGS_PER_WORD], tag: u8) -> u64 {
    const ONES: u64 = 0x0101_0101_0101_0101;
    let difference = u64::from_le_bytes(tags) ^ (u64::from(tag) * ONES);
    difference.wrapping_sub(ONES) & !difference & (ONES << 7)
}

/// Rounds `bytes` up to the allocator's likely size class, assuming four classes per power of two.
fn rounded(bytes: usize) -> usize {
    let step = (bytes.next_power_of_two() / 8).max(16);
    bytes.next_multiple_of(step)
}

fn to_u16(number: usize) -> u16 {
    u16::try_from(number).expect("page sizes and offsets stay below 64 KiB")
}

fn is_inline(field: &[u8], value: &[u8]) -> bool {
    field.len() + value.len() <= INLINE_MAX
}

fn out_of_line(field: &[u8], value: &[u8]) -> OutOfLine {
    let field_len = u32::try_from(field.len()).expect("front ends limit a field's length far below 4 GiB");
    OutOfLine::from_header_and_slice(field_len, &[field, value].concat())
}

impl Page {
    fn header(&self) -> &Header {
        &self.0.header.header
    }

    pub(crate) fn len(&self) -> usize {
        self.header().len.into()
    }

    /// Bytes that the elements occupy in the page.
    pub(crate) fn bytes(&self) -> usize {
        usize::from(self.header().used - self.header().waste)
    }

    /// Bytes that an element would occupy in a page.
    pub(crate) fn bytes_for(field: &[u8], value: &[u8]) -> usize {
        if is_inline(field, value) { PREFIX + field.len() + value.len() } else { PREFIX }
    }

    /// Returns the reference count, which also loads the page's first cache line.
    pub(crate) fn ref_count(&self) -> usize {
        ThinArc::strong_count(&self.0)
    }

    pub(crate) fn tags(&self) -> &[u8] {
        &self.0.slice[..self.len()]
    }

    fn slots(&self) -> usize {
        self.header().slots.into()
    }

    /// Capacity of the data area in bytes.
    fn capacity(&self) -> usize {
        self.0.slice.len() - 3 * self.slots()
    }

    /// Returns an element's offset in the data area.
    fn place(&self, at: usize) -> usize {
        let from = self.slots() + 2 * at;
        u16::from_le_bytes([self.0.slice[from], self.0.slice[from + 1]]).into()
    }

    /// Returns an element's two lengths and the bytes that follow them.
    fn stored(&self, at: usize) -> (u16, u16, &[u8]) {
        let bytes = &self.0.slice[3 * self.slots() + self.place(at)..];
        std::hint::black_box(bytes.get(READ_AHEAD_BYTES));
        let (lengths, bytes) = bytes.split_at(PREFIX);
        let length = |at: usize| u16::from_le_bytes([lengths[at], lengths[at + 1]]);
        (length(0), length(2), bytes)
    }

    /// Bytes that an element occupies in the page.
    fn span(&self, at: usize) -> usize {
        match self.stored(at) {
            (OUT_OF_LINE, ..) => PREFIX,
            (field, value, _) => PREFIX + usize::from(field) + usize::from(value),
        }
    }

    fn out_of_line(&self, number: u16) -> &OutOfLine {
        let all = self.header().out_of_line.as_deref();
        &all.expect("a page with an out-of-line element has a list of them")[usize::from(number)]
    }

    /// Returns the element at index `at`, which must be below `len`.
    pub(crate) fn get(&self, at: usize) -> Element<'_> {
        let (field, value) = match self.stored(at) {
            (OUT_OF_LINE, number, _) => {
                let element = self.out_of_line(number);
                element.slice.split_at(element.header.header as usize)
            }
            (field, value, bytes) => bytes[..usize::from(field) + usize::from(value)].split_at(field.into()),
        };
        Element { field, value }
    }

    /// Returns the index of the first element for which `before` is false. All elements for which it is true
    /// must come first.
    pub(crate) fn partition_point(&self, before: impl Fn(Element<'_>) -> bool) -> usize {
        let (mut from, mut to) = (0, self.len());
        while from < to {
            let middle = (from + to) / 2;
            if before(self.get(middle)) { from = middle + 1 } else { to = middle }
        }
        from
    }

    /// Returns the page's address without dereferencing it.
    pub(super) fn address(&self) -> *const u8 {
        self.0.heap_ptr().cast()
    }

    /// Prefetches the first element that probably has this tag.
    pub(super) fn fetch(&self, tag: u8) {
        let tags = self.0.slice[..self.slots()].as_chunks().0;
        let at = tags.iter().enumerate().find_map(|(at, tags)| {
            let found = candidates(*tags, tag);
            (found != 0).then(|| at * TAGS_PER_WORD + found.trailing_zeros() as usize / 8)
        });
        if let Some(at) = at.filter(|at| *at < self.len()) {
            let element = self.0.slice[3 * self.slots() + self.place(at)..].as_ptr();
            prefetch_line(element);
            prefetch_line(element.wrapping_add(READ_AHEAD_BYTES));
        }
    }

    /// Returns the index of `field`. `tag` must be the tag it was inserted with.
    pub(crate) fn find(&self, tag: u8, field: &[u8]) -> Option<usize> {
        std::hint::black_box(self.0.slice.get(READ_AHEAD_BYTES));
        let tags = self.0.slice[..self.slots()].as_chunks().0;
        for (at, tags) in tags.iter().enumerate() {
            let mut found = candidates(*tags, tag);
            while found != 0 {
                let at = at * TAGS_PER_WORD + found.trailing_zeros() as usize / 8;
                if at >= self.len() {
                    return None;
                }
                if self.get(at).field == field {
                    return Some(at);
                }
                found &= found - 1;
            }
        }
        None
    }

    /// Inserts an element at index `at`, which must be at most `len`.
    pub(crate) fn insert(&mut self, at: usize, tag: u8, field: &[u8], value: &[u8]) {
        let needed = Self::bytes_for(field, value);
        let taken = usize::from(self.header().used) + needed;
        if self.len() == self.slots() || taken > self.capacity() {
            *self = self.rebuilt(1, needed);
        }
        let inline = is_inline(field, value) && self.bytes() <= BYTES_MAX;
        let (slots, len, used) = (self.slots(), self.len(), self.header().used);
        self.change(|header, bytes| {
            bytes.copy_within(at..len, at + 1);
            bytes[at] = tag;
            let places = &mut bytes[slots..3 * slots];
            places.copy_within(2 * at..2 * len, 2 * at + 2);
            places[2 * at..2 * at + 2].copy_from_slice(&used.to_le_bytes());
            let room = &mut bytes[3 * slots + usize::from(used)..];
            let number = header.out_of_line.as_ref().map_or(0, |all| all.len());
            if inline {
                write_inline(room, field, value);
            } else {
                room[..2].copy_from_slice(&OUT_OF_LINE.to_le_bytes());
                room[2..PREFIX].copy_from_slice(&to_u16(number).to_le_bytes());
                header.out_of_line.get_or_insert_default().push(out_of_line(field, value));
            }
            header.used += to_u16(if inline { needed } else { PREFIX });
            header.len += 1;
        });
    }

    /// Replaces an element's value and returns the length of the old value.
    pub(crate) fn replace(&mut self, at: usize, value: &[u8]) -> usize {
        let old = self.get(at);
        let (field_len, old_len) = (old.field.len(), old.value.len());
        let is_inside = self.stored(at).0 != OUT_OF_LINE;
        if is_inside && value.len() <= old_len {
            let start = 3 * self.slots() + self.place(at);
            self.change(|header, bytes| {
                header.waste += to_u16(old_len - value.len());
                bytes[start + 2..start + PREFIX].copy_from_slice(&to_u16(value.len()).to_le_bytes());
                let from = start + PREFIX + field_len;
                bytes[from..from + value.len()].copy_from_slice(value);
            });
        } else {
            let (tag, field) = (self.tags()[at], SmallVec::<u8, 64>::from(old.field));
            self.remove_element(at);
            self.insert(at, tag, &field, value);
        }
        old_len
    }

    /// Removes an element and returns the length of its value. Shrinks the page if it is mostly empty.
    pub(crate) fn remove(&mut self, at: usize) -> usize {
        let old_len = self.get(at).value.len();
        self.remove_element(at);
        if 2 * (self.bytes() + 3 * self.len()) + HEADER_BYTES < self.0.slice.len() {
            *self = self.rebuilt(0, 0);
        }
        old_len
    }

    fn remove_element(&mut self, at: usize) {
        let (slots, len, span, place) = (self.slots(), self.len(), self.span(at), self.place(at));
        let (marker, number, _) = self.stored(at);
        if marker == OUT_OF_LINE {
            self.remove_out_of_line(number);
        }
        self.change(|header, bytes| {
            bytes.copy_within(at + 1..len, at);
            bytes[slots..3 * slots].copy_within(2 * at + 2..2 * len, 2 * at);
            header.len -= 1;
            if place + span == usize::from(header.used) {
                header.used -= to_u16(span);
            } else {
                header.waste += to_u16(span);
            }
        });
    }

    /// Frees the out-of-line element with this index and moves the last one into its slot.
    fn remove_out_of_line(&mut self, number: u16) {
        let last = self.header().out_of_line.as_ref().map_or(0, |all| to_u16(all.len() - 1));
        let moved = (0..self.len()).find(|at| {
            let (marker, number, _) = self.stored(*at);
            (marker, number) == (OUT_OF_LINE, last)
        });
        let moved = moved.map(|at| 3 * self.slots() + self.place(at));
        self.change(|header, bytes| {
            if let Some(start) = moved {
                bytes[start + 2..start + PREFIX].copy_from_slice(&number.to_le_bytes());
            }
            if let Some(all) = &mut header.out_of_line {
                all.swap_remove(number.into());
            }
            header.out_of_line.take_if(|all| all.is_empty());
        });
    }

    /// Modifies the page in place, first copying it if it is shared.
    fn change<T>(&mut self, change: impl FnOnce(&mut Header, &mut [u8]) -> T) -> T {
        if self.0.with_arc(|shared| !shared.is_unique()) {
            self.0 = ThinArc::from_header_and_slice(self.header().clone(), &self.0.slice);
        }
        self.0.with_arc_mut(|shared| {
            let own = Arc::get_mut(shared).expect("a page that was shared has just been copied");
            let mut header = std::mem::take(own.header_mut());
            let result = change(&mut header, own.slice_mut());
            *own.header_mut() = header;
            result
        })
    }

    /// Returns a compacted copy with capacity for `elements` more elements and `bytes` more bytes.
    fn rebuilt(&self, elements: usize, bytes: usize) -> Self {
        let mut page = Builder::with_space_for(self.len() + elements, self.bytes() + bytes);
        page.header.out_of_line.clone_from(&self.header().out_of_line);
        for (at, tag) in self.tags().iter().enumerate() {
            let start = 3 * self.slots() + self.place(at);
            page.push(*tag, &self.0.slice[start..start + self.span(at)]);
        }
        page.finish()
    }

    /// A page of these elements in this order, each with its tag.
    pub(crate) fn pack<'e>(elements: impl ExactSizeIterator<Item = (u8, Element<'e>)> + Clone) -> Self {
        let sizes = elements.clone().map(|(_, element)| Self::bytes_for(element.field, element.value));
        let mut page = Builder::with_space_for(elements.len(), sizes.sum());
        for (tag, element) in elements {
            page.push_element(tag, element);
        }
        page.finish()
    }
}

fn write_inline(room: &mut [u8], field: &[u8], value: &[u8]) {
    room[..2].copy_from_slice(&to_u16(field.len()).to_le_bytes());
    room[2..PREFIX].copy_from_slice(&to_u16(value.len()).to_le_bytes());
    room[PREFIX..PREFIX + field.len()].copy_from_slice(field);
    room[PREFIX + field.len()..PREFIX + field.len() + value.len()].copy_from_slice(value);
}

/// Builds a page sequentially.
struct Builder {
    header: Header,
    bytes: SmallVec<u8, 2048>,
}

impl Builder {
    fn with_space_for(elements: usize, bytes: usize) -> Self {
        // Add spare slots so that a large page is not rebuilt after every eight insertions.
        let slots = (elements + elements / 16).next_multiple_of(TAGS_PER_WORD);
        let total = rounded(HEADER_BYTES + 3 * slots + bytes) - HEADER_BYTES;
        let header = Header { slots: to_u16(slots), ..Header::default() };
        Self { header, bytes: smallvec::from_elem(0, total) }
    }

    fn push(&mut self, tag: u8, stored: &[u8]) {
        let (at, slots, used) =
            (usize::from(self.header.len), usize::from(self.header.slots), self.header.used);
        self.bytes[at] = tag;
        self.bytes[slots + 2 * at..slots + 2 * at + 2].copy_from_slice(&used.to_le_bytes());
        let start = 3 * slots + usize::from(used);
        self.bytes[start..start + stored.len()].copy_from_slice(stored);
        self.header.len += 1;
        self.header.used += to_u16(stored.len());
    }

    fn push_element(&mut self, tag: u8, Element { field, value }: Element<'_>) {
        let mut stored = [0; PREFIX + INLINE_MAX];
        let needed = Page::bytes_for(field, value);
        if is_inline(field, value) && usize::from(self.header.used) <= BYTES_MAX {
            write_inline(&mut stored, field, value);
            self.push(tag, &stored[..needed]);
        } else {
            let all = self.header.out_of_line.get_or_insert_default();
            stored[..2].copy_from_slice(&OUT_OF_LINE.to_le_bytes());
            stored[2..PREFIX].copy_from_slice(&to_u16(all.len()).to_le_bytes());
            all.push(out_of_line(field, value));
            self.push(tag, &stored[..PREFIX]);
        }
    }

    fn finish(self) -> Page {
        Page(ThinArc::from_header_and_slice(self.header, &self.bytes))
    }
}

#[cfg(test)]
impl Page {
    /// Bytes of the allocation.
    pub(super) fn allocated(&self) -> usize {
        let out_of_line = self.header().out_of_line.iter().flat_map(|all| all.iter());
        HEADER_BYTES + self.0.slice.len() + out_of_line.map(|element| 24 + element.slice.len()).sum::<usize>()
    }
}
