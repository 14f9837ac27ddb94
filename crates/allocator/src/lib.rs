//! The global allocator of Mnemon's binaries, and how long it retains freed memory.
//!
//! A library should leave the choice of allocator to the program, so only binaries depend on this crate.

use std::ffi::c_long;
use std::{fs, io};

use libmimalloc_sys::{mi_collect, mi_option_get, mi_option_set_default, mi_option_t};

/// Rows are many small allocations from several threads, the workload that mimalloc is designed for.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// A mimalloc 2 option for which the bindings crate has no constant.
struct Setting {
    option: mi_option_t,
    /// The default value in mimalloc.
    default: c_long,
    ours: c_long,
}

/// Milliseconds before freed memory may be returned to the operating system. Matches jemalloc, and therefore
/// Redis.
const PURGE_DELAY: Setting = Setting { option: 15, default: 10, ours: 10_000 };
/// The multiplier of the purge delay for arenas (large memory regions).
const ARENA_PURGE_MULT: Setting = Setting { option: 24, default: 10, ours: 1 };

/// Keeps freed memory available for reuse for ten seconds before it is returned to the operating system. Call
/// this first in `main`. It does nothing and returns `false` if other threads exist or the thread count is
/// unavailable. `MIMALLOC_PURGE_DELAY`, in milliseconds, takes precedence if it is set.
///
/// mimalloc's default delay of ten milliseconds slows down writes while snapshots are taken. The row copies
/// made during a snapshot are freed together when it closes, and the page faults for the next copies took up
/// to a third of a write's time. After the delay, memory is purged during later frees, not by a timer, so an
/// idle process keeps it.
///
/// ```
/// mnemon_allocator::keep_freed_memory();
/// // The rest of `main`.
/// ```
pub fn keep_freed_memory() -> bool {
    let threads = fs::read_dir("/proc/self/task").and_then(|tasks| tasks.collect::<io::Result<Vec<_>>>());
    let is_alone = threads.is_ok_and(|threads| threads.len() == 1);
    if is_alone && set(&PURGE_DELAY) {
        set(&ARENA_PURGE_MULT);
    }
    is_alone
}

/// Returns freed memory to the operating system now. This covers the calling thread's memory and the regions that no
/// thread uses. The main thread only gives up its regions, for a call on another thread. O(pages of the calling thread).
#[expect(unsafe_code, reason = "no safe API exists")]
pub fn release_freed_memory() {
    // On the main thread, a forced collection takes over the memory of ended threads, which no other could then reuse.
    let is_forced = std::thread::current().name() != Some("main");
    // The second call returns the pages that the first has found empty.
    for _ in 0..2 {
        // SAFETY: the function is thread-safe, has no preconditions, and affects only blocks that are already free.
        unsafe { mi_collect(is_forced) }
    }
}

/// Sets an option unless the user has set it. Returns whether the option now has our value.
#[expect(unsafe_code, reason = "saves a sixth of a write's time during a snapshot; no safe API exists")]
fn set(setting: &Setting) -> bool {
    // SAFETY: both functions require that no other thread is running. The caller has checked that this is the
    // only thread, and only this thread could start a new one. The functions accept any option number, and
    // access only mimalloc's option table and, if that is not yet initialised, the environment.
    unsafe {
        // A different default indicates a mimalloc version in which this number means another option.
        if mi_option_get(setting.option) == setting.default {
            mi_option_set_default(setting.option, setting.ours);
        }
        mi_option_get(setting.option) == setting.ours
    }
}
