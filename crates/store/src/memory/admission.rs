//! Reserves the memory of a commit. Every [`Replica`](crate::Replica) does this before it applies or proposes one, which
//! covers all front ends and the library.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use super::cost::{Cost, Existing};
use super::ledger::{Amount, Request, SMALL_BYTES, signed};
use super::{CHUNK_BYTES, Reservation, WRITTEN};
use crate::commit::Commit;
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::event::TableId;
use crate::kind::Kind;
use crate::op::{Op, When};
use crate::row::{IfShared, Row};
use crate::store::Store;

/// The memory of a row and of its log entry, apart from their data.
const WRITE_OVERHEAD_BYTES: usize = 64;
/// The copies of a write's data that a log or the messages to other nodes hold, besides the row.
const COPIES_IN_TRANSIT: usize = 2;

/// How a commit reaches the replicas of its tables. The functions return the names of the other nodes that have one.
#[derive(Clone, Copy)]
pub enum Replication<'f> {
    /// The tables are local.
    None,
    /// The commit is applied here at once, and later merged by the others.
    Eventual(&'f dyn Fn() -> Vec<String>),
    /// The commit is applied later, after all earlier proposals.
    Raft(&'f dyn Fn() -> Vec<String>),
}

/// Reserves the memory for one operation. Keep the reservation until the operation has been applied.
///
/// # Errors
/// `OutOfMemory` if it does not fit on this node, or on another that has a replica.
#[inline]
pub fn admit_op(
    store: &Store,
    copy: &TableReplica,
    op: &Op<'_>,
    replication: Replication<'_>,
) -> Result<Reservation, StoreError> {
    let write = Write { store, replication };
    let cost = Cost::of(op, || write.existing(copy, op, 0));
    if op.is_read() || write.passes(&cost, 1) {
        return Ok(Reservation::NONE);
    }
    write.reserve(&[(copy, op)], &cost, long_string(copy.id(), op, &cost).into_iter().collect())
}

/// Like [`admit_op`], for all operations of a commit.
///
/// # Errors
/// Same as `admit_op`.
pub fn admit_commit(
    store: &Store,
    commit: &Commit<'_>,
    replication: Replication<'_>,
) -> Result<Reservation, StoreError> {
    let write = Write { store, replication };
    let writes = || commit.ops.iter().filter(|op| !op.op.is_read());
    let (mut total, mut count, mut lengths) = (Cost::default(), 0, Lengths::new());
    for op in writes() {
        let cost = Cost::of(&op.op, || {
            let earlier = op.op.key().and_then(|key| lengths.get(&(op.table, key))).copied().unwrap_or(0);
            let found = store.tables().get(&op.table).map(|copy| write.existing(copy, &op.op, earlier));
            found.unwrap_or(Existing::shared(0))
        });
        if let Some((place, length)) = long_string(op.table, &op.op, &cost) {
            lengths.entry(place).and_modify(|known| *known = length.max(*known)).or_insert(length);
        }
        total.add(cost);
        count += 1;
    }
    if count == 0 || write.passes(&total, count) {
        return Ok(Reservation::NONE);
    }
    let tables = store.tables();
    let ops = Vec::from_iter(writes().filter_map(|op| Some((&**tables.get(&op.table)?, &op.op))));
    write.reserve(&ops, &total, lengths)
}

/// The long strings that a commit writes, with their lengths.
type Lengths<'k> = BTreeMap<(TableId, &'k [u8]), usize>;

fn long_string<'k>(table: TableId, op: &'k Op<'_>, cost: &Cost) -> Option<((TableId, &'k [u8]), usize)> {
    if cost.least_length < CHUNK_BYTES { None } else { Some(((table, op.key()?), cost.least_length)) }
}

#[derive(Clone, Copy)]
struct Write<'w> {
    store: &'w Store,
    replication: Replication<'w>,
}

impl Write<'_> {
    /// The string that `op` will find. Earlier operations of its commit extend that to `earlier` bytes.
    fn existing(self, copy: &TableReplica, op: &Op<'_>, earlier: usize) -> Existing {
        let (budget, key) = (&self.store.memory, op.key().unwrap_or_default());
        let describe = |row: &Row| (row.body_len(), row.editable_len(IfShared::Copy));
        let found = if copy.is_disc_only() {
            copy.read_including_expired(key).ok().flatten().as_ref().map(describe)
        } else {
            // A reference to the row would make a concurrent write copy it.
            let at = copy.at(key);
            copy.shard(at).read().get(at).map(describe)
        };
        let length = found.map_or(0, |(length, _)| length).max(earlier);
        if let Replication::Raft(_) = self.replication {
            let has_lengths = budget.has_lengths.load(Relaxed);
            let proposed = if has_lengths { budget.ledger.lock().length_of(copy.id(), key) } else { 0 };
            // Any replica may have a snapshot open when it applies the write.
            return Existing::shared(length.max(proposed));
        }
        let is_exclusive =
            !copy.reporting().has_rows() && !copy.is_disc_only() && self.store.open_snapshots() == 0;
        Existing {
            length,
            editable_length: found.filter(|_| is_exclusive).map_or(0, |(_, editable)| editable),
        }
    }

    /// Whether a write of `count` operations needs no reservation of its own.
    #[inline]
    fn passes(self, cost: &Cost, count: usize) -> bool {
        let budget = &*self.store.memory;
        if cost.added() == 0 {
            budget.record_removal();
            return cost.scratch < SMALL_BYTES;
        }
        let total = WRITTEN.get().saturating_add(cost.added()).saturating_add(count * WRITE_OVERHEAD_BYTES);
        let is_replicated = !matches!(self.replication, Replication::None);
        let passes = total < CHUNK_BYTES
            && cost.scratch < CHUNK_BYTES
            && !budget.is_short()
            && !(is_replicated && budget.is_peer_short.load(Relaxed));
        if passes {
            WRITTEN.set(total);
        }
        passes
    }

    #[cold]
    fn reserve(
        self,
        ops: &[(&TableReplica, &Op<'_>)],
        cost: &Cost,
        lengths: Lengths<'_>,
    ) -> Result<Reservation, StoreError> {
        let (others, group) = match self.replication {
            Replication::None => (Vec::new(), None),
            Replication::Eventual(others) => (others(), None),
            Replication::Raft(others) => (others(), ops.first().and_then(|(copy, _)| copy.id().slot())),
        };
        let is_copied = !matches!(self.replication, Replication::None)
            || ops.iter().any(|(copy, _)| copy.disc().is_some());
        let is_in_chunk = cost.added() < CHUNK_BYTES;
        let unreserved = if is_in_chunk { WRITTEN.get() } else { 0 };
        let payload = cost.payload.saturating_add(unreserved + ops.len() * WRITE_OVERHEAD_BYTES);
        let stored = payload.saturating_add(cost.growth);
        let in_transit = if is_copied { payload.saturating_mul(COPIES_IN_TRANSIT) } else { 0 };
        // Every replica admits writes independently, and must apply those of all others.
        let process = stored.saturating_add(in_transit).saturating_mul(others.len() + 1);
        let rows = if ops.iter().all(|(copy, _)| copy.is_disc_only()) { 0 } else { signed(stored) };
        let owned = |((table, key), length): ((TableId, &[u8]), usize)| ((table, key.into()), length);
        let request = Request {
            amount: Amount { process: signed(process), rows },
            scratch: signed(cost.scratch),
            is_in_chunk: is_in_chunk && cost.scratch < CHUNK_BYTES,
            is_small: cost.added().saturating_add(cost.scratch) < SMALL_BYTES,
            is_neutral: false,
            lengths: lengths.into_iter().filter(|_| group.is_some()).map(owned).collect(),
            group,
            others,
        };
        let reservation = self.store.memory.grant(request, || is_neutral(ops, cost))?;
        // After a refusal the count stays, so that the next small write is checked too.
        WRITTEN.set(WRITTEN.get().saturating_sub(unreserved));
        Ok(reservation)
    }
}

/// Whether a write must work on a full node: it replaces or moves data, or copies a locked table.
fn is_neutral(ops: &[(&TableReplica, &Op<'_>)], cost: &Cost) -> bool {
    let (mut freed, mut allowance) = (0_usize, 0);
    for (copy, op) in ops {
        let op = op.unnamed();
        if copy.is_write_locked() || matches!(op, Op::Clear) {
            return true;
        }
        let Some(row) = op.key().and_then(|key| copy.read_including_expired(key).ok()?) else { continue };
        let is_replaced = match op {
            Op::Put { when, .. } => *when != When::Absent && copy.spec().kind != Kind::Bag,
            Op::Delete { .. } | Op::PutCollection { .. } | Op::Reinsert { .. } | Op::Increment { .. } => true,
            Op::IncrementFloat { .. } | Op::Counter { .. } | Op::BoundedCounter { .. } => true,
            _ => false,
        };
        freed = freed.saturating_add(if is_replaced { row.memory() } else { 0 });
        // A script that takes a job from a queue also records its new state.
        if op.only_removes() || matches!(op, Op::Delete { .. }) {
            allowance = CHUNK_BYTES;
        }
    }
    cost.added() <= freed.saturating_add(allowance)
}
