//! Runs the same tests over the local group and over one that answers later.

use std::process::Command;
use std::sync::Arc;

use mnemon_store::Clock;
use mnemon_table::Catalog;

use crate::Late;

/// Set in the second run.
const LATE: &str = "MNEMON_TEST_LATE";

/// Whether this is the run of [`run_again_late`].
#[must_use]
pub fn is_late() -> bool {
    std::env::var_os(LATE).is_some()
}

/// An empty catalog: a local one, and under [`run_again_late`] one over [`Late`].
#[must_use]
pub fn catalog(clock: Box<dyn Clock>) -> Arc<Catalog> {
    if is_late() { Late::catalog(clock).0 } else { Arc::new(Catalog::local(clock)) }
}

/// Runs the tests of these modules of the calling test program again, with late answers from [`catalog`], but for those in `local`.
///
/// # Panics
/// When one fails, or there is none.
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
