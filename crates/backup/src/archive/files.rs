//! The names of the archive's files, and the places that have them. They are in a subdirectory of the backups.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use mnemon_table::{Catalog, Table, history};

use super::Tracks;
use crate::coverage::Scope;
use crate::error::BackupError;
use crate::names;
use crate::peers::{OtherNode, Request, ask_all};
use crate::reader::BackupReader;
use crate::service::{Backups, offload};

/// The name of the subdirectory.
pub(crate) const DIRECTORY: &str = "archive";

/// How many segments are read for the periods. While nodes cannot reach each other, several write them in turn.
const NEWEST_SEGMENTS: usize = 6;

/// The files of a cluster's replicated tables, or of one node's local tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Series {
    pub(super) scope: Scope,
    /// Its part in the names of files. A scheduled backup with the same name can be a base.
    pub(super) name: String,
}

/// The kinds of files that a restore to a moment reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Segment,
    /// A backup that the archive has taken of some tables.
    Base,
    Scheduled,
}

/// A file on any node or in the object store.
#[derive(Clone, Debug)]
pub(super) struct File {
    pub(super) name: String,
    pub(super) kind: Kind,
    /// The node or cluster that has written it.
    pub(super) series: String,
    /// When a backup began, or the time of a segment's last stamp. A base's own stamps are not below its time.
    pub(super) time_ms: u64,
    /// Another node that has it.
    pub(super) holder: Option<String>,
}

impl Series {
    pub(super) fn has(&self, catalog: &Catalog, table: &str) -> bool {
        catalog.directory().is_replicated(table) == (self.scope == Scope::Cluster)
    }

    /// Its tables that keep history.
    pub(super) fn tables(&self, catalog: &Catalog) -> Vec<Arc<Table>> {
        history::tables(catalog).into_iter().filter(|table| self.has(catalog, &table.name())).collect()
    }
}

impl Kind {
    fn prefix(self) -> &'static str {
        match self {
            Self::Segment => "archive.changes-",
            Self::Base => "archive.base-",
            Self::Scheduled => names::SCHEDULED,
        }
    }

    /// The name of a segment or base without its writer.
    pub(super) fn stem(self, series: &str, time_ms: u64) -> String {
        format!("{}{}", self.prefix(), names::timed(series, time_ms))
    }

    /// It ends with a hash of the writer, because two nodes may write different files for the same millisecond.
    pub(super) fn name(self, series: &str, time_ms: u64, writer: &str) -> String {
        format!("{}-{:08x}", self.stem(series, time_ms), crc32c::crc32c(writer.as_bytes()))
    }
}

impl File {
    pub(super) fn named(name: String) -> Option<Self> {
        let kinds = [Kind::Segment, Kind::Base, Kind::Scheduled];
        let (kind, rest) =
            kinds.into_iter().find_map(|kind| Some((kind, name.strip_prefix(kind.prefix())?)))?;
        let rest = if kind == Kind::Scheduled { rest } else { rest.rsplit_once('-')?.0 };
        let (series, time_ms) = names::series_and_time(rest)?;
        Some(Self { kind, series: series.to_owned(), time_ms, holder: None, name })
    }
}

/// Whether a file belongs in the archive's directory.
pub(crate) fn is_archived(name: &str) -> bool {
    File::named(name.to_owned()).is_some_and(|file| file.kind != Kind::Scheduled)
}

impl Backups {
    /// The series that a backup of this scope continues. Outside a cluster, that is the node's.
    pub(crate) fn archive_series(&self, scope: Scope) -> Series {
        match (self.catalog().router().cluster_id(), scope) {
            (Some(id), Scope::Cluster) => Series { scope, name: names::of_cluster(id) },
            (Some(id), Scope::Node) => Series { scope, name: names::of_member(id, &self.node) },
            (None, _) => Series { scope: Scope::Node, name: names::plain(&self.node) },
        }
    }

    /// The names of this node's segments, bases and scheduled backups.
    pub(crate) async fn archive_names(self: &Arc<Self>) -> Result<Vec<String>, BackupError> {
        let own = self.clone();
        offload(self.runtime(), async move || {
            let mut names = own.backup_directory()?.names()?;
            names.extend(own.archive_directory()?.names()?);
            Ok(names)
        })
        .await
    }

    /// Whether this node's directory has a segment that ends at a time. Blocks on the disk.
    pub(super) fn has_segment(&self, series: &str, time_ms: u64) -> Result<bool, BackupError> {
        let (directory, stem) = (self.archive_directory()?, Kind::Segment.stem(series, time_ms));
        let is_own = directory.read_raw(&Kind::Segment.name(series, time_ms, &self.node), 0).is_ok();
        Ok(is_own || directory.names()?.iter().any(|name| name.starts_with(&stem)))
    }

    pub(super) async fn own_files(self: &Arc<Self>) -> Result<Vec<File>, BackupError> {
        Ok(self.archive_names().await?.into_iter().filter_map(File::named).collect())
    }

    pub(super) async fn offsite_files(&self) -> Result<Vec<File>, BackupError> {
        let Some(offsite) = &self.options.offsite else { return Ok(Vec::new()) };
        let (backups, archived) = tokio::try_join!(offsite.list(), offsite.list_archive())?;
        Ok(backups.into_iter().chain(archived).filter_map(|file| File::named(file.name)).collect())
    }

    /// Adds the files on the reachable nodes to those in the object store, and sorts them by time.
    pub(super) async fn all_files(self: &Arc<Self>, offsite: Vec<File>) -> Result<Vec<File>, BackupError> {
        let mut files = BTreeMap::from_iter(offsite.into_iter().map(|file| (file.name.clone(), file)));
        let others = ask_all::<Vec<String>>(self.catalog(), &Request::ArchiveNames).await;
        let others = others.into_iter().map(|(node, names)| (Some(node), names));
        for (holder, names) in others.chain([(None, self.archive_names().await?)]) {
            let found = names.into_iter().filter_map(File::named);
            files.extend(found.map(|file| (file.name.clone(), File { holder: holder.clone(), ..file })));
        }
        let mut files = Vec::from_iter(files.into_values());
        files.sort_by_key(|file| file.time_ms);
        Ok(files)
    }

    /// Copies a file to this node unless it is there. Blocks on the disk.
    pub(super) async fn fetch_file(&self, file: &File) -> Result<(), BackupError> {
        let holder =
            OtherNode::all(self.catalog()).into_iter().find(|node| Some(&node.name) == file.holder.as_ref());
        self.fetch(&file.name, async { holder }).await.map(drop)
    }

    /// Opens a file, wherever it is. Blocks on the disk.
    pub(super) async fn read_file(
        &self,
        file: &File,
    ) -> Result<BackupReader<impl Read + use<>>, BackupError> {
        self.fetch_file(file).await?;
        self.directory_for(&file.name)?.read(&file.name)
    }

    /// The state of a series according to its newest segments. Fails if none of them can be read. Blocks on the disk.
    pub(super) async fn newest_tracks(&self, files: &[File], series: &str) -> Result<Tracks, BackupError> {
        let segments = files.iter().rev().filter(|file| file.kind == Kind::Segment && file.series == series);
        let (mut tracks, mut failure) = (Tracks::default(), None);
        for file in Vec::from_iter(segments.take(NEWEST_SEGMENTS)) {
            match self.read_file(file).await {
                Ok(segment) => tracks.merge(segment.coverage().tracks.clone()),
                Err(cause) => failure = Some(cause),
            }
        }
        failure.filter(|_| tracks.is_empty()).map_or(Ok(tracks), Err)
    }
}
