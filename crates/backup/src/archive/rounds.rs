//! Writes one segment. It has the format of a backup, in which each row is a page of changes without their old rows.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_table::history::{self, Change, DEFAULT_LIMITS, Period, Position, Row, Stamp};
use mnemon_table::schema::{Consistency, Schema};
use mnemon_table::{Catalog, SystemTable, Table, TableError};
use tokio::time::timeout;

use super::files::{Kind, Series};
use super::{Span, Tracks, present};
use crate::coverage::Coverage;
use crate::create::new_header;
use crate::error::BackupError;
use crate::format::BackedTable;
use crate::service::Backups;
use crate::writer::BackupWriter;

/// How long a round waits for a table. The next round continues where that table has stopped.
const TABLE_WAIT: Duration = Duration::from_secs(3);

/// The outcome of a round.
pub(super) struct Round {
    /// The segment, unless there was no table to archive.
    pub(super) name: Option<String>,
    pub(super) tracks: Tracks,
    /// The largest part of a table's history that its new changes take.
    pub(super) percent: u32,
    /// Why a table is missing from it.
    pub(super) failure: Option<BackupError>,
}

/// Runs a request on each table, and returns the tables that have answered in time.
async fn on_each<T, F: Future<Output = Result<T, TableError>>>(
    tables: Vec<Arc<Table>>,
    failure: &mut Option<BackupError>,
    request: impl Fn(Arc<Table>) -> F,
) -> Vec<(Arc<Table>, T)> {
    let answers =
        join_all(Vec::from_iter(tables.iter().map(|table| timeout(TABLE_WAIT, request(table.clone())))))
            .await;
    let mut answered = Vec::new();
    for (table, answer) in tables.into_iter().zip(answers) {
        match answer {
            Ok(Ok(answer)) => answered.push((table, answer)),
            Ok(Err(TableError::NoTable(_) | TableError::NoHistory(_))) => {}
            Ok(Err(cause)) => *failure = Some(cause.into()),
            Err(_) => {
                *failure = Some(BackupError::Unsupported(format!("table {:?} is unavailable", table.name())))
            }
        }
    }
    answered
}

/// Gives history to the strong tables that have no setting, and returns the tables to archive.
async fn archived_tables(
    catalog: &Arc<Catalog>,
    series: &Series,
    failure: &mut Option<BackupError>,
) -> Vec<Arc<Table>> {
    let names = catalog.directory().table_names().into_iter().filter(|name| !SystemTable::has_name(name));
    let mut new = Vec::from_iter(names.filter_map(|name| catalog.get(&name).ok()));
    new.retain(|table| {
        !history::has_setting(table)
            && table.consistency() == Consistency::Strong
            && series.has(catalog, &table.name())
    });
    let turn_on = async |table: Arc<Table>| {
        // The handle of a remote table may have an outdated schema.
        if history::has_setting(&*catalog.open(&table.name()).await?) {
            return Ok(());
        }
        catalog.admin().set_history(&table.name(), Some(DEFAULT_LIMITS)).await
    };
    on_each(new, failure, turn_on).await;
    series.tables(catalog)
}

impl Backups {
    /// Writes the changes after the tracks of the previous segment. Blocks on the disk.
    pub(super) async fn write_segment(
        &self,
        series: &Series,
        mut tracks: Tracks,
    ) -> Result<Round, BackupError> {
        let (catalog, mut failure, mut percent) = (self.catalog(), None, 0);
        let tables = archived_tables(catalog, series, &mut failure).await;
        let periods = on_each(tables, &mut failure, async |table| Period::current(&table).await).await;
        // The names of segments keep their order even if the next writer's clock is behind.
        let previous_ms = tracks.until().time_ms();
        let first_ms = catalog.now_ms().max(previous_ms + 1);
        let stamp = present(first_ms, periods.iter().map(|(_, period)| period.newest));
        let tables = periods.into_iter().map(|(table, _)| table).collect();
        let closed = on_each(tables, &mut failure, async |table| Period::close(&table, stamp).await).await;
        tracks.tables.values_mut().for_each(|track| track.span.after = track.span.until);
        let mut changed = Vec::new();
        for (table, period) in closed {
            let track = tracks.tables.entry(table.name()).or_default();
            if track.span.epoch != period.epoch || track.span.after < period.start {
                percent = if period.is_full { 100 } else { percent };
                track.begin_again(period.epoch, stamp.max(period.start));
            }
            track.span.until = stamp.max(track.span.after);
            track.set_schema(table.schema().version());
            changed.extend((period.newest > track.span.after).then_some(table));
        }
        // If another node has the earlier files, they may be lost with it.
        if !tracks.is_empty() && !self.has_segment(&series.name, previous_ms)? {
            tracks.tables.values_mut().for_each(|track| track.want_base(stamp));
        }
        while tracks.until().time_ms() > previous_ms {
            let name = Kind::Segment.name(&series.name, tracks.until().time_ms(), &self.node);
            match self.write_changes(&name, &changed, &tracks).await {
                Ok(most) => {
                    return Ok(Round { name: Some(name), tracks, percent: percent.max(most), failure });
                }
                // The header names the tables, so the file begins again without this one.
                Err((Some(at), cause)) => {
                    let track = tracks.tables.entry(changed.remove(at).name()).or_default();
                    let Span { epoch, after, until } = track.span;
                    track.span.until = after;
                    match cause {
                        BackupError::Table(TableError::HistoryLost { .. }) => {
                            percent = 100;
                            track.begin_again(epoch, until);
                        }
                        cause => failure = Some(cause),
                    }
                }
                Err((None, cause)) => return Err(cause),
            }
        }
        Ok(Round { name: None, tracks, percent, failure })
    }

    /// Returns [`Round::percent`]. An error comes with the position of the table that could not be read.
    async fn write_changes(
        &self,
        name: &str,
        tables: &[Arc<Table>],
        tracks: &Tracks,
    ) -> Result<u32, (Option<usize>, BackupError)> {
        let names = tables.iter().map(|table| table.name()).collect();
        let (header, mut percent) = (new_header(&self.node, names, self.catalog().now_ms()), 0);
        let coverage = Coverage { tracks: tracks.clone(), ..Coverage::default() };
        let out = self.create_file(name).await.map_err(|cause| (None, cause))?;
        let mut writer =
            BackupWriter::covering(name, out, &header, coverage).map_err(|cause| (None, cause))?;
        for (at, table) in tables.iter().enumerate() {
            let written = write_table(&mut writer, table, tracks.tables[&table.name()].span).await;
            let bytes =
                written.map_err(|cause| (matches!(cause, BackupError::Table(_)).then_some(at), cause))?;
            percent = percent.max(100 * bytes / history::limits_of(table).unwrap_or(DEFAULT_LIMITS).bytes);
        }
        let keep = || writer.finish()?.0.finish().map_err(BackupError::io("write", name))?.keep();
        keep().map(|()| percent.try_into().unwrap_or(u32::MAX)).map_err(|cause| (None, cause))
    }
}

/// Returns the memory that the changes take in the history.
async fn write_table(
    writer: &mut BackupWriter<impl Write>,
    table: &Table,
    span: Span,
) -> Result<u64, BackupError> {
    writer.begin_table(&BackedTable { schema: Schema::builder(table.name()).build()?, database: false })?;
    let (mut after, mut bytes) = (Position::after(span.after), 0);
    while after < Position::after(span.until) {
        let mut changes;
        (changes, after) = history::changes_until(table, (span.epoch, &after), span.until).await?;
        for change in &mut changes {
            bytes += change.memory() as u64;
            // A deletion needs only the key of its row.
            change.old = change.new.is_none().then(|| Row::bytes(0, None, change.key(), &[]));
        }
        writer.push(&Row::bytes(0, None, &[], &Change::encode_all(&changes)?))?;
    }
    Ok(bytes)
}

/// The changes in a row of a segment, between two stamps.
pub(super) fn changes_in(
    row: &Row,
    after: Stamp,
    until: Stamp,
) -> Result<impl Iterator<Item = Change> + use<>, BackupError> {
    Ok(Change::decode_all(row.body())?
        .into_iter()
        .filter(move |change| after < change.stamp && change.stamp <= until))
}
