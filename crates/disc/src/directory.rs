//! The data directory: its owner, its current set of files, and recovery from them.
//!
//! Recovery reads the newest valid manifest, loads its checkpoints, and replays the log from the position
//! that they cover. To advance the state, write checkpoints, [`DataDirectory::publish`] them, and then purge
//! the log.
//!
//! Invariant: no manifest or checkpoint is removed until the log has confirmed that the manifest is the current one.

use std::path::Path;
use std::sync::Arc;

use crate::checkpoint::{
    Checkpoint, CheckpointHeader, CheckpointOptions, CheckpointWriter, parse_checkpoint_name,
};
use crate::disc::{Disc, TEMP_SUFFIX};
use crate::error::DiscError;
use crate::identity::{self, IDENTITY_NAME, NodeId};
use crate::log::{
    LOG_MARK, LogConfig, LogEnvironment, Opened, Record, log_segments, parse_segment_name, parse_spare_name,
};
use crate::lost_manifest;
use crate::manifest::{CheckpointRef, Manifest, generations, parse_manifest_name};
use crate::time::MonotonicClock;
use crate::volume;

/// Name of the marker file that exists while a directory is being replaced by a repaired copy. No node may
/// use a directory that contains it.
pub const REPAIR_MARK: &str = "repairing";

/// A zero-filled file that reserves disk space for checkpoints.
const RESERVE_NAME: &str = "reserve";

/// A node's data directory, locked for the lifetime of this value.
///
/// ```
/// use mnemon_disc::{DataDirectory, DiscError, Durability, LogConfig, StreamId, time::SystemMonotonicClock};
/// use std::time::Duration;
///
/// # let path = std::env::temp_dir().join(format!("mnemon-doc-{}", std::process::id()));
/// let mut directory = DataDirectory::open(&path, || [4; 16])?;
/// let monotonic_clock = Box::new(SystemMonotonicClock::new());
/// let opened = directory.open_log(LogConfig::default(), monotonic_clock, |_record| Ok::<(), DiscError>(()))?;
/// let (log, workers, _found) = opened.start()?;
///
/// let wait = Duration::from_secs(5);
/// let reservation = log.reserve(5, wait)?;
/// // Under the locks of the rows: append, then apply.
/// let position = log.append(reservation, StreamId::LOCAL, b"entry", Durability::Commit)?;
/// // Without locks:
/// log.synced(position).wait(wait)?;
/// workers.close()?;
/// # drop(directory);
/// # std::fs::remove_dir_all(&path).unwrap();
/// # Ok::<(), DiscError>(())
/// ```
#[derive(Debug)]
pub struct DataDirectory {
    disc: Arc<dyn Disc>,
    node: NodeId,
    manifest: Manifest,
    damaged: Vec<DiscError>,
    reserve_bytes: u64,
    lacks_reserve: bool,
}

impl DataDirectory {
    /// Opens and locks a directory in the file system. A new directory gets a UUID generated from `random`.
    ///
    /// # Errors
    /// `Locked` if another node is using the directory; otherwise the same as [`DataDirectory::on`].
    pub fn open(path: &Path, random: impl FnOnce() -> [u8; 16]) -> Result<Self, DiscError> {
        Self::on(volume::current().open(path)?, random)
    }

    /// Opens the directory represented by `disc` and removes incomplete files left by earlier crashes.
    ///
    /// # Errors
    /// `Corrupt`, `Missing`, `Foreign`, `UnknownFormat`, `Io`.
    pub fn on(disc: Arc<dyn Disc>, random: impl FnOnce() -> [u8; 16]) -> Result<Self, DiscError> {
        let names = disc.list().map_err(DiscError::io("list", "the data directory"))?;
        if names.iter().any(|name| name == REPAIR_MARK) {
            let what = "a repair was interrupted; run `mnemon repair` again".to_owned();
            return Err(DiscError::Missing { file: "part of the data directory".to_owned(), what });
        }
        let node = if names.iter().any(|name| name == IDENTITY_NAME) {
            identity::read(&*disc)?
        } else if let Some(left) = names.iter().find(|name| is_data_file(name)) {
            let what = format!("it holds the node's ID, which is needed to use the existing file {left}");
            return Err(DiscError::Missing { file: IDENTITY_NAME.to_owned(), what });
        } else {
            let node = NodeId::from_random(random());
            identity::write(&*disc, node)?;
            node
        };
        let (manifest, damaged) = newest(&*disc, node, &names)?;
        let directory = Self { disc, node, manifest, damaged, reserve_bytes: 0, lacks_reserve: false };
        // `open_log` examines a log that reaches back far enough.
        let log_from = directory.manifest.log_from;
        if log_segments(&names).first().is_some_and(|first| *first > log_from)
            && lost_manifest::is_proved_by_log(&*directory.disc, node, &names, log_from)
        {
            return Err(directory.lost_manifest());
        }
        if directory.damaged.is_empty() {
            directory.remove(names.iter().filter(|name| name.ends_with(TEMP_SUFFIX)))?;
        }
        Ok(directory)
    }

    /// The error for a directory that has had a newer manifest than the one in use.
    fn lost_manifest(&self) -> DiscError {
        self.damaged.first().cloned().unwrap_or_else(lost_manifest::error)
    }

    fn names(&self) -> Result<Vec<String>, DiscError> {
        self.disc.list().map_err(DiscError::io("list", "the data directory"))
    }

    /// Returns the node that owns the directory.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the underlying file access.
    #[must_use]
    pub fn disc(&self) -> &Arc<dyn Disc> {
        &self.disc
    }

    /// Returns the current manifest.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Returns the errors of newer manifests that could not be used. These should be reported to the
    /// operator. No data is lost as long as the log opens.
    #[must_use]
    pub fn damaged(&self) -> &[DiscError] {
        &self.damaged
    }

    /// Opens a published checkpoint.
    ///
    /// # Errors
    /// Same as [`Checkpoint::open`], and `Corrupt` if the file does not match the manifest.
    pub fn checkpoint(&self, of: &CheckpointRef) -> Result<Checkpoint, DiscError> {
        of.open(&*self.disc, self.node)
    }

    /// Starts a checkpoint of a table. It takes effect once it is published.
    ///
    /// # Errors
    /// `Io`, `TooLarge`.
    pub fn write_checkpoint(
        &self,
        table: u64,
        clock: u64,
        meta: Vec<u8>,
        options: CheckpointOptions,
    ) -> Result<CheckpointWriter, DiscError> {
        CheckpointWriter::create(
            self.disc.clone(),
            &CheckpointHeader { table, clock, node: self.node, meta },
            options,
        )
    }

    /// Opens the log and replays the records that the checkpoints do not contain. Then removes the manifests and
    /// checkpoints that a crash has left behind.
    ///
    /// # Errors
    /// Same as [`crate::log::open`], and `Missing` if the log shows that there was a newer manifest.
    pub fn open_log<E: From<DiscError>>(
        &self,
        config: LogConfig,
        monotonic_clock: Box<dyn MonotonicClock>,
        mut replay: impl FnMut(Record<'_>) -> Result<(), E>,
    ) -> Result<Opened, E> {
        let place = LogEnvironment { disc: self.disc.clone(), node: self.node, monotonic_clock, config };
        let (names, log_from) = (self.names()?, self.manifest.log_from);
        let has_checkpoint = names.iter().any(|name| parse_checkpoint_name(name).is_some());
        if self.manifest.generation == 0 && has_checkpoint && log_segments(&names).is_empty() {
            return Err(self.lost_manifest().into());
        }
        let opened = crate::log::open(place, log_from, |record| {
            if lost_manifest::is_proved_by(&record, log_from) {
                return Err(self.lost_manifest().into());
            }
            replay(record)
        })?;
        // If anything is damaged, keep all files for repair.
        if self.damaged.is_empty() {
            self.clean(&names)?;
        }
        Ok(opened)
    }

    /// Atomically replaces the current checkpoints with `checkpoints`: after a crash, either the old set or
    /// the new set is current. The log must be durable up to `log_from`, or the checkpoints would be ahead of
    /// it. Afterwards the log may be purged up to that position. Obsolete files are removed.
    ///
    /// # Errors
    /// `Io`, `TooLarge`, or `Missing` if a newly listed checkpoint does not exist. The old checkpoints then
    /// remain current.
    pub fn publish(
        &mut self,
        log_from: u64,
        checkpoints: Vec<CheckpointRef>,
        meta: Vec<u8>,
    ) -> Result<(), DiscError> {
        let mut names = self.names()?;
        // Other threads may be writing temporary files, such as the marker of a restore.
        names.retain(|name| {
            name.strip_suffix(TEMP_SUFFIX).is_none_or(|name| {
                parse_checkpoint_name(name).is_some() || parse_manifest_name(name).is_some()
            })
        });
        // A checkpoint that was already missing stays listed until its table is cleared or dropped.
        let new = checkpoints.iter().filter(|of| !self.manifest.checkpoints.contains(of));
        if let Some(absent) = new.map(CheckpointRef::file).find(|file| !names.contains(file)) {
            return Err(DiscError::Missing {
                file: absent,
                what: "this checkpoint file was about to be added to the manifest".to_owned(),
            });
        }
        let newest = generations(&names).first().copied().unwrap_or(0).max(self.manifest.generation);
        let manifest = Manifest { generation: newest + 1, log_from, checkpoints, meta };
        manifest.write(&*self.disc, self.node)?;
        self.manifest = manifest;
        self.damaged.clear();
        // The new state is already in effect. Files that cannot be removed now are removed at the next
        // startup.
        let _ = self.clean(&names);
        Ok(())
    }

    /// Removes those of `checkpoints` that the manifest does not list. Call it if there was no space to publish them,
    /// because they would keep a smaller checkpoint from being written.
    pub fn discard(&self, checkpoints: &[CheckpointRef]) {
        let is_listed = |file: &String| self.manifest.checkpoints.iter().any(|listed| listed.file() == *file);
        for file in checkpoints.iter().map(CheckpointRef::file).filter(|file| !is_listed(file)) {
            // A file that remains is removed with the next manifest.
            let _ = self.disc.remove(&file);
        }
    }

    /// Reserves `bytes` of disk space for checkpoints, which need some space before they can free any.
    pub fn keep_reserve(&mut self, bytes: u64) {
        self.reserve_bytes = bytes;
        let there = self.disc.open(RESERVE_NAME).and_then(|file| file.len()).unwrap_or(0);
        self.lacks_reserve = there < bytes;
        if self.lacks_reserve {
            self.restore_reserve();
        }
    }

    /// Deletes the reserve file so that a checkpoint can use its disk space. Returns `false` if there is no
    /// reserve.
    pub fn use_reserve(&mut self) -> bool {
        let is_given = self.disc.remove(RESERVE_NAME).is_ok();
        self.lacks_reserve |= is_given;
        is_given
    }

    /// Reserves the space released by [`DataDirectory::use_reserve`] again. If there is not enough free
    /// space, the directory still [lacks](DataDirectory::lacks_reserve) its reserve.
    pub fn restore_reserve(&mut self) {
        self.lacks_reserve &= self.disc.create(RESERVE_NAME, self.reserve_bytes).is_err();
    }

    /// Whether less space is reserved for checkpoints than was requested.
    #[must_use]
    pub fn lacks_reserve(&self) -> bool {
        self.lacks_reserve
    }

    /// Unlocks the directory for another node, even if handles to it still exist. The log must be closed.
    pub fn release(&self) {
        self.disc.release();
    }

    /// Removes older manifests first, then obsolete checkpoints and incomplete files.
    fn clean(&self, names: &[String]) -> Result<(), DiscError> {
        let counts: Vec<String> = self.manifest.checkpoints.iter().map(CheckpointRef::file).collect();
        let old =
            |name: &&String| parse_manifest_name(name).is_some_and(|found| found != self.manifest.generation);
        // Any other file of a table whose listed file is missing may be its only copy.
        let missing = self.manifest.checkpoints.iter().filter(|of| !names.contains(&of.file()));
        let incomplete = Vec::from_iter(missing.map(|of| of.table & !CheckpointRef::PATCH));
        let unused = |name: &&String| match parse_checkpoint_name(name) {
            Some((table, _)) => {
                !counts.contains(name) && !incomplete.contains(&(table & !CheckpointRef::PATCH))
            }
            None => name.ends_with(TEMP_SUFFIX),
        };
        self.remove(names.iter().filter(old).chain(names.iter().filter(unused)))
    }

    fn remove<'n>(&self, names: impl Iterator<Item = &'n String>) -> Result<(), DiscError> {
        for name in names {
            match self.disc.remove(name) {
                Err(cause) if cause.kind() != std::io::ErrorKind::NotFound => {
                    return Err(DiscError::io("remove", name)(cause));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Whether `name` is a segment, manifest, checkpoint or the log's marker, which occur only in a node's data
/// directory.
#[must_use]
pub fn is_data_file(name: &str) -> bool {
    is_log_file(name) || parse_manifest_name(name).is_some() || parse_checkpoint_name(name).is_some()
}

/// Whether `name` is a segment or the log's marker.
pub(crate) fn is_log_file(name: &str) -> bool {
    name == LOG_MARK || parse_segment_name(name).is_some()
}

/// Whether a file is one that a [`DataDirectory`] manages, and not one that its owner keeps next to those.
#[must_use]
pub fn is_storage_file(name: &str) -> bool {
    let name = name.strip_suffix(TEMP_SUFFIX).unwrap_or(name);
    is_data_file(name) || parse_spare_name(name).is_some() || [IDENTITY_NAME, RESERVE_NAME].contains(&name)
}

/// Returns the newest valid manifest whose checkpoints all exist, and the errors of newer manifests. If every
/// valid manifest lacks a checkpoint, returns the newest valid one; opening the missing checkpoint then
/// fails.
fn newest(disc: &dyn Disc, node: NodeId, names: &[String]) -> Result<(Manifest, Vec<DiscError>), DiscError> {
    let mut damaged = Vec::new();
    let mut partial = None;
    for generation in generations(names) {
        match Manifest::read(disc, generation, node) {
            Ok(manifest) if manifest.checkpoints.iter().all(|of| names.contains(&of.file())) => {
                return Ok((manifest, damaged));
            }
            Ok(manifest) if partial.is_none() => partial = Some(manifest),
            Ok(_) => {}
            Err(cause) if cause.is_damage() => damaged.push(cause),
            Err(cause) => return Err(cause),
        }
    }
    if let Some(manifest) = partial {
        return Ok((manifest, damaged));
    }
    // Without any manifest, the directory is new. If all manifests are damaged, the state is lost and must
    // not be mistaken for an empty one.
    match damaged.into_iter().next() {
        Some(cause) => Err(cause),
        None => Ok((Manifest::default(), Vec::new())),
    }
}
