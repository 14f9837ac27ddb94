//! Counts the allocations of the process.

#![expect(unsafe_code, reason = "counting libraries update a shared atomic for each allocation")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use mimalloc::MiMalloc;

static TOTAL: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// The allocations that `TOTAL` lacks. It has no destructor, so using it never allocates or panics.
    static RECENT: Cell<u8> = const { Cell::new(0) };
}

/// The allocations and reallocations so far, except for up to 255 per thread.
#[must_use]
pub fn allocations() -> u64 {
    TOTAL.load(Relaxed)
}

#[inline]
fn count() {
    let is_full = RECENT.with(|recent| recent.replace(recent.get().wrapping_add(1)) == u8::MAX);
    if is_full {
        TOTAL.fetch_add(u64::from(u8::MAX) + 1, Relaxed);
    }
}

pub(crate) struct Counting;

// SAFETY: Each method passes its arguments to the same method of `MiMalloc`, which has the same contract, and returns
// its result. `count` does not allocate or unwind.
unsafe impl GlobalAlloc for Counting {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count();
        // SAFETY: See above.
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count();
        // SAFETY: See above.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count();
        // SAFETY: See above.
        unsafe { MiMalloc.realloc(block, layout, size) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: See above.
        unsafe { MiMalloc.dealloc(block, layout) }
    }
}
