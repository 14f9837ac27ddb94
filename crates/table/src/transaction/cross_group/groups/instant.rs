//! The reads by key of a closure, which must be consistent before the attempt commits.
//!
//! Invariant: there is one instant at which all rows read so far were current. A row that has not changed since an
//! earlier instant needs no check. Any other row moves the instant forward, so the earlier reads are validated before it
//! is returned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_store::{Group, GroupId, Row, StoreError, TableId};
use serde_bytes::ByteBuf;

use super::{Groups, before_commit};
use crate::router::Destination;
use crate::router::remote::undecodable;
use crate::transaction::cross_group::call::{Reply, Request, usable_replica};
use crate::transaction::cross_group::rows::{DatedRow, Found, Piece};
use crate::transaction::retry::{Again, Stop};

/// The evidence that the rows read so far were current together.
#[derive(Default)]
pub(super) struct Instant {
    /// For each group, a commit clock from before it.
    clocks: BTreeMap<GroupId, u64>,
    /// The replicas on this node that have all commits up to it, and so need no further barrier.
    caught_up: BTreeMap<GroupId, Arc<dyn Group>>,
    /// The router's count of schema changes. The two maps say nothing about a table that has arrived since then.
    schema_changes: u64,
    /// The earliest expiry among the rows read.
    pub(super) first_expiry: Option<u64>,
}

impl Instant {
    pub(super) fn clock_of(&self, group: GroupId) -> Option<u64> {
        self.clocks.get(&group).copied()
    }

    /// Whether rows that have not changed since a commit clock, and were read at `now_ms`, were the same at the instant.
    pub(super) fn covers(&self, group: GroupId, changed_at: u64, now_ms: u64) -> bool {
        self.clock_of(group).is_some_and(|known| changed_at <= known)
            && self.first_expiry.is_none_or(|at_ms| now_ms < at_ms)
    }

    /// Records that the instant is now later than this commit clock.
    pub(super) fn advance(&mut self, group: GroupId, clock: u64) {
        let known = self.clocks.entry(group).or_default();
        *known = clock.max(*known);
    }

    pub(super) fn forget_barriers(&mut self) {
        self.caught_up.clear();
    }

    pub(super) fn add_expiry(&mut self, at_ms: Option<u64>) {
        self.first_expiry = self.first_expiry.into_iter().chain(at_ms).min();
    }
}

impl Groups {
    /// Reads a key of an added table, and adds it to the read set.
    pub(crate) async fn read(&mut self, table: TableId, key: &[u8]) -> Result<Option<Row>, Stop> {
        let to = self.tables[&table].destination(key);
        let group = self.group_of(&to)?;
        self.forget_groups_if_outdated();
        let DatedRow { target, row, changed_at, clock, now_ms } = self.read_dated(group, &to, key).await?;
        self.add_target(table, &to, target)?;
        let is_outdated = self.forget_groups_if_outdated();
        if !self.instant.covers(group, changed_at, now_ms) {
            self.validate().await?;
            if !is_outdated {
                self.instant.advance(group, clock);
            }
            self.instant.caught_up.retain(|other, _| *other == group);
        }
        let row = if let Found::Row(row) = row { Some(row) } else { None };
        self.instant.add_expiry(row.as_ref().and_then(Row::expires_at));
        self.add_row(table, key.to_vec(), (row.as_ref().map_or(0, Row::read_version), clock))?.is_read = true;
        Ok(row)
    }

    /// Returns whether a table may have arrived in a group since the last call.
    pub(super) fn forget_groups_if_outdated(&mut self) -> bool {
        let (changes, instant) =
            (self.catalog.router.schema_changes.load(Ordering::SeqCst), &mut self.instant);
        let is_outdated = std::mem::replace(&mut instant.schema_changes, changes) != changes;
        if is_outdated {
            (instant.clocks, instant.caught_up) = Default::default();
        }
        is_outdated
    }

    async fn read_dated(&mut self, group: GroupId, to: &Destination, key: &[u8]) -> Result<DatedRow, Stop> {
        let (catalog, before) = (&self.catalog, self.instant.caught_up.remove(&group));
        let Some((replica, table)) = usable_replica(catalog, group).zip(catalog.directory().admit(to, group))
        else {
            let reply = catalog.ask_group(group, Request::ReadRow(to.clone(), ByteBuf::from(key))).await;
            let Reply::Row(row) = reply.map_err(before_commit)? else { return Err(undecodable().into()) };
            return Ok(row);
        };
        let explain = |cause| match cause {
            StoreError::NoQuorum(_) | StoreError::Damaged { .. } => {
                Stop::Failed(table.explain_for_first_version(cause))
            }
            _ => Again::Relocated(to.table().to_owned()).into(),
        };
        if !before.is_some_and(|known| Arc::ptr_eq(&known, &replica)) {
            replica.read().await.map_err(explain)?;
        }
        let row = DatedRow::read(&*replica, &table, key).await.map_err(explain)?;
        self.instant.caught_up.insert(group, replica);
        Ok(row)
    }

    /// Checks that all rows that were read are still current.
    pub(super) async fn validate(&self) -> Result<(), Stop> {
        let mut reads = self.reads();
        reads.scans.extend(self.scans.iter().map(|scan| scan.unchanged(self.instant.first_expiry)));
        let read = |piece: &&Piece| {
            reads.checks.iter().any(|check| check.table() == piece.table)
                || self.scans.iter().any(|scan| scan.read.table == piece.table)
        };
        let pieces = Vec::from_iter(self.pieces.values().filter(read).flat_map(Piece::checks));
        reads.checks.extend(pieces);
        reads.validate(&self.catalog).await.map_err(before_commit)
    }
}
