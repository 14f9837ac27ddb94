//! Reads the intact parts of a damaged data directory without modifying it.
//!
//! Invariants: data with a bad checksum is never returned. Log records after the first damage are never
//! returned, because they would be applied to a state that lacks earlier changes. The caller interprets the
//! bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::checkpoint::{Checkpoint, parse_checkpoint_name};
use crate::directory::is_log_file;
use crate::directory_report::node_of;
use crate::disc::Disc;
use crate::error::DiscError;
use crate::identity::NodeId;
use crate::log::{EntryReader, Record, read_log_prefix};
use crate::lost_manifest;
use crate::manifest::{CheckpointRef, Manifest, generations};

/// A data directory opened for salvage.
#[derive(Debug)]
pub struct Salvage {
    disc: Arc<dyn Disc>,
    node: NodeId,
    manifest: Option<Manifest>,
    has_lost_manifest: bool,
    names: Vec<String>,
}

/// The result of salvaging a checkpoint.
#[derive(Debug, Default)]
pub struct SalvagedCheckpoint {
    /// The metadata from the header, or empty if the header is damaged.
    pub meta: Vec<u8>,
    /// The number of entries recovered.
    pub entries: u64,
    /// The damage found.
    pub damage: Vec<DiscError>,
}

/// Why reading stopped.
enum Stopped<E> {
    Damage(DiscError),
    Callback(E),
}

impl<E> From<DiscError> for Stopped<E> {
    fn from(cause: DiscError) -> Self {
        Self::Damage(cause)
    }
}

impl Salvage {
    /// Finds the newest valid manifest. `disc` should hold the directory lock.
    ///
    /// # Errors
    /// `Io` if the directory cannot be read, or `Missing` if no file identifies its owner.
    pub fn of(disc: Arc<dyn Disc>) -> Result<Self, DiscError> {
        let mut names = disc.list().map_err(DiscError::io("list", "the data directory"))?;
        names.sort_unstable();
        let node = node_of(&*disc, &names).ok_or_else(|| DiscError::Missing {
            file: "the node's data".to_owned(),
            what: "the data directory contains no Mnemon files".to_owned(),
        })?;
        let current = lost_manifest::find_current(&*disc, node, &names);
        let has_lost_manifest = current.is_err();
        let manifest = current.ok().flatten();
        let has_lost_manifest = has_lost_manifest || manifest.is_none() && !generations(&names).is_empty();
        Ok(Self { disc, node, manifest, has_lost_manifest, names })
    }

    /// Whether the directory has had a manifest, but the current one is missing or damaged.
    #[must_use]
    pub fn has_lost_manifest(&self) -> bool {
        self.has_lost_manifest
    }

    /// Checks that a directory without a manifest has no log, for an owner that always publishes a manifest first.
    ///
    /// # Errors
    /// `Missing`.
    pub fn check_manifest_precedes_log(&self) -> Result<(), DiscError> {
        let is_lost = self.manifest.is_none() && self.names.iter().any(|name| is_log_file(name));
        if is_lost { Err(lost_manifest::error()) } else { Ok(()) }
    }

    /// Returns the directory's files.
    #[must_use]
    pub fn disc(&self) -> &dyn Disc {
        &*self.disc
    }

    /// Returns the node that owns the directory.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the current manifest. An older copy counts as none, because it would hide the newer checkpoints.
    #[must_use]
    pub fn manifest(&self) -> Option<&Manifest> {
        self.manifest.as_ref()
    }

    /// Returns the checkpoints listed in the manifest. Without a manifest, returns the newest checkpoint of
    /// each table, with unknown sizes.
    #[must_use]
    pub fn checkpoints(&self) -> Vec<CheckpointRef> {
        if let Some(manifest) = &self.manifest {
            return manifest.checkpoints.clone();
        }
        let mut youngest = BTreeMap::new();
        for (table, clock) in self.names.iter().filter_map(|name| parse_checkpoint_name(name)) {
            let known = youngest.entry(table).or_insert(clock);
            *known = clock.max(*known);
        }
        youngest
            .into_iter()
            .map(|(table, clock)| CheckpointRef { table, clock, entries: 0, bytes: 0 })
            .collect()
    }

    /// Passes the entries of a checkpoint's valid blocks to `each`.
    ///
    /// # Errors
    /// Any error from `each`. Damage is reported in the returned value.
    pub fn read_checkpoint<E>(
        &self,
        of: &CheckpointRef,
        mut each: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<SalvagedCheckpoint, E> {
        let mut found = SalvagedCheckpoint::default();
        let name = of.file();
        let opened = match Checkpoint::open(&*self.disc, &name, self.node) {
            Ok(checkpoint) => Ok(checkpoint),
            Err(cause) => {
                found.damage.push(cause);
                Checkpoint::open_without_index(&*self.disc, &name, self.node)
            }
        };
        let Ok(checkpoint) = opened else { return Ok(found) };
        found.meta.clone_from(&checkpoint.header().meta);
        for number in 0..checkpoint.blocks() {
            match checkpoint.read_block(number) {
                Ok(block) => {
                    // An entry with a damaged piece is skipped. The loop reports that piece's block when it gets there.
                    for entry in checkpoint.entries_of(&block).filter_map(|entry| entry.joined().ok()) {
                        each(&entry)?;
                        found.entries += 1;
                    }
                }
                Err(cause) => found.damage.push(cause),
            }
        }
        Ok(found)
    }

    /// Returns a reader for the entries that [`Salvage::read_log`] has found.
    #[must_use]
    pub fn entry_reader(&self) -> EntryReader {
        EntryReader::new(self.disc.clone(), self.node)
    }

    /// Passes the log records that are not in the checkpoints to `each`, stopping at the first damage and
    /// returning it. Without a manifest, reads all available records.
    ///
    /// # Errors
    /// Any error from `each`.
    pub fn read_log<E>(
        &self,
        mut each: impl FnMut(Record<'_>) -> Result<(), E>,
    ) -> Result<Option<DiscError>, E> {
        let from = self.manifest.as_ref().map(|manifest| manifest.log_from);
        let read = read_log_prefix(&*self.disc, self.node, from, &self.names, |record| {
            each(record).map_err(Stopped::Callback)
        });
        match read {
            Ok(()) => Ok(None),
            Err(Stopped::Damage(cause)) => Ok(Some(cause)),
            Err(Stopped::Callback(cause)) => Err(cause),
        }
    }
}
