//! Validates the reads of an attempt without committing. This needs a read barrier in each group, but no locks.

use futures_util::future::try_join_all;
use mnemon_store::{Check, Commit, Group, Store, StoreError, TableId};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::call::Request;
use super::coordinator::before_decision;
use super::readers::await_writers;
use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::transaction::replica_reads::ScanRange;

/// A key that a client has watched.
#[derive(Clone, Debug)]
pub struct WatchedKey {
    /// The stored table or partition.
    pub table: TableId,
    /// The key.
    pub key: Vec<u8>,
    /// The row's version, or 0 if it was absent.
    pub version: u64,
    /// The group's commit clock at that time.
    pub clock: u64,
}

/// A read set in any number of groups.
#[derive(Default)]
pub(super) struct Reads<'k> {
    pub(super) checks: Vec<Check<'k>>,
    absent: Vec<Absence>,
    /// Their tables must also have checks.
    pub(super) scans: Vec<UnchangedRange>,
}

impl<'k> Reads<'k> {
    pub(super) fn of(watched: &'k [WatchedKey]) -> Self {
        let mut reads = Self::default();
        watched.iter().for_each(|of| reads.add(of.table, &of.key, of.version, of.clock));
        reads
    }

    pub(super) fn add(&mut self, table: TableId, key: &'k [u8], version: u64, clock: u64) {
        self.checks.push(Check::Key { table, key: key.into(), version });
        self.absent.extend((version == 0).then(|| (table, ByteBuf::from(key), clock)));
    }

    /// Checks that all rows were unchanged at the time of the call. Nothing is logged.
    pub(super) fn validate(self, catalog: &'k Catalog) -> Boxed<'k, ()> {
        Box::pin(async move {
            let parts = catalog.split_by_group(Commit { checks: self.checks, ..Commit::default() });
            let mut asked = Vec::new();
            for (group, commit) in parts.map_err(|cause| catalog.explain(cause))? {
                let absent = self.absent.iter().filter(|(table, ..)| table.is_in(group)).cloned().collect();
                let scans = Vec::from_iter(self.scans.iter().filter(|scan| scan.table.is_in(group)).cloned());
                let reads = ReadSet { commit, absent };
                let request = if scans.is_empty() {
                    Request::Validate(reads)
                } else {
                    Request::ValidateScans(reads, scans)
                };
                asked.push(catalog.ask_group(group, request));
            }
            try_join_all(asked).await.map(drop).map_err(before_decision)
        })
    }
}

/// A key that was absent at a commit clock.
type Absence = (TableId, ByteBuf, u64);

/// One group's part of a transaction that does not write.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ReadSet {
    /// An encoded commit without operations.
    commit: ByteBuf,
    /// The groups are validated at different times, so these keys must not have existed in between either.
    absent: Vec<Absence>,
}

impl ReadSet {
    /// Checks that the rows were unchanged from their reads until this call.
    pub(super) async fn validate(&self, group: &dyn Group) -> Result<(), StoreError> {
        let (store, commit) = (group.store(), Commit::decode(&self.commit)?);
        group.read().await?;
        for (table, fence) in group.fences() {
            // Another group may already accept writes to these rows.
            if fence.placeholder.is_some() && commit.checks.iter().any(|check| check.table() == table) {
                return Err(StoreError::WriteLocked(table));
            }
        }
        let keys = commit.checks.iter().filter_map(|check| Some((check.table(), Some(check.key()?))));
        await_writers(store, &Vec::from_iter(keys)).await?;
        store.dry_run(&Commit { time_ms: store.now_ms(), ..commit })?;
        for (table, key, clock) in &self.absent {
            if store.may_have_been(&*store.copy(*table)?, key, *clock) {
                return Err(StoreError::Conflict { table: *table, key: Some(key.as_slice().into()) });
            }
        }
        Ok(())
    }
}

/// The condition that a scan has had the same result ever since it ran.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct UnchangedRange {
    pub(super) table: TableId,
    pub(super) range: ScanRange,
    /// A commit clock at which its rows were current.
    pub(super) clock: u64,
    /// None of them expires before this time.
    pub(super) expires_at: Option<u64>,
}

impl UnchangedRange {
    /// Call this after a read barrier.
    pub(super) async fn validate(&self, store: &Store) -> Result<(), StoreError> {
        await_writers(store, &[(self.table, None)]).await?;
        let (copy, mut scan) = (store.copy(self.table)?, self.range.scan());
        let mut has_changed = self.expires_at.is_some_and(|at_ms| at_ms <= store.now_ms());
        while !has_changed && let Some(page) = scan.next_page(store, &copy, None)? {
            has_changed =
                page.last_removal > self.clock || page.rows.iter().any(|row| row.version() > self.clock);
        }
        if has_changed { Err(StoreError::Conflict { table: self.table, key: None }) } else { Ok(()) }
    }
}
