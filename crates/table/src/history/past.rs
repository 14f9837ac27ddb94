//! Reads what a table has been: the versions of one key, or all rows as of a stamp.

use mnemon_store::history::{Change, Position};
use mnemon_store::{Row, Stamp};

use super::Period;
use super::cursor::RowsPlace;
use super::questions::{Question, ask_some};
use crate::error::TableError;
use crate::router::Destination;
use crate::table::Table;

const PAGE_ROWS: usize = 10_000;

/// Up to `most` changes of an encoded key, newest first. O(changes of its partition).
///
/// # Errors
/// `NoHistory`, `NoTable`, `NoQuorum`.
pub async fn versions(table: &Table, key: &[u8], most: usize) -> Result<Vec<Change>, TableError> {
    let (mut all, mut next) = (Vec::new(), Some(Stamp(u64::MAX)));
    while let Some(before) = next.take() {
        let question = || Question::Versions { key: key.to_vec().into(), before, most: most - all.len() };
        for answer in ask_some(table, |_| (vec![table.current().destination_of_row(key)], question())).await?
        {
            all.extend(answer.changes);
            next = answer.next.map(|next| next.stamp);
        }
    }
    Ok(all)
}

/// The next rows of a snapshot.
pub(super) struct RowsPage {
    /// The rows, as insertions.
    pub(super) rows: Vec<Change>,
    /// Whether these are the first rows. The snapshot begins again if no replica can continue its order of rows.
    pub(super) is_first: bool,
    pub(super) next: Option<RowsPlace>,
}

impl RowsPlace {
    pub(super) fn first(epoch: u64, stamp: Stamp) -> Self {
        Self { epoch, stamp, ..Self::default() }
    }

    /// Reads at least one row, unless none is left.
    pub(super) async fn read(mut self, table: &Table, most: usize) -> Result<RowsPage, TableError> {
        let mut is_first = self.partitions == 0;
        loop {
            let layout = table.current().destinations();
            if self.partitions != layout.len() || self.partition >= layout.len() {
                (self, is_first) =
                    (Self { partitions: layout.len(), ..Self::first(self.epoch, self.stamp) }, true);
            }
            let question = || Question::Rows { stamp: self.stamp, after: self.after.clone(), most };
            let own = |all: Vec<Destination>| {
                Vec::from_iter((all == layout).then(|| layout[self.partition].clone()))
            };
            let answer = match ask_some(table, |all| (own(all), question())).await {
                Err(TableError::SnapshotExpired(_)) if self.after.is_some() => {
                    self.partitions = 0;
                    None
                }
                answers => answers?.pop(),
            };
            let Some(answer) = answer else { continue };
            // Only the sum of all partitions shows whether these rows belong to the epoch.
            let period = Period::current(table).await?;
            Period { start: period.start.max(answer.status.start), ..period }.check(
                table,
                self.epoch,
                &Position::after(self.stamp),
            )?;
            self.after = answer.next.and_then(|next| Some((answer.number, next.key?)));
            self.partition += usize::from(self.after.is_none());
            let is_last = self.partition == self.partitions;
            if is_last || !answer.changes.is_empty() {
                return Ok(RowsPage { rows: answer.changes, is_first, next: (!is_last).then_some(self) });
            }
        }
    }
}

/// The rows that a table had at a stamp.
pub struct PastRows<'t> {
    table: &'t Table,
    next: Option<RowsPlace>,
}

impl<'t> PastRows<'t> {
    /// Checks that the history includes a stamp, and closes it. If it is the same for several tables, their rows have
    /// whole transactions.
    ///
    /// # Errors
    /// `OutsideHistory`, `NoHistory`, `NoTable`, `NoQuorum`.
    pub async fn open(table: &'t Table, stamp: Stamp) -> Result<Self, TableError> {
        let period = Period::current(table).await?;
        // Stamps are ahead of the time after a clock has stepped back.
        let until_ms = table.now_ms().max(period.newest.time_ms());
        if stamp < period.start || stamp.time_ms() > until_ms {
            return Err(TableError::OutsideHistory {
                table: table.name(),
                since_ms: period.start.time_ms(),
                until_ms,
            });
        }
        Period::close(table, stamp).await?;
        Ok(Self { table, next: Some(RowsPlace::first(period.epoch, stamp)) })
    }

    /// The next rows, including expired rows that were not deleted yet.
    ///
    /// # Errors
    /// `HistoryLost` if the stamp has been trimmed; `SnapshotExpired` if the table has moved; `NoQuorum`.
    pub async fn next_rows(&mut self) -> Result<Option<Vec<Row>>, TableError> {
        let Some(place) = self.next.take() else { return Ok(None) };
        let has_begun = place.partitions > 0;
        let page = place.read(self.table, PAGE_ROWS).await?;
        if has_begun && page.is_first {
            return Err(TableError::moved_since_snapshot());
        }
        self.next = page.next;
        Ok(Some(page.rows.into_iter().filter_map(|change| change.new).collect()))
    }
}
