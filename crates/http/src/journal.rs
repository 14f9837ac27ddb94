//! Append-only files with one entry per line, which are compacted when they grow long.
//!
//! Invariants: a truncated entry does not corrupt any other entry. After a failed write, the missing entries
//! are written together with the next one.

#![expect(clippy::disallowed_methods, reason = "a simulated node gives this module no directory")]

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use crate::draft;

/// The maximum number of bytes read from a journal file. A valid file is always smaller, so any excess is ignored.
const BYTES_MAX: u64 = 16 << 20;

pub(crate) struct Journal {
    path: PathBuf,
    /// A description of the contents, for log messages.
    what: &'static str,
    /// Lines in the file.
    lines: usize,
    /// When the file has this many lines, the next write replaces it with only the entries that the caller
    /// still retains.
    lines_max: usize,
    /// The Unix permission bits with which the file is created, such as `0o600`.
    mode: u32,
    /// Whether the next write must rewrite the whole file, because an earlier write failed or the last line
    /// is incomplete.
    needs_rewrite: bool,
}

impl Journal {
    /// Opens the file, which need not exist yet, and returns its contents. Returns `None` if it is
    /// unreadable, and leaves it untouched.
    pub(crate) fn open(
        path: PathBuf,
        what: &'static str,
        lines_max: usize,
        mode: u32,
    ) -> Option<(Self, String)> {
        let text = match read(&path) {
            Ok(text) => text,
            Err(cause) => {
                tracing::error!(file = %path.display(), %cause, "cannot read {what}; new entries are stored in memory only");
                return None;
            }
        };
        if mode == draft::PRIVATE
            && path.exists()
            && let Err(cause) = std::fs::set_permissions(&path, Permissions::from_mode(mode))
        {
            tracing::warn!(file = %path.display(), %cause, "{what} may be accessible to other users of the machine");
        }
        let needs_rewrite = !text.is_empty() && !text.ends_with('\n');
        Some((Self { path, what, lines: text.lines().count(), lines_max, mode, needs_rewrite }, text))
    }

    /// Appends `lines` to the file. If the file is too long or incomplete, replaces its contents with the
    /// result of `all` instead, which must include `lines`.
    pub(crate) fn add(&mut self, lines: &[String], all: impl FnOnce() -> Vec<String>) {
        let written = if self.needs_rewrite || self.lines >= self.lines_max {
            self.replace(&all())
        } else {
            self.append(lines)
        };
        if let Err(cause) = written
            && !std::mem::replace(&mut self.needs_rewrite, true)
        {
            let what = self.what;
            tracing::error!(file = %self.path.display(), %cause, "cannot write {what}; retrying at the next change");
        }
    }

    fn append(&mut self, lines: &[String]) -> io::Result<()> {
        let mode = self.mode & mnemon_platform::files::mode_for(&self.path);
        let mut file = OpenOptions::new().create(true).append(true).mode(mode).open(&self.path)?;
        file.write_all(lines.concat().as_bytes())?;
        self.lines += lines.len();
        Ok(())
    }

    /// Replaces the file's contents with these lines.
    fn replace(&mut self, lines: &[String]) -> io::Result<()> {
        draft::replace(&self.path, lines.concat().as_bytes(), self.mode)?;
        (self.lines, self.needs_rewrite) = (lines.len(), false);
        Ok(())
    }
}

/// Reads a file. A missing file counts as empty.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    match File::open(path) {
        Ok(file) => file.take(BYTES_MAX).read_to_end(&mut bytes)?,
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => 0,
        Err(cause) => return Err(cause),
    };
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Serialises an entry as one line.
pub(crate) fn to_json_line(entry: &impl serde::Serialize) -> String {
    // Serialising strings and numbers cannot fail.
    serde_json::to_string(entry).unwrap_or_default() + "\n"
}
