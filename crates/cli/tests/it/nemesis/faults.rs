//! Faults of a node's machine: a system clock that is wrong, a disc that is slow or full.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const LIBRARY: &str = "faults.so";

/// What is wrong with the machine of one node. The node reads it from memory that it shares with the test.
pub(crate) struct Machine(File);

/// Builds in `place` what the nodes there are to preload, with the compiler that links Rust programs as well.
pub(crate) fn build(place: &Path) {
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/nemesis/faults.c");
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-O2", "-o"]).arg(place.join(LIBRARY)).arg(source);
    assert!(compiler.status().expect("there is a C compiler").success());
}

/// Tells the node with this data directory of its machine.
pub(crate) fn environment(data: &Path) -> Vec<(&'static str, PathBuf)> {
    vec![("LD_PRELOAD", data.with_file_name(LIBRARY)), ("NEMESIS_FAULTS", numbers(data))]
}

fn numbers(data: &Path) -> PathBuf {
    data.with_extension("faults")
}

impl Machine {
    /// That of the node with this data directory, which has not started yet.
    pub(crate) fn new(data: &Path) -> Self {
        let numbers = File::create(numbers(data)).expect("the tests' directory can be written");
        numbers.set_len(24).expect("the tests' directory can be written");
        Self(numbers)
    }

    pub(crate) fn set_clock_ahead(&self, seconds: i64) {
        self.0.write_all_at(&seconds.to_ne_bytes(), 0).expect("the tests' directory can be written");
    }

    /// Lets each sync of a file last so much longer.
    pub(crate) fn set_slow_disc(&self, sync_lasts_ms: i64) {
        self.0.write_all_at(&sync_lasts_ms.to_ne_bytes(), 8).expect("the tests' directory can be written");
    }

    /// Removes this time from `CLOCK_MONOTONIC`, as a suspend does. The node must have been stopped for at least as long.
    pub(crate) fn set_suspended(&self, suspended_ms: i64) {
        self.0.write_all_at(&suspended_ms.to_ne_bytes(), 16).expect("the tests' directory can be written");
    }
}

/// Takes all room that is left on the file system of `ballast`.
pub(crate) fn fill_disc(ballast: &Path) {
    let mut file = File::create(ballast).expect("a full disc takes an empty file");
    let refused = (0..10_000).find_map(|_| file.write_all(&[1; 64 << 10]).err());
    assert_eq!(refused.map(|cause| cause.kind()), Some(ErrorKind::StorageFull));
}
