//! State shared between a replica's engine and its callers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use mnemon_control::{Deletions, Jobs};
use mnemon_derive::ThreadSafe;
use mnemon_store::two_phase::{TableIds, Unfinished};
use mnemon_store::{GroupId, SchemaWatcher, Store, TableId};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::catch_up::CatchUpReport;
use crate::default_copies::DefaultCopies;
use crate::engine::Refusal;
use crate::entry::Proposer;
use crate::lease::Lease;
use crate::log_position::LogPosition;
use crate::losses::Losses;
use crate::members::{MemberId, Status};
use crate::names::Names;
use crate::placement::Placed;
use crate::proposals::Proposals;
use crate::quarantine::ProposalFilter;
use crate::reads::Reader;
use crate::stall::Stall;
use crate::state_machine::{Effects, Reservation, StateMachine, WriteLock};
use crate::statistics::Statistics;
use crate::write_hold::HoldState;

/// State shared between the engine and its callers.
#[derive(ThreadSafe)]
pub(crate) struct Shared {
    pub(crate) store: Store,
    pub(crate) proposals: Mutex<Proposals>,
    pub(crate) readers: Mutex<Vec<Reader>>,
    pub(crate) hold: Mutex<HoldState>,
    pub(crate) stall: Stall,
    /// The store's applied index.
    applied: AtomicU64,
    /// Whether `refusal` is set. Checking this first avoids its lock.
    pub(crate) is_full: AtomicBool,
    pub(crate) refusal: Mutex<Option<Refusal>>,
    /// The error that keeps this member, in any role, from extending its log or installing a snapshot.
    pub(crate) allocation_failure: Mutex<Option<String>>,
    /// This member's last log entry.
    pub(crate) last: Mutex<LogPosition>,
    /// Whether this member has accepted a snapshot since it started, even if that is not installed yet.
    pub(crate) has_accepted_snapshot: AtomicBool,
    pub(crate) statistics: Statistics,
    pub(crate) catch_up: Mutex<CatchUpReport>,
    /// See [`StateMachine::has_confirmed_members`].
    pub(crate) has_confirmed_members: AtomicBool,
    /// Whether the engine has failed because the directory is an older copy.
    pub(crate) is_outdated: AtomicBool,
    /// Whether the engine has failed because a file is damaged.
    pub(crate) is_damaged: AtomicBool,
    pub(crate) quarantine: ProposalFilter,
    /// The known leader, or 0 if there is none.
    leader: AtomicU64,
    /// The monotonic time at which this replica started, or last lost its leader.
    pub(crate) leaderless_since_ms: AtomicU64,
    pub(crate) lease: Lease,
    /// The number of proposals that this replica rejected because the group had no quorum.
    pub(crate) refused: AtomicU64,
    /// The monotonic time at which a read or a proposal last timed out.
    pub(crate) timed_out_ms: Mutex<Option<u64>>,
    pub(crate) status: watch::Sender<Status>,
    pub(crate) reserved: watch::Sender<BTreeMap<TableId, Reservation>>,
    /// Held while this replica requests a reservation, so that a withdrawal cannot affect another request.
    pub(crate) reserving: tokio::sync::Mutex<()>,
    pub(crate) write_locks: Mutex<Vec<WriteLock>>,
    /// The unfinished transactions, each with the tables that cannot move until it ends.
    pub(crate) unfinished: Mutex<Vec<(Unfinished, TableIds)>>,
    pub(crate) groups: watch::Sender<BTreeMap<GroupId, Placed>>,
    pub(crate) losses: watch::Sender<Losses>,
    pub(crate) deletions: watch::Sender<Arc<Deletions>>,
    pub(crate) default_copies: watch::Sender<Option<DefaultCopies>>,
    /// See [`StateMachine::removed_proposers`].
    pub(crate) removed_proposers: AtomicUsize,
    /// An incrementally updated copy of the state machine's names.
    pub(crate) names: watch::Sender<Names>,
    /// A copy of the state machine's jobs, updated by each entry that changes them.
    pub(crate) jobs: watch::Sender<Jobs>,
    /// Set when the engine stops, with the cause if it failed.
    pub(crate) closed: watch::Sender<Option<Option<String>>>,
}

impl Shared {
    pub(crate) fn new(store: Store, member: MemberId) -> Self {
        let now_ms = store.monotonic_ms();
        Self {
            leaderless_since_ms: AtomicU64::new(now_ms),
            store,
            proposals: Mutex::new(Proposals::new(Proposer { member, start: 0 })),
            readers: Mutex::default(),
            hold: Mutex::default(),
            stall: Stall::default(),
            applied: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
            refusal: Mutex::default(),
            allocation_failure: Mutex::default(),
            last: Mutex::default(),
            has_accepted_snapshot: AtomicBool::new(false),
            statistics: Statistics::default(),
            catch_up: Mutex::default(),
            has_confirmed_members: AtomicBool::new(false),
            is_outdated: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
            quarantine: ProposalFilter::default(),
            leader: AtomicU64::new(0),
            lease: Lease::default(),
            refused: AtomicU64::new(0),
            timed_out_ms: Mutex::default(),
            status: watch::Sender::default(),
            reserved: watch::Sender::default(),
            reserving: tokio::sync::Mutex::default(),
            write_locks: Mutex::default(),
            unfinished: Mutex::default(),
            groups: watch::Sender::default(),
            losses: watch::Sender::default(),
            deletions: watch::Sender::default(),
            default_copies: watch::Sender::default(),
            removed_proposers: AtomicUsize::new(0),
            names: watch::Sender::default(),
            jobs: watch::Sender::default(),
            closed: watch::Sender::default(),
        }
    }

    pub(crate) fn applied(&self) -> u64 {
        self.applied.load(Ordering::SeqCst)
    }

    pub(crate) fn set_applied(&self, index: u64) {
        self.applied.store(index, Ordering::SeqCst);
    }

    /// Whether the lease guarantees that this replica has every acknowledged write.
    #[inline]
    pub(crate) fn has_lease(&self) -> bool {
        self.lease.holds(self.applied(), || self.store.monotonic_ms())
    }

    pub(crate) fn leader(&self) -> MemberId {
        MemberId(self.leader.load(Ordering::Relaxed))
    }

    pub(crate) fn publish_status(&self, status: Status) {
        if status.level >= mnemon_control::FormatLevel::SAFE_DEFAULTS {
            self.store.limits().allow_pieces(true);
        }
        if self.leader.swap(status.leader.map_or(0, |leader| leader.0), Ordering::Relaxed) > 0
            && status.leader.is_none()
        {
            self.leaderless_since_ms.store(self.store.monotonic_ms(), Ordering::Relaxed);
        }
        self.status.send_if_modified(|known| {
            let is_new = *known != status;
            *known = status;
            is_new
        });
    }

    /// The store, proposals and watchers that applying an entry updates.
    pub(crate) fn effects<'e>(&'e self, watcher: Option<&'e dyn SchemaWatcher>) -> Effects<'e> {
        Effects { store: &self.store, own: &self.proposals, watcher, names: &self.names, jobs: &self.jobs }
    }

    /// Publishes the reservations, write locks and groups. Call this before `set_applied`, so that a reader
    /// under the lease sees them.
    pub(crate) fn publish_machine(&self, machine: &StateMachine) {
        self.has_confirmed_members.store(machine.has_confirmed_members(), Ordering::Relaxed);
        note(&self.reserved, &machine.reserved);
        *self.write_locks.lock() = machine.write_locks();
        machine.transactions.list_unfinished(&mut self.unfinished.lock());
        note(&self.groups, &machine.groups.placed);
        note(&self.losses, &machine.losses);
        note(&self.deletions, &machine.deletions);
        note(&self.default_copies, &machine.default_copies);
        self.removed_proposers.store(machine.removed_proposers(), Ordering::Relaxed);
    }

    pub(crate) fn take_readers(&self) -> Vec<Reader> {
        std::mem::take(&mut self.readers.lock())
    }

    /// Marks the replica as closed and wakes all waiting callers.
    pub(crate) fn close(&self, failure: Option<String>) {
        self.stall.set_working(false);
        self.closed.send_replace(Some(failure));
        self.proposals.lock().close();
        self.readers.lock().clear();
        self.store.pending.close();
        for copy in self.store.copies() {
            copy.dismiss_waiters();
        }
    }
}

/// Publishes `value` if it has changed.
pub(crate) fn note<T: Clone + PartialEq>(to: &watch::Sender<T>, value: &T) {
    to.send_if_modified(|known| {
        let is_new = known != value;
        if is_new {
            known.clone_from(value);
        }
        is_new
    });
}
