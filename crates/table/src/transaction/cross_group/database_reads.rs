//! Reads keys of a partitioned database at one instant, without an attempt.
//!
//! Each group is first *dated*: its commit clock is noted, which needs no barrier, and no message for a local replica. Its
//! rows are then read behind a barrier, and must not have changed since that clock. They were therefore all current between
//! the two steps. A single remote group needs no date, because it is read between them.

use std::sync::Arc;

use futures_util::future::try_join_all;
use mnemon_control::FormatLevel;
use mnemon_store::{Group, GroupId, Row, Store, StoreError};
use serde::{Deserialize, Serialize};
use serde_bytes::{ByteBuf, Bytes};

use super::call::{Reply, Request, usable_replica};
use super::groups::before_commit;
use super::readers::await_writers;
use super::rows::{Extent, Found};
use crate::catalog::Catalog;
use crate::directory::Partitioned;
use crate::error::TableError;
use crate::router::Destination;
use crate::router::remote::undecodable;
use crate::table::Table;
use crate::transaction::retry::Stop;

/// The keys of one group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct GroupKeys {
    /// The partition of the first key, which identifies the layout.
    pub(super) first: Destination,
    /// The encoded list.
    keys: ByteBuf,
    /// Whether the rows must be sent, so that large ones are left out.
    is_remote: bool,
}

/// The state of a replica at one moment.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Date {
    clock: u64,
    now_ms: u64,
    /// A digest of the partitions' table IDs, which changes if one of them leaves the group and returns.
    tables: u64,
}

/// The keys of one group, and their positions among all keys.
struct Part {
    group: GroupId,
    keys: GroupKeys,
    positions: Vec<usize>,
}

impl Catalog {
    /// The rows under these keys. Returns `None` if an [attempt](crate::Attempt::across_groups) must read them, for
    /// example because they keep changing, are moving, or are too large to send.
    ///
    /// # Errors
    /// `NoQuorum`, `Damaged`.
    pub async fn read_partitions(
        &self,
        of: &Partitioned,
        keys: &[&[u8]],
    ) -> Result<Option<Vec<Option<Row>>>, TableError> {
        let Some(parts) = self.split_keys(of, keys) else { return Ok(None) };
        // A follower is often a little behind at first, but not after its barrier.
        for _ in 0..2 {
            match self.read_parts(&parts, keys.len()).await.map_err(before_commit) {
                Ok(rows) => return Ok(rows),
                Err(Stop::Again(_)) => {}
                Err(Stop::Failed(cause)) => return Err(cause),
            }
        }
        Ok(None)
    }

    fn split_keys(&self, of: &Partitioned, keys: &[&[u8]]) -> Option<Vec<Part>> {
        let (directory, mut groups) = (self.directory(), Vec::<(GroupId, Vec<usize>)>::new());
        for (position, key) in keys.iter().enumerate() {
            let group = directory.group_of(&of.names()[of.of_key(key)])?;
            let index = groups.iter().position(|(known, _)| *known == group).unwrap_or_else(|| {
                groups.push((group, Vec::new()));
                groups.len() - 1
            });
            groups[index].1.push(position);
        }
        let part = |(group, positions): (GroupId, Vec<usize>)| {
            let own = Vec::from_iter(positions.iter().map(|position| Bytes::new(keys[*position])));
            let (first, bytes) = (of.destination(of.of_key(own[0])), postcard::serialized_size(&own).ok()?);
            let keys = postcard::serialize_with_flavor(&own, Vec::with_capacity(bytes)).ok()?;
            let keys = GroupKeys {
                first,
                keys: ByteBuf::from(keys),
                is_remote: usable_replica(self, group).is_none(),
            };
            directory.is_raft_group(group).then_some(Part { group, keys, positions })
        };
        let is_supported = groups.len() > 1 && self.router.has_level(FormatLevel::SAFE_DEFAULTS);
        is_supported.then(|| groups.into_iter().map(part).collect())?
    }

    async fn read_parts(&self, parts: &[Part], count: usize) -> Result<Option<Vec<Option<Row>>>, TableError> {
        let has_one_remote = parts.iter().filter(|part| part.keys.is_remote).count() == 1;
        let (undated, dated): (Vec<_>, Vec<_>) =
            parts.iter().partition(|part| has_one_remote && part.keys.is_remote);
        let date = |part: &&Part| self.ask_group(part.group, Request::DateKeys(part.keys.clone()));
        let read =
            |part: &Part, since| self.ask_group(part.group, Request::ReadKeys(part.keys.clone(), since));
        let dates = try_join_all(dated.iter().map(date)).await?;
        let mut replies = try_join_all(undated.iter().map(|part| read(part, None))).await?;
        let mut reads = Vec::with_capacity(dated.len());
        for (part, date) in dated.iter().zip(dates) {
            let Reply::Date(date) = date else { return Err(undecodable()) };
            reads.push(read(part, Some(date)));
        }
        replies.extend(try_join_all(reads).await?);

        let mut rows = vec![None; count];
        for (part, reply) in undated.iter().chain(&dated).zip(replies) {
            let Reply::Keys(found) = reply else { return Err(undecodable()) };
            if found.len() != part.positions.len() {
                return Err(undecodable());
            }
            for (position, found) in part.positions.iter().zip(found) {
                match found {
                    Found::Absent => {}
                    Found::Row(row) => rows[*position] = Some(row),
                    Found::Large { .. } | Found::Omitted => return Ok(None),
                }
            }
        }
        Ok(Some(rows))
    }
}

/// A key, and this node's replica of its partition.
type Located<'k> = (&'k Bytes, Arc<Table>);

impl GroupKeys {
    /// `first` is this node's replica of the first partition.
    fn locate(&self, first: &Table) -> Result<Vec<Located<'_>>, StoreError> {
        let keys: Vec<&Bytes> =
            postcard::from_bytes(&self.keys).map_err(|cause| StoreError::Encoding(cause.to_string()))?;
        let directory = first.router.catalog().ok_or(StoreError::Closed)?.directory();
        let moved = || StoreError::WriteLocked(first.id());
        let of = directory
            .partitions_of(self.first.table())
            .filter(|of| self.first.epoch() == Some(of.epoch))
            .ok_or_else(moved)?;
        let mut located = Vec::with_capacity(keys.len());
        for key in keys {
            let is_usable = |of: &Arc<Table>| of.id().slot() == first.id().slot() && of.check_open().is_ok();
            let replica = directory.partition_here(&of.names()[of.of_key(key)]).filter(is_usable);
            located.push((key, replica.ok_or_else(moved)?));
        }
        Ok(located)
    }

    pub(super) fn date(&self, store: &Store, first: &Table) -> Result<Date, StoreError> {
        Ok(Date::of(store, &self.locate(first)?))
    }

    /// Reads the rows at one moment after a read barrier. Conflicts if one of them may have changed `since`.
    pub(super) async fn read(
        &self,
        group: &dyn Group,
        first: &Table,
        since: Option<Date>,
    ) -> Result<Vec<Found>, StoreError> {
        group.read().await?;
        let (store, located) = (group.store(), self.locate(first)?);
        // The clock comes first, because a commit up to it may depend on a transaction that is prepared to write a key.
        let now = Date::of(store, &located);
        if !store.pending.is_empty() {
            let rows = Vec::from_iter(located.iter().map(|(key, table)| (table.id(), Some(&key[..]))));
            await_writers(store, &rows).await?;
        }
        let (since, mut bytes, mut found) = (since.unwrap_or(now), 0, Vec::with_capacity(located.len()));
        for (key, table) in &located {
            let conflict = || StoreError::Conflict { table: table.id(), key: Some(key[..].into()) };
            let row = since.read_unchanged(store, table, key)?.filter(|_| since.tables == now.tables);
            let row = row.ok_or_else(conflict)?;
            found.push(match self.is_remote {
                true => Found::new(row, Extent::Small, &mut bytes),
                false => row.map_or(Found::Absent, Found::Row),
            });
        }
        // Another group may already accept writes to these rows.
        let left = located.iter().find(|(_, table)| table.may_have_left());
        left.map_or(Ok(found), |(_, table)| Err(StoreError::WriteLocked(table.id())))
    }
}

impl Date {
    fn of(store: &Store, located: &[Located<'_>]) -> Self {
        let digest =
            |digest: u64, (_, table): &Located<'_>| digest.wrapping_mul(31).wrapping_add(table.id().0.into());
        Self { clock: store.clock(), now_ms: store.now_ms(), tables: located.iter().fold(0, digest) }
    }

    /// Returns `None` if the row may have changed or expired since this date.
    fn read_unchanged(
        &self,
        store: &Store,
        table: &Table,
        key: &[u8],
    ) -> Result<Option<Option<Row>>, StoreError> {
        let rows = table.first_version().here().ok_or(StoreError::Closed)?;
        let (copy, row) = (rows.copy(), store.read(rows.copy(), key)?);
        let version_then =
            || Ok::<_, StoreError>(store.read_at_time(copy, key, self.now_ms)?.map(|row| row.read_version()));
        let is_unchanged = match &row {
            None => version_then()?.is_none() && !store.may_have_been(copy, key, self.clock),
            Some(row) if row.version() > self.clock => false,
            // Fields of a hash may have expired.
            Some(row) => !row.is_collection() || version_then()? == Some(row.read_version()),
        };
        // Restored rows are older than the switch that has made them visible.
        Ok((is_unchanged && rows.since().max(copy.swapped()) <= self.clock).then_some(row))
    }
}
