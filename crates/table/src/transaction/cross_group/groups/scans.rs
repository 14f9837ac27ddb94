//! The searches of a closure. A replica runs each on its rows and the attempt's writes, and returns what it has read, for
//! the commit to check.
//!
//! Below format level 19, the replicas cannot do that, so the transaction locks the table instead (`whole_tables.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use mnemon_control::FormatLevel;
use mnemon_store::{Commit, GroupId, Kind, StoreError, TableId};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Groups, before_commit};
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::view::View as _;
use crate::router::Destination;
use crate::router::remote::{Read, Reply, Request, undecodable};
use crate::table::Table;
use crate::transaction::attempt::Attempt;
use crate::transaction::consistent::{AttemptView, SCANNED_MAX};
use crate::transaction::cross_group::read_states::ReadState;
use crate::transaction::cross_group::rows::Target;
use crate::transaction::cross_group::validation::UnchangedRange;
use crate::transaction::replica_reads::{ReadSchema, ScanRead};
use crate::transaction::retry::{Again, Stop};

/// A scan in the read set.
pub(super) struct DatedScan {
    pub(super) to: Destination,
    pub(super) read: ScanRead,
    /// A commit clock at which its rows were current.
    clock: u64,
    /// The rows that count towards the limit on scans.
    counted: usize,
}

/// An attempt's reads of one stored table.
#[derive(Serialize, Deserialize)]
pub(crate) struct TableReads {
    target: Target,
    keys: Vec<(ByteBuf, u64)>,
    scans: Vec<ScanRead>,
    counted: usize,
    /// A commit clock at which all of this was current.
    clock: u64,
    now_ms: u64,
    first_expiry: Option<u64>,
}

impl DatedScan {
    pub(super) fn unchanged(&self, expires_at: Option<u64>) -> UnchangedRange {
        UnchangedRange {
            table: self.read.table,
            range: self.read.range.clone(),
            clock: self.clock,
            expires_at,
        }
    }
}

impl TableReads {
    /// The reads of an attempt in one of this node's replicas.
    fn of(attempt: &Attempt<'_>, table: &Table) -> Result<Self, StoreError> {
        let (id, reads) = (table.first_version().id(), &attempt.replica);
        let read = attempt.overlay.entries().iter().filter(|entry| entry.table == id);
        let scans = Vec::from_iter(reads.scans.iter().filter(|scan| scan.table == id).cloned());
        Ok(Self {
            target: Target::of(table)?,
            keys: read.filter_map(|entry| Some((ByteBuf::from(entry.key()), entry.seen?))).collect(),
            counted: reads.scanned.min(scans.iter().map(|scan| scan.seen.len()).sum()),
            scans,
            clock: reads.clock,
            now_ms: table.first_version().now_ms(),
            first_expiry: reads.first_expiry,
        })
    }

    /// Takes the reads of an attempt that has begun on this node's replica, and continues across groups.
    pub(crate) fn of_all(attempt: &Attempt<'_>, groups: &Groups) -> Result<Vec<(Arc<Table>, Self)>, Stop> {
        let of_table = |noted: &ReadSchema| {
            let handle =
                groups.catalog.directory().table_with_id(noted.table).ok_or(Again::Conflict(None))?;
            let (moved, table) = (|| Again::Relocated(handle.name()), handle.first_version());
            let reads = Self::of(attempt, &handle).map_err(|_| moved())?;
            let is_swapped = |&(id, clock): &(TableId, u64)| {
                id == noted.table && table.here().is_none_or(|rows| rows.swapped() != clock)
            };
            // These come last, so that the target describes the table that was read.
            if table.schema_version() != noted.version || attempt.replica.swapped.iter().any(is_swapped) {
                return Err(moved().into());
            }
            Ok((handle.clone(), reads))
        };
        attempt.replica.schemas.iter().map(of_table).collect()
    }
}

impl Groups {
    /// Adds the reads of an attempt that has begun on this node's replica. If it stops halfway, the attempt must run again.
    pub(crate) fn adopt(&mut self, tables: Vec<(Arc<Table>, TableReads)>) -> Result<(), Stop> {
        let mut has_locks = true;
        for (handle, mut reads) in tables {
            let table = self.add_table(&handle).map_err(|_| Again::Relocated(handle.name()))?;
            if !reads.scans.is_empty() && !self.can_check_scans() {
                reads.scans.clear();
                has_locks &= self.depend_on_lock(table);
            }
            self.add_reads(table, Destination::whole(handle.name()), reads)?;
        }
        if has_locks { Ok(()) } else { Err(Again::Unlocked.into()) }
    }

    fn can_check_scans(&self) -> bool {
        self.catalog.router.has_level(FormatLevel::SAFE_DEFAULTS)
    }

    /// Runs the parts of a search in an added table, each with the attempt's encoded writes to its destination.
    pub(crate) async fn search(
        &mut self,
        table: TableId,
        parts: Vec<(Destination, Read, Vec<u8>)>,
    ) -> Result<Vec<(Destination, Result<Reply, TableError>)>, Stop> {
        let (handle, can_check) = (self.tables[&table].handle.clone(), self.can_check_scans());
        if !can_check {
            self.use_whole(&handle).await?;
        }
        self.forget_groups_if_outdated();
        let (mut asked, mut places) = (Vec::new(), Vec::new());
        for (to, read, writes) in parts {
            let group = self.group_of(&to)?;
            let state = match can_check {
                true => ReadState::InAttempt { writes: writes.into(), clock: self.instant.clock_of(group) },
                false => ReadState::After(writes.into()),
            };
            asked.push(handle.first_version().ask_at(to.clone(), Request::ReadIn(state, Some(read))));
            places.push((to, group));
        }
        let (mut replies, mut newer) = (Vec::new(), Vec::new());
        let (answers, is_outdated) = (join_all(asked).await, self.forget_groups_if_outdated());
        if !self.tables[&table].is_unchanged() {
            return Err(self.tables[&table].outdated());
        }
        for ((to, group), answer) in places.into_iter().zip(answers) {
            let reply = match answer.map_err(before_commit)? {
                Reply::Searched { reply, reads } => {
                    let reads: TableReads = postcard::from_bytes(&reads).map_err(|_| undecodable())?;
                    if self.instant.covers(group, reads.clock, reads.now_ms) {
                        self.add_reads(table, to.clone(), reads)?;
                    } else {
                        newer.push((to.clone(), group, reads));
                    }
                    *reply
                }
                under_lock => under_lock,
            };
            replies.push((to, reply));
        }
        self.advance_to(table, newer, is_outdated).await?;
        self.check_scanned()?;
        let unless_refused = |(to, reply)| match reply {
            Reply::Refused(refusal) => {
                Err(refusal.into_error(handle.name(), &self.catalog.router.causes).into())
            }
            reply => Ok((to, Ok(reply))),
        };
        replies.into_iter().map(unless_refused).collect()
    }

    /// Adds reads that may be newer than the instant, and moves the instant forward.
    async fn advance_to(
        &mut self,
        table: TableId,
        mut newer: Vec<(Destination, GroupId, TableReads)>,
        is_outdated: bool,
    ) -> Result<(), Stop> {
        let clocks = Vec::from_iter(newer.iter().map(|(_, group, reads)| (*group, reads.clock)));
        // A single read can be the new instant itself.
        let single = if newer.len() == 1 { newer.pop() } else { None };
        for (to, _, reads) in newer {
            self.add_reads(table, to, reads)?;
        }
        if !clocks.is_empty() {
            self.validate().await?;
            self.instant.forget_barriers();
        }
        for (group, clock) in clocks.into_iter().filter(|_| !is_outdated) {
            self.instant.advance(group, clock);
        }
        single.map_or(Ok(()), |(to, _, reads)| self.add_reads(table, to, reads))
    }

    fn add_reads(&mut self, table: TableId, to: Destination, reads: TableReads) -> Result<(), Stop> {
        let TableReads { target, keys, scans, mut counted, clock, first_expiry, .. } = reads;
        self.add_target(table, &to, target)?;
        self.instant.add_expiry(first_expiry);
        for (key, version) in keys {
            // A search by keys looks for all of them in each partition that it uses.
            if self.tables[&table].destination(&key) == to {
                self.add_row(table, key.into_vec(), (version, clock))?.is_read = true;
            }
        }
        for read in scans {
            self.scans.push(DatedScan { to: to.clone(), read, clock, counted: std::mem::take(&mut counted) });
        }
        Ok(())
    }

    /// Applies the limit on scanned rows to each group.
    fn check_scanned(&self) -> Result<(), TableError> {
        let mut by_group = BTreeMap::<_, usize>::new();
        for scan in &self.scans {
            *by_group.entry(scan.read.table.slot()).or_default() += scan.counted;
        }
        let is_within = by_group.into_values().all(|rows| rows <= SCANNED_MAX);
        if is_within { Ok(()) } else { Err(TableError::TooLarge(SCANNED_MAX)) }
    }
}

/// Runs a search of another node's attempt on this replica. `known` is a commit clock from before that attempt's instant.
pub(crate) async fn search_here(
    table: &LocalTable,
    read: &Read,
    writes: &[u8],
    known: Option<u64>,
) -> Result<Reply, TableError> {
    table.read_barrier().await?;
    let mut attempt = Attempt::default();
    // The clock comes first, because a commit up to it may depend on a transaction that is prepared to write these rows.
    attempt.replica.clock = known.unwrap_or_else(|| table.store().clock());
    table.await_writers(None).await?;
    let mut view = AttemptView { attempt: &mut attempt, store: table.store() };
    view.enter(table)?;
    let reply = replay(&mut view, table, writes).and_then(|()| read.run(&mut view, table));
    if let Some(Again::Conflict(Some((id, key)))) = &attempt.again {
        table.catalog()?.diagnostics.record_conflict(*id, key.as_deref());
    }
    let reply = Box::new(match reply {
        Ok(reply) => reply,
        Err(again @ (TableError::Conflict | TableError::Transforming(_))) => return Err(again),
        // The closure may depend on this error, and therefore on the rows that have caused it.
        Err(refused) => Reply::Refused(table.router.remote_error(refused)),
    });
    let reads = TableReads::of(&attempt, &table.owner()).map_err(|cause| table.explain(cause))?;
    let reads = postcard::to_vec(&reads).map_err(|cause| StoreError::Encoding(cause.to_string()))?;
    Ok(Reply::Searched { reply, reads })
}

fn replay(view: &mut AttemptView<'_>, table: &LocalTable, writes: &[u8]) -> Result<(), TableError> {
    for write in Commit::decode(writes)?.ops {
        if let Some(key) = write.op.key().filter(|_| table.kind() == Kind::Bag) {
            let row = view.row(table, key)?;
            view.attempt.overlay.load(table.id(), key, row);
        }
        // The coordinator has applied the same operation. Time 0 disables expiry.
        drop(view.attempt.overlay.apply(table.id(), table.kind(), &write.op, 0));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<super::TableReads>("table_reads");
    }
}
