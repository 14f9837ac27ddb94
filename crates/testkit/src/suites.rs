//! Runs the same tests over the local replica and over a replica with deferred replies.

use std::process::Command;
use std::sync::Arc;

use mnemon_store::Clock;
use mnemon_table::Catalog;

use crate::Late;

/// The environment variable that marks a test process started by `run_again_late`.
const LATE: &str = "MNEMON_TEST_LATE";

/// Whether this test process was started by [`run_again_late`].
#[must_use]
pub fn is_late() -> bool {
    std::env::var_os(LATE).is_some()
}

/// Creates an empty catalog: local by default, and over [`Late`] under [`run_again_late`].
#[must_use]
pub fn catalog(clock: Box<dyn Clock>) -> Arc<Catalog> {
    if is_late() { Late::catalog(clock).0 } else { Arc::new(Catalog::local(clock)) }
}

/// Reruns the tests in `modules` of the current test binary, except the tests in `local`, with deferred
/// replies from [`catalog`].
///
/// # Panics
/// Panics if a test fails or no test matches.
pub fn run_again_late(modules: &[&str], local: &[&str]) {
    if is_late() {
        return;
    }
    let mut tests = Command::new(std::env::current_exe().expect("the program is there"));
    tests.args(modules).args(local.iter().flat_map(|test| ["--skip", test]));
    let run = tests.env(LATE, "1").output().expect("the program starts");
    let output = String::from_utf8_lossy(&run.stdout);
    assert!(run.status.success() && !output.contains("running 0 tests"), "{output}");
}
