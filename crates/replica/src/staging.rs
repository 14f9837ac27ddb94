//! The files of a snapshot that is not published yet.
//!
//! A checkpoint is named after its table and clock, so several snapshots can contain the same file name, and
//! publishing a snapshot deletes every checkpoint that it does not list. Each unpublished snapshot therefore
//! writes its files under private names. Only the engine gives them their final names, when it publishes them.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, OnceLock};

use mnemon_disc::{CheckpointRef, Disc, DiscError, DiscFile, NodeId};

/// The name suffix of all staged files.
const SUFFIX: &str = ".staged";

/// A view of a member's directory that lists and changes only the files of one unpublished snapshot. Dropping it deletes
/// the files that are still staged.
#[derive(Debug)]
pub(crate) struct Staging {
    disc: Arc<dyn Disc>,
    suffix: String,
    /// The published files that are damaged, and that staged files of the same name must replace.
    pub(crate) damaged: OnceLock<Vec<CheckpointRef>>,
}

impl Staging {
    /// `label` must be unique among the directory's unpublished snapshots.
    pub(crate) fn new((disc, node): &(Arc<dyn Disc>, NodeId), label: &str) -> Arc<Self> {
        // The suffix includes the node ID, so that dropping this value late cannot delete the files of a new
        // directory at the same path.
        Arc::new(Self {
            disc: disc.clone(),
            suffix: format!(".{node}-{label}{SUFFIX}"),
            damaged: OnceLock::new(),
        })
    }

    /// Deletes the staged files that a crash left in a directory.
    pub(crate) fn remove_all(disc: &dyn Disc) {
        remove_files(disc, SUFFIX);
    }

    /// Gives the staged files their final names, and returns the checkpoints for the next manifest. May be
    /// repeated after an error. `published` lists the checkpoints of the current manifest, which stay valid.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn promote(
        &self,
        checkpoints: &[CheckpointRef],
        published: &[CheckpointRef],
    ) -> Result<Vec<CheckpointRef>, DiscError> {
        let failed = |operation: &'static str, file: &str, cause: io::Error| DiscError::Io {
            operation,
            file: file.to_owned(),
            cause: Arc::new(cause),
        };
        let staged = self.list().map_err(|cause| failed("list", "the data directory", cause))?;
        let staged: BTreeSet<String> = staged.into_iter().collect();
        let mut promoted = Vec::new();
        for of in checkpoints {
            // Checkpoints with the same table and clock contain the same commits, so either one can be used.
            // If their sizes differ, only the published file matches the current manifest.
            let current = published.iter().find(|other| (other.table, other.clock) == (of.table, of.clock));
            let is_intact =
                |file: &&CheckpointRef| self.damaged.get().is_none_or(|damaged| !damaged.contains(file));
            let chosen = current.filter(is_intact).unwrap_or(of);
            let name = of.file();
            if chosen == of && staged.contains(&name) {
                let from = self.staged_name(&name);
                self.disc.rename(&from, &name).map_err(|cause| failed("rename", &from, cause))?;
            }
            promoted.push(*chosen);
        }
        Ok(promoted)
    }

    fn staged_name(&self, name: &str) -> String {
        format!("{name}{}", self.suffix)
    }
}

impl Disc for Staging {
    fn free_bytes(&self) -> Option<u64> {
        self.disc.free_bytes()
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiscFile>> {
        self.disc.create(&self.staged_name(name), len)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiscFile>> {
        match self.disc.open(&self.staged_name(name)) {
            // A patch is compared with the published file that it amends.
            Err(cause) if cause.kind() == io::ErrorKind::NotFound => self.disc.open(name),
            opened => opened,
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disc.rename(&self.staged_name(from), &self.staged_name(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disc.remove(&self.staged_name(name))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let names = self.disc.list()?;
        Ok(names
            .iter()
            .filter_map(|name| name.strip_suffix(self.suffix.as_str()))
            .map(str::to_owned)
            .collect())
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        remove_files(&*self.disc, &self.suffix);
    }
}

/// Files that cannot be removed now are removed at the next startup.
fn remove_files(disc: &dyn Disc, suffix: &str) {
    for name in disc.list().unwrap_or_default().iter().filter(|name| name.ends_with(suffix)) {
        let _ = disc.remove(name);
    }
}
