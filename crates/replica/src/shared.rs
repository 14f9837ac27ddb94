//! What a copy's engine and its callers have in common.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use mnemon_store::{SchemaWatcher, Store, TableId};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::entry::Proposer;
use crate::lease::Lease;
use crate::members::Status;
use crate::names::Names;
use crate::placement::Placed;
use crate::proposals::Proposals;
use crate::reads::Reader;
use crate::state_machine::{Effects, Reservation, StateMachine, WriteLock};

/// What the engine and its callers have in common.
pub(crate) struct Shared {
    pub(crate) store: Store,
    pub(crate) proposals: Mutex<Proposals>,
    pub(crate) readers: Mutex<Vec<Reader>>,
    /// The last entry that the store has.
    applied: AtomicU64,
    /// This member leads and its disc is full; and why.
    pub(crate) is_full: AtomicBool,
    pub(crate) full: Mutex<Option<String>>,
    /// Term and number of the last entry in this member's log.
    pub(crate) last: Mutex<(u64, u64)>,
    /// Entries that the slowest member has still to get, if this one leads.
    pub(crate) ahead: AtomicU64,
    /// Who leads, as far as this member knows; 0: nobody.
    leader: AtomicU64,
    /// Since when nobody leads.
    pub(crate) without_since_ms: AtomicU64,
    /// Snapshots that have been published since the start.
    published: AtomicU64,
    pub(crate) lease: Lease,
    /// Proposals that were refused for want of a majority.
    pub(crate) refused: AtomicU64,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) reserved: watch::Sender<BTreeMap<TableId, Reservation>>,
    pub(crate) write_locks: Mutex<Vec<WriteLock>>,
    pub(crate) groups: watch::Sender<BTreeMap<u32, Placed>>,
    /// Kept in step with those of the machine, change by change.
    pub(crate) names: watch::Sender<Names>,
    /// Set when the engine has ended; with its cause, when nobody asked for that.
    pub(crate) closed: watch::Sender<Option<Option<String>>>,
}

impl Shared {
    pub(crate) fn new(store: Store, member: u64) -> Self {
        let now_ms = store.monotonic_ms();
        Self {
            without_since_ms: AtomicU64::new(now_ms),
            store,
            proposals: Mutex::new(Proposals::new(Proposer { member, start: 0 })),
            readers: Mutex::default(),
            applied: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
            full: Mutex::default(),
            last: Mutex::default(),
            ahead: AtomicU64::new(0),
            leader: AtomicU64::new(0),
            published: AtomicU64::new(0),
            lease: Lease::default(),
            refused: AtomicU64::new(0),
            status: watch::Sender::default(),
            reserved: watch::Sender::default(),
            write_locks: Mutex::default(),
            groups: watch::Sender::default(),
            names: watch::Sender::default(),
            closed: watch::Sender::default(),
        }
    }

    pub(crate) fn applied(&self) -> u64 {
        self.applied.load(Ordering::SeqCst)
    }

    pub(crate) fn note_applied(&self, index: u64) {
        self.applied.store(index, Ordering::SeqCst);
    }

    /// Whether this copy has all that anybody was told, without asking the others.
    #[inline]
    pub(crate) fn has_lease(&self) -> bool {
        self.lease.holds(self.applied(), || self.store.monotonic_ms())
    }

    pub(crate) fn leader(&self) -> u64 {
        self.leader.load(Ordering::Relaxed)
    }

    pub(crate) fn published(&self) -> u64 {
        self.published.load(Ordering::SeqCst)
    }

    pub(crate) fn note_published(&self) {
        self.published.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn note_status(&self, status: Status) {
        if self.leader.swap(status.leader.unwrap_or(0), Ordering::Relaxed) > 0 && status.leader.is_none() {
            self.without_since_ms.store(self.store.monotonic_ms(), Ordering::Relaxed);
        }
        self.status.send_if_modified(|known| {
            let is_new = *known != status;
            *known = status;
            is_new
        });
    }

    /// Where the effects of entries go.
    pub(crate) fn effects<'e>(&'e self, watcher: Option<&'e dyn SchemaWatcher>) -> Effects<'e> {
        Effects { store: &self.store, own: &self.proposals, watcher, names: &self.names }
    }

    /// Publishes the reservations, write locks and groups. Call this before `note_applied`, so that a reader
    /// under the lease sees them.
    pub(crate) fn note_machine(&self, machine: &StateMachine) {
        note(&self.reserved, &machine.reserved);
        *self.write_locks.lock() = machine.write_locks();
        note(&self.groups, &machine.groups.placed);
    }

    pub(crate) fn take_readers(&self) -> Vec<Reader> {
        std::mem::take(&mut self.readers.lock())
    }

    /// Nobody is left waiting.
    pub(crate) fn close(&self, failure: Option<String>) {
        self.closed.send_replace(Some(failure));
        self.proposals.lock().close();
        self.readers.lock().clear();
    }
}

/// Tells those who watch, if it is new.
fn note<T: Clone + PartialEq>(to: &watch::Sender<T>, value: &T) {
    to.send_if_modified(|known| {
        let is_new = known != value;
        if is_new {
            known.clone_from(value);
        }
        is_new
    });
}
