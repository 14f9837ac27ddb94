//! Atomic file replacement.

#![expect(clippy::disallowed_methods, reason = "a simulated node gives this module no directory")]

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// File mode: as readable as the other data files.
pub(crate) const COMMON: u32 = 0o640;
/// File mode: readable only by the process's user.
pub(crate) const PRIVATE: u32 = 0o600;

/// Atomically replaces a file's contents with `bytes`. The new file has at most the permissions `mode`.
///
/// # Errors
/// File system errors. The file is then unchanged.
pub(crate) fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let mut draft = path.to_owned().into_os_string();
    draft.push(".draft");
    let mode = mode & mnemon_platform::files::mode_for(path);
    let opened = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&draft);
    let written = opened.and_then(|mut file| {
        file.write_all(bytes)?;
        file.sync_all()
    });
    let replaced = written.and_then(|()| fs::rename(&draft, path));
    if replaced.is_err() {
        // Remove the temporary file, which would waste space on a full disk. If that fails, the next start
        // removes it.
        let _ = fs::remove_file(&draft);
    }
    replaced
}
