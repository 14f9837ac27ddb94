//! Decides requests for memory from the last measurement, the open reservations and the reports of other nodes.
//!
//! A reservation counts as *pending* until its write is applied, and then as *spent* until the next measurement, which
//! includes what the write has really allocated.

use std::collections::BTreeMap;
use std::time::Duration;

use mnemon_platform::since_boot;
use serde::{Deserialize, Serialize};

use super::Shortage;
use crate::event::TableId;
use crate::group_id::GroupSlot;

/// A write below this size can reuse the memory of deleted rows. A measurement is recent until this much is spent.
pub(super) const SMALL_BYTES: usize = 1 << 20;
/// More than any node has, but small enough to be added without overflow.
pub(super) const UNLIMITED: i64 = 1 << 50;
/// How long the report of another node counts.
const REPORT_LIFETIME: Duration = Duration::from_secs(5);
/// Unapplied writes below this many bytes never delay others.
const CONGESTION_MIN_BYTES: i64 = 4 << 20;

pub(super) fn signed(bytes: impl TryInto<i64>) -> i64 {
    bytes.try_into().map_or(UNLIMITED, |bytes: i64| bytes.min(UNLIMITED))
}

/// The bytes that a node can still allocate. Negative above a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    /// Free system memory beyond the reserve.
    pub(super) free: i64,
    /// Memory of deleted rows that the allocator cannot return, but reuses for small values.
    pub(super) reusable: i64,
    pub(super) reserve: i64,
    /// The room under `max_memory`, if all rows that may be evicted were gone.
    pub(super) rows: i64,
    /// Whether the node has an eviction policy.
    pub(super) evicts: bool,
}

impl Room {
    /// Whether the node has any limit.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.free < UNLIMITED || self.rows < UNLIMITED
    }

    /// Whether the difference is large enough to be reported to other nodes at once.
    #[must_use]
    pub fn differs_from(&self, other: &Self) -> bool {
        let differs = |one: i64, other: i64| one.abs_diff(other) > one.min(other).unsigned_abs() / 16;
        differs(self.free, other.free) || differs(self.rows, other.rows)
    }

    pub(super) fn exceeds_row_limit(&self) -> bool {
        self.rows < 0
    }

    pub(super) fn for_small_writes(&self) -> i64 {
        self.free + self.reusable
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.exceeds_row_limit() || self.for_small_writes() <= 0
    }
}

/// Bytes under each of the two limits.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amount {
    pub(super) process: i64,
    pub(super) rows: i64,
}

impl Amount {
    /// Totals since the start may wrap around, and only their differences are used.
    fn plus(self, other: Self) -> Self {
        Self { process: self.process.wrapping_add(other.process), rows: self.rows.wrapping_add(other.rows) }
    }

    fn minus(self, other: Self) -> Self {
        Self { process: self.process.wrapping_sub(other.process), rows: self.rows.wrapping_sub(other.rows) }
    }
}

type RowId = (TableId, Box<[u8]>);

/// The memory that a write asks for.
#[derive(Default)]
pub(super) struct Request {
    pub(super) amount: Amount,
    /// Needed in addition, but only while the write is being applied.
    pub(super) scratch: i64,
    /// Whether the write reserves for a chunk of small ones. It may then exceed the row limit.
    pub(super) is_in_chunk: bool,
    pub(super) is_small: bool,
    /// Whether the write is exempt from the row limit, and may use half of the reserve.
    pub(super) is_neutral: bool,
    /// The slot of the Raft group that will apply the write.
    pub(super) group: Option<GroupSlot>,
    /// The long strings that it leaves in that group.
    pub(super) lengths: Vec<(RowId, usize)>,
    /// The other nodes that will apply it.
    pub(super) others: Vec<String>,
}

impl Request {
    pub(super) fn for_buffer(bytes: usize) -> Self {
        let (amount, is_small) = (Amount { process: signed(bytes), rows: 0 }, bytes < SMALL_BYTES);
        Self { amount, is_in_chunk: is_small, is_small, is_neutral: true, ..Self::default() }
    }
}

/// A request that was granted.
pub(super) struct Grant(Request);

/// The limit that a request would exceed, and by how many bytes.
pub(super) struct Lack {
    pub(super) shortage: Shortage,
    pub(super) bytes: u64,
}

/// The largest value that any of several open reservations needs.
#[derive(Default)]
struct Maximum<T> {
    value: T,
    holders: usize,
}

/// This node's state at some moment.
#[derive(Clone, Copy, Default)]
struct Mark {
    room: Room,
    released: Amount,
}

struct Report {
    room: Room,
    received: Duration,
    /// This node's state at the previous report and at this one. The sender may not yet have applied the writes between
    /// the two.
    marks: [Mark; 2],
}

#[derive(Default)]
pub(super) struct Ledger {
    measured: Mark,
    /// The total of all reservations that have ended.
    released: Amount,
    pending: Amount,
    /// The part of `pending` that large writes hold. Once they allocate it, measurements count it a second time, which
    /// must not stop small writes.
    pending_large: i64,
    /// The part of `pending` that proposals hold.
    proposed: i64,
    ignores_congestion: bool,
    /// A Raft group applies one write at a time, so its proposals share their scratch memory.
    scratch: BTreeMap<GroupSlot, Maximum<i64>>,
    lengths: BTreeMap<RowId, Maximum<usize>>,
    peers: BTreeMap<String, Report>,
}

impl Ledger {
    pub(super) fn room(&self) -> Room {
        self.measured.room
    }

    pub(super) fn released(&self) -> Amount {
        self.released
    }

    /// Records a measurement that began when `released` had been released.
    pub(super) fn record(&mut self, room: Room, released: Amount) {
        self.measured = Mark { room, released };
        self.peers.retain(|_, report| since_boot() < report.received + REPORT_LIFETIME);
    }

    pub(super) fn record_peer(&mut self, node: &str, room: Room) {
        let before = self.peers.get(node).map_or(self.measured, |report| report.marks[1]);
        let report = Report { room, received: since_boot(), marks: [before, self.measured] };
        self.peers.insert(node.to_owned(), report);
    }

    /// Discards the reports, because this node's earlier measurements are no longer comparable.
    pub(super) fn forget_peers(&mut self) {
        self.peers.clear();
    }

    pub(super) fn is_peer_short(&self) -> bool {
        self.peers.values().any(|report| report.room.is_exhausted())
    }

    pub(super) fn has_lengths(&self) -> bool {
        !self.lengths.is_empty()
    }

    /// The length that unapplied writes give a string, or 0.
    pub(super) fn length_of(&self, table: TableId, key: &[u8]) -> usize {
        self.lengths.get(&(table, key.into())).map_or(0, |length| length.value)
    }

    pub(super) fn is_congested(&mut self) -> bool {
        let rooms = self.peers.values().map(|report| report.room).chain([self.room()]);
        let least = || rooms.map(|room| room.for_small_writes()).filter(|room| *room > 0).min();
        let is_high =
            self.proposed > CONGESTION_MIN_BYTES && least().is_some_and(|room| self.proposed > room / 2);
        self.ignores_congestion &= is_high;
        is_high && !self.ignores_congestion
    }

    /// Stops reporting the current congestion if nothing was released since the total was `released`.
    pub(super) fn ignore_congestion_if_stalled(&mut self, released: Amount) {
        self.ignores_congestion |= self.released.rows == released.rows;
    }

    fn spent(&self) -> Amount {
        self.released.minus(self.measured.released)
    }

    /// Whether little was allocated since the last measurement.
    pub(super) fn is_recent(&self) -> bool {
        self.spent().process < signed(SMALL_BYTES)
    }

    /// Records an allocation. Returns whether the last measurement is still good enough.
    pub(super) fn spend(&mut self, bytes: usize) -> bool {
        self.released = self.released.plus(Amount { process: signed(bytes), rows: 0 });
        self.is_recent() || 2 * self.spent().process < self.room().for_small_writes()
    }

    /// Whether a request fits even if the writes since the last measurement took twice their estimates.
    pub(super) fn has_ample_room(&self, request: &Request) -> bool {
        let (room, mut spent) = (self.room(), self.spent());
        if request.is_in_chunk && spent.rows < signed(SMALL_BYTES) {
            spent.rows = 0;
        }
        let left = Room { free: room.free - 2 * spent.process, rows: room.rows - 2 * spent.rows, ..room };
        self.lack_in(left, request).is_none() && self.lack_on_peers(request).is_none()
    }

    /// Decides a request. The last measurement must be recent.
    pub(super) fn lack(&self, request: &Request) -> Option<Lack> {
        self.lack_in(self.room(), request).or_else(|| self.lack_on_peers(request))
    }

    fn lack_on_peers(&self, request: &Request) -> Option<Lack> {
        request.others.iter().find_map(|node| {
            let Report { room, marks: [mark, _], .. } = self.peers.get(node)?;
            // That node stores the same writes, so it has lost about as much room since its report as this one.
            let (now, written) = (self.room(), self.measured.released.minus(mark.released));
            // A report may have arrived just before the first measurement under a new limit, which is no loss.
            let lost = |then: i64, now: i64, written: i64| {
                if then < UNLIMITED { (then - now).min(written).max(0) } else { 0 }
            };
            let free = room.free - lost(mark.room.free, now.free, written.process);
            let rows = room.rows - lost(mark.room.rows, now.rows, written.rows);
            let mut lack = self.lack_in(Room { free, rows, ..*room }, request)?;
            lack.shortage.node = Some(node.clone());
            Some(lack)
        })
    }

    fn lack_in(&self, room: Room, request: &Request) -> Option<Lack> {
        let lack = |is_row_limit, missing: i64| {
            let shortage = Shortage { is_row_limit, node: None };
            (missing > 0).then_some(Lack { shortage, bytes: missing.unsigned_abs() })
        };
        // With an eviction policy, later writes can displace the pending ones.
        let rows = if room.evicts { 0 } else { self.pending.rows }
            + if request.is_in_chunk { 0 } else { request.amount.rows };
        let (free, pending) = match request.is_small {
            true => (room.for_small_writes(), self.pending.process - self.pending_large),
            false => (room.free, self.pending.process),
        };
        let free = free + if request.is_neutral { room.reserve / 2 } else { 0 };
        lack(true, rows - room.rows)
            .filter(|_| !request.is_neutral)
            .or_else(|| lack(false, pending + request.amount.process + self.new_scratch(request) - free))
    }

    /// The scratch memory that a request needs beyond that of its group's other proposals.
    fn new_scratch(&self, request: &Request) -> i64 {
        let held = request.group.and_then(|group| self.scratch.get(&group)).map_or(0, |held| held.value);
        (request.scratch - held).max(0)
    }

    pub(super) fn take(&mut self, mut request: Request) -> Grant {
        let scratch = self.new_scratch(&request);
        match request.group {
            Some(group) if request.scratch > 0 => {
                let held = self.scratch.entry(group).or_default();
                (held.value, held.holders) = (held.value + scratch, held.holders + 1);
                self.add_pending(Amount { process: scratch, rows: 0 }, false);
            }
            _ => request.amount.process += std::mem::take(&mut request.scratch),
        }
        for (row, length) in &request.lengths {
            let held = self.lengths.entry(row.clone()).or_default();
            (held.value, held.holders) = (held.value.max(*length), held.holders + 1);
        }
        self.add_pending(request.amount, request.is_small);
        self.proposed += request.group.map_or(0, |_| request.amount.process);
        Grant(request)
    }

    pub(super) fn give_back(&mut self, Grant(request): &Grant) {
        let group = request.group.filter(|_| request.scratch > 0);
        let scratch = group.and_then(|group| leave(&mut self.scratch, &group)).unwrap_or(0);
        for (amount, is_small) in
            [(request.amount, request.is_small), (Amount { process: scratch, rows: 0 }, false)]
        {
            self.add_pending(Amount::default().minus(amount), is_small);
            self.released = self.released.plus(amount);
        }
        for (row, _) in &request.lengths {
            leave(&mut self.lengths, row);
        }
        self.proposed -= request.group.map_or(0, |_| request.amount.process);
    }

    fn add_pending(&mut self, amount: Amount, is_small: bool) {
        self.pending = self.pending.plus(amount);
        self.pending_large += if is_small { 0 } else { amount.process };
    }
}

/// Removes one holder of a maximum. Returns its value if that was the last.
fn leave<K: Ord, T>(maxima: &mut BTreeMap<K, Maximum<T>>, key: &K) -> Option<T> {
    let held = maxima.get_mut(key)?;
    held.holders -= 1;
    if held.holders > 0 { None } else { maxima.remove(key).map(|held| held.value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_limit_of_this_node_is_not_charged_to_its_peers() {
        let room = |rows| Room { free: UNLIMITED, rows, evicts: true, ..Room::default() };
        let mut ledger = Ledger::default();
        ledger.record(room(UNLIMITED), Amount::default());
        ledger.record_peer("n1", room(100));
        ledger.record(room(100), Amount { process: 0, rows: 1_000 });
        assert!(ledger.lack(&Request { others: vec!["n1".to_owned()], ..Request::default() }).is_none());
    }
}
