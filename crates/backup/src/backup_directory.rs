//! The backup directory: naming and listing backups, and atomically renaming a temporary file (a *draft*)
//! into a backup.
//!
//! Invariants: a file under its final name is complete and durable. A name supplied by a client cannot escape
//! the directory.

use std::io::{self, BufReader, Read, Write};
use std::path::Path;
use std::sync::Arc;

use mnemon_disc::{Disc, DiscFile, volume};

use crate::encryption::Decrypting;
use crate::error::BackupError;
use crate::format::BackupHeader;
use crate::key::BackupKey;
use crate::names;
use crate::reader::{BackupReader, Summary};

/// The file extension of backups.
pub const SUFFIX: &str = ".backup";
const DRAFT: &str = ".draft";
const NAME_MAX: usize = 128;
/// Bytes written between syncs. Without periodic syncs, the operating system writes in large bursts that
/// delay the log's syncs.
const SYNC_EVERY: u64 = 4 << 20;
const READ_BYTES: usize = 256 << 10;

/// A directory of backups.
#[derive(Clone, Debug)]
pub struct BackupDirectory {
    disc: Arc<dyn Disc>,
    place: String,
    key: Option<BackupKey>,
    /// The end of the names of this writer's drafts.
    draft_suffix: String,
}

/// A backup in the directory.
#[derive(Clone, Debug)]
pub struct Listed {
    /// The name, without the file extension.
    pub name: String,
    /// The size in bytes, or 0 if unknown.
    pub bytes: u64,
    /// The header, or the error from reading it. The rest of the file is not checked.
    pub header: Result<BackupHeader, BackupError>,
}

impl BackupDirectory {
    /// Opens a directory of the file system, creating it if necessary.
    ///
    /// # Errors
    /// `Io`.
    pub fn open(path: &Path) -> Result<Self, BackupError> {
        let place = path.display().to_string();
        let disc = volume::current()
            .open_shared(path)
            .map_err(|cause| BackupError::io("open", &place)(io::Error::other(cause.to_string())))?;
        Ok(Self { disc, place, key: None, draft_suffix: format!("{SUFFIX}{DRAFT}") })
    }

    /// Uses `disc` as the directory.
    #[must_use]
    pub fn on(disc: Arc<dyn Disc>) -> Self {
        Self {
            disc,
            place: "the backup directory".to_owned(),
            key: None,
            draft_suffix: format!("{SUFFIX}{DRAFT}"),
        }
    }

    /// Sets the key with which encrypted backups are read.
    #[must_use]
    pub fn with_key(self, key: Option<BackupKey>) -> Self {
        Self { key, ..self }
    }

    /// Sets the node that owns new drafts. The owner tag includes a checksum of the full name and the data directory,
    /// because unrelated nodes may have the same name.
    pub(crate) fn with_owner(self, node: &str, data: Option<&Path>) -> Self {
        let data = data.and_then(|data| std::path::absolute(data).ok()).unwrap_or_default();
        let checksum = crc32c::crc32c(format!("{node}:{}", data.display()).as_bytes());
        Self { draft_suffix: format!("@{}-{checksum:08x}{SUFFIX}{DRAFT}", names::plain(node)), ..self }
    }

    /// The location, for use in messages.
    #[must_use]
    pub fn place(&self) -> &str {
        &self.place
    }

    /// Creates the temporary file that will become the backup `name`.
    ///
    /// # Errors
    /// `BadName`, `Exists`, `Io`.
    pub fn create(&self, name: &str) -> Result<Draft, BackupError> {
        self.check_free(name, &file_name(name)?)?;
        // Two writers of the same name must not share a file.
        let draft = format!("{name}-{}{}", names::random_text(), self.draft_suffix);
        let open = self.disc.create(&draft, 0).map_err(BackupError::io("create", &draft))?;
        Ok(Draft {
            backup_directory: self.clone(),
            name: name.to_owned(),
            draft,
            file: open,
            offset: 0,
            synced: 0,
            kept: false,
        })
    }

    fn check_free(&self, name: &str, file: &str) -> Result<(), BackupError> {
        let names = self.disc.list().map_err(BackupError::io("list", &self.place))?;
        if names.iter().any(|other| other == file) {
            Err(BackupError::Exists(name.to_owned()))
        } else {
            Ok(())
        }
    }

    /// Opens a backup.
    ///
    /// # Errors
    /// `BadName`, `Missing`, `Io`, and the errors of [`BackupReader::open`].
    pub fn read(&self, name: &str) -> Result<BackupReader<impl Read + Send + use<>>, BackupError> {
        decrypted(&file_name(name)?, self.read_raw(name, 0)?.0, self.key.as_ref())
    }

    /// Opens a backup's file at `offset`, without decrypting or verifying it. Also returns the file's size.
    pub(crate) fn read_raw(&self, name: &str, offset: u64) -> Result<(Source, u64), BackupError> {
        let file_name = file_name(name)?;
        let file = self.disc.open(&file_name).map_err(|cause| match cause.kind() {
            io::ErrorKind::NotFound => BackupError::Missing(name.to_owned()),
            _ => BackupError::io("open", &file_name)(cause),
        })?;
        let bytes = file.len().map_err(BackupError::io("read", &file_name))?;
        Ok((Source { file, offset }, bytes))
    }

    /// Lists the backups, sorted by name.
    ///
    /// # Errors
    /// `Io`.
    pub fn list(&self) -> Result<Vec<Listed>, BackupError> {
        let mut listed: Vec<Listed> = self
            .names()?
            .into_iter()
            .map(|name| {
                let header = self.read(&name).map(|reader| reader.header().clone());
                let file = self.disc.open(&format!("{name}{SUFFIX}"));
                Listed { bytes: file.and_then(|file| file.len()).unwrap_or(0), header, name }
            })
            .collect();
        listed.sort_by(|one, two| one.name.cmp(&two.name));
        Ok(listed)
    }

    /// The names of the backups, in arbitrary order.
    ///
    /// # Errors
    /// `Io`.
    pub fn names(&self) -> Result<Vec<String>, BackupError> {
        let names = self.disc.list().map_err(BackupError::io("list", &self.place))?;
        let name = |file: String| file.strip_suffix(SUFFIX).filter(|name| is_name(name)).map(str::to_owned);
        Ok(names.into_iter().filter_map(name).collect())
    }

    /// Removes a backup.
    ///
    /// # Errors
    /// `BadName`, `Missing`, `Io`.
    pub fn remove(&self, name: &str) -> Result<(), BackupError> {
        let file = file_name(name)?;
        self.disc.remove(&file).map_err(|cause| match cause.kind() {
            io::ErrorKind::NotFound => BackupError::Missing(name.to_owned()),
            _ => BackupError::io("remove", &file)(cause),
        })
    }

    /// Removes temporary files left behind by crashes. No other node may be using the directory.
    ///
    /// # Errors
    /// `Io`.
    pub fn remove_drafts(&self) -> Result<(), BackupError> {
        self.remove_files_ending_in(&format!("{SUFFIX}{DRAFT}"))
    }

    /// Removes the drafts with the mark of [`with_owner`](Self::with_owner). The owner must not be writing any.
    pub(crate) fn remove_own_drafts(&self) -> Result<(), BackupError> {
        self.remove_files_ending_in(&self.draft_suffix)
    }

    fn remove_files_ending_in(&self, suffix: &str) -> Result<(), BackupError> {
        let names = self.disc.list().map_err(BackupError::io("list", &self.place))?;
        for name in names.iter().filter(|name| name.ends_with(suffix)) {
            self.disc.remove(name).map_err(BackupError::io("remove", name))?;
        }
        Ok(())
    }
}

/// Opens a backup that may be encrypted.
pub(crate) fn decrypted<R: Read>(
    name: &str,
    file: R,
    key: Option<&BackupKey>,
) -> Result<BackupReader<Decrypting<BufReader<R>>>, BackupError> {
    let mut reader =
        BackupReader::open(name, Decrypting::new(name, BufReader::with_capacity(READ_BYTES, file), key)?)?;
    reader.key = key.cloned();
    Ok(reader)
}

/// The file name for a backup name, which may already include the extension.
pub(crate) fn file_name(name: &str) -> Result<String, BackupError> {
    let stem = name.strip_suffix(SUFFIX).unwrap_or(name);
    if is_name(stem) { Ok(format!("{stem}{SUFFIX}")) } else { Err(BackupError::BadName(name.to_owned())) }
}

fn is_name(name: &str) -> bool {
    (1..=NAME_MAX).contains(&name.len())
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
        && !name.ends_with(DRAFT)
}

/// A backup that is being written. It is deleted if dropped before [`Draft::keep`].
#[derive(Debug)]
pub struct Draft {
    backup_directory: BackupDirectory,
    name: String,
    draft: String,
    file: Arc<dyn DiscFile>,
    offset: u64,
    synced: u64,
    kept: bool,
}

impl Draft {
    /// Changes the name that [`Draft::keep`] gives to the backup.
    pub(crate) fn rename(&mut self, name: &str) {
        name.clone_into(&mut self.name);
    }

    /// Like [`keep`](Self::keep), for a file from elsewhere: verifies it first.
    pub(crate) fn keep_if_valid(self) -> Result<Summary, BackupError> {
        let reader =
            decrypted(&self.name, Source::new(self.file.clone()), self.backup_directory.key.as_ref());
        let summary = reader?.verify(|_| ())?;
        self.keep().map(|()| summary)
    }

    /// Syncs the file and renames it to its final name.
    ///
    /// # Errors
    /// `Exists` if another backup has taken the name in the meantime; `Io`. In both cases the backup is not
    /// created.
    pub fn keep(mut self) -> Result<(), BackupError> {
        self.file.sync().map_err(BackupError::io("sync", &self.draft))?;
        let file = file_name(&self.name)?;
        self.backup_directory.check_free(&self.name, &file)?;
        self.backup_directory
            .disc
            .rename(&self.draft, &file)
            .map_err(BackupError::io("rename", &self.draft))?;
        self.kept = true;
        Ok(())
    }
}

impl Write for Draft {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(self.offset, bytes)?;
        self.offset += bytes.len() as u64;
        if self.offset - self.synced >= SYNC_EVERY {
            self.file.sync()?;
            self.synced = self.offset;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.kept {
            // If the removal fails, the leftover file cannot be mistaken for a backup.
            drop(self.backup_directory.disc.remove(&self.draft));
        }
    }
}

/// A sequential reader of a file.
pub(crate) struct Source {
    file: Arc<dyn DiscFile>,
    offset: u64,
}

impl Source {
    pub(crate) fn new(file: Arc<dyn DiscFile>) -> Self {
        Self { file, offset: 0 }
    }
}

impl Read for Source {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(self.offset, buffer)?;
        self.offset += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_disc::testing::FaultyDisc;

    use super::*;

    #[test]
    fn a_backup_name_cannot_escape_the_directory() {
        for name in ["", ".", "..", "../a", "a/b", "/etc/passwd", "a\\b", "-a", ".a", "a b", "a\0", "a.draft"]
        {
            assert!(matches!(file_name(name), Err(BackupError::BadName(_))), "{name:?}");
        }
        assert!(file_name(&"a".repeat(129)).is_err());
        assert_eq!(file_name("a").unwrap(), "a.backup");
        assert_eq!(file_name("a.backup").unwrap(), "a.backup");
    }

    #[test]
    fn a_dropped_draft_is_removed_and_names_are_unique() {
        let disc = FaultyDisc::new();
        let backup_directory = BackupDirectory::on(Arc::new(disc.clone()));
        let mut draft = backup_directory.create("a").unwrap();
        draft.write_all(b"half").unwrap();
        drop(draft);
        assert!(disc.list().unwrap().is_empty());
        backup_directory.create("a").unwrap().keep().unwrap();
        assert!(matches!(backup_directory.create("a"), Err(BackupError::Exists(_))));
        assert_eq!(backup_directory.names().unwrap(), ["a"]);
        backup_directory.remove("a").unwrap();
        assert!(matches!(backup_directory.remove("a"), Err(BackupError::Missing(_))));
    }
}
