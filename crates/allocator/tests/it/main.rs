//! These tests need a single-threaded process, so they run without the test harness, which spawns threads.

#![expect(unsafe_code, reason = "only the allocator can report its options")]

use std::ffi::c_long;
use std::process::Command;

use libmimalloc_sys::mi_option_get;
use mnemon_allocator::{keep_freed_memory, release_freed_memory};

const VARIABLE: &str = "MIMALLOC_PURGE_DELAY";

/// Returns the purge delay and its multiplier for arenas.
fn delays() -> [c_long; 2] {
    // SAFETY: this reads a table entry while no thread writes to the table.
    [15, 24].map(|option| unsafe { mi_option_get(option) })
}

fn main() {
    match std::env::var(VARIABLE) {
        Ok(delay) => a_user_setting_takes_precedence(delay.parse().expect("a number")),
        Err(_) => {
            for delay in ["10", "50"] {
                let program = std::env::current_exe().expect("it has a name");
                let status = Command::new(program).env(VARIABLE, delay).status().expect("it starts");
                assert!(status.success(), "with a delay of {delay}");
            }
            the_purge_delay_is_set_only_when_single_threaded();
            std::thread::spawn(freed_memory_is_released_on_request).join().expect("it passes");
        }
    }
}

fn a_user_setting_takes_precedence(delay: c_long) {
    keep_freed_memory();
    assert_eq!(delays(), [delay, 10]);
}

fn the_purge_delay_is_set_only_when_single_threaded() {
    // Detects a mimalloc version with different option numbers or defaults.
    assert_eq!(delays(), [10, 10], "mimalloc's defaults");
    let is_linux = cfg!(target_os = "linux");
    assert_eq!(keep_freed_memory(), is_linux);
    assert_eq!(delays(), if is_linux { [10_000, 1] } else { [10, 10] });
    let other = std::thread::spawn(keep_freed_memory);
    assert!(!other.join().expect("it does not panic"), "there was another thread");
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
