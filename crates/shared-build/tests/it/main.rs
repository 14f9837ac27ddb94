//! Checks that this package's dependencies do their job; see its `Cargo.toml`.

use std::collections::BTreeSet;
use std::process::Command;

/// The crates of a build, each with its features.
fn crates(selection: &[&str]) -> BTreeSet<String> {
    let mut tree = Command::new(env!("CARGO"));
    tree.current_dir("../..").args([
        "tree",
        "--locked",
        "--color=never",
        "--prefix=none",
        "--format={p} {f}",
    ]);
    let output = tree.args(selection).output().expect("Cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(|line| line.replace(" (*)", "")).collect()
}

#[test]
fn the_tests_reuse_everything_that_cargo_run_has_compiled() {
    let rebuilt = &crates(&["--edges=no-dev"]) - &crates(&["--workspace"]);
    assert!(rebuilt.is_empty(), "the tests enable more features of {rebuilt:#?}; add them to this package");
}
