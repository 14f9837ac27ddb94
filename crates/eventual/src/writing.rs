//! Local writes, which are applied immediately and then recorded with their timestamps.

use std::sync::Arc;

use mnemon_store::bits::{BitStep, grown_len};
use mnemon_store::op::SetStep;
use mnemon_store::{Cause, Expiry, Kind, Op, OpError, Outcome, Row, StoreError, TableId, Value, When};

use crate::change::value_of;
use crate::eventual_replica::EventualReplica;
use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::{CounterLocation, Parts, Share};
use crate::table::Locked;

/// Maximum combined size of a key and its value: half the message limit between nodes.
pub(crate) const MAX_ROW_BYTES: usize = mnemon_store::group::MAX_COMMIT_BYTES;
/// Approximate maximum length of a decimal number.
const MAX_NUMBER_BYTES: usize = 20;

/// The changes that an operation made.
enum Written<'o> {
    /// The whole value. `keeps_expiry` is set if its expiry is unchanged.
    Whole {
        keeps_expiry: bool,
    },
    /// The whole value, which consists of elements.
    Elements,
    Deleted,
    Expiry,
    /// The named fields, members or object, and possibly the TTL.
    Some {
        names: Vec<&'o [u8]>,
        sets_expiry: bool,
    },
    Counted(Count<'o>),
}

/// An addition to a counter.
struct Count<'o> {
    place: CounterLocation,
    by: i64,
    /// The record that is created if there is none, and its expiry.
    initial: Option<(&'o [u8], Option<u64>)>,
}

/// Refuses operations whose semantics an eventual table cannot guarantee, and values too large to replicate.
pub(crate) fn check(table: TableId, op: &Op<'_>) -> Result<(), StoreError> {
    let op = op.unnamed();
    let relies_on_absence = matches!(
        op,
        Op::Put { when: When::Absent, .. } | Op::FieldPut { when: When::Absent, .. } | Op::Swap { .. }
    );
    if relies_on_absence {
        return Err(StoreError::Eventual(table));
    }
    match op {
        Op::ChangeList { .. }
        | Op::ChangeSortedSet { .. }
        | Op::ChangeStream { .. }
        | Op::ChangeFieldExpiry { .. } => {
            return Err(StoreError::Unmergeable(table));
        }
        Op::PutCollection { collection, .. } if !collection.is_mergeable() => {
            return Err(StoreError::Unmergeable(table));
        }
        _ => {}
    }
    check_length(match op {
        Op::Put { key, body, .. } => key.len() + body.len(),
        Op::SetRange { key, offset, part } => {
            let offset = usize::try_from(*offset).unwrap_or(usize::MAX);
            offset.saturating_add(key.len() + part.len())
        }
        Op::PutCollection { key, collection, .. } => key.len() + collection.memory(),
        _ => 0,
    })
}

/// The number of payload bytes in an operation.
fn payload_bytes(op: &Op<'_>) -> usize {
    match op {
        Op::Append { tail, .. } => tail.len(),
        Op::Put { body, .. } => body.len(),
        Op::PutCollection { collection, .. } => collection.memory(),
        Op::FieldPut { fields, .. } => fields.iter().map(|(field, value)| field.len() + value.len()).sum(),
        Op::FieldIncrement { field, .. } | Op::FieldIncrementFloat { field, .. } => {
            field.len() + MAX_NUMBER_BYTES
        }
        Op::ChangeSet { step: SetStep::Add(members), .. } => members.iter().map(|member| member.len()).sum(),
        // The store rejects invalid steps.
        Op::Bits { steps, .. } if steps.iter().any(BitStep::writes) => grown_len(0, steps).unwrap_or(0),
        _ => 0,
    }
}

/// Estimates a row's length after an operation, and refuses growth beyond the limit. `earlier` is the length
/// after the preceding operations of the same commit.
fn length_after(row: Option<&Row>, op: &Op<'_>, earlier: Option<usize>) -> Result<usize, StoreError> {
    let replaced = |field: &[u8]| value_of(row, field).map_or(0, |value| field.len() + value.len());
    let present = earlier.unwrap_or_else(|| match row.map(Row::value) {
        None => 0,
        Some(Value::Bytes(body)) => body.len(),
        Some(Value::Collection(collection)) => collection.memory(),
    });
    let length = match op {
        Op::Append { .. } | Op::ChangeSet { .. } => present + payload_bytes(op),
        Op::Put { .. } if row.and_then(Row::as_bag).is_some() => present + payload_bytes(op),
        Op::FieldPut { fields, .. } => {
            let replaced: usize = fields.iter().map(|(field, _)| replaced(field)).sum();
            (present + payload_bytes(op)).saturating_sub(replaced)
        }
        Op::FieldIncrement { field, .. } | Op::FieldIncrementFloat { field, .. } if replaced(field) == 0 => {
            present + payload_bytes(op)
        }
        Op::Bits { .. } => present.max(payload_bytes(op)),
        Op::Put { .. } | Op::Delete { .. } => payload_bytes(op),
        _ => present,
    };
    if length > present {
        check_length(length)?;
    }
    Ok(length)
}

fn check_length(bytes: usize) -> Result<(), StoreError> {
    if bytes > MAX_ROW_BYTES { Err(StoreError::TooLarge { bytes, limit: MAX_ROW_BYTES }) } else { Ok(()) }
}

/// The state of a key before an operation.
#[derive(Clone, Copy)]
pub(crate) struct Before {
    /// Whether the counter that the operation increments exists.
    is_there: bool,
    /// The expiry time, if the row is being deleted because it expired.
    ended_at: Option<u64>,
    /// Whether an expiry is recorded for the key although it has no row. A new row must not inherit that
    /// expiry.
    has_expiry_left: bool,
    /// Whether the key has a row without a time to live.
    is_persistent: bool,
    /// The estimated length of the row after the operation.
    pub(crate) length: usize,
}

impl Before {
    /// Used when the previous state does not matter.
    pub(crate) const ANYTHING: Self =
        Self { is_there: true, ended_at: None, has_expiry_left: false, is_persistent: false, length: 0 };
}

/// Whether an operation unconditionally replaces everything under its key.
fn replaces(op: &Op<'_>) -> bool {
    match op {
        Op::Put { when, over_bytes_only, expiry, .. } => {
            *when == When::Always && !over_bytes_only && *expiry != Expiry::Keep
        }
        Op::PutCollection { .. } => true,
        _ => false,
    }
}

impl EventualReplica {
    /// Captures a key's state, and must be called before each operation. If the key has expired, resets it,
    /// so that all nodes discard the increments made to it in the meantime. `earlier` is the row's length
    /// after the preceding operations of the same commit.
    pub(crate) fn begin(
        &self,
        locked: &mut Locked<'_>,
        time_ms: u64,
        op: &Op<'_>,
        earlier: Option<usize>,
    ) -> Result<Before, StoreError> {
        let op = op.unnamed();
        locked.table.check_shape(op)?;
        if replaces(op) && locked.table.copy.spec().kind != Kind::Bag {
            return Ok(Before { length: payload_bytes(op), ..Before::ANYTHING });
        }
        let row = locked.row();
        let expires_at = locked.known().and_then(|known| known.expires_at(row.as_ref()));
        if let Some(at_ms) = expires_at.filter(|at_ms| *at_ms <= time_ms) {
            if matches!(op, Op::Delete { .. }) {
                if let Some(row) = &row {
                    let mut parts = locked.take(Some(row));
                    parts.mark_expired(Some(row));
                    locked.keep(parts, true);
                }
                return Ok(Before { is_there: false, ended_at: Some(at_ms), ..Before::ANYTHING });
            }
            let length = length_after(None, op, earlier)?;
            self.discard_expired(locked, at_ms);
            return Ok(Before { is_there: false, length, ..Before::ANYTHING });
        }
        let length = length_after(row.as_ref(), op, earlier)?;
        let is_there = match op {
            Op::FieldIncrement { field, .. } => value_of(row.as_ref(), field).is_some(),
            _ => row.is_some(),
        };
        let has_expiry_left = row.is_none() && expires_at.is_some();
        let is_persistent = row.is_some() && expires_at.is_none();
        Ok(Before { is_there, ended_at: None, has_expiry_left, is_persistent, length })
    }

    /// Discards everything under a key as of its expiry. All nodes derive the same timestamp.
    pub(crate) fn discard_expired(&self, locked: &mut Locked<'_>, at_ms: u64) {
        let parts = locked.take(None);
        let end = HybridTimestamp::end(parts.expiry, at_ms).max(parts.whole);
        locked.keep_whole(end);
        locked.add_tombstone(end, None);
        self.flag_pending_writes(locked.table);
        locked.queue_for_replication(end, None);
    }

    /// Records an operation's effect. `before` is the result of [`EventualReplica::begin`], and `clock` is
    /// the commit's clock.
    pub(crate) fn note(
        &self,
        locked: &mut Locked<'_>,
        op: &Op<'_>,
        outcome: &Result<Outcome, OpError>,
        (time_ms, clock): (u64, u64),
        before: Before,
    ) {
        let Ok(outcome) = outcome else { return };
        let op = op.unnamed();
        locked.was_persistent = before.is_persistent;
        if let Some(at_ms) = before.ended_at {
            self.record_expiry(locked, at_ms);
            return self.queue_invalidation(locked, op, time_ms);
        }
        let Some(mut written) = self.written(locked, op, outcome, clock) else {
            return self.queue_invalidation(locked, op, time_ms);
        };
        if let Op::Put { expiry: Expiry::At(at_ms), .. } = op
            && *at_ms <= time_ms
        {
            // The row was written already expired. Delete it, so that other nodes' writes cannot extend its
            // life.
            let delete = Op::Delete { key: locked.key.into(), cause: Cause::Expired, version: 0 };
            drop(self.store.commit_one(&locked.table.copy, time_ms, &delete));
            written = Written::Deleted;
        }
        self.flag_pending_writes(locked.table);
        let timestamp = self.clock.tick(time_ms);
        if before.has_expiry_left {
            let mut parts = locked.take(None);
            (parts.expiry, parts.expires_at) = (timestamp, None);
            locked.keep(parts, false);
        }
        match written {
            Written::Whole { keeps_expiry } if !keeps_expiry || locked.known().is_none() => {
                locked.keep_whole(timestamp);
            }
            Written::Deleted => {
                locked.keep_whole(timestamp);
                locked.add_tombstone(timestamp, None);
            }
            Written::Whole { .. } => {
                let row = locked.row();
                let mut parts = locked.take(row.as_ref());
                parts.discard_before(timestamp);
                locked.keep(parts, row.is_some());
            }
            Written::Elements => {
                let row = locked.row();
                let mut parts = locked.take(row.as_ref());
                parts.discard_before(timestamp);
                (parts.rest, parts.expiry) = (timestamp, timestamp);
                locked.keep(parts, row.is_some());
            }
            Written::Expiry => {
                let row = locked.row();
                let mut parts = locked.take(row.as_ref());
                parts.expiry = timestamp;
                if row.is_none() {
                    // An expiry in the past deletes the row.
                    parts.discard_before(timestamp);
                    parts.expires_at = None;
                    locked.add_tombstone(timestamp, None);
                }
                locked.keep(parts, row.is_some());
            }
            Written::Some { names, sets_expiry } => {
                return self.record_elements(locked, names, timestamp, sets_expiry);
            }
            Written::Counted(count) => {
                return self.record_increment(locked, count, timestamp, time_ms, before);
            }
        }
        locked.queue_for_replication(timestamp, None);
    }

    fn record_increment(
        &self,
        locked: &mut Locked<'_>,
        Count { place, by, initial }: Count<'_>,
        mut timestamp: HybridTimestamp,
        time_ms: u64,
        before: Before,
    ) {
        // An earlier operation of the same commit may have cleared the table.
        let is_new = !before.is_there || locked.known().is_none();
        let row = locked.row();
        let mut parts = locked.take(row.as_ref());
        let mut names = None;
        if let CounterLocation::Field(name) = &place {
            names = Some([name.clone()].into());
            if is_new {
                // The field exists only through increments, so it must not inherit the other elements'
                // timestamp.
                parts.elements.entry(name.clone()).or_insert(HybridTimestamp::ZERO);
            }
        }
        if names.is_none() && parts.has_elements() {
            // Only element tombstones remain, and they would hide the number on other nodes.
            parts.discard_before(timestamp);
            locked.queue_for_replication(timestamp, None);
            timestamp = self.clock.tick(time_ms);
        }
        if is_new && initial.is_some() && parts.initial.is_none() && !parts.is_lost {
            self.apply_surviving_shares(locked, &parts, time_ms);
        }
        let (node, start) = (self.node, self.peers.start);
        let share = Share { node, start, begun: timestamp, last: timestamp, sum: by };
        parts.count(place, share, || self.peers.with_gaps().is_empty());
        if let Some((body, expires_at)) = initial {
            parts.set_initial(body, timestamp, expires_at);
            if is_new && expires_at.is_some() {
                parts.expiry = timestamp;
            }
        }
        locked.keep(parts, row.is_some());
        locked.queue_for_replication(timestamp, names);
    }

    /// Adds the increments that have survived a deletion without an initial record. The other nodes add them as soon as
    /// they receive one.
    fn apply_surviving_shares(&self, locked: &Locked<'_>, parts: &Parts, time_ms: u64) {
        for place in parts.shares.keys() {
            if let (&CounterLocation::Attribute(attribute), Some(by)) = (place, parts.sum(place)) {
                let add =
                    Op::Counter { key: locked.key.into(), attribute, by, initial: None, expires_at: None };
                drop(self.store.commit_one(&locked.table.copy, time_ms, &add));
            }
        }
        self.start_nil_counters(locked, parts, time_ms);
    }

    fn written<'o>(
        &self,
        locked: &Locked<'_>,
        op: &'o Op<'_>,
        outcome: &'o Outcome,
        clock: u64,
    ) -> Option<Written<'o>> {
        // Whether this commit changed the row, for operations that may do nothing.
        let is_new = || locked.row().is_some_and(|row| row.version() == clock);
        let some = |names| Written::Some { names, sets_expiry: false };
        let counted = |place, by, initial| Written::Counted(Count { place, by, initial });
        let is_bag = locked.table.copy.spec().kind == Kind::Bag;
        Some(match (op, outcome) {
            // An existing object is written again, so that it wins over an older deletion on another node.
            (Op::Put { body, expiry, .. }, _) if is_bag => {
                Written::Some { names: vec![&**body], sets_expiry: *expiry != Expiry::Keep }
            }
            (Op::Put { expiry, .. }, Outcome::Put { stored: true, .. }) => {
                Written::Whole { keeps_expiry: *expiry == Expiry::Keep }
            }
            (Op::PutCollection { .. }, Outcome::Put { stored: true, .. }) => Written::Elements,
            (Op::PutCollection { .. }, Outcome::Put { stored: false, .. }) => Written::Deleted,
            (Op::Delete { .. }, Outcome::Removed(Some(_))) => Written::Deleted,
            (Op::DeleteObject { body, .. }, Outcome::Changed(true)) if is_bag => some(vec![&**body]),
            (Op::DeleteObject { .. }, Outcome::Changed(true)) => Written::Deleted,
            (Op::ExpireAt { .. }, Outcome::Changed(true)) => Written::Expiry,
            (Op::Increment { by, .. }, _) => counted(CounterLocation::Value, *by, None),
            (
                Op::Counter { attribute, by, initial, expires_at, .. }
                | Op::BoundedCounter { attribute, by, initial, expires_at, .. },
                _,
            ) => counted(
                CounterLocation::Attribute(*attribute),
                *by,
                initial.as_deref().map(|body| (body, *expires_at)),
            ),
            (Op::FieldIncrement { field, by, .. }, _) => {
                counted(CounterLocation::Field((**field).into()), *by, None)
            }
            (Op::FieldPut { fields, .. }, _) if is_new() => {
                let row = locked.row();
                let is_there = |field: &&[u8]| value_of(row.as_ref(), field).is_some();
                some(fields.iter().map(|(field, _)| &**field).filter(is_there).collect())
            }
            (Op::FieldDelete { fields, .. }, Outcome::Int(1..)) => {
                some(fields.iter().map(|field| &**field).collect())
            }
            // As in a bag, an existing member is written again, so that it wins over an older deletion on
            // another node.
            (Op::ChangeSet { step: SetStep::Add(members), .. }, _)
            | (Op::ChangeSet { step: SetStep::Remove(members), .. }, Outcome::Int(1..)) => {
                some(members.iter().map(|member| &**member).collect())
            }
            (Op::ChangeSet { .. }, Outcome::Elements(Some(taken))) if !taken.is_empty() => {
                some(taken.iter().map(|member| &**member).collect())
            }
            (Op::FieldIncrementFloat { field, .. }, _) => some(vec![&**field]),
            (Op::Bits { steps, .. }, _) if !steps.iter().any(BitStep::writes) => return None,
            (Op::IncrementFloat { .. } | Op::Append { .. } | Op::SetRange { .. } | Op::Bits { .. }, _)
                if is_new() =>
            {
                Written::Whole { keeps_expiry: true }
            }
            _ => return None,
        })
    }

    /// Records that a row expired. It expires on every node, so nothing is replicated.
    fn record_expiry(&self, locked: &mut Locked<'_>, at_ms: u64) {
        if locked.row().is_some() {
            // The key was written again in the meantime.
            return;
        }
        let mut parts = locked.take(None);
        parts.expires_at = Some(at_ms);
        let end = HybridTimestamp::end(parts.expiry, at_ms);
        locked.keep(parts, false);
        locked.add_tombstone(end, None);
    }

    fn record_elements(
        &self,
        locked: &mut Locked<'_>,
        mut names: Vec<&[u8]>,
        timestamp: HybridTimestamp,
        sets_expiry: bool,
    ) {
        names.sort_unstable();
        names.dedup();
        let row = locked.row();
        let mut parts = locked.take(row.as_ref());
        if sets_expiry {
            parts.expiry = timestamp;
        }
        names.iter().for_each(|name| parts.discard_field_shares(name, timestamp));
        let are_there = names.iter().all(|name| value_of(row.as_ref(), name).is_some());
        let count = row.as_ref().and_then(Row::as_collection).map_or(0, |collection| collection.len());
        if are_there && count == names.len() {
            // These are all of the row's elements, so one timestamp is enough.
            parts.elements.retain(|name, _| names.binary_search(&&**name).is_err());
            parts.rest = timestamp;
        } else {
            parts.elements.extend(names.iter().map(|name| (Box::from(*name), timestamp)));
        }
        locked.keep(parts, row.is_some());
        let names: Arc<[Box<[u8]>]> = names.into_iter().map(Box::from).collect();
        if !are_there {
            locked.add_tombstone(timestamp, Some(names.clone()));
        }
        if row.is_none() {
            locked.add_tombstone(timestamp, None);
        }
        locked.queue_for_replication(timestamp, Some(names));
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::bits::{BitAction, BitField, Overflow};

    use super::*;

    #[test]
    fn rows_can_grow_only_to_the_replication_limit() {
        let half = vec![0; MAX_ROW_BYTES / 2];
        let row = Row::bytes(1, None, b"k", &half);
        let append = |length: usize| Op::Append { key: b"k"[..].into(), tail: vec![0; length].into() };
        let length = length_after(Some(&row), &append(half.len()), None).unwrap();
        assert_eq!(length, MAX_ROW_BYTES);
        let refused = length_after(Some(&row), &append(1), Some(length)).unwrap_err();
        assert!(matches!(refused, StoreError::TooLarge { .. }), "an operation before has filled it");
        let field = BitField { signed: false, bits: 1, offset: 8 * half.len() as u64 };
        let step = BitStep { field, action: BitAction::Set(1), overflow: Overflow::Wrap };
        let bits = Op::Bits { key: b"k"[..].into(), steps: vec![step] };
        assert_eq!(length_after(Some(&row), &bits, Some(length)).unwrap(), length, "it is within");
        assert_eq!(length_after(Some(&row), &bits, None).unwrap(), half.len() + 1);
    }
}
