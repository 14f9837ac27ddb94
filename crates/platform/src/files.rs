//! The permissions of data files.
//!
//! As in PostgreSQL, the directory decides: files are private to their owner, unless their directory is readable by
//! its group and closed to everyone else. The umask still applies.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::Path;

/// Creates a directory that only its owner can use, and its missing parents. An existing directory is unchanged.
///
/// # Errors
/// File system errors.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    create_directory(path, 0o700)
}

/// Creates a directory inside a data directory, with the same access.
///
/// # Errors
/// File system errors.
pub fn create_subdirectory(path: &Path) -> io::Result<()> {
    create_directory(path, if path.parent().is_some_and(has_group_access) { 0o750 } else { 0o700 })
}

/// Lets the group of a directory read it and its future files, and closes it to everyone else. Creates it if necessary.
///
/// # Errors
/// File system errors, for example if another user owns the directory.
pub fn allow_group_access(path: &Path) -> io::Result<()> {
    create_private_directory(path)?;
    let mode = fs::metadata(path)?.permissions().mode();
    if has_group_access(path) {
        Ok(())
    } else {
        fs::set_permissions(path, Permissions::from_mode(mode & !0o007 | 0o050))
    }
}

/// The mode for a new file at `path`. If it replaces a file, it is no wider than that one's.
#[must_use]
pub fn mode_for(path: &Path) -> u32 {
    let allowed = if path.parent().is_some_and(has_group_access) { 0o640 } else { 0o600 };
    allowed & (mode_of(path).unwrap_or(allowed) | 0o600)
}

/// The permission bits of a file, if it exists.
#[must_use]
pub fn mode_of(path: &Path) -> Option<u32> {
    Some(fs::metadata(path).ok()?.permissions().mode() & 0o777)
}

fn has_group_access(directory: &Path) -> bool {
    mode_of(directory).is_some_and(|mode| mode & 0o057 == 0o050)
}

fn create_directory(path: &Path, mode: u32) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    DirBuilder::new().recursive(true).mode(mode).create(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_directory_that_is_closed_to_others_shares_its_files_with_the_group() {
        let path = std::env::temp_dir().join(format!("mnemon-files-{}", std::process::id()));
        let file = path.join("file");
        create_private_directory(&path).unwrap();
        assert_eq!((mode_of(&path), mode_for(&file)), (Some(0o700), 0o600));
        fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
        assert_eq!(mode_for(&file), 0o600);
        allow_group_access(&path).unwrap();
        assert_eq!((mode_of(&path), mode_for(&file)), (Some(0o750), 0o640));
        fs::write(&file, "").unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        assert_eq!(mode_for(&file), 0o600);
        fs::remove_dir_all(path).unwrap();
    }
}
