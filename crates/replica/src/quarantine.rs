//! Lets the only member of a group continue without the tables whose files are damaged.
//!
//! The log after the snapshot is replayed without the rows of those tables. Most commits have the same effect on the
//! other tables as before. A commit is *undecidable* if its success depended on the missing rows, and the tables that it
//! writes then count as damaged too. It may also have advanced the commit clock, from which rows take their versions. The
//! clock is therefore an *estimate* from there on, and logged commits that check a later version are undecidable as well.
//!
//! Invariants:
//! - An open table has exactly the rows that it had before the restart.
//! - While a table is damaged, the member writes no snapshot and admits no other member. Its files and its log stay
//!   complete for a repair, and no other replica applies its entries.
//! - No new commit on a damaged table is logged, unless it only clears it. A replay with repaired files would apply it.
//! - An estimate is stored before new commits use it, so that the next replay can check whether it has the same versions.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use mnemon_disc::{Disc, DiscError};
use mnemon_store::two_phase::Step;
use mnemon_store::{Applied, Check, Commit, Op, Store, StoreError, TableId, TableOp, TableReplica};
use serde::{Deserialize, Serialize};

use crate::entry::{Body, decode, encode};
use crate::error::GroupError;

/// The file with the [`Estimates`]. It holds them twice, in place of a checksum.
const FILE: &str = "replayed";
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The tables of a disk-only replica whose damage only a read has revealed, each with its cause.
pub type KnownDamage = BTreeMap<TableId, String>;

/// How a replica applies commits while some of its tables are damaged. It is not replicated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Quarantine {
    /// The damage that was found at the start, or `None` if commits are applied as usual.
    cause: Option<String>,
    /// The last index of the log at the start.
    replay_end: u64,
    /// The last clock that is certain, while the clock is an estimate.
    certain_until: Option<u64>,
    estimates: Estimates,
    /// Whether the outcome of a two-phase commit that this group has decided is unknown.
    lacks_decision: bool,
    /// Whether explicit locks have been in use. An undecidable commit may have released some.
    has_seen_locks: bool,
}

/// The estimates of earlier replays, by the log index after which new commits have used them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Estimates(BTreeMap<u64, Estimate>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Estimate {
    certain_until: u64,
    clock: u64,
}

impl Estimates {
    /// Reads the estimates that the snapshot at `index` does not contain.
    pub(crate) fn read(disc: &dyn Disc, index: u64) -> Result<Self, GroupError> {
        let read = disc.open(FILE).and_then(|file| {
            let mut bytes = vec![0; usize::try_from(file.len()?.min(MAX_FILE_BYTES)).unwrap_or(0)];
            file.read_at(0, &mut bytes).map(|_| bytes)
        });
        let bytes = match read {
            Err(cause) if cause.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            read => read.map_err(|cause| failed("read", cause))?,
        };
        match decode::<(Self, Self)>(&bytes) {
            Ok((mut first, second)) if first == second => Ok(Self(first.0.split_off(&(index + 1)))),
            _ => Err(GroupError::Damaged(format!("the file `{FILE}` is damaged"))),
        }
    }

    /// The clock from which new commits have continued after the entry at `index`, if that was an estimate.
    pub(crate) fn clock_after(&self, index: u64) -> Option<u64> {
        self.0.get(&index).map(|estimate| estimate.clock)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn write(&self, disc: &dyn Disc) -> Result<(), GroupError> {
        Ok(mnemon_disc::replace(disc, FILE, &encode(&(self, self))?)?)
    }

    /// Deletes the file, once a snapshot contains all its estimates.
    pub(crate) fn remove(disc: &dyn Disc) {
        // A file that remains has no effect.
        let _ = disc.remove(FILE);
    }
}

fn failed(operation: &'static str, cause: std::io::Error) -> DiscError {
    DiscError::Io { operation, file: FILE.to_owned(), cause: Arc::new(cause) }
}

/// The first damaged table's cause, if there is one.
pub(crate) fn first_damage(store: &Store) -> Option<String> {
    store.copies().iter().filter_map(|copy| Some((copy.id(), copy.damage()?))).min().map(|(_, cause)| cause)
}

/// The damaged tables of a store whose trees have failed, if the failure has added one.
pub(crate) fn damage_after_failure(store: &Store) -> Option<KnownDamage> {
    let Err(StoreError::Damaged { table, cause }) = store.check_trees() else { return None };
    let mut known: KnownDamage =
        store.copies().iter().filter_map(|of| Some((of.id(), of.damage()?))).collect();
    known.insert(table, cause).is_none().then_some(known)
}

fn damaged_copy(store: &Store, table: TableId) -> Option<Arc<TableReplica>> {
    store.copy(table).ok().filter(|copy| copy.damage().is_some())
}

/// The tables whose rows an operation changes.
fn written(op: &TableOp<'_>) -> impl Iterator<Item = TableId> + use<> {
    let other = if let Op::Swap { with } = op.op { Some(with) } else { None };
    (!op.op.is_read()).then_some(op.table).into_iter().chain(other)
}

/// The tables on which a commit's transaction has explicit locks.
fn locked_by<'c>(commit: &'c Commit<'_>) -> impl Iterator<Item = TableId> + 'c {
    commit.lock_check().flatten().into_iter().flat_map(|holder| &holder.claims).map(|claim| claim.table)
}

fn only_clears(commit: &Commit<'_>, table: TableId) -> bool {
    commit.ops.iter().filter(|op| op.table == table).all(|op| matches!(op.op, Op::Clear))
}

fn reads_rows(check: &Check<'_>) -> bool {
    matches!(check, Check::Key { .. } | Check::Scan { .. } | Check::Unused { .. })
}

/// The latest commit clock that a check names.
fn latest_version(check: &Check<'_>) -> u64 {
    match check {
        Check::Key { version, .. } | Check::Swapped { clock: version, .. } => *version,
        Check::Scan { seen, .. } => seen.iter().map(|(_, version)| *version).max().unwrap_or(0),
        _ => 0,
    }
}

impl Quarantine {
    pub(crate) fn new(cause: String, replay_end: u64, estimates: Estimates) -> Self {
        Self { cause: Some(cause), replay_end, estimates, ..Self::default() }
    }

    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.cause.is_some()
    }

    /// Applies a commit of the log. Its result lacks the outcomes of the operations on damaged tables.
    #[inline]
    pub(crate) fn commit(&mut self, store: &Store, commit: &Commit<'_>) -> Result<Applied, StoreError> {
        if self.is_active() && self.is_undecidable(store, commit) {
            let affected = commit.ops.iter().flat_map(written).chain(locked_by(commit)).collect();
            return Err(self.give_up(store, commit, affected));
        }
        store.locks.check(commit)?;
        self.commit_prepared(store, commit)
    }

    /// Like `commit`, for a commit that cannot conflict.
    #[inline]
    pub(crate) fn commit_prepared(&self, store: &Store, commit: &Commit<'_>) -> Result<Applied, StoreError> {
        if !self.is_active() {
            return store.commit_agreed(commit);
        }
        let rest = without_damaged_tables(store, commit)?;
        let applied = store.commit_agreed(&rest)?;
        store.locks.release_after(commit);
        if rest.ops.len() < commit.ops.len() {
            store.receipts.note_gap();
            let writes = |commit: &Commit<'_>| commit.ops.iter().any(|op| !op.op.is_read());
            if writes(commit) && !writes(&rest) {
                store.set_clock(store.clock() + 1);
            }
        }
        Ok(applied)
    }

    /// Call this before the primary's part of a two-phase commit is applied. Other groups may ask for its outcome.
    pub(crate) fn note_decision(&mut self, store: &Store, commit: &Commit<'_>) {
        self.lacks_decision |= self.is_active() && self.is_undecidable(store, commit);
    }

    /// Validates a group's part of a two-phase commit.
    pub(crate) fn prepare(&mut self, store: &Store, commit: &Commit<'_>) -> Result<(), StoreError> {
        if self.is_active() && self.is_undecidable(store, commit) {
            // Its locks may have delayed or cancelled later commits on any table.
            return Err(self.give_up(store, commit, store.copies().iter().map(|copy| copy.id()).collect()));
        }
        store.locks.check(commit)?;
        if self.is_active() {
            store.dry_run(&without_damaged_tables(store, commit)?)
        } else {
            store.dry_run(commit)
        }
    }

    /// Applies a swap that replaces the rows of `table` with those of a table that is dropped afterwards.
    pub(crate) fn replace_rows(
        &mut self,
        store: &Store,
        table: TableId,
        swap: &Commit<'_>,
    ) -> Result<(), StoreError> {
        let copy = store.copy(table)?;
        let damage = copy.damage();
        copy.clear_damage();
        let swapped = self.commit(store, swap).map(drop);
        damage.filter(|_| swapped.is_err()).into_iter().for_each(|cause| copy.mark_damaged(cause));
        swapped
    }

    fn is_undecidable(&self, store: &Store, commit: &Commit<'_>) -> bool {
        let damaged = |table| damaged_copy(store, table);
        let is_unknown = |check: &Check<'_>| {
            reads_rows(check) && damaged(check.table()).is_some()
                || self.certain_until.is_some_and(|clock| latest_version(check) > clock)
        };
        let may_be_duplicate =
            |table| damaged(table).is_some_and(|copy| copy.has_unique_index()) && !only_clears(commit, table);
        let moves_damage = |op: &TableOp<'_>| {
            matches!(op.op, Op::Swap { .. }) && written(op).any(|table| damaged(table).is_some())
        };
        let may_be_locked = commit.lock_check().is_some() && (self.has_seen_locks || store.locks.is_in_use());
        commit.checks.iter().any(is_unknown)
            || may_be_locked
                && commit.tables().into_iter().chain(locked_by(commit)).any(|table| damaged(table).is_some())
            || commit.ops.iter().any(|op| may_be_duplicate(op.table) || moves_damage(op))
    }

    /// Closes the tables that an undecidable commit may have affected. Assumes that it has advanced the clock, so that no
    /// version is ever used twice.
    fn give_up(&mut self, store: &Store, commit: &Commit<'_>, affected: Vec<TableId>) -> StoreError {
        let cause = self.cause.as_deref().unwrap_or_default();
        let cause =
            format!("the log has a transaction on it that depends on the rows of a damaged file ({cause})");
        for copy in affected.iter().filter_map(|table| store.copy(*table).ok()) {
            copy.mark_damaged(cause.clone());
        }
        if commit.ops.iter().any(|op| !op.op.is_read()) {
            self.certain_until.get_or_insert(store.clock());
            store.set_clock(store.clock() + 1);
        }
        store.receipts.note_gap();
        StoreError::Damaged { table: commit.tables().first().copied().unwrap_or(TableId(0)), cause }
    }

    /// Call this after each entry. Ends the quarantine once the log is replayed and no table is damaged.
    ///
    /// # Errors
    /// `Disc` if an estimate cannot be stored.
    pub(crate) fn finish_entry(
        &mut self,
        store: &Store,
        disc: &dyn Disc,
        index: u64,
    ) -> Result<(), GroupError> {
        self.has_seen_locks |= store.locks.is_in_use();
        if let Some(earlier) = self.estimates.0.get(&index) {
            let first =
                self.certain_until.map_or(earlier.certain_until, |own| own.min(earlier.certain_until));
            self.certain_until = (store.clock() != earlier.clock).then_some(first);
        }
        if index < self.replay_end {
            return Ok(());
        }
        if let Some(certain_until) = self.certain_until.take() {
            self.estimates.0.insert(index, Estimate { certain_until, clock: store.clock() });
            self.estimates.write(disc)?;
        }
        if first_damage(store).is_none() {
            *self = Self::default();
        }
        Ok(())
    }
}

/// The part of a commit that the store can apply. A table that is only cleared keeps its operations.
///
/// # Errors
/// The error with which a damaged table would have refused the commit, whatever its rows.
fn without_damaged_tables<'c>(store: &Store, commit: &Commit<'c>) -> Result<Commit<'c>, StoreError> {
    let mut rest = commit.clone();
    for copy in commit.tables().into_iter().filter_map(|table| damaged_copy(store, table)) {
        let table = copy.id();
        let mut knows_schema = false;
        for check in rest.checks.extract_if(.., |check| check.table() == table).collect::<Vec<_>>() {
            let holds = match check {
                Check::Definition { digest, .. } => copy.definition_digest() == digest,
                Check::Swapped { clock, .. } => copy.swapped() == clock,
                Check::Schema { .. } => {
                    knows_schema = true;
                    rest.checks.push(check);
                    true
                }
                _ => true,
            };
            if !holds {
                return Err(StoreError::Conflict { table, key: None });
            }
        }
        let is_written = commit.ops.iter().flat_map(written).any(|written| written == table);
        if is_written && copy.is_write_locked() && !knows_schema {
            return Err(StoreError::WriteLocked(table));
        }
        if !only_clears(commit, table) {
            rest.ops.retain(|op| op.table != table);
        }
    }
    Ok(rest)
}

/// The state of a [`Quarantine`] that the callers of a replica need.
#[derive(Default)]
pub(crate) struct ProposalFilter {
    /// 0 without a quarantine.
    replay_end: AtomicU64,
    lacks_decision: AtomicBool,
}

impl ProposalFilter {
    pub(crate) fn follow(&self, quarantine: &Quarantine) {
        self.lacks_decision.store(quarantine.lacks_decision, Ordering::SeqCst);
        self.replay_end.store(quarantine.replay_end, Ordering::SeqCst);
    }

    #[inline]
    pub(crate) fn is_active(&self) -> bool {
        self.replay_end.load(Ordering::Relaxed) > 0
    }

    /// Refuses a proposal that must not enter the log of a replica that has applied the entries up to `applied`.
    #[cold]
    pub(crate) fn check(&self, store: &Store, applied: u64, body: &Body<'_>) -> Result<(), StoreError> {
        let is_replaying = applied < self.replay_end.load(Ordering::SeqCst);
        let check_commit = |commit: &Commit<'_>| {
            for table in commit.tables().into_iter().chain(commit.ops.iter().flat_map(written)) {
                if is_replaying {
                    return Err(StoreError::Loading(table));
                }
                let is_cleared = commit.ops.iter().any(|op| op.table == table)
                    && only_clears(commit, table)
                    && !commit.checks.iter().any(|check| check.table() == table && reads_rows(check));
                damaged_copy(store, table)
                    .filter(|_| !is_cleared)
                    .map_or(Ok(()), |copy| copy.check_open())?;
            }
            Ok(())
        };
        match body {
            Body::Commit(commit) | Body::Fill(commit) => check_commit(commit),
            Body::Transaction(Step::Prepare { commit, .. } | Step::Decide { commit, .. }) => {
                check_commit(&Commit::decode(commit)?)
            }
            Body::Transaction(Step::Inquire(_))
                if is_replaying || self.lacks_decision.load(Ordering::SeqCst) =>
            {
                let cause =
                    "the outcome of a transaction cannot be determined while a table of its group is damaged";
                Err(StoreError::NoQuorum(cause.to_owned()))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
