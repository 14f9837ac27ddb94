//! The retry queues, for callers that build and retry their own commits, such as scripts.
//!
//! After its first conflict, a contender queues for the rows that changed. After the second it *closes* those
//! rows, which makes other writers on this node wait. If the conflicts keep moving to other rows, it queues
//! for the whole tables. From the third conflict on, it also locks replicated rows against the writers of all nodes.
//!
//! A contender never waits for a row while it has closed another.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Applied, Check, Commit, CommitResult, TableId, TableOp};

use super::cross_group::Contention;
use super::retry::ROWS_MAX;
use super::retry_queues::{ContestedRow, RetryTurn, with_timeout};
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::table::Table;

/// The conflict counts, modulo [`BLOCKING_CYCLE`], at which a contender blocks other writers of its rows.
const BLOCKING_CONFLICTS: Range<u32> = 2..8;
/// The length, in conflicts, of the cycle in which a contender first blocks other writers and then stops
/// blocking them. It stops because blocking may not help: the queue holds only writers on this node.
const BLOCKING_CYCLE: u32 = 32;
/// The number of conflicts after which a contender locks the replicated rows that it reads.
const CONFLICTS_BEFORE_LOCKING: u32 = 3;
/// After this many conflicts on previously uncontested rows, a contender queues for whole tables.
const MAX_ROW_SET_EXTENSIONS: u32 = 3;

/// The state of one commit that is rebuilt after each conflict. Dropping it releases its rows.
pub struct Contender {
    catalog: Arc<Catalog>,
    longest_attempt: Duration,
    /// The rows that the last commit read, with their versions.
    reads: Vec<(TableId, Box<[u8]>, u64)>,
    /// The rows to queue for.
    rows: BTreeSet<ContestedRow>,
    turn: Option<RetryTurn>,
    conflicts: u32,
    widenings: u32,
    contention: Contention,
}

impl Contender {
    /// Creates a contender. Other writers wait up to `longest_attempt` for its rows, so an attempt must never wait for another writer.
    #[must_use]
    pub fn new(catalog: Arc<Catalog>, longest_attempt: Duration) -> Self {
        let (reads, rows) = (Vec::new(), BTreeSet::new());
        Self {
            catalog,
            longest_attempt,
            reads,
            rows,
            turn: None,
            conflicts: 0,
            widenings: 0,
            contention: Contention::default(),
        }
    }

    /// Like [`Catalog::submit`], but does not wait for rows on which this contender itself blocks other
    /// writers. The result may lack the outcomes.
    ///
    /// # Errors
    /// Same as [`Catalog::submit`]. After `Conflict`, call [`Contender::conflicted`].
    pub fn submit<'a>(
        &mut self,
        checks: Vec<Check<'a>>,
        ops: Vec<TableOp<'a>>,
    ) -> CommitResult<Result<Applied, TableError>> {
        let read = |check: &Check<'_>| match check {
            Check::Key { table, key, version } => Some((*table, Box::from(&**key), *version)),
            _ => None,
        };
        self.reads = checks.iter().filter_map(read).collect();
        let mut commit = Commit { checks, ops, ..Commit::default() };
        if let Some(committed) = self.contention.take_locks().and_then(|locks| locks.commit_local(&commit)) {
            return CommitResult::Later(Box::pin(
                async move { committed.await.map(|()| Applied::default()) },
            ));
        }
        if self.turn.is_none() || self.writes_rows_blocked_by_others(&commit.ops) {
            self.turn = None;
            return self.catalog.submit(commit.checks, commit.ops);
        }
        self.catalog.submit_explained(&mut commit)
    }

    /// Records that the last commit conflicted, and waits until the next attempt should start.
    pub async fn conflicted(&mut self) {
        self.conflicts += 1;
        let reads = Vec::from_iter(self.reads.iter().map(|(table, key, _)| (*table, Some(key.clone()))));
        self.contention.record(self.catalog.row_locks(&reads));
        let closes = BLOCKING_CONFLICTS.contains(&(self.conflicts % BLOCKING_CYCLE));
        if self.add_changed_rows() || !closes || self.turn.is_none() {
            // Release the current rows first. This lets waiting writers proceed and preserves the lock order.
            self.turn = None;
            self.turn =
                with_timeout(self.longest_attempt, self.catalog.local.retry_queues.take(&self.rows)).await;
        }
        if closes && let Some(turn) = &mut self.turn {
            turn.block_writers_for(self.longest_attempt);
        }
        if self.conflicts >= CONFLICTS_BEFORE_LOCKING {
            self.contention.lock(&self.catalog, self.longest_attempt).await;
        }
    }

    fn writes_rows_blocked_by_others(&self, ops: &[TableOp<'_>]) -> bool {
        let retry_queues = &self.catalog.local.retry_queues;
        if !retry_queues.has_blocked_rows() {
            return false;
        }
        let written: Vec<_> =
            ops.iter().filter(|op| !op.op.is_read()).map(|op| (op.table, op.op.key())).collect();
        !retry_queues.blocked_among(&written).is_subset(&self.rows)
    }

    /// Adds the rows that changed since they were read. Returns whether there were new ones.
    fn add_changed_rows(&mut self) -> bool {
        let tables: BTreeMap<TableId, Arc<Table>> =
            self.catalog.directory().tables().into_iter().map(|table| (table.id(), table)).collect();
        let before = self.rows.len();
        for (id, key, version) in std::mem::take(&mut self.reads) {
            let current =
                |table: &Arc<Table>| Some(table.here()?.get(&key).ok()?.map_or(0, |row| row.read_version()));
            if !self.rows.contains(&(id, None)) && tables.get(&id).and_then(current) != Some(version) {
                self.rows.insert((id, Some(key)));
            }
        }
        if self.rows.len() == before {
            return false;
        }
        self.widenings += 1;
        if self.rows.len() > ROWS_MAX || self.widenings > MAX_ROW_SET_EXTENSIONS {
            self.rows = self.rows.iter().map(|(table, _)| (*table, None)).collect();
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::{Expiry, Op, SystemClock, When};

    use super::*;

    fn put(table: TableId, key: &[u8]) -> Vec<TableOp<'_>> {
        let (key, body) = (key.into(), b"value"[..].into());
        let op = Op::Put { key, body, expiry: Expiry::Never, when: When::Always, over_bytes_only: false };
        vec![TableOp { table, op }]
    }

    fn read<'a>(catalog: &Catalog, key: &'a [u8]) -> Vec<Check<'a>> {
        let table = catalog.database(0);
        let version = table.local().unwrap().get(key).unwrap().map_or(0, |row| row.read_version());
        vec![Check::Key { table: table.id(), key: key.into(), version }]
    }

    /// Runs an attempt whose row is overwritten by a writer that does not queue, like a writer on another
    /// node.
    async fn mark_conflict(contender: &mut Contender, key: &[u8]) {
        let catalog = contender.catalog.clone();
        let (table, checks) = (catalog.database(0), read(&catalog, key));
        table.local().unwrap().submit_now(&put(table.id(), key)[0].op).unwrap().unwrap();
        let result = contender.submit(checks, put(table.id(), key)).await;
        assert!(matches!(result, Err(TableError::Conflict)));
        contender.conflicted().await;
    }

    fn writer_waits(catalog: &Catalog, key: &[u8]) -> bool {
        catalog.submit(Vec::new(), put(catalog.database(0).id(), key)).ready().is_none()
    }

    fn contender() -> (Arc<Catalog>, Contender) {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        (catalog.clone(), Contender::new(catalog, Duration::from_secs(60)))
    }

    #[tokio::test]
    async fn only_writers_of_the_contested_row_wait_after_two_conflicts() {
        let (catalog, mut contender) = contender();
        mark_conflict(&mut contender, b"hot").await;
        assert!(!writer_waits(&catalog, b"hot"));
        mark_conflict(&mut contender, b"hot").await;
        assert!(writer_waits(&catalog, b"hot") && !writer_waits(&catalog, b"other"));
        let result = contender.submit(read(&catalog, b"hot"), put(catalog.database(0).id(), b"hot"));
        assert!(matches!(result.ready(), Some(Ok(_))));
        drop(contender);
        assert!(!writer_waits(&catalog, b"hot"));
    }

    #[tokio::test]
    async fn conflicts_on_changing_rows_block_the_whole_table() {
        let (catalog, mut contender) = contender();
        for key in 0..=MAX_ROW_SET_EXTENSIONS {
            assert!(!writer_waits(&catalog, b"other"));
            mark_conflict(&mut contender, &key.to_le_bytes()).await;
        }
        assert!(writer_waits(&catalog, b"other"));
    }

    #[tokio::test]
    async fn rows_are_reopened_when_closing_does_not_help() {
        let (catalog, mut contender) = contender();
        for _ in 1..BLOCKING_CONFLICTS.end {
            mark_conflict(&mut contender, b"hot").await;
        }
        assert!(writer_waits(&catalog, b"hot"));
        mark_conflict(&mut contender, b"hot").await;
        assert!(!writer_waits(&catalog, b"hot"));
    }
}
