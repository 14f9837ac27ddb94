//! Non-transactional table operations, named as in Mnesia and ETS.
//!
//! Each write is a single-operation commit (`writes.rs`), and each multi-row read uses a snapshot. The `dirty_*` variants
//! in `local/dirty.rs` run synchronously on this node's replica and read without a snapshot. On a local table their
//! writes are the same commits.

mod expiry;
pub(crate) mod writes;

use futures_util::future::try_join_all;
use mnemon_store::{Kind, Snapshot};
use mnemon_term::{RecordRef, Term};

use crate::boxed::Boxed;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::reading::{self, KeyRange, Step};
use crate::local::view::SnapshotView;
use crate::object::Object;
use crate::query::{Pattern, Query};
use crate::record_scan::RecordScan;
use crate::router::remote::{Read, Request};
use crate::selection;
use crate::table_version::{TableInfo, TableVersion};
use crate::transaction::cross_group::PlannedReads;

/// The time limit of a multi-row read, in milliseconds.
pub(crate) const READ_DEADLINE_MS: u64 = 60_000;
/// The lookups in an eventual table that share a round trip to other nodes.
const CONCURRENT_LOOKUPS: usize = 256;

impl TableVersion {
    /// Counts the rows (keys, in a bag) on whichever nodes store them. O(shards), with one request per
    /// partition. Unlike [`exact_count`](Self::exact_count), it counts each partition at its own point in time.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub async fn count_rows(&self) -> Result<u64, TableError> {
        if let Some(rows) = self.settled_rows(None).await?
            && let Some(size) = unless_moved(self, rows.settled_size().await)
        {
            return Ok(size? as u64);
        }
        self.ask(Request::Size).await?.size()
    }

    /// Counts the records of a bag. Returns `None` for other tables, and if that would need a scan.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub async fn count_bag_records(&self) -> Result<Option<u64>, TableError> {
        if self.kind() != Kind::Bag || !self.router.has_level(crate::FormatLevel::SAFE_DEFAULTS) {
            return Ok(None);
        }
        match self.ask(Request::BagRecords).await {
            Err(TableError::Unsupported { .. }) => Ok(None),
            reply => reply?.size().map(Some),
        }
    }

    /// Counts the rows (keys, in a bag) that a local or strong table has at one instant.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`; `Aborted` if the partitions keep moving.
    pub async fn exact_count(&self) -> Result<u64, TableError> {
        let is_split = |table: &Self| table.partitions().is_some() && table.is_transactional();
        if !is_split(self) {
            let count = self.count_rows().await?;
            // The table may have been partitioned in the meantime.
            if !is_split(&self.current()) {
                return Ok(count);
            }
        }
        let handle = self.owner();
        let counting = self.read_simultaneously(move || {
            let table = handle.current();
            let homes = table.homes(&table.destinations())?;
            Ok(PlannedReads {
                homes,
                is_atomic: false,
                run: Box::pin(async move { table.count_rows().await }),
            })
        });
        counting.await
    }

    /// Like [`exact_count`](Self::exact_count), but returns `None` if that may include expired rows.
    ///
    /// # Errors
    /// Same as `exact_count`.
    pub async fn count_unless_expiring(&self) -> Result<Option<u64>, TableError> {
        if self.current_info().await?.expiring > 0 {
            return Ok(None);
        }
        self.exact_count().await.map(Some)
    }

    /// Like `LocalTable::info`, for the whole table on whichever nodes store it. Sends one request per
    /// partition.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub async fn info_anywhere(&self) -> Result<TableInfo, TableError> {
        match self.here().map(LocalTable::info).filter(|_| !self.has_gone_on()) {
            Some(info) => Ok(info),
            None => self.ask(Request::Info).await?.info(),
        }
    }

    /// The record under a key; in a bag, its first.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn read(&self, key: &Term) -> Result<Option<Object>, TableError> {
        if let Some(rows) = self.settled_rows(Some(key)).await?
            && let Some(found) = unless_moved(self, rows.dirty_read(key))
        {
            return found;
        }
        Ok(self.lookup(key).await?.into_iter().next())
    }

    /// All records under a key.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn lookup(&self, key: &Term) -> Result<Vec<Object>, TableError> {
        if let Some(found) = self.lookup_here(key).await {
            return found;
        }
        if let Some(rows) = self.settled_rows(Some(key)).await?
            && let Some(found) = unless_moved(self, rows.dirty_lookup(key))
        {
            return found;
        }
        self.ask(Request::Read(Read::Lookup(key.clone()))).await?.objects()
    }

    /// The records under each key, in the order of the keys. They are those of one instant, unless the table is eventual.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`, `SnapshotExpired`; `Aborted` if the table keeps moving.
    pub fn lookup_many<'f>(&'f self, keys: &'f [Term]) -> Boxed<'f, Vec<Vec<Object>>> {
        Box::pin(async move {
            let (mut handle, mut found) = (self.current(), Vec::with_capacity(keys.len()));
            while keys.len() > 1 && !handle.first_version().is_remote() {
                if let Some((rows, snapshot)) = pinned_rows(handle.first_version()).await? {
                    for key in keys {
                        tokio::task::coop::consume_budget().await;
                        found.push(reading::lookup(
                            &mut SnapshotView::new(rows.store(), &snapshot),
                            rows,
                            key,
                        )?);
                    }
                    return Ok(found);
                }
                handle = handle.newest_handle();
            }
            let table = handle.first_version();
            if keys.len() > 1 && table.is_transactional() {
                return table.catalog()?.lookup_across_groups(handle.clone(), keys.to_vec()).await;
            }
            for keys in keys.chunks(CONCURRENT_LOOKUPS) {
                let lookups = Vec::from_iter(keys.iter().map(|key| table.lookup(key)));
                found.extend(try_join_all(lookups).await?);
            }
            Ok(found)
        })
    }

    /// Returns the current first, last, next or previous key.
    async fn step_latest(&self, step: Step, key: Option<&Term>) -> Result<Option<Term>, TableError> {
        if let Some(rows) = self.settled_rows(None).await?
            && let Some(found) = unless_moved(self, rows.step(step, key))
        {
            return found;
        }
        if let Some(key) = key
            && let Some(next) = self.next_in_partition(key).await
        {
            return Ok(Some(next));
        }
        self.ask(Request::Read(Read::Step(step, key.cloned().into_iter().collect()))).await?.key()
    }

    /// The first key: the smallest in an `ordered_set`, and an arbitrary one otherwise.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn first(&self) -> Result<Option<Term>, TableError> {
        self.step_latest(Step::First, None).await
    }

    /// The last key; in a `set` or `bag` the same as the first, as in ETS.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn last(&self) -> Result<Option<Term>, TableError> {
        self.step_latest(Step::Last, None).await
    }

    /// The key after this one, which need not exist.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn next(&self, key: &Term) -> Result<Option<Term>, TableError> {
        self.step_latest(Step::Next, Some(key)).await
    }

    /// The key before this one; in a `set` or `bag` the same as `next`, as in ETS.
    ///
    /// # Errors
    /// `NoTable`.
    pub async fn prev(&self, key: &Term) -> Result<Option<Term>, TableError> {
        self.step_latest(Step::Prev, Some(key)).await
    }

    /// The records of a range of keys. `ordered_set` only. O(log n + records).
    ///
    /// # Errors
    /// `Unsupported` for other kinds, `SnapshotExpired`.
    pub async fn range(&self, range: &KeyRange) -> Result<Vec<Object>, TableError> {
        let Some((rows, snapshot)) = pinned_rows(self).await? else {
            return self.search_anywhere(Read::Range(range.clone())).await?.objects();
        };
        reading::range(&mut SnapshotView::new(rows.store(), &snapshot), rows, range)
    }

    /// The records whose indexed attribute equals a value. O(log n + records).
    ///
    /// # Errors
    /// `NoIndex`, `SnapshotExpired`.
    pub async fn index_read(&self, attribute: &str, value: &Term) -> Result<Vec<Object>, TableError> {
        let Some((rows, snapshot)) = pinned_rows(self).await? else {
            let request = Read::Index { attribute: attribute.to_owned(), value: value.clone() };
            return self.search_anywhere(request).await?.objects();
        };
        let attribute = rows.index_on(attribute)?;
        reading::index_read(&mut SnapshotView::new(rows.store(), &snapshot), rows, &attribute, value)
    }

    /// The records that match a pattern.
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub async fn match_object(&self, pattern: &Pattern) -> Result<Vec<Object>, TableError> {
        let Some((rows, snapshot)) = pinned_rows(self).await? else {
            return self.search_anywhere(Read::Match(pattern.clone())).await?.objects();
        };
        reading::match_object(&mut SnapshotView::new(rows.store(), &snapshot), rows, pattern)
    }

    /// The records that match a query, using the key or an index where possible.
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub async fn select(&self, query: &Query) -> Result<Vec<Object>, TableError> {
        let Some((rows, snapshot)) = pinned_rows(self).await? else {
            return Box::pin(selection::select_elsewhere(self, query)).await;
        };
        selection::select(&mut SnapshotView::new(rows.store(), &snapshot), rows, query)
    }

    /// Folds all records of a snapshot. O(n).
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub async fn fold<A>(
        &self,
        start: A,
        mut step: impl FnMut(A, RecordRef<'_>) -> A,
    ) -> Result<A, TableError> {
        self.fold_objects(start, |sum, object| step(sum, object.record())).await
    }

    /// Same as `fold`, with the version of each record.
    ///
    /// # Errors
    /// `SnapshotExpired`.
    pub async fn fold_objects<A>(
        &self,
        start: A,
        mut step: impl FnMut(A, &Object) -> A,
    ) -> Result<A, TableError> {
        if let Some(of) = self.partitions().filter(|_| self.kind() == Kind::OrderedSet) {
            return self.fold_in_order(of, start, step).await.map_err(TableError::during_scan);
        }
        let Some((rows, snapshot)) = pinned_rows(self).await? else {
            let (mut scan, mut sum) = (RecordScan::new(self.owner()), start);
            while let Some(page) = scan.next_page().await? {
                sum = page.iter().fold(sum, &mut step);
            }
            return Ok(sum);
        };
        reading::fold(&mut SnapshotView::new(rows.store(), &snapshot), rows, start, step)
    }
}

/// Like [`TableVersion::caught_up_rows`], with a snapshot that keeps a later move from freeing the rows.
async fn pinned_rows(version: &TableVersion) -> Result<Option<(&LocalTable, Snapshot)>, TableError> {
    let Some(rows) = version.caught_up_rows().await? else { return Ok(None) };
    let snapshot = rows.settled_snapshot(READ_DEADLINE_MS).await;
    if version.has_gone_on() { Ok(None) } else { Ok(Some((rows, snapshot?))) }
}

/// The result of a read without a snapshot. `None` if it failed after a move, which frees the old rows.
#[inline]
pub(crate) fn unless_moved<T>(
    version: &TableVersion,
    found: Result<T, TableError>,
) -> Option<Result<T, TableError>> {
    (found.is_ok() || !version.has_gone_on()).then_some(found)
}
