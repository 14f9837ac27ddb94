//! A node's memory budget: writes reserve what they will allocate before they are applied or proposed.
//!
//! There are two limits. The process keeps a *reserve* of its machine's or cgroup's memory free, and the rows stay
//! within `max_memory`. The `meter` measures the room under both, `cost` estimates a write, `admission` turns a commit
//! into a request, and the `ledger` decides it.
//!
//! Invariants:
//!
//! - Only a new write is refused. Applying a log entry or merging a change never consults the budget.
//! - A write that only removes data is never refused.
//! - A small write takes no lock and makes no system call. Each thread adds up its small writes, and the one that
//!   completes a chunk reserves for all of them.

mod admission;
mod cost;
mod ledger;
mod meter;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

pub use admission::{Replication, admit_commit, admit_op};
pub use ledger::Room;
pub use meter::{MemoryGauge, RowSource, RowUsage, SystemMemory, default_reserve};
pub use mnemon_platform::system::ProcessMemory;

use crate::error::StoreError;
use crate::op::Op;
use crate::row::{IfShared, Row};
use cost::{Cost, Existing};
use ledger::{Grant, Lack, Ledger, Request};
use meter::Meter;

/// Smaller allocations are reserved together, once they add up to this many bytes.
const CHUNK_BYTES: usize = 64 << 10;
/// How long writes wait while no earlier one is applied.
const CONGESTION_TIMEOUT: Duration = Duration::from_secs(1);

thread_local! {
    /// The bytes of this thread's small writes since its last reservation.
    static WRITTEN: Cell<usize> = const { Cell::new(0) };
    /// Likewise for buffers and intermediate results.
    static BUFFERED: Cell<usize> = const { Cell::new(0) };
}

/// The reason why a write does not fit in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortage {
    /// Whether the limit is `max_memory`. Otherwise it is the memory of the machine or cgroup.
    pub is_row_limit: bool,
    /// The node that lacks memory, if it is not the one that refused the write.
    pub node: Option<String>,
}

impl std::fmt::Display for Shortage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let of = self.node.as_ref().map(|node| format!(" of node {node:?}")).unwrap_or_default();
        if self.is_row_limit {
            return write!(f, "the rows{of} would exceed max_memory; delete data or raise the limit");
        }
        write!(
            f,
            "it would use memory that must stay free on the machine or in the cgroup{of} (memory-reserve); delete \
             data or give the node more memory"
        )
    }
}

/// The memory that the writes to all tables of a node may use.
#[derive(Default)]
pub struct MemoryBudget {
    /// Whether this node had no room at the last measurement.
    is_short: AtomicBool,
    /// Whether another node has reported that it has no room.
    is_peer_short: AtomicBool,
    /// Whether unapplied writes hold so much of the room that further ones should wait.
    is_congested: AtomicBool,
    /// Whether no data has been removed since a write last caused a measurement.
    is_current: AtomicBool,
    /// Whether the ledger knows strings that unapplied writes extend.
    has_lengths: AtomicBool,
    refusals: AtomicU64,
    ledger: Mutex<Ledger>,
    /// Locked before the ledger.
    meter: Mutex<Meter>,
    rows: OnceLock<Weak<dyn RowSource>>,
    relieved: Notify,
    release_requests: watch::Sender<()>,
}

/// Settings and measurements.
impl MemoryBudget {
    /// Replaces the source of the process's memory figures. The default is [`SystemMemory`].
    pub fn set_gauge(&self, gauge: Arc<dyn MemoryGauge>) {
        self.meter.lock().gauge = gauge;
        self.ledger.lock().forget_peers();
        self.measure();
    }

    /// Sets the source of the size of the rows. Only the first call has an effect.
    pub fn set_rows(&self, rows: Weak<dyn RowSource>) {
        drop(self.rows.set(rows));
    }

    /// Sets the bytes of rows that may be stored, and the bytes of system memory that must stay free. 0 disables a
    /// limit. By default the rows are unlimited, and the reserve is the [`default_reserve`].
    pub fn set_limits(&self, max_row_bytes: u64, reserve_bytes: u64) {
        if self.meter.lock().set_limits(max_row_bytes, reserve_bytes) {
            self.ledger.lock().forget_peers();
            self.measure();
        }
    }

    /// Measures the room. If the process has just run out of it, first returns freed memory to the system. Takes a few
    /// system calls, and O(tables) if memory is limited or low.
    pub fn measure(&self) {
        let mut meter = self.meter.lock();
        // A write that ends during the measurement may be missing from it.
        let released = self.ledger.lock().released();
        let reading = meter.read(self.row_source().as_deref());
        let mut ledger = self.ledger.lock();
        ledger.record(reading, released);
        self.publish(&mut ledger);
    }

    /// Measures the room if it may have changed, and returns freed memory if it is low. Call it about every 100 ms.
    pub fn maintain(&self, was_written: bool) {
        let plan = self.meter.lock().plan_pass(was_written || self.is_short());
        if plan.asks_threads {
            self.release_requests.send_replace(());
        }
        if plan.releases {
            self.release();
        }
        if plan.measures {
            self.measure();
        }
    }

    /// Returns the calling thread's freed memory if little is free. Call it often while loading rows, which cannot be
    /// refused, and would otherwise need more memory than the rows did before the restart.
    pub(crate) fn release_if_low(&self) {
        let Some(gauge) = self.meter.try_lock().and_then(|mut meter| meter.gauge_if_due()) else { return };
        if gauge.read().is_some_and(|memory| memory.free < 4 * default_reserve(memory.limit)) {
            gauge.release();
        }
    }

    /// The bytes that the process may still use, if they are limited.
    #[must_use]
    pub fn free_bytes(&self) -> Option<u64> {
        let gauge = self.meter.lock().gauge.clone();
        gauge.read().map(|memory| memory.free)
    }

    /// The room at the last measurement.
    #[must_use]
    pub fn room(&self) -> Room {
        self.ledger.lock().room()
    }

    /// Records the room of another node. The report counts for a few seconds.
    pub fn record_peer(&self, node: &str, room: Room) {
        let mut ledger = self.ledger.lock();
        ledger.record_peer(node, room);
        self.publish(&mut ledger);
    }

    /// The bytes of rows above which a cache must evict, so that the process keeps room for writes in progress.
    #[must_use]
    pub fn row_ceiling(&self) -> Option<u64> {
        self.meter.lock().row_ceiling
    }

    /// The number of refusals since the last call.
    #[must_use]
    pub fn take_refusals(&self) -> u64 {
        self.refusals.swap(0, Relaxed)
    }

    /// Returns the requests to release freed memory. An allocator can release a thread's memory only on that thread,
    /// so each thread that creates rows should serve them.
    #[must_use]
    pub fn release_requests(self: &Arc<Self>) -> ReleaseRequests {
        ReleaseRequests { requests: self.release_requests.subscribe(), budget: Arc::downgrade(self) }
    }

    fn measure_for_write(&self) {
        self.measure();
        // Until now, concurrent writes must measure too. The ledger may not have had any measurement.
        self.is_current.store(true, Relaxed);
    }

    fn row_source(&self) -> Option<Arc<dyn RowSource>> {
        self.rows.get()?.upgrade()
    }

    fn release(&self) {
        let gauge = self.meter.lock().gauge.clone();
        gauge.release();
    }

    /// Updates the flags that are read without the ledger's lock.
    fn publish(&self, ledger: &mut Ledger) {
        let set = |flag: &AtomicBool, value| flag.load(Relaxed) != value && flag.swap(value, Relaxed);
        set(&self.is_short, ledger.room().is_exhausted());
        set(&self.is_peer_short, ledger.is_peer_short());
        set(&self.has_lengths, ledger.has_lengths());
        if set(&self.is_congested, ledger.is_congested()) {
            self.relieved.notify_waiters();
        }
    }
}

/// Reservations.
impl MemoryBudget {
    /// Whether this node had no room at the last measurement. Costs one atomic load.
    #[inline]
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.is_short.load(Relaxed)
    }

    /// The limit that this node has reached, if any.
    #[must_use]
    pub fn shortage(&self) -> Option<Shortage> {
        if !self.is_short() {
            return None;
        }
        if !self.is_current.load(Relaxed) {
            self.measure_for_write();
        }
        let room = self.room();
        room.is_exhausted().then(|| Shortage { is_row_limit: room.exceeds_row_limit(), node: None })
    }

    /// A future to await before a write, if unapplied writes hold most of the room. This slows down fast clients
    /// instead of refusing them. Ask again afterwards, because another write may have taken the room.
    #[inline]
    pub fn congestion(self: &Arc<Self>) -> Option<impl Future<Output = ()> + Send + use<>> {
        let budget = self.is_congested.load(Relaxed).then(|| self.clone())?;
        Some(async move {
            let (relieved, before) = (budget.relieved.notified(), budget.ledger.lock().released());
            if budget.is_congested.load(Relaxed)
                && tokio::time::timeout(CONGESTION_TIMEOUT, relieved).await.is_err()
            {
                // A group without a quorum must not delay every write to the other groups.
                let mut ledger = budget.ledger.lock();
                ledger.ignore_congestion_if_stalled(before);
                budget.publish(&mut ledger);
            }
        })
    }

    /// Reserves memory for a buffer or an intermediate result. Keep the reservation until it is allocated. It may use
    /// half of the reserve, and does not count as rows.
    ///
    /// # Errors
    /// `OutOfMemory`.
    #[inline]
    pub fn reserve(self: &Arc<Self>, bytes: usize) -> Result<Reservation, StoreError> {
        let total = BUFFERED.get().saturating_add(bytes);
        if total < CHUNK_BYTES {
            BUFFERED.set(total);
            return Ok(Reservation::NONE);
        }
        BUFFERED.set(0);
        self.grant(Request::for_buffer(total), || true)
    }

    /// Like [`reserve`](Self::reserve), for applying an operation to a row of an [`Overlay`](crate::Overlay), and for
    /// keeping the operation until the commit.
    ///
    /// # Errors
    /// `OutOfMemory`.
    #[inline]
    pub fn reserve_in_overlay(
        self: &Arc<Self>,
        op: &Op<'_>,
        row: Option<&Row>,
    ) -> Result<Reservation, StoreError> {
        let cost = Cost::of(op, || Existing {
            length: row.map_or(0, Row::body_len),
            editable_length: row.map_or(0, |row| row.editable_len(IfShared::Patch)),
        });
        self.reserve(cost.payload.saturating_mul(2).saturating_add(cost.growth).saturating_add(cost.scratch))
    }

    /// Records memory that is already in use, so that the room is measured again in time.
    #[inline]
    pub fn record_growth(&self, bytes: usize) {
        let total = BUFFERED.get().saturating_add(bytes);
        BUFFERED.set(if total < CHUNK_BYTES { total } else { 0 });
        if total >= CHUNK_BYTES && !self.ledger.lock().spend(total) {
            self.measure();
        }
    }

    /// Records that a write removes data, so that no later write is refused on an earlier measurement.
    #[inline]
    fn record_removal(&self) {
        if self.is_current.load(Relaxed) {
            self.is_current.store(false, Relaxed);
        }
    }

    /// `is_neutral` is called only if memory is low. It returns whether the write frees about as much as it adds.
    #[cold]
    fn grant(
        self: &Arc<Self>,
        mut request: Request,
        is_neutral: impl FnOnce() -> bool,
    ) -> Result<Reservation, StoreError> {
        let mut ledger = self.ledger.lock();
        if ledger.has_ample_room(&request) {
            return Ok(self.hold(&mut ledger, request));
        }
        let is_recent = request.is_in_chunk && ledger.is_recent() && self.is_current.load(Relaxed);
        drop(ledger);
        request.is_neutral = is_neutral();
        if !is_recent {
            self.measure_for_write();
        }
        // Evicted rows free less than their size if they share pages with others.
        let mut remedies = [Remedy::Release, Remedy::Evict, Remedy::Evict].into_iter();
        loop {
            let mut ledger = self.ledger.lock();
            let Some(Lack { shortage, bytes }) = ledger.lack(&request) else {
                return Ok(self.hold(&mut ledger, request));
            };
            drop(ledger);
            // Neither remedy helps with the row limit or with another node.
            if shortage != Shortage::default()
                || !remedies.any(|remedy| self.try_remedy(remedy, &request, bytes))
            {
                self.refusals.fetch_add(1, Relaxed);
                self.meter.lock().record_refusal();
                return Err(StoreError::OutOfMemory(shortage));
            }
            self.release();
            self.measure();
        }
    }

    /// Returns whether it is worth releasing freed memory and measuring again.
    fn try_remedy(&self, remedy: Remedy, request: &Request, missing_bytes: u64) -> bool {
        match remedy {
            // For smaller writes, the meter has already done this.
            Remedy::Release => !request.is_small,
            // A proposed eviction would take effect too late.
            Remedy::Evict => {
                request.group.is_none()
                    && self.row_source().is_some_and(|rows| rows.evict(missing_bytes + CHUNK_BYTES as u64))
            }
        }
    }

    fn hold(self: &Arc<Self>, ledger: &mut Ledger, request: Request) -> Reservation {
        let grant = ledger.take(request);
        self.publish(ledger);
        Reservation(Some(Box::new((self.clone(), grant))))
    }
}

/// A way to get memory for a write that does not fit.
#[derive(Clone, Copy)]
enum Remedy {
    Release,
    Evict,
}

/// Memory that no other write may use until this is dropped.
#[must_use]
pub struct Reservation(Option<Box<(Arc<MemoryBudget>, Grant)>>);

impl Reservation {
    /// A reservation of nothing.
    pub const NONE: Self = Self(None);
}

impl Drop for Reservation {
    #[inline]
    fn drop(&mut self) {
        #[cold]
        fn end((budget, grant): &(Arc<MemoryBudget>, Grant)) {
            let mut ledger = budget.ledger.lock();
            ledger.give_back(grant);
            budget.publish(&mut ledger);
        }
        if let Some(held) = &self.0 {
            end(held);
        }
    }
}

impl std::fmt::Debug for Reservation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Reservation").finish_non_exhaustive()
    }
}

/// One thread's view of the requests to release freed memory.
pub struct ReleaseRequests {
    requests: watch::Receiver<()>,
    budget: Weak<MemoryBudget>,
}

impl ReleaseRequests {
    /// Releases this thread's freed memory, if that was requested since the last call.
    pub fn serve_pending(&mut self) {
        if self.requests.has_changed().unwrap_or(false) {
            self.requests.mark_unchanged();
            self.release();
        }
    }

    /// Serves the requests on the thread that polls this, for as long as the budget exists.
    pub async fn serve(mut self) {
        while self.requests.changed().await.is_ok() {
            self.release();
        }
    }

    fn release(&self) {
        if let Some(budget) = self.budget.upgrade() {
            budget.release();
        }
    }
}
