//! The backups from which a replay can start, and the stamps between which they show their tables.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_table::history::{Period, Stamp};
use mnemon_table::{Catalog, Table};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::files::{Kind, Series};
use super::{Span, present};
use crate::error::BackupError;
use crate::reader::BackupReader;
use crate::service::{Backups, offload};

/// How long a backup waits for a table's history. It is then taken anyway, but is no base of that table.
const WAIT: Duration = Duration::from_secs(3);

/// A backup, with the tables of which it is a base.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Base {
    /// The time in its name.
    pub(super) time_ms: u64,
    pub(super) spans: BTreeMap<String, Span>,
}

/// The stamps that were closed before a backup's snapshot was opened.
#[derive(Default)]
pub(crate) struct Marks(Vec<(Arc<Table>, u64, Stamp)>);

impl Marks {
    /// Call this before opening the snapshot of some tables, or of all.
    pub(crate) async fn before(catalog: &Catalog, series: &Series, names: Option<&[String]>) -> Self {
        let mut tables = series.tables(catalog);
        tables.retain(|table| names.is_none_or(|names| names.contains(&table.name())));
        let mark = async |table: Arc<Table>| {
            let Period { newest, closed, .. } = Period::current(&table).await.ok()?;
            let stamp = present(catalog.now_ms(), [newest, closed]);
            let epoch = Period::close(&table, stamp).await.ok()?.epoch;
            Some((table, epoch, stamp))
        };
        let marks =
            join_all(Vec::from_iter(tables.into_iter().map(|table| timeout(WAIT, mark(table))))).await;
        Self(marks.into_iter().flatten().flatten().collect())
    }

    /// Call this after opening the snapshot.
    pub(crate) async fn after(self) -> BTreeMap<String, Span> {
        let span = async |(table, epoch, after): (Arc<Table>, u64, Stamp)| {
            let period = Period::current(&table).await.ok().filter(|period| period.epoch == epoch)?;
            Some((table.name(), Span { epoch, after, until: period.newest.max(after) }))
        };
        let spans = join_all(Vec::from_iter(self.0.into_iter().map(|mark| timeout(WAIT, span(mark))))).await;
        spans.into_iter().flatten().flatten().collect()
    }
}

/// The tables of which a backup is a base.
pub(crate) fn spans_in(backup: &BackupReader<impl Read>) -> BTreeMap<String, Span> {
    let mut spans = backup.coverage().spans.clone();
    spans.retain(|table, _| backup.header().meta.tables.contains(table));
    spans
}

impl Backups {
    /// The readable bases of a series on this node.
    pub(crate) async fn bases_of(self: &Arc<Self>, series: &str) -> Result<Vec<Base>, BackupError> {
        let (own, mut files) = (self.clone(), self.own_files().await?);
        files.retain(|file| file.kind != Kind::Segment && file.series == series);
        offload(self.runtime(), async move || {
            let read = |name: &str| own.directory_for(name)?.read(name).map(|backup| spans_in(&backup));
            let bases =
                files.iter().map(|file| Some(Base { time_ms: file.time_ms, spans: read(&file.name).ok()? }));
            Ok(bases.flatten().collect())
        })
        .await
    }
}
