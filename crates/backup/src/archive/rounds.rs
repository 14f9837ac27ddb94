//! Writes one segment. It has the format of a backup, in which each row is a page of changes without their old rows.

use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_table::history::{self, Change, DEFAULT_LIMITS, Period, Position, Row, Stamp};
use mnemon_table::schema::{Consistency, Schema};
use mnemon_table::{Catalog, SystemTable, Table, TableError};
use tokio::time::timeout;

use super::bases::is_archivable;
use super::files::Kind;
use super::{Span, Tracks, present};
use crate::coverage::Coverage;
use crate::create::new_header;
use crate::error::BackupError;
use crate::format::BackedTable;
use crate::service::Backups;
use crate::writer::BackupWriter;

/// How long a round waits for a table. The next round continues where that table has stopped.
const TABLE_WAIT: Duration = Duration::from_secs(3);

/// A segment that was written.
pub(super) struct Round {
    pub(super) name: String,
    pub(super) tracks: Tracks,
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
async fn archived_tables(catalog: &Arc<Catalog>, failure: &mut Option<BackupError>) -> Vec<Arc<Table>> {
    let names = catalog.directory().table_names().into_iter().filter(|name| !SystemTable::has_name(name));
    let mut new = Vec::from_iter(names.filter_map(|name| catalog.get(&name).ok()));
    new.retain(|table| {
        !history::has_setting(table)
            && table.consistency() == Consistency::Strong
            && is_archivable(catalog, table)
    });
    let turn_on = async |table: Arc<Table>| {
        // The handle of a remote table may have an outdated schema.
        if history::has_setting(&*catalog.open(&table.name()).await?) {
            return Ok(());
        }
        catalog.admin().set_history(&table.name(), Some(DEFAULT_LIMITS)).await
    };
    on_each(new, failure, turn_on).await;
    history::tables(catalog).into_iter().filter(|table| is_archivable(catalog, table)).collect()
}

impl Backups {
    /// Writes the changes after the tracks of the previous segment. Blocks on the disk.
    pub(super) async fn write_segment(&self, series: &str, mut tracks: Tracks) -> Result<Round, BackupError> {
        let (catalog, mut failure) = (self.catalog(), None);
        let tables = archived_tables(catalog, &mut failure).await;
        let periods = on_each(tables, &mut failure, async |table| Period::current(&table).await).await;
        let now_ms = catalog.now_ms();
        let stamp = present(now_ms, periods.iter().map(|(_, period)| period.newest));
        let tables = periods.into_iter().map(|(table, _)| table).collect();
        let closed = on_each(tables, &mut failure, async |table| Period::close(&table, stamp).await).await;
        tracks.values_mut().for_each(|track| track.span.after = track.span.until);
        let mut changed = Vec::new();
        for (table, period) in closed {
            let track = tracks.entry(table.name()).or_default();
            if track.span.epoch != period.epoch || track.span.after < period.start {
                track.begin_again(period.epoch, stamp.max(period.start));
            }
            track.span.until = stamp.max(track.span.after);
            changed.extend((period.newest > track.span.after).then_some(table));
        }
        let name = Kind::Segment.name(series, now_ms);
        loop {
            match self.write_changes((&name, now_ms), &changed, &tracks).await {
                Ok(()) => return Ok(Round { name, tracks, failure }),
                // The header names the tables, so the file begins again without this one.
                Err((Some(at), cause)) => {
                    let track = tracks.entry(changed.remove(at).name()).or_default();
                    let Span { epoch, after, until } = track.span;
                    track.span.until = after;
                    match cause {
                        BackupError::Table(TableError::HistoryLost { .. }) => track.begin_again(epoch, until),
                        cause => failure = Some(cause),
                    }
                }
                Err((None, cause)) => return Err(cause),
            }
        }
    }

    /// An error comes with the position of the table that could not be read.
    async fn write_changes(
        &self,
        (name, now_ms): (&str, u64),
        tables: &[Arc<Table>],
        tracks: &Tracks,
    ) -> Result<(), (Option<usize>, BackupError)> {
        let header = new_header(&self.node, tables.iter().map(|table| table.name()).collect(), now_ms);
        let coverage = Coverage { tracks: tracks.clone(), ..Coverage::default() };
        let out = self.create_file(name).await.map_err(|cause| (None, cause))?;
        let mut writer =
            BackupWriter::covering(name, out, &header, coverage).map_err(|cause| (None, cause))?;
        for (at, table) in tables.iter().enumerate() {
            let written = write_table(&mut writer, table, tracks[&table.name()].span).await;
            written.map_err(|cause| (matches!(cause, BackupError::Table(_)).then_some(at), cause))?;
        }
        let keep = || writer.finish()?.0.finish().map_err(BackupError::io("write", name))?.keep();
        keep().map_err(|cause| (None, cause))
    }
}

async fn write_table(
    writer: &mut BackupWriter<impl Write>,
    table: &Table,
    span: Span,
) -> Result<(), BackupError> {
    writer.begin_table(&BackedTable { schema: Schema::builder(table.name()).build()?, database: false })?;
    let mut after = Position::after(span.after);
    while after < Position::after(span.until) {
        let mut changes;
        (changes, after) = history::changes_until(table, (span.epoch, &after), span.until).await?;
        for change in &mut changes {
            // A deletion needs only the key of its row.
            change.old = change.new.is_none().then(|| Row::bytes(0, None, change.key(), &[]));
        }
        writer.push(&Row::bytes(0, None, &[], &Change::encode_all(&changes)?))?;
    }
    Ok(())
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
