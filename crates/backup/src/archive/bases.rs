//! Finds the stamps between which a backup shows its tables, so that it can serve as a base.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_table::history::{self, Period, Stamp};
use mnemon_table::{Catalog, Table};
use tokio::time::timeout;

use super::{Span, present};

/// How long a backup waits for a table's history. It is then taken anyway, but is no base of that table.
const WAIT: Duration = Duration::from_secs(3);

/// The stamps that were closed before a backup's snapshot was opened.
#[derive(Default)]
pub(crate) struct Marks(Vec<(Arc<Table>, u64, Stamp)>);

/// The tables whose changes the archive keeps. In a cluster, it leaves out the local ones.
pub(super) fn is_archivable(catalog: &Catalog, table: &Table) -> bool {
    catalog.router().member_name().is_none() || catalog.directory().is_replicated(&table.name())
}

impl Marks {
    /// Call this before opening the snapshot of some tables, or of all.
    pub(crate) async fn before(catalog: &Catalog, names: Option<&[String]>) -> Self {
        let mut tables = history::tables(catalog);
        tables.retain(|table| {
            is_archivable(catalog, table) && names.is_none_or(|names| names.contains(&table.name()))
        });
        let mark = async |table: Arc<Table>| {
            let stamp = present(catalog.now_ms(), [Period::current(&table).await.ok()?.newest]);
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
