//! Machine faults for a node: a wrong system clock, and a slow or full disk.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const LIBRARY: &str = "faults.so";

/// The faults of one node's machine. The node reads them from memory shared with the test.
pub(crate) struct Machine(File);

/// Builds the preload library in `place`, using the C compiler that links Rust programs.
pub(crate) fn build(place: &Path) {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/nemesis/faults.c");
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-O2", "-o"]).arg(place.join(LIBRARY)).arg(source);
    assert!(compiler.status().expect("there is a C compiler").success());
}

/// The environment that enables fault injection for the node with this data directory.
pub(crate) fn environment(data: &Path) -> Vec<(&'static str, PathBuf)> {
    vec![("LD_PRELOAD", data.with_file_name(LIBRARY)), ("NEMESIS_FAULTS", numbers(data))]
}

fn numbers(data: &Path) -> PathBuf {
    data.with_extension("faults")
}

impl Machine {
    /// Creates the machine for the node with this data directory, before the node starts.
    pub(crate) fn new(data: &Path) -> Self {
        let numbers = File::create(numbers(data)).expect("the tests' directory can be written");
        numbers.set_len(24).expect("the tests' directory can be written");
        Self(numbers)
    }

    pub(crate) fn set_clock_ahead(&self, seconds: i64) {
        self.0.write_all_at(&seconds.to_ne_bytes(), 0).expect("the tests' directory can be written");
    }

    /// Adds this delay to every file sync.
    pub(crate) fn set_slow_disc(&self, sync_lasts_ms: i64) {
        self.0.write_all_at(&sync_lasts_ms.to_ne_bytes(), 8).expect("the tests' directory can be written");
    }

    /// Removes this time from `CLOCK_MONOTONIC`, as a suspend does. The node must have been stopped for at least as long.
    pub(crate) fn set_suspended(&self, suspended_ms: i64) {
        self.0.write_all_at(&suspended_ms.to_ne_bytes(), 16).expect("the tests' directory can be written");
    }
}

/// Fills the file system that contains `ballast`.
pub(crate) fn fill_disc(ballast: &Path) {
    let mut file = File::create(ballast).expect("a full disc takes an empty file");
    let refused = (0..10_000).find_map(|_| file.write_all(&[1; 64 << 10]).err());
    assert_eq!(refused.map(|cause| cause.kind()), Some(ErrorKind::StorageFull));
}
