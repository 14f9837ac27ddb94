//! The rows of an attempt that uses remote or partitioned tables, or several groups. This node fetches them, and
//! coordinates the commit. The replicas keep no state for it.
//!
//! Tables are known by the IDs of their handles. The commit replaces those with the IDs of the stored tables or partitions.
//!
//! Invariants: all rows of a table or partition come from one stored table with one definition, and the commit checks
//! that. A row that is fetched twice has the same version both times.

mod instant;
mod row_change;
mod scans;
mod unique_values;
mod whole_tables;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::try_join_all;
use mnemon_store::{Applied, Check, Commit, GroupId, Op, Row, TableId, TableOp};
use serde_bytes::ByteBuf;

use super::call::{Reply, Request};
use super::commit_id::CommitId;
use super::coordinator::{Coordinator, before_decision};
use super::row_lock::RowLock;
use super::rows::{Extent, Found, FoundRows, Piece, Target, WantedRows};
use super::validation::{Reads, WatchedKey};
use crate::catalog::Catalog;
use crate::directory::{Partitioned, database_number};
use crate::error::TableError;
use crate::router::Destination;
use crate::router::remote::undecodable;
use crate::schema::Schema;
use crate::table::Table;
use crate::transaction::lock_use::LockUse;
use crate::transaction::retry::{Again, Rejection, Stop};
use crate::transaction::turn::{Turn, UsedRows};
use instant::Instant;
use scans::DatedScan;

pub(crate) use scans::{TableReads, search_here};

/// A key of a table, with the extent to which its row is needed.
pub type WantedRow = (TableId, Vec<u8>, Extent);

/// The keys to fetch from each table or partition.
type Wanted = BTreeMap<(TableId, Destination), Vec<(ByteBuf, Extent)>>;

/// The rows that an attempt has fetched from any strong replicated tables.
pub struct Groups {
    catalog: Arc<Catalog>,
    /// The tables and partitions that the transaction has locked whole.
    locked: BTreeSet<Destination>,
    tables: BTreeMap<TableId, UsedTable>,
    pieces: BTreeMap<Destination, Piece>,
    scans: Vec<DatedScan>,
    watched: Vec<WatchedKey>,
    instant: Instant,
    /// The unique values that the commit has claimed.
    value_locks: Vec<RowLock>,
}

/// A table as it was when the attempt first used it.
struct UsedTable {
    handle: Arc<Table>,
    schema: Arc<Schema>,
    partitions: Option<Arc<Partitioned>>,
    rows: BTreeMap<Vec<u8>, FetchedRow>,
    /// Whether the attempt depends on all rows, and therefore on a lock.
    is_used_whole: bool,
}

struct FetchedRow {
    to: Destination,
    version: u64,
    /// The group's commit clock before the row was read.
    clock: u64,
    /// `Omitted` once the attempt has taken it.
    value: Found,
    /// Whether the attempt depends on it.
    is_read: bool,
}

impl UsedTable {
    fn destination(&self, key: &[u8]) -> Destination {
        let whole = || Destination::whole(self.schema.name());
        self.partitions.as_ref().map_or_else(whole, |of| of.destination(of.of_row(key)))
    }

    fn destinations(&self) -> Vec<Destination> {
        let whole = || vec![Destination::whole(self.schema.name())];
        self.partitions.as_ref().map_or_else(whole, |of| of.destinations().collect())
    }

    /// Whether the handle still describes the table as it did. Otherwise its name may belong to another table by now.
    fn is_unchanged(&self) -> bool {
        let table = self.handle.first_version();
        table.is_database()
            || Arc::ptr_eq(&table.schema(), &self.schema) && !table.is_dropped() && !table.has_gone_on()
    }

    fn outdated(&self) -> Stop {
        Again::Outdated(self.schema.name().to_owned()).into()
    }
}

impl Groups {
    pub(crate) fn new(catalog: Arc<Catalog>, locked: BTreeSet<Destination>) -> Self {
        Self {
            catalog,
            locked,
            tables: BTreeMap::new(),
            pieces: BTreeMap::new(),
            scans: Vec::new(),
            watched: Vec::new(),
            instant: Instant::default(),
            value_locks: Vec::new(),
        }
    }

    /// Adds a table. A table of records must be added before its schema is used.
    ///
    /// # Errors
    /// `CrossGroup` for a local or eventual table, `NoTable`, or the reason to run again.
    pub fn add_table(&mut self, handle: &Arc<Table>) -> Result<TableId, Stop> {
        let handle = handle.newest_handle();
        let (version, id) = (handle.first_version(), handle.first_version().id());
        if self.tables.contains_key(&id) {
            return Ok(id);
        }
        let (name, schema) = (version.name(), Arc::clone(&version.schema()));
        let partitions = self.catalog.directory().partitions_of(&name);
        let is_current = version.is_database()
            || partitions.as_ref().map(|of| of.epoch) == version.partitions().map(|of| of.epoch);
        if !is_current || self.tables.values().any(|used| used.schema.name() == name) {
            return Err(Again::Relocated(name).into());
        }
        self.catalog.directory().check_transactional(&name).map_err(before_commit)?;
        self.tables.insert(
            id,
            UsedTable { handle, schema, partitions, rows: BTreeMap::new(), is_used_whole: false },
        );
        Ok(id)
    }

    /// The handle of an added table.
    #[must_use]
    pub fn table(&self, id: TableId) -> Option<&Arc<Table>> {
        self.tables.get(&id).map(|used| &used.handle)
    }

    pub(crate) fn destination(&self, table: TableId, key: &[u8]) -> Option<Destination> {
        Some(self.tables.get(&table)?.destination(key))
    }

    /// The groups whose rows the attempt has used.
    #[must_use]
    pub fn numbers(&self) -> BTreeSet<GroupId> {
        self.pieces.values().filter_map(|piece| self.catalog.router.group_of_id(piece.table)).collect()
    }

    fn group_of(&self, to: &Destination) -> Result<GroupId, Stop> {
        self.catalog.directory().raft_group(to).ok_or_else(|| Again::Relocated(to.table().to_owned()).into())
    }

    fn fetched(&self, table: TableId, key: &[u8]) -> Option<&FetchedRow> {
        self.tables.get(&table)?.rows.get(key)
    }

    /// Whether a row has been fetched to this extent, and not taken.
    pub(crate) fn has(&self, table: TableId, key: &[u8], extent: Extent) -> bool {
        match (extent, self.fetched(table, key).map(|row| &row.value)) {
            (Extent::Location, _) => {
                self.destination(table, key).is_some_and(|to| self.pieces.contains_key(&to))
            }
            (_, Some(Found::Absent | Found::Row(_))) | (Extent::Small, Some(Found::Large { .. })) => true,
            _ => false,
        }
    }

    pub(crate) fn large(&self, table: TableId, key: &[u8]) -> Option<(usize, &Destination)> {
        let row = self.fetched(table, key)?;
        if let Found::Large { bytes, .. } = row.value { Some((bytes, &row.to)) } else { None }
    }

    /// Whether any collection was too large to fetch.
    #[must_use]
    pub fn has_large_rows(&self) -> bool {
        self.tables
            .values()
            .flat_map(|used| used.rows.values())
            .any(|row| matches!(row.value, Found::Large { .. }))
    }

    /// The version of a fetched row, and whether the attempt depends on it.
    pub(crate) fn version(&self, table: TableId, key: &[u8]) -> Option<(u64, bool)> {
        self.fetched(table, key).map(|row| (row.version, row.is_read))
    }

    /// Makes the commit check a fetched row.
    pub(crate) fn mark_read(&mut self, table: TableId, key: &[u8]) {
        if let Some(row) = self.tables.get_mut(&table).and_then(|used| used.rows.get_mut(key)) {
            row.is_read = true;
        }
    }

    /// Passes a fetched row to a command. Returns `None` if it was not fetched whole.
    pub(crate) fn take_row(&mut self, table: TableId, key: &[u8]) -> Option<Option<Row>> {
        let used = self.tables.get_mut(&table)?;
        let fetched = used.rows.get_mut(key)?;
        fetched.is_read = true;
        match std::mem::replace(&mut fetched.value, Found::Omitted) {
            Found::Absent => Some(None),
            Found::Row(row) if used.handle.is_database() => Some(Some(row)),
            // Version 0 means that the record has the handle's current schema.
            Found::Row(row) => Some(Some(row.restamped(0, row.expires_at()))),
            Found::Large { .. } | Found::Omitted => None,
        }
    }

    /// Fetches rows of added tables, with one request per group unless they are very large.
    pub(crate) async fn fetch(&mut self, mut rows: Vec<WantedRow>) -> Result<(), Stop> {
        rows.sort_unstable();
        rows.dedup();
        loop {
            rows.retain(|(table, key, extent)| !self.has(*table, key, *extent));
            let mut wanted = Wanted::new();
            for (table, key, extent) in &rows {
                let keys = wanted.entry((*table, self.tables[table].destination(key))).or_default();
                keys.push((ByteBuf::from(key.clone()), *extent));
            }
            if wanted.is_empty() {
                return Ok(());
            }
            self.ask_for(wanted).await?;
        }
    }

    async fn ask_for(&mut self, wanted: Wanted) -> Result<(), Stop> {
        let mut by_group = BTreeMap::<_, Vec<_>>::new();
        for ((table, to), mut keys) in wanted {
            let group = self.group_of(&to)?;
            if self.catalog.directory().admit(&to, group).is_some() {
                // A local row is shared, not copied.
                keys.iter_mut().for_each(|(_, extent)| *extent = Extent::Whole);
            }
            by_group.entry(group).or_default().push((table, WantedRows { to, keys }));
        }
        let mut asked = Vec::new();
        for (group, wanted) in &by_group {
            let wanted = wanted.iter().map(|(_, rows)| rows.clone()).collect();
            asked.push(self.catalog.ask_group(*group, Request::Read(wanted)));
        }
        let replies = try_join_all(asked).await.map_err(before_commit)?;
        for (wanted, reply) in by_group.into_values().zip(replies) {
            let Reply::Rows(found) = reply else { return Err(undecodable().into()) };
            for ((table, WantedRows { to, keys }), FoundRows { piece, clock, rows }) in
                wanted.into_iter().zip(found)
            {
                self.add_piece(table, &to, piece)?;
                for ((key, _), value) in keys.into_iter().zip(rows) {
                    if let Some(version) = value.version() {
                        self.add_row(table, key.into_vec(), (version, clock))?.value = value;
                    }
                }
            }
        }
        Ok(())
    }

    /// Records the stored table of a destination, if it is the one that the handle and the earlier reads describe.
    fn add_piece(&mut self, table: TableId, to: &Destination, piece: Piece) -> Result<(), Stop> {
        let used = &self.tables[&table];
        let has_schema =
            used.handle.is_database() || to.is_partition() || piece.schema_version == used.schema.version();
        let is_current = has_schema && *self.pieces.entry(to.clone()).or_insert(piece) == piece;
        if is_current && used.is_unchanged() { Ok(()) } else { Err(used.outdated()) }
    }

    /// Like `add_piece`, for a closure, which has built its writes from the settings of the handle.
    fn add_target(&mut self, table: TableId, to: &Destination, target: Target) -> Result<(), Stop> {
        let used = &self.tables[&table];
        let is_current = target.placeholder == self.catalog.directory().placeholder_named(to.name())
            && target.ttl_ms == used.schema.ttl_ms()
            && target.piece.is_read_only == used.handle.first_version().is_read_only();
        if is_current { self.add_piece(table, to, target.piece) } else { Err(used.outdated()) }
    }

    /// Records the version of a row, and the commit clock before it was read.
    fn add_row(
        &mut self,
        table: TableId,
        key: Vec<u8>,
        (version, clock): (u64, u64),
    ) -> Result<&mut FetchedRow, Stop> {
        let used = self.tables.get_mut(&table).expect("`add_table` has returned the ID");
        let to = used.destination(&key);
        debug_assert!(self.pieces.contains_key(&to), "a row comes with its stored table");
        let row = used.rows.entry(key).or_insert(FetchedRow {
            to,
            version,
            clock,
            value: Found::Omitted,
            is_read: false,
        });
        if row.version == version { Ok(row) } else { Err(Again::Conflict(None).into()) }
    }

    /// Makes the commit depend on these keys too, and checks that they have not changed since they were watched.
    ///
    /// # Errors
    /// A conflict if one has; as [`Attempt::fetch`](crate::Attempt::fetch).
    pub async fn watch(&mut self, keys: &[WatchedKey]) -> Result<(), Stop> {
        self.watched = keys.to_vec();
        Reads::of(keys).validate(&self.catalog).await.map_err(before_commit)
    }

    /// The rows on which the attempt depends.
    fn reads(&self) -> Reads<'_> {
        let mut reads = Reads::of(&self.watched);
        for (key, row) in self.tables.values().flat_map(|used| &used.rows).filter(|(_, row)| row.is_read) {
            reads.add(self.pieces[&row.to].table, key, row.version, row.clock);
        }
        reads
    }

    /// The locks that would have protected the attempt, which has also used these rows.
    pub(crate) fn row_locks<'k>(
        &self,
        rows: impl Iterator<Item = (TableId, Option<&'k [u8]>)>,
    ) -> Vec<RowLock> {
        let mut locks = self.value_locks.clone();
        locks.extend(rows.filter_map(|(table, key)| Some(RowLock::new(self.destination(table, key?)?, key))));
        locks.extend(self.scans.iter().map(|scan| RowLock::new(scan.to.clone(), None)));
        for used in self.tables.values() {
            locks.extend(used.rows.iter().map(|(key, row)| RowLock::new(row.to.clone(), Some(key))));
            if used.is_used_whole {
                locks.extend(used.destinations().into_iter().map(RowLock::exclusive));
            }
        }
        locks
    }

    /// Applies an encoded commit on the tables' handles, if the rows that were read are unchanged.
    pub(crate) async fn commit(
        mut self: Box<Self>,
        encoded: &[u8],
        mut turn: Turn,
        id: Option<Box<CommitId>>,
    ) -> Result<Applied, Rejection> {
        let commit = Commit::decode(encoded).map_err(|cause| Rejection::failed(cause.into()))?;
        let locks = turn.take_locks();
        let Err(stop) = self.coordinate(&commit, (locks, turn.lock_use()), id).await else {
            for (table, used) in &self.tables {
                let adds_row = |of: &TableOp<'_>| !matches!(of.op.unnamed(), Op::Delete { .. } | Op::Clear);
                if commit.ops.iter().any(|of| of.table == *table && adds_row(of)) {
                    used.handle.record_write();
                }
            }
            return Ok(Applied::default());
        };
        let fetched = self.row_locks(commit.ops.iter().map(|op| (op.table, op.op.key())));
        Err(turn.reject(stop, UsedRows { here: Vec::new(), fetched }))
    }

    async fn coordinate(
        &mut self,
        on_handles @ Commit { checks, ops, .. }: &Commit<'_>,
        (locks, lock_use): (Option<Coordinator>, &LockUse),
        id: Option<Box<CommitId>>,
    ) -> Result<(), Stop> {
        self.locate(ops, lock_use).await?;
        let mut checks = checks.clone();
        if lock_use.checks(&self.catalog, on_handles) {
            checks.extend(self.lock_checks(lock_use)?);
        }
        let (ops, mut reads) = (self.stored_ops(ops)?, self.reads());
        reads.checks.extend(self.pieces.values().flat_map(Piece::checks));
        if locks.is_none() && ops.is_empty() && checks.is_empty() && !self.depends_on_locks() {
            debug_assert!(self.scans.is_empty(), "a closure without writes has nothing to validate");
            return reads.validate(&self.catalog).await.map_err(before_commit);
        }
        let whole = self.tables.values().filter(|used| used.is_used_whole).flat_map(UsedTable::destinations);
        reads.checks.extend(whole.map(|to| Check::Locked { table: self.pieces[&to].table }));
        reads.checks.extend(self.scans.iter().map(|scan| scan.read.check()));
        let mut commit = Commit { checks: [checks, reads.checks].concat(), ops, ..Commit::default() };
        let (tables, mut values) =
            (self.tables.values().map(|used| used.handle.clone()).collect(), Vec::new());
        let coordinator = locks.unwrap_or_else(|| Coordinator::new(self.catalog.clone()));
        let committed =
            coordinator.claim_unique_values(tables, &mut commit, &mut values).await.map(|mut coordinator| {
                coordinator.commit_id = id;
                coordinator.commit(commit)
            });
        self.value_locks = values;
        Ok(committed?.await?)
    }

    /// One check of the explicit locks for each group in which the attempt has used records.
    fn lock_checks(&self, lock_use: &LockUse) -> Result<Vec<Check<'static>>, TableError> {
        let of_records = self.pieces.iter().filter(|(to, _)| database_number(to.table()).is_none());
        let by_group = BTreeMap::from_iter(of_records.map(|(_, piece)| (piece.table.slot(), piece.table)));
        let stored = |to: &Destination| self.pieces.get(to).map(|piece| piece.table);
        by_group.into_values().map(|table| lock_use.check_in(table, stored)).collect()
    }

    /// Finds the stored tables that a closure writes or has locked without having read them, with one request per group.
    async fn locate(&mut self, ops: &[TableOp<'_>], lock_use: &LockUse) -> Result<(), Stop> {
        let mut by_group = BTreeMap::<GroupId, BTreeMap<Destination, TableId>>::new();
        let written = ops
            .iter()
            .filter_map(|TableOp { table, op }| Some((self.destination(*table, op.key()?)?, *table)));
        let locked = lock_use.held_rows().filter_map(|row| {
            let (table, _) = self.tables.iter().find(|(_, used)| used.schema.name() == row.to.table())?;
            Some((row.to.clone(), *table))
        });
        for (to, table) in written.chain(locked).filter(|(to, _)| !self.pieces.contains_key(to)) {
            by_group.entry(self.group_of(&to)?).or_default().insert(to, table);
        }
        let mut asked = Vec::new();
        for (group, tables) in &by_group {
            asked.push(self.catalog.ask_group(*group, Request::Locate(tables.keys().cloned().collect())));
        }
        let replies = try_join_all(asked).await.map_err(before_commit)?;
        for (tables, reply) in by_group.into_values().zip(replies) {
            let Reply::Targets(targets) = reply else { return Err(undecodable().into()) };
            for ((to, table), target) in tables.into_iter().zip(targets) {
                self.add_target(table, &to, target)?;
            }
        }
        self.tables.values().find(|used| !used.is_unchanged()).map_or(Ok(()), |used| Err(used.outdated()))
    }

    /// The same operations on the stored tables.
    fn stored_ops<'o>(&self, ops: &[TableOp<'o>]) -> Result<Vec<TableOp<'o>>, Stop> {
        let mut stored = Vec::with_capacity(ops.len());
        for TableOp { table, op } in ops {
            // The handle may have been redirected since it was added.
            let used = self.tables.get(table).ok_or(Again::Conflict(None))?;
            debug_assert!(op.key().is_some() || *op == Op::Clear && used.is_used_whole);
            for to in op.key().map_or_else(|| used.destinations(), |key| vec![used.destination(key)]) {
                let piece = self.pieces[&to];
                if piece.is_read_only {
                    return Err(TableError::ReadOnly(to.table().to_owned()).into());
                }
                stored.push(TableOp { table: piece.table, op: op.clone() });
            }
        }
        Ok(stored)
    }
}

/// Classifies the error of a step that cannot have applied the transaction.
pub(super) fn before_commit(error: TableError) -> Stop {
    match before_decision(error) {
        TableError::Loading { table, .. } => Again::Relocated(table).into(),
        other => other.into(),
    }
}
