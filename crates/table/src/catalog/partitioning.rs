//! Online partitioning of an existing table.
//!
//! The partitions are created and filled from a consistent snapshot. Concurrent writes are then copied in
//! catch-up rounds until few remain. Writers wait for the last round, which takes milliseconds, and one entry
//! in the main group's log switches the table to the partitions. Operations that reach the old location are
//! retried at the new one: see `crate::moves`.
//!
//! Invariant: the old rows are dropped only after the partitions have opened, and are not written after the
//! last change was copied. Until the switch the table is unchanged, and partitions without a table are
//! leftovers.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_store::{Cause, Kind, Op, Row, Scan, SchemaChange, TableOp};

use super::bulk_load::put_row;
use super::changes::ChangeGuard;
use super::fencing::check_current;
use super::placeholders::PARTITIONS;
use super::reservation::ReservedName;
use super::{Catalog, Partitioned};
use crate::error::TableError;
use crate::feed::{Event, Subscription};
use crate::remote::{Alteration, Request};
use crate::router::Destination;
use crate::schema::{Placement, Schema, Storage};
use crate::table::Table;

/// Maximum bytes and rows per batch sent to the partitions.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_ROWS: usize = 2_048;
/// Writers are blocked for the final round once no more than this number of changed keys remain.
const FEW_KEYS: usize = 256;
/// Maximum number of catch-up rounds before writers are blocked regardless.
const ROUNDS: usize = 100;
/// Capacity of the queue that buffers commits while a batch is being sent.
const QUEUE: usize = 1 << 17;
/// How long the copying may take, in milliseconds.
const SNAPSHOT_TTL_MS: u64 = 4 * 3_600_000;

impl Catalog {
    /// Splits a table into `count` partitions with `copies` replicas each, while it stays readable and
    /// writable. `storage` defaults to the table's current storage. The change continues if the future is
    /// dropped. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `BadSchema` for an invalid `count` or `copies`; `Unsupported` for an eventual or partitioned table,
    /// for a partition, or outside a cluster; `Transforming` if another change is running; `NoQuorum`,
    /// `Cancelled`: the table is unchanged.
    pub async fn partition_table(
        self: &Arc<Self>,
        name: &str,
        count: u32,
        copies: u16,
        storage: Option<Storage>,
    ) -> Result<(), TableError> {
        let here = Box::pin(self.partition_local_replica(name, count, copies, storage));
        self.alter_anywhere(name, Alteration::Partition { count, copies, storage }, here).await
    }

    async fn partition_local_replica(
        self: &Arc<Self>,
        name: &str,
        count: u32,
        copies: u16,
        storage: Option<Storage>,
    ) -> Result<(), TableError> {
        self.check_placeable(name)?;
        if self.partitioned_table(name).is_some() {
            let cause = "the table is already partitioned; to merge its partitions, use `Node::place_table` \
                 (command: T.PLACE table COPIES n)";
            return Err(TableError::Unsupported { table: name.to_owned(), cause });
        }
        let table = self.table(name)?.newest_handle();
        table.check_exists()?;
        if table.schema().is_eventual() {
            return Err(TableError::eventual(name));
        }
        if table.schema().storage() == Storage::DiscOnly {
            let cause = "replicated tables must use disc or ram storage; change the table's storage first with \
                 `Catalog::change_table_storage` (command: T.STORAGE)";
            return Err(TableError::Unsupported { table: name.to_owned(), cause });
        }
        let before = Arc::clone(&table.schema());
        let schema = before.alter().placement(Placement::Count(copies)).partitioned(count);
        let schema = schema.storage(storage.unwrap_or_else(|| before.storage()));
        let schema = schema.version(table.next_schema_version()).build()?;
        let catalog = self.clone();
        let partitioned = tokio::spawn(async move {
            let listed =
                catalog.register_change(&table.name(), format!("partitions {count}, copies {copies}"));
            listed.end(catalog.divide_table((&table, before.version()), schema, &listed).await)
        });
        partitioned.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))
    }

    /// Partitions the table. `before` is the schema version from which `schema` was derived.
    async fn divide_table(
        &self,
        (table, before): (&Arc<Table>, u64),
        schema: Schema,
        listed: &ChangeGuard<'_>,
    ) -> Result<(), TableError> {
        let placements = self.placements_of_partitions(&schema)?;
        listed.begin()?;
        let mut reserved = if table.is_shared() {
            self.reserve_successor(&schema, PARTITIONS).await?
        } else {
            self.reserve_partitioned(&schema, true).await?
        };
        let _moving = self.moving(schema.name());
        // If the table was dropped before the reservation, partitions of its name belong to another table.
        check_current(table)?;
        let done = match self.create_partitions(&schema, placements).await {
            Ok(()) => self.fill_partitions((table, before), &schema, &mut reserved, listed).await,
            refused => refused,
        };
        let is_refused = done.as_ref().is_err_and(|cause| !matches!(cause, TableError::OutcomeUnknown(_)));
        if is_refused && reserved.is_held() {
            self.drop_partitions(schema.name()).await;
        }
        done
    }

    async fn fill_partitions(
        &self,
        (table, before): (&Arc<Table>, u64),
        schema: &Schema,
        reserved: &mut ReservedName,
        listed: &ChangeGuard<'_>,
    ) -> Result<(), TableError> {
        let _changing = self.changing.lock().await;
        table.check_exists()?;
        let filling = Filling::begin(table, schema)?;
        let mut changed = ChangedKeys::of(table);
        listed.job().enter("copying records", table.size() as u64);
        filling.copy_all(&mut changed, listed).await?;
        for _ in 0..ROUNDS {
            if changed.gather() <= FEW_KEYS || changed.is_incomplete {
                break;
            }
            filling.bring_changed(changed.take()).await?;
            listed.job().check()?;
        }
        let (mut fences, mut lock) = (None, None);
        if table.is_shared() {
            fences = Some(self.fence(table, self.main_group(schema.name())?).await?);
        } else {
            lock = Some(WriteLock::take(self, table).await?);
        }
        changed.gather();
        if changed.is_incomplete {
            // The change queue overflowed or the table was cleared, so start over.
            filling.clear().await?;
            filling.copy_all(&mut changed, listed).await?;
        } else {
            filling.bring_changed(changed.take()).await?;
        }
        if table.schema().version() != before {
            return Err(TableError::Transforming(table.name()));
        }
        // Rows and changes were read through the handle, so check that it still refers to the same replica.
        check_current(table)?;
        listed.job().decide()?;
        if let Some(lock) = &mut lock {
            // Durably mark the local table as replaced before the partitions become visible. After a crash,
            // the partitions are authoritative if they became visible.
            self.mark_given_up(table, true)?;
            lock.is_given_up = true;
            self.store().all_synced().await?;
        }
        let opened = reserved.open(fences.as_mut()).await;
        if let Some(lock) = &mut lock {
            lock.is_over = matches!(opened, Ok(()) | Err(TableError::OutcomeUnknown(_)));
        }
        opened?;
        self.wait_for_nodes().await;
        Ok(())
    }

    /// Marks a table as moving until the returned guard is dropped.
    pub(super) fn moving(&self, name: &str) -> Moving<'_> {
        self.router.moves.begin(name);
        Moving { catalog: self, name: name.to_owned() }
    }

    /// Whether the table is moving, so that operations on it may need a retry.
    #[must_use]
    #[inline]
    pub fn is_moving(&self, name: &str) -> bool {
        self.router.moves.has(name)
    }

    /// Whether any table is moving. Costs one memory load.
    #[must_use]
    #[inline]
    pub fn has_moving_tables(&self) -> bool {
        self.router.moves.has_any()
    }

    /// Waits until all writes to this node's local disk tables are synced.
    ///
    /// # Errors
    /// `DiscFull`, `Store`.
    pub async fn own_is_synced(&self) -> Result<(), TableError> {
        Ok(self.store().all_synced().await?)
    }

    /// Redirects all users of a local table to the partitions that now hold its rows.
    pub(super) fn give_way_to_partitions(&self, name: &str) {
        let own = self.tables.load().get(name).cloned();
        let Some(own) = own.filter(|own| !own.is_shared() && *own.schema().placement() != Placement::Local)
        else {
            return;
        };
        let id = own.id();
        self.let_go(&own);
        if let Some(Err(cause)) = self.replica.change_schema(&SchemaChange::Drop { table: id }).ready() {
            tracing::warn!(table = name, %cause, "could not delete the local rows of a table that is now partitioned; they stay on disk until the node restarts");
        }
    }
}

/// A guard that marks a table as moving.
pub(super) struct Moving<'c> {
    catalog: &'c Catalog,
    name: String,
}

impl Drop for Moving<'_> {
    fn drop(&mut self) {
        // If another node has already reserved the table's next replacement, the end of that reservation
        // removes the mark. The lock keeps a reservation from arriving between the check and the removal.
        let places = self.catalog.places.lock();
        if !places.beside.contains_key(&self.name) {
            self.catalog.router.moves.end(&self.name);
        }
    }
}

/// Blocks writes to a local table. Dropping it unblocks them, unless the table has been replaced.
struct WriteLock<'c> {
    catalog: &'c Catalog,
    table: Arc<Table>,
    version: u64,
    is_given_up: bool,
    is_over: bool,
}

impl<'c> WriteLock<'c> {
    async fn take(catalog: &'c Catalog, table: &Arc<Table>) -> Result<Self, TableError> {
        let version = table.next_schema_version();
        let lock = Self { catalog, table: table.clone(), version, is_given_up: false, is_over: false };
        // This waits for running commits.
        catalog.set_version(table, version, true).await?;
        Ok(lock)
    }
}

impl Drop for WriteLock<'_> {
    fn drop(&mut self) {
        if self.is_over {
            return;
        }
        if self.is_given_up
            && let Err(cause) = self.catalog.mark_given_up(&self.table, false)
        {
            tracing::error!(table = self.table.name(), %cause, "could not mark the table as local again; after a restart this node will wait for a replicated table of this name");
        }
        drop(self.catalog.set_version(&self.table, self.version + 1, false));
    }
}

/// Tracks the keys written since the copy began.
struct ChangedKeys {
    events: Subscription,
    keys: BTreeSet<Vec<u8>>,
    /// Set if the event queue overflowed or the table was cleared.
    is_incomplete: bool,
}

impl ChangedKeys {
    fn of(table: &Table) -> Self {
        Self { events: table.watch_commits(QUEUE), keys: BTreeSet::new(), is_incomplete: false }
    }

    /// Drains the queued events and returns the number of keys to copy.
    fn gather(&mut self) -> usize {
        while let Some(event) = self.events.try_recv() {
            match event {
                Event::Row { old, new, .. } => {
                    self.keys.extend(new.or(old).map(|row| row.key().to_vec()));
                }
                Event::Fields { key, .. } => {
                    self.keys.insert(key.into_vec());
                }
                Event::Cleared { .. } | Event::Lagged => self.is_incomplete = true,
            }
        }
        self.keys.len()
    }

    fn take(&mut self) -> BTreeSet<Vec<u8>> {
        std::mem::take(&mut self.keys)
    }
}

/// Partitions that are being filled from a table.
struct Filling<'t> {
    table: &'t Arc<Table>,
    of: Partitioned,
}

impl<'t> Filling<'t> {
    fn begin(table: &'t Arc<Table>, schema: &Schema) -> Result<Self, TableError> {
        let of = Partitioned::of_table(schema).ok_or_else(|| TableError::NoTable(table.name()))?;
        Ok(Self { table, of })
    }

    /// Copies all rows from a new snapshot.
    async fn copy_all(&self, changed: &mut ChangedKeys, listed: &ChangeGuard<'_>) -> Result<(), TableError> {
        let snapshot = self.table.store().snapshot(SNAPSHOT_TTL_MS);
        let (mut scan, mut rows, mut bytes) = (Scan::all(), Vec::new(), 0);
        loop {
            let page = scan.next_page(self.table.store(), self.table.copy(), Some(&snapshot));
            let page = page.map_err(|error| TableError::reading(self.table.name(), error))?;
            let is_last = page.is_none();
            let page = page.map(|page| page.rows).unwrap_or_default();
            bytes += page.iter().map(Row::memory).sum::<usize>();
            rows.extend(page);
            if is_last || rows.len() >= BATCH_ROWS || bytes >= BATCH_BYTES {
                let mut ops = Vec::new();
                rows.iter().for_each(|row| put_row(self.table.id(), row, &mut ops));
                self.commit(ops).await?;
                changed.gather();
                listed.job().advance(rows.len() as u64);
                listed.job().check()?;
                rows.clear();
                bytes = 0;
            }
            if is_last {
                return Ok(());
            }
        }
    }

    /// Copies the current rows of these keys.
    async fn bring_changed(&self, keys: BTreeSet<Vec<u8>>) -> Result<(), TableError> {
        let keys: Vec<Vec<u8>> = keys.into_iter().collect();
        for batch in keys.chunks(BATCH_ROWS) {
            let mut rows = Vec::with_capacity(batch.len());
            for key in batch {
                rows.push(self.table.row(key)?);
            }
            let mut ops = Vec::new();
            for (key, row) in batch.iter().zip(&rows) {
                if row.is_none() || self.table.kind() == Kind::Bag {
                    let op = Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 };
                    ops.push(TableOp { table: self.table.id(), op });
                }
                row.iter().for_each(|row| put_row(self.table.id(), row, &mut ops));
            }
            self.commit(ops).await?;
        }
        Ok(())
    }

    async fn clear(&self) -> Result<(), TableError> {
        for name in self.of.names() {
            self.table.ask_at(Destination::changing(name), Request::Clear).await?;
        }
        Ok(())
    }

    async fn commit(&self, ops: Vec<TableOp<'_>>) -> Result<(), TableError> {
        self.table.fill_partitions(&self.of, ops).await
    }
}
