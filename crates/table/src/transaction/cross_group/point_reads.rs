//! Reads by key for a closure on the coordinator. The replicas keep no state for them.
//!
//! Invariant: there is one instant at which all rows read so far were current. A row that has not changed since an
//! earlier instant needs no check. Any other row moves the instant forward, so the earlier reads are validated before it
//! is returned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::try_join_all;
use mnemon_store::{Check, Group, Row, StoreError, TableId};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::call::{Reply, Request, usable_replica};
use super::coordinator::before_decision;
use super::readers::await_writers;
use super::rows::{Found, Piece};
use super::validation::Reads;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::router::Destination;
use crate::router::remote::undecodable;
use crate::table::Table;
use crate::table_version::TableVersion;

/// The identity of a table or partition, and the settings that a write to it depends on.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Target {
    piece: Piece,
    /// Distinguishes the table from an earlier one with the same name.
    placeholder: Option<TableId>,
    ttl_ms: Option<u64>,
}

/// The reply to a read of one key.
#[derive(Serialize, Deserialize)]
pub(super) struct DatedRow {
    target: Target,
    row: Found,
    /// A commit clock since which the key has not changed.
    changed_at: u64,
    /// The group's commit clock before the read.
    clock: u64,
    now_ms: u64,
}

impl Target {
    pub(super) fn of(table: &Table) -> Result<Self, StoreError> {
        let table = table.first_version().here().ok_or(StoreError::Closed)?;
        let placeholder =
            table.router.catalog().and_then(|catalog| catalog.directory().placeholder_of(table));
        let target = Self { piece: Piece::of(table), placeholder, ttl_ms: table.schema().ttl_ms() };
        // The rows may be outdated already, or have a mixture of two schemas.
        if table.is_write_locked() { Err(StoreError::WriteLocked(table.id())) } else { Ok(target) }
    }
}

impl DatedRow {
    /// Call this after a read barrier.
    pub(super) async fn read(group: &dyn Group, table: &Table, key: &[u8]) -> Result<Self, StoreError> {
        let (store, rows) = (group.store(), table.first_version().here().ok_or(StoreError::Closed)?);
        // The clock comes first, because a commit up to it may depend on a transaction that is prepared to write the key.
        let (clock, shape) = (store.clock(), rows.shape());
        await_writers(store, &[(rows.id(), Some(key))]).await?;
        let (row, last_removal) = store.get_versioned(rows.copy(), key)?;
        let (target, changed_at) = (Target::of(table)?, row.as_ref().map_or(last_removal, Row::version));
        if shape % 2 == 1 || rows.shape() != shape {
            return Err(StoreError::WriteLocked(rows.id()));
        }
        Ok(Self {
            target,
            row: row.map_or(Found::Absent, Found::Row),
            changed_at,
            clock,
            now_ms: store.now_ms(),
        })
    }
}

/// The read set of one attempt. Its methods fail with `Transforming` if a table is moving or its handle is outdated.
#[derive(Default)]
pub(crate) struct PointReads {
    pieces: BTreeMap<Destination, Piece>,
    /// Each key that was read, with its stored table, its version and its group's clock.
    rows: Vec<(TableId, Vec<u8>, u64, u64)>,
    /// For each group, a commit clock from before the instant.
    clocks: BTreeMap<u32, u64>,
    /// The replicas on this node that have all commits up to the instant, and so need no further barrier.
    caught_up: BTreeMap<u32, Arc<dyn Group>>,
    /// The router's count of schema changes. The two maps say nothing about a table that has arrived since then.
    schema_changes: u64,
    first_expiry: Option<u64>,
}

impl PointReads {
    /// Reads a key and adds it to the read set. Call this at most once per key.
    pub(crate) async fn read(
        &mut self,
        catalog: &Catalog,
        table: &TableVersion,
        to: &Destination,
        key: &[u8],
    ) -> Result<Option<Row>, TableError> {
        let group = group_of(catalog, to)?;
        self.forget_groups_if_outdated(catalog);
        let DatedRow { target, row, changed_at, clock, now_ms } = self.fetch(catalog, group, to, key).await?;
        let stored = self.add_target(catalog, table, to, target)?;
        let is_outdated = self.forget_groups_if_outdated(catalog);
        let is_unchanged = self.clocks.get(&group).is_some_and(|known| changed_at <= *known)
            && self.first_expiry.is_none_or(|at_ms| now_ms < at_ms);
        if !is_unchanged {
            self.validate(catalog).await?;
            self.clocks.extend((!is_outdated).then_some((group, clock)));
            self.caught_up.retain(|other, _| *other == group);
        }
        let row = if let Found::Row(row) = row { Some(row) } else { None };
        self.first_expiry = self.first_expiry.into_iter().chain(row.as_ref().and_then(Row::expires_at)).min();
        self.rows.push((stored, key.to_vec(), row.as_ref().map_or(0, Row::read_version), clock));
        Ok(row)
    }

    fn forget_groups_if_outdated(&mut self, catalog: &Catalog) -> bool {
        let changes = catalog.router.schema_changes.load(Ordering::SeqCst);
        let is_outdated = std::mem::replace(&mut self.schema_changes, changes) != changes;
        if is_outdated {
            (self.clocks, self.caught_up) = Default::default();
        }
        is_outdated
    }

    async fn fetch(
        &mut self,
        catalog: &Catalog,
        group: u32,
        to: &Destination,
        key: &[u8],
    ) -> Result<DatedRow, TableError> {
        let before = self.caught_up.remove(&group);
        let Some((replica, table)) = usable_replica(catalog, group).zip(catalog.directory().admit(to, group))
        else {
            let reply = catalog.ask_group(group, Request::ReadRow(to.clone(), ByteBuf::from(key))).await;
            let Reply::Row(row) = reply.map_err(before_decision)? else { return Err(undecodable()) };
            return Ok(row);
        };
        let explain = |cause| match cause {
            StoreError::NoQuorum(_) => cause.into(),
            _ => TableError::Transforming(to.table().to_owned()),
        };
        if !before.is_some_and(|known| Arc::ptr_eq(&known, &replica)) {
            replica.read().await.map_err(explain)?;
        }
        let row = DatedRow::read(&*replica, &table, key).await.map_err(explain)?;
        self.caught_up.insert(group, replica);
        Ok(row)
    }

    /// Returns the ID of the stored table, if it is the one that the handle and the earlier reads describe.
    fn add_target(
        &mut self,
        catalog: &Catalog,
        table: &TableVersion,
        to: &Destination,
        Target { piece, placeholder, ttl_ms }: Target,
    ) -> Result<TableId, TableError> {
        let schema = table.schema();
        let is_current = (to.is_partition() || piece.schema_version == schema.version())
            && placeholder == catalog.directory().placeholder_named(to.name())
            && ttl_ms == schema.ttl_ms()
            && piece.is_read_only == table.is_read_only()
            && *self.pieces.entry(to.clone()).or_insert(piece) == piece;
        if is_current { Ok(piece.table) } else { Err(TableError::Transforming(table.name())) }
    }

    /// Finds the stored tables of the destinations that have not been read, with one request per group.
    pub(crate) async fn locate(
        &mut self,
        catalog: &Catalog,
        wanted: &[(&TableVersion, Destination)],
    ) -> Result<(), TableError> {
        let mut by_group = BTreeMap::<u32, BTreeMap<&Destination, &TableVersion>>::new();
        for (table, to) in wanted.iter().filter(|(_, to)| !self.pieces.contains_key(to)) {
            by_group.entry(group_of(catalog, to)?).or_default().insert(to, table);
        }
        let mut asked = Vec::new();
        for (group, tables) in &by_group {
            asked.push(catalog.ask_group(*group, Request::Locate(tables.keys().copied().cloned().collect())));
        }
        let replies = try_join_all(asked).await.map_err(before_decision)?;
        for (tables, reply) in by_group.into_values().zip(replies) {
            let Reply::Targets(targets) = reply else { return Err(undecodable()) };
            for ((to, table), target) in tables.into_iter().zip(targets) {
                self.add_target(catalog, table, to, target)?;
            }
        }
        Ok(())
    }

    /// The ID of the stored table of a destination that has been read or located.
    pub(crate) fn stored_table(&self, to: &Destination) -> Option<TableId> {
        Some(self.pieces.get(to)?.table)
    }

    /// Checks that all rows are still current.
    pub(crate) async fn validate(&self, catalog: &Catalog) -> Result<(), TableError> {
        if self.rows.is_empty() {
            return Ok(());
        }
        let mut reads = self.keys();
        let read = self.pieces.values().filter(|piece| self.rows.iter().any(|row| row.0 == piece.table));
        reads.checks.extend(read.flat_map(Piece::checks));
        reads.validate(catalog).await
    }

    /// The checks of the commit.
    pub(crate) fn checks(&self) -> Vec<Check<'_>> {
        self.pieces.values().flat_map(Piece::checks).chain(self.keys().checks).collect()
    }

    fn keys(&self) -> Reads<'_> {
        let mut reads = Reads::default();
        self.rows.iter().for_each(|(table, key, version, clock)| reads.add(*table, key, *version, *clock));
        reads
    }
}

fn group_of(catalog: &Catalog, to: &Destination) -> Result<u32, TableError> {
    catalog.directory().raft_group(to).ok_or_else(|| TableError::Transforming(to.table().to_owned()))
}
