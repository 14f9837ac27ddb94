//! MVCC snapshots, which let readers see the state as of one commit while writers continue.
//!
//! Opening a snapshot increments `active` *before* it reads the clock, and a commit advances the clock
//! *before* it reads `active`. Both are sequentially consistent. A commit newer than the snapshot therefore
//! always sees it and keeps before-images, and any other commit holds its locks until its rows can be read,
//! so opening a snapshot never pauses writers. Each snapshot has a deadline, and all share a memory limit. A
//! snapshot that exceeds either is closed, and reading it fails.
//!
//! A row that is newer than every open snapshot needs no before-image, because no snapshot can see it. A
//! frequently changed row is therefore kept once per snapshot, not once per change. Commits read the newest
//! snapshot's clock from `newest`, which is set before the snapshot stops counting as `opening`. While any
//! snapshot is opening, all images are kept.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::error::StoreError;

/// Open snapshots by clock.
type Open = BTreeMap<u64, Vec<Arc<State>>>;

/// The open snapshots of a group.
#[derive(Default)]
pub(crate) struct Snapshots {
    /// The number of snapshots that are open or opening.
    active: AtomicUsize,
    /// The number of snapshots that are opening, whose clocks are not known yet.
    opening: AtomicUsize,
    /// An upper bound on the clock of the newest open snapshot.
    newest: AtomicU64,
    open: Mutex<Open>,
    /// Set when a snapshot is closed, because some before-images may no longer be needed.
    needs_purge: AtomicBool,
}

struct State {
    deadline_ms: u64,
    expired: AtomicBool,
    /// If time has stepped back, the time just before the step. Rows that had expired by then stay expired in
    /// this snapshot.
    held_ms: AtomicU64,
}

/// A view of all tables of a group as of one clock value. It is cheap to open, but drop it soon: every row
/// that changes while it is open is stored twice.
pub struct Snapshot {
    clock: u64,
    state: Arc<State>,
    registry: Arc<Snapshots>,
}

impl Snapshots {
    pub(crate) fn open(self: &Arc<Self>, clock: &AtomicU64, deadline_ms: u64) -> Snapshot {
        self.announce();
        let mut open = self.open.lock();
        let clock = clock.load(Ordering::SeqCst);
        self.register(&mut open, clock, deadline_ms)
    }

    /// Makes all commits that take their clock from now on keep before-images. Must be followed by
    /// `open_announced`.
    pub(crate) fn announce(&self) {
        self.opening.fetch_add(1, Ordering::SeqCst);
        self.active.fetch_add(1, Ordering::SeqCst);
    }

    /// Opens a snapshot at a clock value that was reached after `announce`.
    pub(crate) fn open_announced(self: &Arc<Self>, clock: u64, deadline_ms: u64) -> Snapshot {
        self.register(&mut self.open.lock(), clock, deadline_ms)
    }

    fn register(self: &Arc<Self>, open: &mut Open, clock: u64, deadline_ms: u64) -> Snapshot {
        let state =
            Arc::new(State { deadline_ms, expired: AtomicBool::new(false), held_ms: AtomicU64::new(0) });
        open.entry(clock).or_default().push(state.clone());
        self.newest.fetch_max(clock, Ordering::SeqCst);
        self.opening.fetch_sub(1, Ordering::SeqCst);
        Snapshot { clock, state, registry: self.clone() }
    }

    /// Returns which before-images the commit with this version must keep. Call this after advancing the
    /// clock.
    pub(crate) fn keeping(&self, version: u64) -> Option<VersionRetention> {
        if self.active.load(Ordering::SeqCst) == 0 {
            return None;
        }
        let known = self.opening.load(Ordering::SeqCst) == 0;
        let seen_up_to = if known { self.newest.load(Ordering::SeqCst) } else { u64::MAX };
        Some(VersionRetention { until: version, seen_up_to })
    }

    fn close(&self, clock: u64, state: &Arc<State>) {
        let mut open = self.open.lock();
        if let Some(states) = open.get_mut(&clock)
            && let Some(at) = states.iter().position(|other| Arc::ptr_eq(other, state))
        {
            states.swap_remove(at);
            if states.is_empty() {
                open.remove(&clock);
                let newest = open.last_key_value().map_or(0, |(clock, _)| *clock);
                self.newest.store(newest, Ordering::SeqCst);
            }
            self.needs_purge.store(true, Ordering::SeqCst);
            self.active.fetch_sub(1, Ordering::SeqCst);
        }
    }

    /// Closes the snapshots whose deadline has passed and, when `old_versions_bytes` exceeds `bytes_max`, the oldest.
    pub(crate) fn expire(&self, now_ms: u64, old_versions_bytes: usize, bytes_max: usize) {
        let mut over: Vec<(u64, Arc<State>)> = Vec::new();
        {
            let open = self.open.lock();
            let all = open.iter().flat_map(|(clock, states)| states.iter().map(move |state| (*clock, state)));
            over.extend(
                all.clone().filter(|(_, state)| state.deadline_ms <= now_ms).map(|(c, s)| (c, s.clone())),
            );
            if old_versions_bytes > bytes_max && over.is_empty() {
                over.extend(all.take(1).map(|(clock, state)| (clock, state.clone())));
            }
        }
        for (clock, state) in over {
            state.expired.store(true, Ordering::SeqCst);
            self.close(clock, &state);
        }
    }

    /// Call this before time steps back, so that rows that have expired in open snapshots stay expired.
    pub(crate) fn keep_expired(&self, held_ms: u64) {
        for state in self.open.lock().values().flatten() {
            state.held_ms.fetch_max(held_ms, Ordering::SeqCst);
        }
    }

    /// Returns which before-images must be kept, or `None` if none can be purged now. `clock` is the group's
    /// commit clock.
    pub(crate) fn to_purge(&self, clock: &AtomicU64) -> Option<Retention> {
        if !self.needs_purge.swap(false, Ordering::SeqCst) {
            return None;
        }
        let open = self.open.lock();
        let registered: usize = open.values().map(Vec::len).sum();
        if self.active.load(Ordering::SeqCst) != registered {
            // A snapshot is opening, possibly at a past clock value, so try again later.
            self.needs_purge.store(true, Ordering::SeqCst);
            return None;
        }
        Some(Retention { open: open.keys().copied().collect(), horizon: clock.load(Ordering::SeqCst) })
    }

    /// Whether no snapshot older than this clock is open or can still be opened.
    pub(crate) fn has_none_older_than(&self, clock: u64) -> bool {
        let open = self.open.lock();
        let registered: usize = open.values().map(Vec::len).sum();
        // If the counts differ, a snapshot is opening, possibly at a past clock value.
        self.active.load(Ordering::SeqCst) == registered
            && open.keys().next().is_none_or(|first| *first >= clock)
    }

    pub(crate) fn count(&self) -> usize {
        self.active.load(Ordering::SeqCst)
    }
}

/// Which before-images a commit must keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VersionRetention {
    /// The commit's clock. The rows that it replaces were current until then.
    pub(crate) until: u64,
    /// No open snapshot sees rows newer than this.
    pub(crate) seen_up_to: u64,
}

impl VersionRetention {
    /// Whether an open snapshot may see a row of this version. No snapshot sees a row that the current commit
    /// wrote, so keeping such a row would hide the older version that snapshots do see.
    pub(crate) fn wants(&self, version: u64) -> bool {
        version < self.until && version <= self.seen_up_to
    }
}

/// Determines which before-images survive a purge. An image is kept if an open snapshot can see it, or if it
/// was created after this list of snapshots was taken, since a newer snapshot may need it.
pub(crate) struct Retention {
    /// Clocks of open snapshots, ascending.
    open: Vec<u64>,
    /// The commit clock when the list was taken. Snapshots opened later have at least this clock.
    horizon: u64,
}

impl Retention {
    /// Whether a row of this version, superseded by the commit `until`, must stay.
    pub(crate) fn keeps(&self, version: u64, until: u64) -> bool {
        let first_that_sees = self.open.partition_point(|clock| *clock < version);
        until > self.horizon || self.open.get(first_that_sees).is_some_and(|clock| *clock < until)
    }

    /// Whether all before-images of rows that were replaced at or before the clock `until` can be dropped.
    pub(crate) fn can_drop_all_up_to(&self, until: u64) -> bool {
        self.open.is_empty() && until <= self.horizon
    }
}

impl Snapshot {
    #[inline]
    pub(crate) fn is_of(&self, registry: &Arc<Snapshots>) -> bool {
        Arc::ptr_eq(&self.registry, registry)
    }

    /// The clock of the last commit that this snapshot sees.
    #[must_use]
    pub fn clock(&self) -> u64 {
        self.clock
    }

    /// Returns the time to use for expiry in this snapshot, given the current group time.
    pub(crate) fn time_ms(&self, now_ms: u64) -> u64 {
        now_ms.max(self.state.held_ms.load(Ordering::SeqCst))
    }

    /// Whether the snapshot can still be read.
    ///
    /// # Errors
    /// `SnapshotExpired` after its deadline, or when its before-images outgrew their bound.
    pub fn check(&self) -> Result<(), StoreError> {
        if self.state.expired.load(Ordering::SeqCst) {
            return Err(StoreError::SnapshotExpired(
                "it was open for too long, or the old row versions it needs exceeded their memory limit",
            ));
        }
        Ok(())
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        self.registry.close(self.clock, &self.state);
    }
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot").field("clock", &self.clock).finish_non_exhaustive()
    }
}
