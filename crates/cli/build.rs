//! Sets the version that `mnemon --version` prints. It includes the commit when built from a checkout.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    let version = env!("CARGO_PKG_VERSION");
    let version = commit().map_or_else(|| version.to_owned(), |commit| format!("{version} ({commit})"));
    // `cargo run` passes this variable to the program, which reads its settings from those that begin with `MNEMON_`.
    println!("cargo:rustc-env=VERSION_WITH_COMMIT={version}");
}

/// The checked-out commit. `None` if this package is not in Mnemon's own checkout, for example when it is
/// vendored into another project.
fn commit() -> Option<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().ok()?;
    let git = |words: &[&str]| {
        let output = Command::new("git").arg("-C").arg(&root).args(words).output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        output.status.success().then(|| text.trim().to_owned()).filter(|text| !text.is_empty())
    };
    if Path::new(&git(&["rev-parse", "--show-toplevel"])?) != root {
        return None;
    }
    let moves = root.join(git(&["rev-parse", "--git-path", "logs/HEAD"])?);
    if moves.exists() {
        println!("cargo:rerun-if-changed={}", moves.display());
    }
    git(&["rev-parse", "--short=9", "HEAD"])
}
