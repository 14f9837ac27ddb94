//! Copies an LSM tree by hard-linking its data files, which are never modified.

#![expect(clippy::disallowed_methods, reason = "the simulator replaces the LSM trees")]

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use lsm_tree::{AbstractTree, AnyTree};

use super::lsm::{CURRENT_NAME, RUNS_NAME, sync_directory};

/// Copies the current version of `tree`, which is stored in `from`, to the new directory `to`. A compaction may
/// run meanwhile. The caller syncs the parent directory.
pub(super) fn link_version(tree: &AnyTree, from: &Path, to: &Path) -> io::Result<()> {
    // Holding a version prevents the deletion of its data files, but not of its list of runs.
    let (version, list) = loop {
        let version = tree.current_version();
        match fs::read(from.join(format!("v{}", version.id()))) {
            Ok(list) => break (version, list),
            Err(_) if tree.current_version().id() != version.id() => {}
            Err(cause) => return Err(cause),
        }
    };
    fs::create_dir(to)?;
    fs::create_dir(to.join(RUNS_NAME))?;
    for table in version.iter_tables() {
        let file = Path::new(RUNS_NAME).join(table.id().to_string());
        fs::hard_link(from.join(&file), to.join(&file))?;
    }
    sync_directory(&to.join(RUNS_NAME))?;
    write_synced(&to.join(format!("v{}", version.id())), &list)?;
    let mut current = version.id().to_le_bytes().to_vec();
    current.extend(xxhash_rust::xxh3::xxh3_128(&list).to_le_bytes());
    // The checksum type.
    current.push(0);
    write_synced(&to.join(CURRENT_NAME), &current)?;
    sync_directory(to)
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}
