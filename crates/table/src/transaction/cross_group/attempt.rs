//! An attempt that runs operations on the coordinator's copies of rows, for front ends that plan commits themselves.
//!
//! The rows are read at different times, so they are known to be consistent only once the attempt has committed.
//! Until then, operations have the IDs of table handles, not those of the stored tables or partitions.

mod row_change;
mod unique_values;
mod whole_tables;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use mnemon_control::FormatLevel;
use mnemon_store::{Cause, Check, Commit, Op, OpError, Outcome, Overlay, Row, TableId, TableOp};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::call::{Reply, Request};
use super::contention::{Contention, RowLock};
use super::coordinator::{Coordinator, before_decision};
use super::rows::{Extent, Found, FoundRows, Piece, WantedRows};
use super::validation::{Reads, WatchedKey};
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::directory::Partitioned;
use crate::error::TableError;
use crate::router::Destination;
use crate::router::remote::undecodable;
use crate::table::Table;

/// The number of operations on a large collection after which it is fetched. Each delegated command repeats them all.
const MAX_DELEGATED_OPS: usize = 64;

/// The rows to fetch from each group.
type Requests = BTreeMap<u32, Vec<(TableId, WantedRows)>>;

/// One attempt of a transaction on any strong replicated tables.
pub struct CrossGroupAttempt {
    catalog: Arc<Catalog>,
    now_ms: u64,
    has_locks: bool,
    tables: BTreeMap<TableId, UsedTable>,
    pieces: BTreeMap<Destination, Piece>,
    overlay: Overlay,
    ops: Vec<TableOp<'static>>,
    /// The unique values that the commit has claimed.
    value_locks: Vec<RowLock>,
    receipts: Vec<Check<'static>>,
}

/// A table as it was when the attempt first used it.
struct UsedTable {
    handle: Arc<Table>,
    schema_version: u64,
    partitions: Option<Arc<Partitioned>>,
    rows: BTreeMap<Vec<u8>, UsedRow>,
    /// Whether the attempt depends on all rows, and therefore on a lock.
    is_used_whole: bool,
}

struct UsedRow {
    to: Destination,
    /// The row's version and the group's commit clock, once it has been fetched.
    seen: Option<(u64, u64)>,
    /// Whether the attempt depends on the stored row.
    is_read: bool,
    /// Whether it has been overwritten or cleared.
    is_replaced: bool,
    /// The size of a collection that was not fetched.
    large_bytes: Option<usize>,
    /// Positions in the attempt's operations.
    ops: Vec<usize>,
}

/// The reads and writes that one attempt passes to another when it delegates a command.
#[derive(Debug, Serialize, Deserialize)]
pub struct Effects(ByteBuf);

impl CrossGroupAttempt {
    /// Starts an attempt.
    ///
    /// # Errors
    /// `NeedsUpgrade`; `Unsupported` outside a cluster.
    pub async fn begin(catalog: Arc<Catalog>, contention: &Contention) -> Result<Self, TableError> {
        catalog.router.require_level(FormatLevel::TWO_PHASE_COMMIT).await?;
        let now_ms = catalog.groups().main("")?.store().now_ms();
        let (tables, pieces, overlay, ops, value_locks, receipts) = Default::default();
        Ok(Self {
            catalog,
            now_ms,
            has_locks: contention.has_locks(),
            tables,
            pieces,
            overlay,
            ops,
            value_locks,
            receipts,
        })
    }

    /// Adds a table. A table of records must be added before its schema is used.
    ///
    /// # Errors
    /// Same as [`Catalog::check_transactional`]; `Transforming` if the table has moved during the attempt.
    pub fn add_table(&mut self, handle: &Arc<Table>) -> Result<TableId, TableError> {
        let handle = handle.newest_handle();
        let (version, id) = (handle.first_version(), handle.first_version().id());
        if !self.tables.contains_key(&id) {
            let name = version.name();
            let partitions = self.catalog.directory().partitions_of(&name);
            let is_current = version.is_database()
                || partitions.as_ref().map(|of| of.epoch) == version.partitions().map(|of| of.epoch);
            if !is_current || self.tables.values().any(|used| used.handle.name() == name) {
                return Err(TableError::Transforming(name));
            }
            self.catalog.directory().check_transactional(&name)?;
            let schema_version = version.schema().version();
            self.tables.insert(
                id,
                UsedTable { handle, schema_version, partitions, rows: BTreeMap::new(), is_used_whole: false },
            );
        }
        Ok(id)
    }

    /// The handle of an added table.
    #[must_use]
    pub fn table(&self, id: TableId) -> Option<&Arc<Table>> {
        self.tables.get(&id).map(|used| &used.handle)
    }

    fn used_row(&mut self, table: TableId, key: &[u8]) -> &mut UsedRow {
        let is_replaced = self.overlay.is_cleared(table);
        let used = self.tables.get_mut(&table).expect("`add_table` has returned the ID");
        used.rows.entry(key.to_vec()).or_insert_with(|| UsedRow {
            to: match &used.partitions {
                Some(of) => of.destination(of.of_row(key)),
                None => Destination::whole(used.handle.name()),
            },
            seen: None,
            is_read: false,
            is_replaced,
            large_bytes: None,
            ops: Vec::new(),
        })
    }

    /// Whether a row needs no [`fetch`](Self::fetch).
    #[must_use]
    pub fn has(&self, table: TableId, key: &[u8], extent: Extent) -> bool {
        if self.overlay.is_cleared(table) {
            return true;
        }
        let Some(row) = self.tables.get(&table).and_then(|used| used.rows.get(key)) else { return false };
        match extent {
            Extent::Location => self.pieces.contains_key(&row.to),
            Extent::Small if row.large_bytes.is_some() && row.ops.len() < MAX_DELEGATED_OPS => true,
            Extent::Small | Extent::Whole => self.overlay.row(table, key).is_some(),
        }
    }

    /// The size and the location of a collection that was too large to fetch.
    #[must_use]
    pub fn large(&self, table: TableId, key: &[u8]) -> Option<(usize, &Destination)> {
        let row = self.tables.get(&table)?.rows.get(key)?;
        Some((row.large_bytes?, &row.to))
    }

    /// Whether any collection was too large to fetch.
    #[must_use]
    pub fn has_large_rows(&self) -> bool {
        self.tables.values().flat_map(|used| used.rows.values()).any(|row| row.large_bytes.is_some())
    }

    /// Fetches rows of added tables, with one request per group unless they are very large.
    ///
    /// # Errors
    /// `Conflict` or `Transforming` if the transaction must run again; `NoQuorum`.
    pub fn fetch(&mut self, mut rows: Vec<(TableId, Vec<u8>, Extent)>) -> Boxed<'_, ()> {
        Box::pin(async move {
            rows.sort_unstable();
            rows.dedup();
            loop {
                rows.retain(|(table, key, extent)| !self.has(*table, key, *extent));
                if rows.is_empty() {
                    return Ok(());
                }
                let requests = self.plan_fetch(&rows)?;
                self.send(requests).await?;
            }
        })
    }

    async fn send(&mut self, requests: Requests) -> Result<(), TableError> {
        let mut asked = Vec::new();
        for (group, wanted) in &requests {
            let wanted = wanted.iter().map(|(_, rows)| rows.clone()).collect();
            asked.push(self.catalog.ask_group(*group, Request::Read(wanted)));
        }
        let replies = try_join_all(asked).await.map_err(before_decision)?;
        for (wanted, reply) in requests.into_values().zip(replies) {
            let Reply::Rows(found) = reply else { return Err(undecodable()) };
            for ((table, wanted), found) in wanted.into_iter().zip(found) {
                self.receive(table, wanted, found)?;
            }
        }
        Ok(())
    }

    fn plan_fetch(&mut self, rows: &[(TableId, Vec<u8>, Extent)]) -> Result<Requests, TableError> {
        let mut by_piece = BTreeMap::<_, Vec<_>>::new();
        for (table, key, extent) in rows {
            let row = self.used_row(*table, key);
            let extent = if row.large_bytes.is_some() { Extent::Whole } else { *extent };
            by_piece.entry((*table, row.to.clone())).or_default().push((ByteBuf::from(key.clone()), extent));
        }
        self.by_group(by_piece)
    }

    fn by_group(
        &self,
        by_piece: BTreeMap<(TableId, Destination), Vec<(ByteBuf, Extent)>>,
    ) -> Result<Requests, TableError> {
        let mut by_group = BTreeMap::<_, Vec<_>>::new();
        for ((table, to), mut keys) in by_piece {
            let group = self
                .catalog
                .directory()
                .raft_group(&to)
                .ok_or_else(|| TableError::Transforming(to.table().to_owned()))?;
            if self.catalog.directory().admit(&to, group).is_some() {
                // A local row is shared, not copied.
                keys.iter_mut().for_each(|(_, extent)| *extent = Extent::Whole);
            }
            by_group.entry(group).or_default().push((table, WantedRows { to, keys }));
        }
        Ok(by_group)
    }

    fn receive(&mut self, table: TableId, wanted: WantedRows, found: FoundRows) -> Result<(), TableError> {
        let used = &self.tables[&table];
        let (kind, is_database) = (used.handle.kind(), used.handle.is_database());
        let has_schema =
            is_database || wanted.to.is_partition() || used.schema_version == found.piece.schema_version;
        if !has_schema || *self.pieces.entry(wanted.to).or_insert(found.piece) != found.piece {
            return Err(TableError::Transforming(used.handle.name()));
        }
        for ((key, _), value) in wanted.keys.iter().zip(found.rows) {
            let (version, large_bytes, value) = match value {
                _ if self.overlay.row(table, key).is_some() => continue,
                Found::Omitted => continue,
                Found::Absent => (0, None, None),
                Found::Large { version, bytes } => (version, Some(bytes), None),
                Found::Row(row) if is_database => (row.read_version(), None, Some(row)),
                // Version 0 means that the record has the handle's current schema.
                Found::Row(row) => (row.version(), None, Some(row.restamped(0, row.expires_at()))),
            };
            let row = self.used_row(table, key);
            if row.seen.get_or_insert((version, found.clock)).0 != version {
                return Err(TableError::Conflict);
            }
            row.large_bytes = large_bytes;
            if large_bytes.is_none() {
                let earlier = row.ops.clone();
                self.overlay.write(table, key, value);
                for position in earlier {
                    drop(self.overlay.apply(table, kind, &self.ops[position].op, self.now_ms));
                }
            }
        }
        Ok(())
    }

    /// A fetched row, with the attempt's own changes.
    pub fn row(&mut self, table: TableId, key: &[u8]) -> Option<Row> {
        self.note_read(table, key);
        self.overlay.row(table, key).flatten().cloned()
    }

    fn note_read(&mut self, table: TableId, key: &[u8]) {
        let row = self.used_row(table, key);
        row.is_read |= !row.is_replaced;
    }

    /// Applies a write to a row that was fetched with `extent`.
    ///
    /// # Errors
    /// The operation's own error.
    pub fn write(&mut self, table: TableId, op: Op<'_>, extent: Extent) -> Result<Outcome, OpError> {
        let key = op.key().ok_or(OpError::WrongType)?;
        let row = self.used_row(table, key);
        (row.is_replaced, row.large_bytes) = (row.is_replaced || extent == Extent::Location, None);
        self.note_read(table, key);
        let outcome = self.overlay.apply(table, self.tables[&table].handle.kind(), &op, self.now_ms)?;
        self.push(TableOp { table, op });
        Ok(outcome)
    }

    fn push(&mut self, TableOp { table, op }: TableOp<'_>) {
        let position = self.ops.len();
        self.used_row(table, op.key().unwrap_or_default()).ops.push(position);
        self.ops.push(TableOp { table, op: op.into_owned() });
    }

    /// The number of writes so far.
    #[must_use]
    pub fn writes(&self) -> usize {
        self.ops.len()
    }

    /// The versions of these rows, and the writes to them from position `first` on.
    ///
    /// # Errors
    /// Encoder errors, which do not occur in practice.
    pub fn effects(
        &mut self,
        rows: &[(TableId, Vec<u8>, Extent)],
        first: usize,
    ) -> Result<Effects, TableError> {
        let (mut commit, mut positions) = (Commit::default(), BTreeSet::<usize>::new());
        for (table, key, _) in rows {
            if first == 0 && self.overlay.is_cleared(*table) {
                commit.ops.push(TableOp {
                    table: *table,
                    op: Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 },
                });
            }
            let row = self.used_row(*table, key);
            let check = |(version, _)| Check::Key { table: *table, key: key.into(), version };
            commit.checks.extend(row.seen.filter(|_| !row.is_replaced).map(check));
            positions.extend(row.ops.iter().filter(|position| **position >= first));
        }
        commit.ops.extend(positions.into_iter().map(|position| self.ops[position].clone()));
        Ok(Effects(commit.encode()?.into()))
    }

    /// Adds the effects of another attempt on rows that this one has fetched.
    ///
    /// # Errors
    /// `Conflict` if the two have seen different rows.
    pub fn merge(&mut self, effects: &Effects) -> Result<(), TableError> {
        let commit = Commit::decode(&effects.0)?;
        if !commit.tables().iter().all(|table| self.tables.contains_key(table)) {
            return Err(TableError::Conflict);
        }
        for check in commit.checks {
            let Check::Key { table, key, version } = check else { continue };
            let row = self.used_row(table, &key);
            if !row.is_replaced && row.seen.is_some_and(|(seen, _)| seen != version) {
                return Err(TableError::Conflict);
            }
            self.note_read(table, &key);
        }
        for op in commit.ops {
            if op.op.key().is_some_and(|key| self.overlay.row(op.table, key).is_some()) {
                drop(self.overlay.apply(op.table, self.tables[&op.table].handle.kind(), &op.op, self.now_ms));
            }
            self.push(op);
        }
        Ok(())
    }

    /// Records the attempt's rows, so that the next attempt can lock them.
    pub fn abandon(&self, contention: &mut Contention) {
        let rows = self.tables.values().flat_map(|used| &used.rows);
        let whole = self.tables.values().filter(|used| used.is_used_whole).flat_map(UsedTable::destinations);
        let whole = whole.map(|to| RowLock::whole(to, true)).chain(self.value_locks.iter().cloned());
        contention.record(rows.map(|(key, row)| RowLock::new(row.to.clone(), Some(key))).chain(whole));
    }

    /// Whether the commit may change any row.
    #[must_use]
    pub fn has_writes(&self) -> bool {
        !self.ops.is_empty() || self.tables.keys().any(|table| self.overlay.is_cleared(*table))
    }

    /// The groups whose rows the attempt has used.
    #[must_use]
    pub fn groups(&self) -> BTreeSet<u32> {
        self.pieces.values().filter_map(|piece| self.catalog.router.group_of_id(piece.table)).collect()
    }

    /// Adds a [`Check::Request`] to the commit. All must be for one group, which then decides it.
    pub fn leave_receipt(&mut self, check: Check<'static>) {
        self.receipts.push(check);
    }

    /// Applies the writes if the rows that were read, and the watched keys, are unchanged.
    ///
    /// # Errors
    /// `Conflict` or `Transforming` if the transaction must run again; `NoQuorum`, `OutcomeUnknown`, `Duplicate`.
    pub fn commit<'f>(&'f mut self, watched: &'f [WatchedKey], contention: &mut Contention) -> Boxed<'f, ()> {
        let (mut reads, mut ops) = (Reads::of(watched), Vec::new());
        reads.checks.extend(self.pieces.values().flat_map(Piece::checks));
        for (id, used) in self.tables.iter().filter(|(_, used)| used.is_used_whole) {
            for table in used.destinations().iter().map(|to| self.pieces[to].table) {
                reads.checks.push(Check::Locked { table });
                ops.extend(self.overlay.is_cleared(*id).then_some(TableOp { table, op: Op::Clear }));
            }
        }
        // A row can be updated in place only if nothing else refers to it.
        self.overlay = Overlay::default();
        // The writes before a clear belong to no row, and are left out.
        let mut targets = vec![None; self.ops.len()];
        for (key, row) in self.tables.values().flat_map(|used| &used.rows) {
            let table = self.pieces[&row.to].table;
            row.ops.iter().for_each(|position| targets[*position] = Some(table));
            if let Some((version, clock)) = row.seen.filter(|_| row.is_read) {
                reads.add(table, key, version, clock);
            }
        }
        ops.extend(
            self.ops.drain(..).zip(targets).filter_map(|(op, table)| Some(TableOp { table: table?, ..op })),
        );
        let is_refused = |piece: &Piece| piece.is_read_only && ops.iter().any(|op| op.table == piece.table);
        if let Some((to, _)) = self.pieces.iter().find(|(_, piece)| is_refused(piece)) {
            return Box::pin(std::future::ready(Err(TableError::ReadOnly(to.table().to_owned()))));
        }
        match contention.take_locks() {
            None if ops.is_empty() && self.receipts.is_empty() => reads.validate(&self.catalog),
            locks => {
                let coordinator = locks.unwrap_or_else(|| Coordinator::new(self.catalog.clone()));
                let mut checks: Vec<Check<'f>> = std::mem::take(&mut self.receipts);
                checks.append(&mut reads.checks);
                let mut commit = Commit { checks, ops, ..Commit::default() };
                let tables = Vec::from_iter(self.tables.values().map(|used| used.handle.clone()));
                let value_locks = &mut self.value_locks;
                Box::pin(async move {
                    let coordinator =
                        coordinator.claim_unique_values(tables, &mut commit, value_locks).await?;
                    coordinator.commit(commit).await
                })
            }
        }
    }

    /// Checks that keys have not changed since they were watched.
    ///
    /// # Errors
    /// `Conflict` if one has; `Transforming`, `NoQuorum`.
    pub fn check_watched<'f>(&'f self, watched: &'f [WatchedKey]) -> Boxed<'f, ()> {
        Reads::of(watched).validate(&self.catalog)
    }
}
