//! Rebuilds tables as of a stamp from bases and segments. It needs memory for the rows that have changed since the bases.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use mnemon_table::history::{Row, Stamp, time_text};

use super::Span;
use super::files::{File, Kind};
use super::rounds::changes_in;
use super::running::CLOCK_MARGIN_MS;
use crate::coverage::Coverage;
use crate::error::BackupError;
use crate::reader::{BackupReader, Part};
use crate::service::Backups;
use crate::writer::BackupWriter;

const CONCURRENT_FETCHES: usize = 8;

/// The archive's files on all reachable nodes and in the object store, including those of other clusters. Its methods
/// block on the disk.
pub(crate) struct Archive<'b> {
    backups: &'b Arc<Backups>,
    files: Vec<File>,
    /// For each table, the first and last stamp of each period, with its series.
    periods: BTreeMap<String, Vec<(Stamp, Stamp, String)>>,
}

/// A table between its base and the wanted stamp.
pub(crate) struct Replay {
    base: File,
    /// Its `after` rises with each segment.
    span: Span,
    /// The last row of each key that has changed.
    changed: BTreeMap<Vec<u8>, Option<Row>>,
}

impl<'b> Archive<'b> {
    /// Lists the files, and reads the newest header of each series.
    pub(crate) async fn open(backups: &'b Arc<Backups>) -> Result<Self, BackupError> {
        let mut archive = Self { backups, files: backups.all_files().await?, periods: BTreeMap::new() };
        let segments = archive.files.iter().filter(|file| file.kind == Kind::Segment);
        let newest = BTreeMap::from_iter(segments.map(|file| (file.series.clone(), file.clone())));
        for (series, file) in newest {
            for (table, track) in &archive.read(&file).await?.coverage().tracks {
                let periods = track.periods().map(|(first, last)| (first, last, series.clone()));
                archive.periods.entry(table.clone()).or_default().extend(periods);
            }
        }
        Ok(archive)
    }

    /// The ranges of stamps that the archive has of each table.
    pub(crate) fn periods(&self) -> impl Iterator<Item = (&str, Stamp, Stamp)> {
        self.periods
            .iter()
            .flat_map(|(table, all)| all.iter().map(|(first, last, _)| (table.as_str(), *first, *last)))
    }

    async fn read(&self, file: &File) -> Result<BackupReader<impl Read + use<>>, BackupError> {
        self.backups.fetch_file(file).await?;
        self.backups.directory_for(&file.name)?.read(&file.name)
    }

    /// The series that has a table at a stamp, preferably this cluster's.
    fn series_of(&self, table: &str, stamp: Stamp) -> Option<&str> {
        let own = self.backups.archive_series();
        let periods =
            self.periods.get(table)?.iter().filter(|(first, last, _)| (*first..=*last).contains(&stamp));
        periods.max_by_key(|(first, _, series)| (*series == own, *first)).map(|(.., series)| series.as_str())
    }

    /// Collects the changes of some tables up to a stamp that their periods include.
    pub(crate) async fn replay(
        &self,
        tables: &[String],
        stamp: Stamp,
    ) -> Result<BTreeMap<String, Replay>, BackupError> {
        let mut replays = self.find_bases(tables, stamp).await?;
        let first_ms = replays.values().map(|replay| replay.base.time_ms).min().unwrap_or(u64::MAX);
        let is_needed = |file: &&File| {
            file.kind == Kind::Segment
                && file.time_ms + CLOCK_MARGIN_MS >= first_ms
                && tables.iter().any(|table| self.series_of(table, stamp) == Some(&file.series))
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
            apply_segment(self.read(file?).await?, &mut replays, stamp)?;
        }
        Ok(replays)
    }

    /// Finds the newest base of each table that precedes the stamp.
    async fn find_bases(
        &self,
        tables: &[String],
        stamp: Stamp,
    ) -> Result<BTreeMap<String, Replay>, BackupError> {
        let mut found = BTreeMap::new();
        let is_base =
            |file: &&File| file.kind != Kind::Segment && file.time_ms <= stamp.time_ms() + CLOCK_MARGIN_MS;
        let mut bases = self.files.iter().rev().filter(is_base);
        while let Some(table) = tables.iter().find(|table| !found.contains_key(*table)) {
            let Some(base) = bases.next() else {
                return Err(BackupError::Unsupported(format!(
                    "the backup of table {table:?} that precedes this time is missing; start the node that has taken \
                     it, or choose a later time"
                )));
            };
            let reader = self.read(base).await?;
            let Coverage { spans, series, .. } = reader.coverage();
            for (table, span) in spans.iter().filter(|(table, _)| tables.contains(table)) {
                // Each period begins with a base, so the newest one is not followed by a gap.
                let is_usable = span.until <= stamp && self.series_of(table, stamp) == Some(series);
                if is_usable && reader.header().meta.tables.contains(table) {
                    let replay = || Replay { base: base.clone(), span: *span, changed: BTreeMap::new() };
                    found.entry(table.clone()).or_insert_with(replay);
                }
            }
        }
        Ok(found)
    }

    /// Writes a table with the rows of its base that are unchanged, and the others in their last form.
    pub(crate) async fn write_table(
        &self,
        (table, replay): (&str, Replay),
        writer: &mut BackupWriter<impl Write>,
    ) -> Result<(), BackupError> {
        let (mut base, mut is_inside) = (self.read(&replay.base).await?, false);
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
    replays: &mut BTreeMap<String, Replay>,
    stamp: Stamp,
) -> Result<(), BackupError> {
    let tracks = segment.coverage().tracks.clone();
    let end_of = |table: &str, replay: &Replay| {
        let Span { epoch, after, until } = tracks.get(table)?.span;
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
