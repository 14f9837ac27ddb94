//! Locating and launching the Mnemon server.

use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::command::CommandLine;
use crate::error::Error;
use crate::server::Launch;

/// The timeout for a clean build of the server.
const BUILD_LIMIT: Duration = Duration::from_secs(30 * 60);

/// The launch command for the server at `given`. The default is the optimised build next to this benchmark,
/// which is built if it is missing.
///
/// # Errors
/// Fails if `given` does not exist or the build fails.
pub(crate) fn launch(given: Option<&Path>) -> Result<Launch, Error> {
    let program = match given {
        Some(path) => absolute(path)?,
        None => built()?,
    };
    Ok(Launch {
        program,
        arguments: ["serve", "--ram", "--resp", "127.0.0.1:PORT"].map(str::to_owned).to_vec(),
    })
}

fn absolute(path: &Path) -> Result<PathBuf, Error> {
    path.canonicalize().map_err(|source| Error::File {
        what: "cannot find the server",
        path: path.to_owned(),
        source,
    })
}

fn built() -> Result<PathBuf, Error> {
    let missing =
        |source| Error::File { what: "cannot locate", path: "the benchmark's own binary".into(), source };
    let own = env::current_exe().map_err(missing)?;
    // This binary is in TARGET/PROFILE. The server is always optimised, even if this binary is not.
    let is_dist = own.parent().is_some_and(|directory| directory.ends_with("dist"));
    let profile = if is_dist { "dist" } else { "release" };
    let target = own.ancestors().nth(2).unwrap_or(Path::new("target"));
    let server = target.join(profile).join("mnemon");
    if !server.exists() {
        let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../Cargo.toml");
        let (manifest, target) = (manifest.to_string_lossy(), target.to_string_lossy());
        let arguments = [
            "build",
            "--profile",
            profile,
            "-p",
            "mnemon-cli",
            "--manifest-path",
            &manifest,
            "--target-dir",
            &target,
        ];
        CommandLine::new("cargo", arguments).run(BUILD_LIMIT)?;
    }
    absolute(&server)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_is_not_there_is_named() {
        let error = launch(Some(Path::new("/nowhere/mnemon"))).unwrap_err();
        assert!(error.to_string().contains("/nowhere/mnemon"), "{error}");
    }

    #[test]
    fn the_port_is_substituted_into_the_address() {
        let launch = launch(Some(Path::new("/bin/sh"))).unwrap();
        assert!(launch.command("7070").to_string().ends_with(" serve --ram --resp 127.0.0.1:7070"));
    }
}
