//! The shared allocation of a row, behind a pointer of one word.
//!
//! The layout is a [`Prefix`] of 24 bytes, an [`Extension`] for a shared value or a payload of 4 GiB, and the payload.
//! `triomphe::ThinArc` would need 40 bytes before the payload, which is a sixth more memory for a small key.
//!
//! Safety: `Prefix::len` and `Extension::len` never change, so they always give the layout with which the memory was
//! allocated. `new` initializes all of it. It is freed by the owner that takes the count to zero, and is borrowed
//! mutably only through an owner that sees a count of one. The orderings are those of `std::sync::Arc`.

#![expect(unsafe_code, reason = "no library has a thin pointer with a 32-bit count and length")]

use std::alloc::{Layout, alloc, dealloc, handle_alloc_error};
use std::ptr::NonNull;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering, fence};

use super::{Header, Shared};
use crate::freeing;

/// The value of `Prefix::len` if an extension follows.
const EXTENDED: u32 = u32::MAX;
/// The count at which the process aborts. The margin covers the threads that increment it meanwhile.
const COUNT_MAX: u32 = u32::MAX / 2;

struct Prefix {
    count: AtomicU32,
    len: u32,
    header: Header,
}

struct Extension {
    len: usize,
    shared: Option<Shared>,
}

const _: () = assert!(size_of::<Prefix>() == 24 && align_of::<Extension>() <= align_of::<Prefix>());

impl Drop for Extension {
    fn drop(&mut self) {
        if let Some(Shared::Collection(collection)) = self.shared.take()
            && freeing::is_large(collection.len())
            && let Some(collection) = Arc::into_inner(collection)
        {
            let bytes = collection.memory();
            freeing::free(collection, bytes);
        }
    }
}

/// One owner of an allocation.
pub(super) struct Allocation(NonNull<Prefix>);

// SAFETY: It shares its parts as an `Arc` does, and they are all `Send` and `Sync`.
unsafe impl Send for Allocation where (Header, Shared): Send + Sync {}
// SAFETY: Likewise.
unsafe impl Sync for Allocation where (Header, Shared): Send + Sync {}

/// The parts of an allocation that has one owner.
pub(super) struct Unique<'a> {
    pub(super) header: &'a mut Header,
    /// `None` if there is no extension.
    pub(super) shared: Option<&'a mut Option<Shared>>,
    pub(super) payload: &'a mut [u8],
}

#[inline]
fn payload_offset(is_extended: bool) -> usize {
    size_of::<Prefix>() + if is_extended { size_of::<Extension>() } else { 0 }
}

#[inline]
fn layout(is_extended: bool, len: usize) -> Layout {
    let size = payload_offset(is_extended).saturating_add(len);
    Layout::from_size_align(size, align_of::<Prefix>()).expect("a row is smaller than the address space")
}

impl Allocation {
    /// The payload is the concatenation of `parts`.
    #[inline]
    pub(super) fn new(header: Header, shared: Option<Shared>, parts: [&[u8]; 3]) -> Self {
        let len = parts.iter().fold(0_usize, |len, part| len.saturating_add(part.len()));
        let short_len = u32::try_from(len).ok().filter(|_| shared.is_none()).unwrap_or(EXTENDED);
        let is_extended = short_len == EXTENDED;
        let layout = layout(is_extended, len);
        // SAFETY: The layout is not empty. It has aligned space for the prefix, for the extension if one is written,
        // and for `len` bytes after them. The parts cannot overlap new memory.
        unsafe {
            let Some(start) = NonNull::new(alloc(layout)) else { handle_alloc_error(layout) };
            let prefix = start.cast::<Prefix>();
            prefix.write(Prefix { count: AtomicU32::new(1), len: short_len, header });
            if is_extended {
                prefix.add(1).cast().write(Extension { len, shared });
            }
            let mut to = start.add(payload_offset(is_extended));
            for part in parts {
                to.as_ptr().copy_from_nonoverlapping(part.as_ptr(), part.len());
                to = to.add(part.len());
            }
            Self(prefix)
        }
    }

    pub(super) fn address(&self) -> *const u8 {
        self.0.as_ptr().cast()
    }

    #[inline]
    fn prefix(&self) -> &Prefix {
        // SAFETY: This owner keeps the allocation alive, and rules out a mutable borrow through another.
        unsafe { self.0.as_ref() }
    }

    #[inline]
    fn extension(&self) -> Option<NonNull<Extension>> {
        // SAFETY: The allocation includes the prefix.
        (self.prefix().len == EXTENDED).then(|| unsafe { self.0.add(1).cast() })
    }

    #[inline]
    fn payload_pointer(&self) -> NonNull<[u8]> {
        let extension = self.extension();
        // SAFETY: As in `prefix`. The payload starts within the allocation, or at its end if it is empty.
        unsafe {
            let len = extension.map_or(self.prefix().len as usize, |extension| extension.as_ref().len);
            NonNull::slice_from_raw_parts(self.0.cast::<u8>().add(payload_offset(extension.is_some())), len)
        }
    }

    #[inline]
    pub(super) fn header(&self) -> &Header {
        &self.prefix().header
    }

    #[inline]
    pub(super) fn shared(&self) -> Option<&Shared> {
        // SAFETY: As in `prefix`.
        unsafe { self.extension()?.as_ref() }.shared.as_ref()
    }

    #[inline]
    pub(super) fn payload(&self) -> &[u8] {
        // SAFETY: As in `prefix`.
        unsafe { self.payload_pointer().as_ref() }
    }

    /// Returns `None` if there are other owners.
    #[inline]
    pub(super) fn unique(&mut self) -> Option<Unique<'_>> {
        if self.prefix().count.load(Ordering::Acquire) != 1 {
            return None;
        }
        let (extension, mut payload) = (self.extension(), self.payload_pointer());
        // SAFETY: The only owner is borrowed mutably, and the three parts do not overlap.
        unsafe {
            let shared = extension.map(|mut extension| &mut extension.as_mut().shared);
            Some(Unique { header: &mut self.0.as_mut().header, shared, payload: payload.as_mut() })
        }
    }

    /// # Safety
    /// The count must be zero, and the allocation must not be used again.
    #[inline(never)]
    unsafe fn free(&mut self) {
        fence(Ordering::Acquire);
        let (extension, len) = (self.extension(), self.payload_pointer().len());
        // SAFETY: No other owner is left. The prefix needs no drop, and the layout is that of `new`.
        unsafe {
            let extension = extension.map(|extension| extension.read());
            dealloc(self.0.as_ptr().cast(), layout(extension.is_some(), len));
        }
    }
}

impl Clone for Allocation {
    #[inline]
    fn clone(&self) -> Self {
        if self.prefix().count.fetch_add(1, Ordering::Relaxed) > COUNT_MAX {
            std::process::abort();
        }
        Self(self.0)
    }
}

impl Drop for Allocation {
    #[inline]
    fn drop(&mut self) {
        // SAFETY: This owner keeps the allocation alive until the subtraction. Only the count is borrowed for it,
        // because another thread may free the rest at once.
        unsafe {
            if (*self.0.as_ptr()).count.fetch_sub(1, Ordering::Release) == 1 {
                self.free();
            }
        }
    }
}
