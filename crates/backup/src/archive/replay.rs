//! Rebuilds tables as of a stamp from bases and segments. It needs memory for the rows that have changed since the bases.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use mnemon_table::history::{Row, Stamp, time_text};

use super::files::{File, Kind};
use super::rounds::changes_in;
use super::{Span, Tracks, spans_in};
use crate::coverage::Scope;
use crate::error::BackupError;
use crate::names;
use crate::peers::OtherNode;
use crate::reader::{BackupReader, Part};
use crate::service::Backups;
use crate::writer::BackupWriter;

const CONCURRENT_FETCHES: usize = 8;

/// The archive's files on all reachable nodes and in the object store, including those of other clusters. Its methods
/// block on the disk.
pub(crate) struct Archive<'b> {
    backups: &'b Arc<Backups>,
    files: Vec<File>,
    sources: Vec<Source>,
    /// Why some periods may be missing.
    pub(crate) failure: Option<BackupError>,
}

/// A period in which a series has a table.
struct Source {
    table: String,
    series: String,
    /// The end of the period's first base, whose file may have been removed since.
    based_at: Stamp,
    stamps: RangeInclusive<Stamp>,
}

/// A table between its base and the wanted stamp.
pub(crate) struct Replay {
    base: File,
    /// Its `after` rises with each segment.
    span: Span,
    /// The last row of each key that has changed.
    changed: BTreeMap<Vec<u8>, Option<Row>>,
}

impl Replay {
    /// The cluster or node whose archive has the table.
    pub(crate) fn series(&self) -> &str {
        &self.base.series
    }
}

impl<'b> Archive<'b> {
    /// Lists the files, and reads the periods of each series. It leaves out the local tables of the other members, and
    /// takes from other nodes and clusters only the time before its own periods.
    pub(crate) async fn open(backups: &'b Arc<Backups>) -> Result<Self, BackupError> {
        let offsite = backups.offsite_files().await;
        let mut failure = offsite.as_ref().err().cloned();
        let files = backups.all_files(offsite.unwrap_or_default()).await?;
        let others =
            Vec::from_iter(OtherNode::all(backups.catalog()).iter().map(|node| names::plain(&node.name)));
        let mut all = BTreeSet::from_iter(files.iter().map(|file| &file.series));
        all.retain(|series| others.iter().all(|other| other != names::node_in(series)));
        let mut sources = Vec::new();
        for series in all {
            let tracks = backups.newest_tracks(&files, series).await;
            let Tracks { tables, since } = tracks.map_err(|cause| failure = Some(cause)).unwrap_or_default();
            for (table, track) in tables {
                sources.extend(track.periods().map(|(based_at, last)| Source {
                    table: table.clone(),
                    series: series.clone(),
                    based_at,
                    stamps: based_at.max(since)..=last,
                }));
            }
        }
        let own = [Scope::Node, Scope::Cluster].map(|scope| backups.archive_series(scope).name);
        let is_own = |source: &Source| own.contains(&source.series);
        if let Some(began) = sources.iter().filter(|of| is_own(of)).map(|source| source.based_at).min() {
            for Source { stamps, .. } in sources.iter_mut().filter(|of| !is_own(of)) {
                *stamps = *stamps.start()..=*stamps.end().min(&Stamp(began.0.saturating_sub(1)));
            }
        }
        sources.retain(|source| !source.stamps.is_empty());
        Ok(Self { backups, files, sources, failure })
    }

    /// The ranges of stamps that the archive has of each table.
    pub(crate) fn periods(&self) -> impl Iterator<Item = (&str, Stamp, Stamp)> {
        self.sources
            .iter()
            .map(|source| (source.table.as_str(), *source.stamps.start(), *source.stamps.end()))
    }

    /// The period that has a table at a stamp. Among several series, it prefers that of a node with this one's name.
    fn source_of(&self, table: &str, stamp: Stamp) -> Result<&Source, BackupError> {
        let mut found =
            Vec::from_iter(self.sources.iter().filter(|of| of.table == table && of.stamps.contains(&stamp)));
        let is_namesake =
            |source: &&Source| names::node_in(&source.series) == names::plain(&self.backups.node);
        if found.iter().any(is_namesake) {
            found.retain(is_namesake);
        }
        found.dedup_by_key(|source| &source.series);
        <[_; 1]>::try_from(found).map(|[source]| source).map_err(|found| {
            BackupError::Unsupported(format!(
                "table {table:?} is in the archives of {}; restore it on a node with the name of one, or move the \
                 others' files away",
                Vec::from_iter(found.iter().map(|source| source.series.as_str())).join(" and ")
            ))
        })
    }

    /// Collects the changes of some tables up to a stamp that their periods include.
    pub(crate) async fn replay(
        &self,
        tables: &[String],
        stamp: Stamp,
    ) -> Result<BTreeMap<String, Replay>, BackupError> {
        let mut replays = self.find_bases(tables, stamp).await?;
        let first_ms = replays.values().map(|replay| replay.span.after.time_ms()).min().unwrap_or(u64::MAX);
        let series = BTreeSet::from_iter(replays.values().map(|replay| replay.base.series.clone()));
        let is_needed = |file: &&File| {
            file.kind == Kind::Segment && file.time_ms >= first_ms && series.contains(&file.series)
        };
        let fetch = async |file| self.backups.fetch_file(file).await.map(|()| file);
        let mut segments =
            stream::iter(self.files.iter().filter(is_needed)).map(fetch).buffered(CONCURRENT_FETCHES);
        while let Some((table, replay)) = replays.iter().find(|(_, replay)| replay.span.after < stamp) {
            let Some(file) = segments.next().await else {
                return Err(BackupError::Unsupported(format!(
                    "the archive lacks the changes of table {table:?} after {}; start the node that has written them, \
                     or choose that time",
                    time_text(replay.span.after.time_ms())
                )));
            };
            let file = file?;
            apply_segment(self.backups.read_file(file).await?, &file.series, &mut replays, stamp)?;
        }
        Ok(replays)
    }

    /// Finds the newest base of each table that precedes the stamp.
    async fn find_bases(
        &self,
        tables: &[String],
        stamp: Stamp,
    ) -> Result<BTreeMap<String, Replay>, BackupError> {
        let mut wanted: Vec<_> =
            tables.iter().map(|table| self.source_of(table, stamp)).collect::<Result<_, _>>()?;
        let mut found = BTreeMap::new();
        for base in self
            .files
            .iter()
            .rev()
            .filter(|file| file.kind != Kind::Segment && file.time_ms <= stamp.time_ms())
        {
            if wanted.iter().all(|source| source.series != base.series) {
                continue;
            }
            let spans = spans_in(&self.backups.read_file(base).await?);
            for Source { table, based_at, .. } in wanted.iter().filter(|source| source.series == base.series)
            {
                if let Some(&span) = spans.get(table).filter(|span| (*based_at..=stamp).contains(&span.until))
                {
                    found
                        .insert(table.clone(), Replay { base: base.clone(), span, changed: BTreeMap::new() });
                }
            }
            wanted.retain(|source| !found.contains_key(&source.table));
        }
        wanted.first().map_or(Ok(found), |Source { table, .. }| {
            Err(BackupError::Unsupported(format!(
                "the backup of table {table:?} that precedes this time is missing; start the node that has taken it, \
                 or choose a later time"
            )))
        })
    }

    /// Writes a table with the rows of its base that are unchanged, and the others in their last form.
    pub(crate) async fn write_table(
        &self,
        (table, replay): (&str, Replay),
        writer: &mut BackupWriter<impl Write>,
    ) -> Result<(), BackupError> {
        let (mut base, mut is_inside) = (self.backups.read_file(&replay.base).await?, false);
        while let Some(part) = base.next_part()? {
            match part {
                Part::Table(backed) if base.label() == table => {
                    writer.begin_table(&backed)?;
                    is_inside = true;
                }
                Part::Rows(block) if is_inside => {
                    for row in block.rows() {
                        let row = row?;
                        if !replay.changed.contains_key(row.key()) {
                            writer.push(&row)?;
                        }
                    }
                }
                Part::TableEnd { .. } if is_inside => break,
                _ => {}
            }
        }
        replay.changed.values().flatten().try_for_each(|row| writer.push(row))
    }
}

/// Applies a segment to the tables that it continues.
fn apply_segment(
    mut segment: BackupReader<impl Read>,
    series: &str,
    replays: &mut BTreeMap<String, Replay>,
    stamp: Stamp,
) -> Result<(), BackupError> {
    let tracks = segment.coverage().tracks.clone();
    let end_of = |table: &str, replay: &Replay| {
        let Span { epoch, after, until } =
            tracks.tables.get(table).filter(|_| replay.base.series == series)?.span;
        (epoch == replay.span.epoch && (after..until).contains(&replay.span.after))
            .then_some(until.min(stamp))
    };
    if replays.iter().all(|(table, replay)| end_of(table, replay).is_none()) {
        return Ok(());
    }
    let mut table = String::new();
    while let Some(part) = segment.next_part()? {
        match part {
            Part::Table(backed) => backed.name().clone_into(&mut table),
            Part::Rows(block) => {
                let Some(replay) = replays.get_mut(&table) else { continue };
                let Some(until) = end_of(&table, replay) else { continue };
                for row in block.rows() {
                    let changes = changes_in(&row?, replay.span.after, until)?;
                    replay.changed.extend(changes.map(|change| (change.key().to_vec(), change.new)));
                }
            }
            Part::TableEnd { .. } => {}
        }
    }
    for (table, replay) in replays {
        replay.span.after = end_of(table, replay).map_or(replay.span.after, |end| end.max(replay.span.after));
    }
    Ok(())
}
