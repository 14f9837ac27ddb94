//! Test directories that are removed when their test ends.
//!
//! A data directory holds preallocated logs of up to hundreds of megabytes. The test harness runs each test on
//! its own thread and joins it, even with `--test-threads=1`, so a thread-local guard is dropped after the
//! test's nodes, runtime and child processes.

use std::cell::RefCell;
use std::fs;
use std::path::{Path, PathBuf};

thread_local! {
    static GUARDS: RefCell<Vec<Guard>> = const { RefCell::new(Vec::new()) };
}

/// Removes a directory when it is dropped.
struct Guard(PathBuf);

impl Drop for Guard {
    fn drop(&mut self) {
        // The test may have removed the directory, or never created it.
        drop(fs::remove_dir_all(&self.0));
    }
}

/// Returns the path `parent/name`, and removes the directory at that path both now and when the calling thread
/// exits. The caller creates the directory if needed.
///
/// Call it on the test's own thread, which includes the body of a `#[tokio::test]`, with a name that no other
/// test uses. Also calls [`raise_file_limit`](crate::raise_file_limit), because a node keeps many files open.
pub fn scratch_directory(parent: impl AsRef<Path>, name: &str) -> PathBuf {
    crate::raise_file_limit();
    let path = parent.as_ref().join(name);
    drop(fs::remove_dir_all(&path));
    GUARDS.with_borrow_mut(|guards| guards.push(Guard(path.clone())));
    path
}
