//! The journal, which writes commits on disk-backed tables to the node's log before they are applied.
//!
//! Invariants: an entry is appended under the locks of its rows, so the entries for one row are in commit
//! order. A commit is applied if and only if its entry was appended. Encoding and space reservation happen
//! before the locks are taken, and syncing after they are released. Part of the log's space is reserved for
//! commits that delete data.

pub(crate) mod entry;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mnemon_disc::{DiscError, Log, Position, Purpose, Reservation, StreamId, Synced};
use smallvec::SmallVec;

use crate::checkpoint::failed;
use crate::commit::Commit;
use crate::copy::TableReplica;
use crate::durability::Durability;
use crate::error::StoreError;
use crate::event::{Cause, TableId};
use crate::history::HistoryStep;
use crate::op::Op;
use crate::replica::SchemaChange;
use crate::stamp::Stamp;
use crate::store::Store;
use entry::{EntryRef, OpRef};

/// How long a commit waits for log space while the disk catches up.
const SPACE_WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The log of a store that may have disk-backed tables.
pub(crate) struct Journal {
    pub(crate) log: Log,
    /// One past the sequence number of the last entry that must be synced before it is acknowledged, or 0 if
    /// there is no such entry.
    awaited: AtomicU64,
    /// Like `awaited`, for the entries that must only be written to the operating system.
    awaited_write: AtomicU64,
}

/// An encoded entry with reserved log space.
pub(crate) struct PendingEntry<'j> {
    journal: &'j Journal,
    /// The tables that the entry covers.
    copies: SmallVec<&'j TableReplica, 2>,
    reservation: Reservation<'j>,
    bytes: Vec<u8>,
    durability: Durability,
}

/// The position and the durability of a commit's entry, if it has one.
pub(crate) type Appended = Option<(Position, Durability)>;

/// A point in a store's history, for a caller that takes its results with [`applied`](crate::CommitResult::applied).
#[derive(Clone, Copy, Debug)]
pub struct WriteMark(u64);

impl WriteMark {
    /// Marks the present.
    #[must_use]
    #[inline]
    pub fn new(store: &Store) -> Self {
        Self(store.journal().map_or(0, |journal| journal.awaited_write.load(Ordering::SeqCst)))
    }

    /// Returns the write to await before acknowledging the commits since this mark that need no sync, or `None` if the
    /// operating system has them all. Moves the mark to the present.
    #[inline]
    pub fn advance(&mut self, store: &Store) -> Option<Synced> {
        let before = std::mem::replace(self, Self::new(store));
        let log = &store.journal()?.log;
        let is_pending = self.0 > before.0 && self.0 > log.written_until();
        is_pending.then(|| log.synced_before(self.0).only_written().with_deadline())
    }
}

impl Journal {
    pub(crate) fn new(log: Log) -> Self {
        Self { log, awaited: AtomicU64::new(0), awaited_write: AtomicU64::new(0) }
    }

    /// The wait that must precede the acknowledgement of an entry.
    pub(crate) fn acknowledgeable(&self, position: Position, durability: Durability) -> Synced {
        if durability == Durability::Commit { self.log.synced(position) } else { self.log.written(position) }
    }

    /// Prepares the log entry for a commit. Returns `None` if it writes no disk-backed table. `copies` yields
    /// the replica of each operation, and `all` also includes the other replicas that the commit refers to.
    ///
    /// # Errors
    /// `DiscFull`, `Disc`.
    pub(crate) fn pending_entry<'j>(
        &'j self,
        commit: &Commit<'_>,
        copies: impl Iterator<Item = &'j TableReplica>,
        all: &[&'j TableReplica],
    ) -> Result<Option<PendingEntry<'j>>, StoreError> {
        let mut ops = Vec::new();
        let mut kept = SmallVec::new();
        let mut durability = None;
        for (op, copy) in commit.ops.iter().zip(copies) {
            if let Some(own) = copy.disc()
                && !op.op.is_read()
            {
                durability = Some(strictest(durability, own));
                ops.push(OpRef { table: op.table, op: op.op.unnamed() });
                kept.push(copy);
                let other = op.op.other_table().and_then(|id| all.iter().find(|copy| copy.id() == id));
                kept.extend(other.copied());
            }
        }
        let Some(durability) = durability else { return Ok(None) };
        let purpose = purpose_of(ops.iter().map(|op| op.op));
        self.reserve(kept, &EntryRef::Commit { time_ms: commit.time_ms, ops }, durability, purpose).map(Some)
    }

    /// Prepares the log entry for a single-operation commit.
    ///
    /// # Errors
    /// `DiscFull`, `Disc`.
    pub(crate) fn pending_entry_for_op<'j>(
        &'j self,
        copy: &'j TableReplica,
        time_ms: u64,
        op: &Op<'_>,
    ) -> Result<Option<PendingEntry<'j>>, StoreError> {
        let Some(durability) = copy.disc() else { return Ok(None) };
        let ops = vec![OpRef { table: copy.id(), op: op.unnamed() }];
        let purpose = purpose_of([op]);
        self.reserve(SmallVec::from([copy]), &EntryRef::Commit { time_ms, ops }, durability, purpose)
            .map(Some)
    }

    /// Prepares the log entry for a schema change, which is always synced before it is acknowledged.
    ///
    /// # Errors
    /// `DiscFull`, `Disc`.
    pub(crate) fn begin_schema(&self, change: &SchemaChange) -> Result<PendingEntry<'_>, StoreError> {
        let purpose = match change {
            SchemaChange::Drop { .. } | SchemaChange::DelIndex { .. } => Purpose::Clear,
            _ => Purpose::Write,
        };
        self.reserve(SmallVec::new(), &EntryRef::Schema(change), Durability::Commit, purpose)
    }

    /// Prepares the log entry for a step of a table's history.
    pub(crate) fn begin_history(
        &self,
        table: TableId,
        step: &HistoryStep,
    ) -> Result<PendingEntry<'_>, StoreError> {
        let has_changes = matches!(step, HistoryStep::Adopt { .. } | HistoryStep::Save { .. });
        let purpose = if has_changes { Purpose::Write } else { Purpose::Delete };
        self.reserve(SmallVec::new(), &EntryRef::History { table, step }, Durability::Commit, purpose)
    }

    /// Prepares the log entry for [`Store::switch`]. `copies` are the replicas that `swaps` refers to. The switch of a
    /// single table uses the kinds of entries that earlier versions can read.
    ///
    /// # Errors
    /// `DiscFull`, `Disc`.
    pub(crate) fn begin_switch<'j>(
        &'j self,
        swaps: &Commit<'_>,
        copies: &[&'j TableReplica],
        changes: &[SchemaChange],
    ) -> Result<Option<PendingEntry<'j>>, StoreError> {
        let on_disc: SmallVec<_, 2> = copies.iter().copied().filter(|copy| copy.disc().is_some()).collect();
        let logged = swaps.ops.iter().filter(|op| on_disc.iter().any(|copy| copy.id() == op.table));
        let ops = Vec::from_iter(logged.map(|op| OpRef { table: op.table, op: &op.op }));
        let entry = match (changes, ops.is_empty()) {
            ([], true) => return Ok(None),
            ([change], true) => EntryRef::Schema(change),
            ([], false) => EntryRef::Commit { time_ms: swaps.time_ms, ops },
            _ => EntryRef::Switch { time_ms: swaps.time_ms, ops, changes },
        };
        self.reserve(on_disc, &entry, Durability::Commit, Purpose::Write).map(Some)
    }

    fn reserve<'j>(
        &'j self,
        copies: SmallVec<&'j TableReplica, 2>,
        entry: &EntryRef<'_, '_>,
        durability: Durability,
        purpose: Purpose,
    ) -> Result<PendingEntry<'j>, StoreError> {
        let bytes = entry::encode(entry)?;
        let reserved = self.log.reserve_for(purpose, bytes.len() + entry::STAMP_LEN, SPACE_WAIT_TIMEOUT);
        let reservation = reserved.map_err(|cause| match cause {
            DiscError::Busy { .. } | DiscError::Stalled => StoreError::DiscBusy(cause.to_string()),
            cause => failed(cause),
        })?;
        Ok(PendingEntry { journal: self, copies, reservation, bytes, durability })
    }

    /// Returns the sync to await for all entries so far that require one, or `None` if they are all durable.
    pub(crate) fn unsynced(&self) -> Option<Synced> {
        let awaited = self.awaited.load(Ordering::SeqCst);
        (awaited > self.log.durable()).then(|| self.log.synced_before(awaited))
    }
}

impl Store {
    /// Whether a commit of `bytes` bytes on a disk-backed table would have to wait for log space. Usually
    /// costs one atomic load.
    #[must_use]
    pub fn is_log_backlogged(&self, bytes: usize) -> bool {
        self.journal().is_some_and(|journal| journal.log.is_crowded(bytes))
    }

    /// Whether the log accepts commits, that is, has space and has not failed. True if there is no log.
    #[must_use]
    pub fn is_log_well(&self) -> bool {
        let status = self.journal().map(|journal| journal.log.status());
        status.is_none_or(|status| status.failure.is_none() && status.no_space.is_none())
    }

    /// Blocks until all commits so far are durable, regardless of their tables' durability.
    ///
    /// # Errors
    /// `Disc`. It is then unknown which of the commits survive a restart.
    pub fn sync_log(&self, within: Duration) -> Result<(), StoreError> {
        let Some(journal) = self.journal() else { return Ok(()) };
        journal.log.sync(within).map_err(|cause| StoreError::Disc(cause.to_string()))
    }

    /// The asynchronous version of [`Store::sync_log`].
    ///
    /// # Errors
    /// `OutcomeUnknown`.
    pub async fn all_synced(&self) -> Result<(), StoreError> {
        let Some(journal) = self.journal() else { return Ok(()) };
        let synced = journal.log.synced_before(journal.log.next());
        synced.await.map_err(|cause| StoreError::unsynced(&cause))
    }

    /// Completes when the disk of the log has stalled.
    pub async fn log_stalled(&self) {
        match self.journal() {
            Some(journal) => journal.log.stalled().await,
            None => std::future::pending().await,
        }
    }
}

impl PendingEntry<'_> {
    /// Whether the entry covers the commit's writes to this replica.
    pub(crate) fn is_of(&self, copy: &TableReplica) -> bool {
        self.copies.iter().any(|own| own.id() == copy.id())
    }

    /// Appends the entry. Call this with its rows locked, right after advancing the clock.
    ///
    /// # Errors
    /// `Disc`. The commit must then not be applied.
    pub(crate) fn note(self, clock: u64) -> Result<Appended, StoreError> {
        self.note_stamped(clock, Stamp::NONE)
    }

    /// Like `note`, for a commit that may have a stamp.
    pub(crate) fn note_stamped(mut self, clock: u64, stamp: Stamp) -> Result<Appended, StoreError> {
        entry::set_clock(&mut self.bytes, clock);
        entry::append_stamp(&mut self.bytes, stamp);
        for copy in &self.copies {
            // Update `last_logged` before appending. At worst, this causes a redundant checkpoint of the table;
            // the opposite order could skip a necessary one.
            copy.last_logged.fetch_max(clock, Ordering::SeqCst);
        }
        let journal = self.journal;
        let durability = self.durability;
        let appended = journal.log.append(self.reservation, StreamId::LOCAL, &self.bytes, durability.into());
        let position = appended.map_err(failed)?;
        let awaited =
            if durability == Durability::Commit { &journal.awaited } else { &journal.awaited_write };
        awaited.fetch_max(position.next(), Ordering::SeqCst);
        Ok(Some((position, durability)))
    }
}

fn strictest(known: Option<Durability>, own: Durability) -> Durability {
    match (known, own) {
        (None, own) => own,
        (Some(Durability::Commit), _) | (_, Durability::Commit) => Durability::Commit,
        (Some(Durability::Interval(one)), Durability::Interval(two)) => Durability::Interval(one.min(two)),
        (Some(Durability::Interval(ms)), Durability::None)
        | (Some(Durability::None), Durability::Interval(ms)) => Durability::Interval(ms),
        (Some(Durability::None), Durability::None) => Durability::None,
    }
}

/// Classifies a commit as a write, a deletion or a clear, which determines how much reserved log space it may
/// use. Expiry and eviction count as writes, because they are unbounded and would use up the space reserved
/// for explicit deletions.
pub fn purpose_of<'o, 'a: 'o>(ops: impl IntoIterator<Item = &'o Op<'a>>) -> Purpose {
    let purpose = |op: &Op<'_>| match op.unnamed() {
        Op::Clear => Purpose::Clear,
        Op::Delete { cause: Cause::Delete, .. } => Purpose::Delete,
        _ if op.only_removes() => Purpose::Delete,
        _ => Purpose::Write,
    };
    ops.into_iter().map(purpose).min().unwrap_or_default()
}
