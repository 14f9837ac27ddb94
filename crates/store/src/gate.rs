//! Access control for a replica, which may be loading, damaged or write-locked (sealed).
//!
//! Invariants: checking access costs one atomic load. A damaged replica rejects all access until it is
//! cleared or dropped, and its log entries are kept until then.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::recovery::LoadProgress;

/// Only commits that check the current schema version may write.
const SEALED: u8 = 1;
/// Rows are being loaded from disk.
const LOADING: u8 = 2;
/// Rows cannot be read from disk.
const DAMAGED: u8 = 4;
/// The rows were moved elsewhere and freed here.
const GONE: u8 = 8;
/// The rows are on other nodes, and this node has not received them yet.
const AWAITED: u8 = 16;
/// The table only stands for rows in another group.
const PLACEHOLDER: u8 = 32;
/// The states in which all reads and writes are rejected.
const CLOSED: u8 = LOADING | DAMAGED | AWAITED;

/// A replica's access state. Writers check it under a shard lock.
pub(crate) struct Gate {
    bits: AtomicU8,
    /// Operations that were prepared under a schema epoch older than this are rejected.
    pub(crate) prepared_since: AtomicU64,
    /// Locked while the `DAMAGED` bit is changed.
    damage: Mutex<Option<Arc<Damage>>>,
    load_done: AtomicU64,
    load_total: AtomicU64,
    /// The number of replicas in the store that reject all access.
    closed: Arc<AtomicUsize>,
}

/// Why a replica is damaged.
pub(crate) struct Damage {
    cause: String,
    /// The table's log entries that are in no checkpoint. `None` if they have not been read, in which case
    /// the log must be kept.
    pub(crate) carried: Option<Vec<Arc<[u8]>>>,
}

impl Gate {
    pub(crate) fn new(closed: Arc<AtomicUsize>) -> Self {
        Self {
            bits: AtomicU8::new(0),
            prepared_since: AtomicU64::new(0),
            damage: Mutex::default(),
            load_done: AtomicU64::new(0),
            load_total: AtomicU64::new(0),
            closed,
        }
    }

    fn has(&self, bits: u8) -> bool {
        self.bits.load(Ordering::SeqCst) & bits != 0
    }

    fn set(&self, bits: u8) {
        let before = self.bits.fetch_or(bits, Ordering::SeqCst);
        if before & CLOSED == 0 && bits & CLOSED != 0 {
            self.closed.fetch_add(1, Ordering::SeqCst);
        }
    }

    fn unset(&self, bits: u8) {
        let before = self.bits.fetch_and(!bits, Ordering::SeqCst);
        if before & CLOSED != 0 && before & !bits & CLOSED == 0 {
            self.closed.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.unset(CLOSED);
    }
}

impl TableReplica {
    /// Whether the replica accepts only commits that check its schema version.
    #[must_use]
    pub fn is_write_locked(&self) -> bool {
        self.gate.has(SEALED)
    }

    pub(crate) fn seal(&self, sealed: bool) {
        if sealed { self.gate.set(SEALED) } else { self.gate.unset(SEALED) }
    }

    /// Whether the rows are readable, that is, neither loading nor damaged. Infallible reads would return
    /// partial data, so call this before [`crate::Store::get`]. Scans and commits check it themselves.
    #[must_use]
    pub fn is_open(&self) -> bool {
        !self.gate.has(CLOSED | GONE)
    }

    /// Whether the rows were moved elsewhere and freed here. Call this after a lookup finds no row, either
    /// under the lock or after releasing it.
    #[must_use]
    pub fn is_gone(&self) -> bool {
        self.gate.has(GONE)
    }

    /// Whether [`mark_placeholder`](Self::mark_placeholder) was called.
    #[must_use]
    pub fn is_placeholder(&self) -> bool {
        self.gate.has(PLACEHOLDER)
    }

    /// Records that the table only stands for rows in another group. The mark is not replicated, so it does not
    /// affect how commits are applied.
    pub fn mark_placeholder(&self) {
        self.gate.set(PLACEHOLDER);
    }

    pub(crate) fn mark_gone(&self) {
        self.gate.set(GONE);
    }

    /// # Errors
    /// `Loading`, `Damaged`, or `NoTable` if the rows were moved.
    pub fn check_open(&self) -> Result<(), StoreError> {
        if self.is_open() { Ok(()) } else { Err(self.refusal()) }
    }

    /// Checks that a writer without a schema version check may write.
    ///
    /// # Errors
    /// `Loading`, `Damaged`, `WriteLocked`.
    pub(crate) fn check_writable(&self) -> Result<(), StoreError> {
        if self.gate.has(SEALED | CLOSED | GONE) { Err(self.refusal()) } else { Ok(()) }
    }

    /// Returns the error for a replica that rejects all access or is write-locked.
    #[cold]
    fn refusal(&self) -> StoreError {
        match self.damaged() {
            Some(damage) => StoreError::Damaged { table: self.id(), cause: damage.cause.clone() },
            None if self.is_loading() => StoreError::Loading(self.id()),
            None if self.is_gone() => StoreError::NoTable(self.id()),
            None => StoreError::WriteLocked(self.id()),
        }
    }

    /// Whether the rows are still being loaded, from disk or from other nodes.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        self.gate.has(LOADING | AWAITED)
    }

    /// Whether the rows must still be read from this node's disk.
    #[must_use]
    pub fn needs_disc_load(&self) -> bool {
        self.gate.has(LOADING)
    }

    /// Whether this is an empty placeholder for a table whose rows are on other nodes or in partitions. Such
    /// a replica may reject access permanently.
    pub(crate) fn is_vacated(&self) -> bool {
        self.gate.has(AWAITED) && !self.needs_disc_load() && self.is_empty()
    }

    /// Closes the replica to readers and writers while its rows are expected from other nodes, or reopens it.
    pub fn await_rows(&self, awaited: bool) {
        if awaited { self.gate.set(AWAITED) } else { self.gate.unset(AWAITED) }
    }

    /// If the replica is damaged, returns the cause, including the file name.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.damaged().map(|damage| damage.cause.clone())
    }

    pub(crate) fn damaged(&self) -> Option<Arc<Damage>> {
        if self.gate.has(DAMAGED) { self.gate.damage.lock().clone() } else { None }
    }

    /// Closes a replica after a failed disk read. Readers and writers then get `Damaged`, and the log keeps
    /// the entries that are not in the table's checkpoint. Only the first cause is recorded. Clearing the
    /// table reopens it.
    pub fn mark_damaged(&self, cause: impl Into<String>) {
        self.set_damage(Damage { cause: cause.into(), carried: None });
    }

    pub(crate) fn set_damage(&self, damage: Damage) {
        let mut known = self.gate.damage.lock();
        if known.is_none() {
            *known = Some(Arc::new(damage));
            self.gate.set(DAMAGED);
            self.arrivals.notify_all_keys();
        }
    }

    /// Reopens a damaged replica that has no rows, or whose rows are being replaced. No other commit may be running
    /// on it.
    pub fn clear_damage(&self) {
        if self.gate.has(DAMAGED) {
            let mut known = self.gate.damage.lock();
            *known = None;
            self.gate.unset(DAMAGED);
        }
    }

    /// Returns the progress while the replica is loading.
    #[must_use]
    pub fn load_progress(&self) -> Option<LoadProgress> {
        self.is_loading().then(|| LoadProgress {
            done: self.gate.load_done.load(Ordering::Relaxed),
            total: self.gate.load_total.load(Ordering::Relaxed),
        })
    }

    pub(crate) fn begin_load(&self, total: u64) {
        self.gate.load_total.store(total, Ordering::Relaxed);
        self.gate.set(LOADING | SEALED);
    }

    pub(crate) fn advance_load(&self, by: u64) {
        self.gate.load_done.fetch_add(by, Ordering::Relaxed);
    }

    pub(crate) fn end_load(&self) {
        self.gate.unset(LOADING | SEALED);
        // The rows of a Raft snapshot arrive without commits.
        self.arrivals.notify_all_keys();
    }
}

impl Damage {
    /// Describes a failure to load a table. See [`Damage`] for `carried`.
    pub(crate) fn of_load(cause: &StoreError, carried: Option<Vec<Arc<[u8]>>>) -> Self {
        let cause = match cause {
            StoreError::Disc(cause) | StoreError::Encoding(cause) => cause.clone(),
            other => other.to_string(),
        };
        Self { cause, carried }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::TableOptions;
    use crate::kind::Kind;
    use crate::{ManualClock, Op, Store, StoreConfig, TableId};

    #[test]
    fn a_copy_marked_as_damaged_refuses_until_it_is_cleared() {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        let copy = store.create(TableId(3), TableOptions::new(Kind::Set)).unwrap();
        assert!(copy.is_open() && store.closed_copies() == 0);
        copy.mark_damaged("rows/3.1: a checksum is wrong");
        copy.mark_damaged("something else");
        let error = StoreError::Damaged { table: TableId(3), cause: "rows/3.1: a checksum is wrong".into() };
        assert_eq!(copy.check_open(), Err(error.clone()));
        let put = Op::Increment { key: b"k"[..].into(), by: 1 };
        assert_eq!(store.commit_one(&copy, 1, &put).err(), Some(error.clone()));
        assert_eq!((copy.damage().is_some(), store.closed_copies()), (true, 1));
        // Finishing a schema change does not reopen a damaged replica.
        store.set_schema_version(&copy, 2, false);
        assert_eq!(store.commit_one(&copy, 1, &put).err(), Some(error));
        store.commit_one(&copy, 1, &Op::Clear).unwrap().1.unwrap();
        assert_eq!((copy.damage(), store.closed_copies()), (None, 0));
        store.commit_one(&copy, 1, &put).unwrap().1.unwrap();
        copy.mark_damaged("again");
        drop(copy);
        store.drop_copy(TableId(3)).unwrap();
        assert_eq!(store.closed_copies(), 0);
    }
}
