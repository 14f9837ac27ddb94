//! Online creation and removal of indexes.

use std::ops::Bound;
use std::sync::Arc;

use mnemon_disc::{DiscError, Purpose};

use crate::copy::{TableReplica, borrowed};
use crate::error::StoreError;
use crate::index::{self, Index};
use crate::index_id::IndexId;
use crate::rows::{Rows, Span};
use crate::schema_job::SchemaJob;
use crate::store::Store;

impl Store {
    /// Builds an index without blocking readers or writers. Returns when the index is usable. It does not
    /// check the existing rows for duplicates.
    ///
    /// # Errors
    /// `Exists`, or for a disk-only table `Disc`, `DiscFull` or `KeyTooLong`. The index is not created.
    pub fn add_index(&self, copy: &TableReplica, id: &IndexId) -> Result<(), StoreError> {
        self.build_index(copy, id, &SchemaJob::default(), None)
    }

    /// Like `add_index`, with progress reporting and cancellation. A cancelled index is removed. With
    /// `check_at_ms`, a unique index also requires that the rows that are live at that time have no duplicates.
    ///
    /// # Errors
    /// Same as [`Store::add_index`], `Cancelled` and `Duplicate`.
    pub fn build_index(
        &self,
        copy: &TableReplica,
        id: &IndexId,
        job: &SchemaJob,
        check_at_ms: Option<u64>,
    ) -> Result<(), StoreError> {
        let index = {
            let _changing = self.changing_copies.lock();
            if copy.index(id).is_some() {
                return Err(StoreError::Exists(format!("the index on attribute {id}")));
            }
            copy.attach_index(id)
        };
        // From here on every commit maintains the index. Existing rows are backfilled page by page.
        copy.quiesce();
        let check = |()| check_at_ms.map_or(Ok(()), |now_ms| copy.check_existing_rows(id, now_ms));
        if let Err(cause) = copy.fill_index(self, &index, job).and_then(check) {
            self.del_index(copy, id)?;
            return Err(cause);
        }
        index.set_complete(self.clock());
        if let Some(disc_table) = copy.disc_only_part() {
            disc_table.mark_index_complete(&index);
        }
        Ok(())
    }

    /// Builds and drops indexes until the table has exactly these. The changes are not logged.
    ///
    /// # Errors
    /// Same as [`Store::add_index`].
    pub fn align_indexes(&self, copy: &TableReplica, wanted: &[IndexId]) -> Result<(), StoreError> {
        let built = copy.indexed();
        for id in built.iter().filter(|id| !wanted.contains(id)) {
            self.del_index(copy, id)?;
        }
        for id in wanted.iter().filter(|id| !built.contains(id)) {
            self.add_index(copy, id)?;
        }
        Ok(())
    }

    /// Drops an index.
    ///
    /// # Errors
    /// `NoIndex`.
    pub fn del_index(&self, copy: &TableReplica, id: &IndexId) -> Result<(), StoreError> {
        let _changing = self.changing_copies.lock();
        let mut all = Vec::clone(&copy.indexes());
        let place = all.iter().position(|index| index.id == *id);
        let place = place.ok_or(StoreError::NoIndex { table: copy.id(), index: id.clone() })?;
        let gone = all.remove(place);
        copy.set_indexes(all);
        if let Some(disc_table) = copy.disc_only_part() {
            copy.quiesce();
            disc_table.mark_index_dropped(&gone);
        }
        Ok(())
    }
}

impl TableReplica {
    /// Adds an empty index, which commits maintain from now on.
    pub(crate) fn attach_index(&self, id: &IndexId) -> Arc<Index> {
        let shard = self.shards.first().filter(|_| self.disc_table.is_some()).map(|shard| shard.write());
        let index = Arc::new(match (&self.disc_table, shard.as_ref().map(|shard| &shard.rows.rows)) {
            // Do this under the lock, or a concurrent flush could leave the index and the rows on different
            // trees.
            (Some(disc_table), Some(Rows::DiscOnly(rows))) => {
                Index::disc_table(id.clone(), disc_table.entries(rows))
            }
            _ => Index::new(id.clone()),
        });
        let mut all = Vec::clone(&self.indexes());
        all.push(index.clone());
        self.set_indexes(all);
        index
    }

    /// Backfills all rows into an index that commits already maintain, one page per lock acquisition.
    ///
    /// # Errors
    /// `Cancelled`. For a disk-only table, also errors from reading rows or writing entries, and
    /// `KeyTooLong`.
    pub(crate) fn fill_index(&self, store: &Store, index: &Index, job: &SchemaJob) -> Result<(), StoreError> {
        for shard in &self.shards {
            let mut from = Bound::Unbounded;
            loop {
                let span = Span { from: borrowed(&from), to: Bound::Unbounded, reverse: false };
                let failed = |cause: DiscError| self.read_failed(&cause);
                let disc_layer = if self.is_disc_only() { shard.read().rows.rows.disc_layer() } else { None };
                let ahead = disc_layer.map(|disc_layer| disc_layer.read(span, usize::MAX)).transpose();
                let ahead = ahead.map_err(failed)?;
                let shard = shard.read();
                let page = shard.rows.page(span, usize::MAX, ahead).map_err(failed)?;
                let mut entries = index.entries.write();
                for row in &page.rows {
                    if self.is_disc_only() || store.limits_keys {
                        self.check_entries(row)?;
                    }
                    index::replace(index, &mut entries, None, Some(row), None, 0);
                }
                drop((entries, shard));
                job.advance(page.rows.len() as u64);
                job.check()?;
                if store.is_disc_only() {
                    store.flush_trees_if_due()?;
                } else if self.is_loading() {
                    store.flush_loading(self, store.clock())?;
                } else if self.is_disc_only() {
                    store.flush_if_over_threshold();
                    store.wait_for_buffer_space(Purpose::Write)?;
                }
                match page.stopped_at {
                    Some(position) => from = Bound::Excluded(position),
                    None => break,
                }
            }
        }
        Ok(())
    }
}
