//! The journal: commits on tables that are kept on disc, noted in the node's log before they are applied.
//!
//! What must stay true: an entry is appended under the locks of its rows, so entries on one row stand in the order of their
//! clocks; what could not be appended is not applied; what was appended is applied. Encoding and reserving room happen before
//! the locks are taken, syncing after they are gone. What frees room may use more of the log than what takes some.

pub(crate) mod entry;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mnemon_disc::{DiscError, Log, Position, Purpose, Reservation, StreamId, Synced};
use smallvec::{SmallVec, smallvec};

use crate::checkpoint::failed;
use crate::commit::Commit;
use crate::copy::TableReplica;
use crate::durability::Durability;
use crate::error::StoreError;
use crate::event::Cause;
use crate::op::Op;
use crate::replica::SchemaChange;
use crate::store::Store;
use entry::{EntryRef, OpRef};

/// How long a commit waits for room in the log while the disc catches up.
const ROOM_WITHIN: Duration = Duration::from_secs(2);

/// The log of a store whose tables may be kept on disc.
pub(crate) struct Journal {
    pub(crate) log: Log,
    /// The sequence number after the last entry that somebody must wait for; 0: there was none.
    awaited: AtomicU64,
    /// Commits that delete, and changes of tables.
    deletions: AtomicU64,
}

/// An entry for which room is reserved.
pub(crate) struct PendingEntry<'j> {
    journal: &'j Journal,
    /// The tables that it is of.
    copies: SmallVec<[&'j TableReplica; 2]>,
    reservation: Reservation<'j>,
    bytes: Vec<u8>,
    durability: Durability,
    purpose: Purpose,
}

/// What was appended, for those who must wait until it is durable.
pub(crate) type Appended = Option<Position>;

impl Journal {
    pub(crate) fn new(log: Log) -> Self {
        Self { log, awaited: AtomicU64::new(0), deletions: AtomicU64::new(0) }
    }

    /// The entry of a commit; `None` when nothing it writes is kept on disc. `copies` gives the copy of each operation, and `all`
    /// has those besides that it names.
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
            if let Some(own) = copy.noting()
                && !op.op.is_read()
            {
                durability = Some(strictest(durability, own));
                ops.push(OpRef { table: op.table, op: &op.op });
                kept.push(copy);
                let other = op.op.other_table().and_then(|id| all.iter().find(|copy| copy.id() == id));
                kept.extend(other.copied());
            }
        }
        let Some(durability) = durability else { return Ok(None) };
        let purpose = purpose_of(ops.iter().map(|op| op.op));
        self.reserve(kept, &EntryRef::Commit { time_ms: commit.time_ms, ops }, durability, purpose).map(Some)
    }

    /// The entry of a commit of one operation.
    ///
    /// # Errors
    /// `DiscFull`, `Disc`.
    pub(crate) fn begin_one<'j>(
        &'j self,
        copy: &'j TableReplica,
        time_ms: u64,
        op: &Op<'_>,
    ) -> Result<Option<PendingEntry<'j>>, StoreError> {
        let Some(durability) = copy.noting() else { return Ok(None) };
        let ops = vec![OpRef { table: copy.id(), op }];
        let purpose = purpose_of([op]);
        self.reserve(smallvec![copy], &EntryRef::Commit { time_ms, ops }, durability, purpose).map(Some)
    }

    /// The entry of a change of schema. It is always awaited.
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

    fn reserve<'j>(
        &'j self,
        copies: SmallVec<[&'j TableReplica; 2]>,
        entry: &EntryRef<'_, '_>,
        durability: Durability,
        purpose: Purpose,
    ) -> Result<PendingEntry<'j>, StoreError> {
        let bytes = entry::encode(entry)?;
        let reserved = self.log.reserve_for(purpose, bytes.len(), ROOM_WITHIN);
        let reservation = reserved.map_err(|cause| match cause {
            DiscError::Busy { .. } => StoreError::DiscBusy(cause.to_string()),
            cause => failed(cause),
        })?;
        Ok(PendingEntry { journal: self, copies, reservation, bytes, durability, purpose })
    }

    /// Notes that a checkpoint made from here on may free room on the disc.
    pub(crate) fn count_deletion(&self) {
        self.deletions.fetch_add(1, Ordering::SeqCst);
    }

    /// Waits for what was appended up to here and must be waited for: `None` when all of it is durable.
    pub(crate) fn unsynced(&self) -> Option<Synced> {
        let awaited = self.awaited.load(Ordering::SeqCst);
        (awaited > self.log.durable()).then(|| self.log.synced_before(awaited))
    }
}

impl Store {
    /// Whether a commit of so many bytes on a table that is kept on disc would have to wait for room in the log. Mostly one read of memory.
    #[must_use]
    pub fn is_log_crowded(&self, bytes: usize) -> bool {
        self.journal().is_some_and(|journal| journal.log.is_crowded(bytes))
    }

    /// Whether the log takes commits: it has room, and has not failed. True where there is none.
    #[must_use]
    pub fn is_log_well(&self) -> bool {
        let status = self.journal().map(|journal| journal.log.status());
        status.is_none_or(|status| status.failure.is_none() && status.no_space.is_none())
    }

    /// Makes all commits up to now durable, also those whose tables do not ask for it. Blocks.
    ///
    /// # Errors
    /// `Disc`: what of them is there after a restart is not known.
    pub fn sync_log(&self, within: Duration) -> Result<(), StoreError> {
        let Some(journal) = self.journal() else { return Ok(()) };
        journal.log.sync(within).map_err(|cause| StoreError::Disc(cause.to_string()))
    }

    /// Counts what was deleted by somebody's wish since the log was opened, and changes of tables: after each, a checkpoint may free
    /// room on the disc.
    #[must_use]
    pub fn deletions(&self) -> u64 {
        self.journal().map_or(0, |journal| journal.deletions.load(Ordering::SeqCst))
    }

    /// As [`Store::sync_log`], for who may not block.
    ///
    /// # Errors
    /// `OutcomeUnknown`.
    pub async fn all_synced(&self) -> Result<(), StoreError> {
        let Some(journal) = self.journal() else { return Ok(()) };
        let synced = journal.log.synced_before(journal.log.next());
        synced.await.map_err(|cause| StoreError::unsynced(&cause))
    }
}

impl PendingEntry<'_> {
    /// Whether the entry holds what the commit does to this copy.
    pub(crate) fn is_of(&self, copy: &TableReplica) -> bool {
        self.copies.iter().any(|own| own.id() == copy.id())
    }

    /// Appends the entry; to be called with the locks of its rows held, right after the clock has ticked.
    ///
    /// # Errors
    /// `Disc`: then nothing may be applied.
    pub(crate) fn note(mut self, clock: u64) -> Result<Appended, StoreError> {
        entry::set_clock(&mut self.bytes, clock);
        for copy in &self.copies {
            // Before the entry is there: a checkpoint may be made once too often, never once too seldom.
            copy.last_logged.fetch_max(clock, Ordering::SeqCst);
        }
        let journal = self.journal;
        let durability = self.durability;
        let appended = journal.log.append(self.reservation, StreamId::LOCAL, &self.bytes, durability.into());
        let position = appended.map_err(failed)?;
        if self.purpose != Purpose::Write && !self.copies.is_empty() {
            // A checkpoint from here on waits for the rows' locks, and finds them deleted.
            journal.count_deletion();
        }
        if durability != Durability::Commit {
            return Ok(None);
        }
        journal.awaited.fetch_max(position.next(), Ordering::SeqCst);
        Ok(Some(position))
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

/// What operations are for, all together. Expired and evicted rows are deleted in any number by the node itself: they leave the
/// room to those that somebody asks for.
pub(crate) fn purpose_of<'o, 'a: 'o>(ops: impl IntoIterator<Item = &'o Op<'a>>) -> Purpose {
    let purpose = |op: &Op<'_>| match op {
        Op::Clear => Purpose::Clear,
        Op::Delete { cause: Cause::Delete, .. } => Purpose::Delete,
        _ if op.only_removes() => Purpose::Delete,
        _ => Purpose::Write,
    };
    ops.into_iter().map(purpose).min().unwrap_or_default()
}
