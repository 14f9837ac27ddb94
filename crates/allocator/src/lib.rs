//! The global allocator of Mnemon's binaries, and how long it retains freed memory.
//!
//! A library should leave the choice of allocator to the program, so only binaries depend on this crate.

mod counting;

use std::ffi::c_long;

use mimalloc::sys::{mi_option_arena_purge_mult, mi_option_purge_delay};

pub use counting::allocations;

/// Rows are many small allocations from several threads, the workload that mimalloc is designed for.
#[global_allocator]
static ALLOCATOR: counting::Counting = counting::Counting;

/// Matches jemalloc, and therefore Redis.
const PURGE_DELAY_MS: c_long = 10_000;

/// Keeps freed memory available for reuse for ten seconds before it is returned to the operating system.
/// `MIMALLOC_PURGE_DELAY`, in milliseconds, takes precedence if it is set.
///
/// A short delay slows down writes while snapshots are taken. The row copies made during a snapshot are freed
/// together when it closes, and the page faults for the next copies take up to a third of a write's time.
/// After the delay, memory is purged during later frees, not by a timer, so an idle process keeps it.
///
/// ```
/// mnemon_allocator::keep_freed_memory();
/// // The rest of `main`.
/// ```
pub fn keep_freed_memory() {
    // mimalloc multiplies the delay by this.
    mimalloc::option_set(mi_option_arena_purge_mult, 1);
    if std::env::var_os("MIMALLOC_PURGE_DELAY").is_none() {
        mimalloc::option_set(mi_option_purge_delay, PURGE_DELAY_MS);
    }
}

/// Returns freed memory to the operating system now. This covers the calling thread's memory and the regions that no
/// thread uses. O(pages of the calling thread).
pub fn release_freed_memory() {
    mimalloc::collect(true);
}
