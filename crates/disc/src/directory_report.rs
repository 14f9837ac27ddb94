//! A read-only check of a data directory that reports intact files and the location of any damage. Used by
//! `repair --dry-run`.

use std::fmt;

use crate::checkpoint::{Checkpoint, parse_checkpoint_name};
use crate::directory::is_data_file;
use crate::disc::{Disc, TEMP_SUFFIX};
use crate::error::DiscError;
use crate::fs_disc::LOCK_NAME;
use crate::identity::{self, IDENTITY_NAME, NodeId};
use crate::log::{
    LOG_MARK, log_segments, lost_segment, parse_segment_name, parse_spare_name, segment_name, survey_segment,
};
use crate::lost_manifest::{self, LOST_MANIFEST};
use crate::manifest::{CheckpointRef, Manifest, parse_manifest_name};

/// The kind of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileKind {
    /// The ID of the node that owns the directory.
    Identity,
    /// The list of current checkpoints.
    Manifest,
    /// A table's rows.
    Checkpoint {
        /// The table ID.
        table: u64,
    },
    /// A log segment.
    Segment,
    /// A file without data: reserved space, the lock file, a marker, or an incomplete file left by a crash.
    Spare,
    /// A file that does not belong to Mnemon.
    Unknown,
}

/// The report for one file.
#[derive(Clone, Debug)]
pub struct FileReport {
    /// The file name.
    pub file: String,
    /// The kind of file.
    pub kind: FileKind,
    /// Whether the directory's current state depends on this file.
    pub counts: bool,
    /// The number of readable entries.
    pub entries: u64,
    /// The offset of an incomplete write left by a crash. This is not damage: recovery ignores it.
    pub torn_at: Option<u64>,
    /// The damage found in the file.
    pub damage: Vec<DiscError>,
}

/// The result of checking a data directory.
#[derive(Clone, Debug)]
pub struct DirectoryReport {
    /// The node that owns the directory, if it can be determined.
    pub node: Option<NodeId>,
    /// All files in name order, followed by the missing ones.
    pub files: Vec<FileReport>,
}

impl DirectoryReport {
    /// Checks every byte of a directory, reading each file once. Nothing is modified.
    ///
    /// # Errors
    /// `Io` if the directory itself cannot be read. Errors in individual files are part of the report.
    pub fn of(disc: &dyn Disc) -> Result<Self, DiscError> {
        let mut names = disc.list().map_err(DiscError::io("list", "the data directory"))?;
        names.sort_unstable();
        let found = identity::read(disc);
        let node = node_of(disc, &names);
        let current = node.map_or(Ok(None), |node| lost_manifest::find_current(disc, node, &names));
        let manifest = current.clone().ok().flatten();
        let look = Inspector { disc, node, manifest, segments: log_segments(&names) };
        let mut files: Vec<FileReport> = names.iter().map(|name| look.file(name)).collect();
        if let Err(cause) = current
            && files.iter().all(|file| file.kind != FileKind::Manifest || file.damage.is_empty())
        {
            files.push(report(LOST_MANIFEST, FileKind::Manifest, true, Err(cause)));
        }
        if let (Err(cause), false) = (found, names.iter().any(|name| name == IDENTITY_NAME))
            && names.iter().any(|name| is_data_file(name))
        {
            files.push(report(IDENTITY_NAME, FileKind::Identity, true, Err(cause)));
        }
        // Without its manifest, it is unknown which files a directory needs.
        if look.manifest.is_some() || files.iter().all(|file| file.kind != FileKind::Manifest) {
            files.extend(look.missing(&names));
        }
        if let Some((segment, cause)) = lost_segment(disc, &names)
            && files.iter().all(|file| file.file != segment)
        {
            files.push(report(&segment, FileKind::Segment, true, Err(cause)));
        }
        Ok(Self { node, files })
    }

    /// Whether all files that the current state depends on are undamaged.
    #[must_use]
    pub fn is_intact(&self) -> bool {
        self.files.iter().all(|file| file.damage.is_empty() || !file.counts)
    }

    /// Iterates over all damage found.
    pub fn damage(&self) -> impl Iterator<Item = &DiscError> {
        self.files.iter().flat_map(|file| &file.damage)
    }
}

impl fmt::Display for DirectoryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => writeln!(f, "node {node}")?,
            None => writeln!(f, "node unknown")?,
        }
        for file in self.files.iter().filter(|file| file.kind != FileKind::Spare || !file.damage.is_empty()) {
            let FileReport { file: name, entries, .. } = file;
            let state = match (file.damage.is_empty(), file.torn_at, file.counts) {
                (false, ..) => "DAMAGED".to_owned(),
                (true, Some(at), _) => format!("intact up to an incomplete tail at byte {at}"),
                (true, None, true) => "intact".to_owned(),
                (true, None, false) => "intact, not needed".to_owned(),
            };
            writeln!(f, "{name}: {state}, {entries} entries can be read")?;
            for damage in &file.damage {
                writeln!(f, "  {damage}")?;
            }
        }
        Ok(())
    }
}

struct Inspector<'d> {
    disc: &'d dyn Disc,
    node: Option<NodeId>,
    manifest: Option<Manifest>,
    segments: Vec<u64>,
}

impl Inspector<'_> {
    fn file(&self, name: &str) -> FileReport {
        if name == IDENTITY_NAME {
            return report(name, FileKind::Identity, true, identity::read(self.disc).map(|_| 0));
        }
        if [LOCK_NAME, LOG_MARK].contains(&name)
            || name.ends_with(TEMP_SUFFIX)
            || parse_spare_name(name).is_some()
        {
            return report(name, FileKind::Spare, false, Ok(0));
        }
        let Some(node) = self.node else {
            return report(name, FileKind::Unknown, false, Ok(0));
        };
        if let Some(generation) = parse_manifest_name(name) {
            // Treat a manifest that is newer than the usable one as required, because it would be the current
            // manifest if it were usable.
            let current = self.manifest.as_ref().map_or(0, |manifest| manifest.generation);
            let read = Manifest::read(self.disc, generation, node);
            return report(name, FileKind::Manifest, generation >= current, read.map(|_| 0));
        }
        if let Some((table, clock)) = parse_checkpoint_name(name) {
            let is_it = |of: &CheckpointRef| (of.table, of.clock) == (table, clock);
            let counts =
                self.manifest.as_ref().is_some_and(|manifest| manifest.checkpoints.iter().any(is_it));
            return self.checkpoint(name, table, counts, node);
        }
        match parse_segment_name(name) {
            Some(first) => self.segment(name, first, node),
            None => report(name, FileKind::Unknown, false, Ok(0)),
        }
    }

    /// Reads every block, continuing past damaged ones.
    fn checkpoint(&self, name: &str, table: u64, counts: bool, node: NodeId) -> FileReport {
        let mut found = report(name, FileKind::Checkpoint { table }, counts, Ok(0));
        match Checkpoint::open(self.disc, name, node) {
            Ok(checkpoint) => {
                for number in 0..checkpoint.blocks() {
                    match checkpoint.read_block(number) {
                        Ok(block) => found.entries += block.entries().count() as u64,
                        Err(cause) => found.damage.push(cause),
                    }
                }
            }
            Err(cause) => found.damage.push(cause),
        }
        found
    }

    fn segment(&self, name: &str, first: u64, node: NodeId) -> FileReport {
        let next = self.segments.iter().copied().find(|other| *other > first);
        let from = self.manifest.as_ref().map_or(1, |manifest| manifest.log_from);
        let counts = next.is_none_or(|next| next > from);
        let (entries, end, ended) = survey_segment(self.disc, first, node, next);
        let (torn, damage) = match ended {
            Ok(torn) => (torn, Vec::new()),
            Err(cause) => (None, vec![cause]),
        };
        let torn_at = torn.map(|_| end);
        FileReport { file: name.to_owned(), kind: FileKind::Segment, counts, entries, torn_at, damage }
    }

    /// Reports required files that are missing.
    fn missing(&self, names: &[String]) -> Vec<FileReport> {
        let unwritten = Manifest::default();
        let manifest = self.manifest.as_ref().unwrap_or(&unwritten);
        let absent = |file: String, kind, what: &str| {
            report(&file, kind, true, Err(DiscError::Missing { file: file.clone(), what: what.to_owned() }))
        };
        let checkpoints = manifest.checkpoints.iter().filter(|of| !names.contains(&of.file()));
        let mut found: Vec<FileReport> = checkpoints
            .map(|of| {
                absent(
                    of.file(),
                    FileKind::Checkpoint { table: of.table },
                    "the manifest lists it as a current checkpoint",
                )
            })
            .collect();
        if self.segments.first().map_or(manifest.log_from > 1, |first| *first > manifest.log_from) {
            let what = "recovery must replay the log starting with this segment";
            found.push(absent(segment_name(manifest.log_from), FileKind::Segment, what));
        }
        found
    }
}

fn report(name: &str, kind: FileKind, counts: bool, entries: Result<u64, DiscError>) -> FileReport {
    let (entries, damage) = match entries {
        Ok(entries) => (entries, Vec::new()),
        Err(cause) => (0, vec![cause]),
    };
    FileReport { file: name.to_owned(), kind, counts, entries, torn_at: None, damage }
}

/// Returns the node that owns the directory, if it can be determined.
pub(crate) fn node_of(disc: &dyn Disc, names: &[String]) -> Option<NodeId> {
    identity::read(disc).ok().or_else(|| guess_node(disc, names))
}

/// Infers the owner from file headers when the identity file is unreadable.
fn guess_node(disc: &dyn Disc, names: &[String]) -> Option<NodeId> {
    names.iter().find_map(|name| {
        let offset = match () {
            () if parse_segment_name(name).is_some() => 24,
            () if parse_manifest_name(name).is_some() => 16,
            () if parse_checkpoint_name(name).is_some() => 32,
            () => return None,
        };
        let mut node = [0; 16];
        let read = disc.open(name).and_then(|file| file.read_at(offset, &mut node));
        matches!(read, Ok(16)).then_some(NodeId(node))
    })
}
