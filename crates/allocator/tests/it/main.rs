//! These tests read the options and the memory of the whole process, so they run without the test harness.

use std::ffi::c_long;
use std::process::Command;

use mimalloc::sys::{mi_option_arena_purge_mult, mi_option_purge_delay};
use mnemon_allocator::{keep_freed_memory, release_freed_memory};

const VARIABLE: &str = "MIMALLOC_PURGE_DELAY";

fn main() {
    keep_freed_memory();
    if let Ok(delay) = std::env::var(VARIABLE) {
        return assert_eq!(delay_ms().to_string(), delay, "the user's setting takes precedence");
    }
    assert_eq!(delay_ms(), 10_000);
    for delay in ["0", "1000"] {
        let program = std::env::current_exe().expect("it has a name");
        let status = Command::new(program).env(VARIABLE, delay).status().expect("it starts");
        assert!(status.success(), "with a delay of {delay}");
    }
    std::thread::spawn(freed_memory_is_released_on_request).join().expect("it passes");
}

fn delay_ms() -> c_long {
    mimalloc::option_get(mi_option_purge_delay) * mimalloc::option_get(mi_option_arena_purge_mult)
}

fn freed_memory_is_released_on_request() {
    let resident_kib = || -> Option<u64> {
        let status = std::fs::read_to_string("/proc/self/status").ok()?;
        status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?.parse().ok()
    };
    let blocks = std::hint::black_box(vec![vec![1_u8; 60_000]; 1_000]);
    let Some(before) = resident_kib() else { return };
    drop(blocks);
    release_freed_memory();
    assert!(resident_kib().is_some_and(|after| after + 40_000 < before), "{before} KiB before");
}
