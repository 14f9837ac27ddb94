//! Applies operations to rows deterministically: the same rows, operation, version and time always produce
//! the same result.

pub(crate) mod elements;
mod record;
mod string;

use crate::collection::{List, hash, list, set, sorted_set, stream};
use crate::event::Cause;
use crate::op::{ExpireWhen, Op, OpError, Outcome, When};
use crate::row::Row;
use crate::row_image;
use crate::row_slot::RowSlot;

/// Applies one operation on one key.
pub(crate) fn apply(slot: &mut impl RowSlot, op: &Op<'_>) -> Result<Outcome, OpError> {
    let op = op.unnamed();
    // A read must not delete an expired row, or replicas would diverge: whether a read holds the write lock
    // depends on each replica's shard layout.
    if op.is_read() {
        let live = slot.row().filter(|row| !row.is_expired(slot.now_ms()));
        live.iter().for_each(|row| slot.record_access(row));
        return Ok(Outcome::Row(live.and_then(|row| row.clone().live_at(slot.now_ms()))));
    }
    slot.begin_write(op);
    // The most common operations check expiry themselves, which saves a lookup.
    if !matches!(op, Op::Put { .. } | Op::Increment { .. }) && slot.expire() {
        hash::apply::purge_named(slot, op);
    }
    match op {
        Op::Put { body, expiry, when, over_bytes_only, .. } => {
            record::put(slot, body, *expiry, *when, *over_bytes_only)
        }
        Op::Delete { cause, version, .. } => Ok(delete(slot, *cause, *version)),
        Op::DeleteObject { body, .. } => Ok(Outcome::Changed(record::delete_object(slot, body))),
        Op::Counter { attribute, by, initial, expires_at, .. } => {
            let initial = initial.as_deref().map(|body| (body, *expires_at));
            record::counter(slot, *attribute, *by, i64::MIN..=i64::MAX, initial).map(Outcome::Int)
        }
        Op::BoundedCounter { attribute, by, initial, expires_at, min, max, .. } => {
            let initial = initial.as_deref().map(|body| (body, *expires_at));
            record::counter(slot, *attribute, *by, *min..=*max, initial).map(Outcome::Int)
        }
        Op::ExpireAt { at_ms, when, .. } => Ok(Outcome::Changed(expire_at(slot, *at_ms, *when))),
        Op::Increment { by, .. } => string::increment(slot, *by).map(Outcome::Int),
        Op::IncrementFloat { by, .. } => string::increment_float(slot, by).map(Outcome::Text),
        Op::Append { tail, .. } => string::append(slot, tail).map(Outcome::Int),
        Op::FieldPut { fields, when, .. } => hash::apply::put(slot, fields, *when).map(Outcome::Int),
        Op::FieldDelete { fields, .. } => hash::apply::delete(slot, fields).map(Outcome::Int),
        Op::FieldIncrement { field, by, .. } => hash::apply::increment(slot, field, *by).map(Outcome::Int),
        Op::FieldIncrementFloat { field, by, .. } => {
            hash::apply::increment_float(slot, field, by).map(Outcome::Text)
        }
        Op::SetRange { offset, part, .. } => string::set_range(slot, *offset, part).map(Outcome::Int),
        Op::Bits { steps, .. } => string::bits(slot, steps).map(Outcome::Integers),
        Op::PutCollection { collection, expiry, .. } => Ok(record::put_collection(slot, collection, *expiry)),
        Op::ChangeList { step, .. } => list::apply::change(slot, step),
        Op::ChangeSet { step, .. } => set::apply::change(slot, step),
        Op::ChangeSortedSet { step, .. } => sorted_set::apply::change(slot, step),
        Op::ChangeStream { step, .. } => stream::apply::change(slot, step),
        Op::ChangeFieldExpiry { step, .. } => hash::apply::change_expiry(slot, step),
        Op::Assemble { length, .. } => assemble(slot, *length),
        Op::Reinsert { planned, .. } => reinsert(slot, planned.0.as_ref()),
        // `Get` and `Named` are handled above. Whole-table operations are handled by the commit code.
        Op::Get { .. } | Op::Named { .. } | Op::Clear | Op::Count | Op::Swap { .. } => Ok(Outcome::Int(0)),
    }
}

pub(crate) fn condition_holds(when: When, present: bool) -> bool {
    match when {
        When::Always | When::KeepsFields | When::KeepsAttributes(_) => true,
        When::Absent => !present,
        When::Present => present,
    }
}

/// Whether the expiry time `new` may replace `old`.
pub(crate) fn expiry_condition_holds(when: ExpireWhen, old: Option<u64>, new: u64) -> bool {
    match when {
        ExpireWhen::Always => true,
        ExpireWhen::None => old.is_none(),
        ExpireWhen::Some => old.is_some(),
        ExpireWhen::Later => old.is_some_and(|old| new > old),
        ExpireWhen::Earlier => old.is_none_or(|old| new < old),
    }
}

fn delete(slot: &mut impl RowSlot, cause: Cause, version: u64) -> Outcome {
    if version != 0 && slot.row().map(Row::version) != Some(version) {
        return Outcome::Removed(None);
    }
    Outcome::Removed(slot.remove(cause))
}

fn reinsert(slot: &mut impl RowSlot, planned: Option<&Row>) -> Result<Outcome, OpError> {
    let old = match slot.removed_row(planned)? {
        Some(row) => slot.put(row.renamed(slot.version(), row.expires_at(), slot.key())),
        None => slot.remove(Cause::Delete),
    };
    slot.free(old);
    slot.wake();
    Ok(Outcome::Changed(true))
}

fn assemble(slot: &mut impl RowSlot, length: u64) -> Result<Outcome, OpError> {
    let chunks = elements::present::<List>(slot)?.ok_or(OpError::Missing)?;
    if chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>() != length {
        return Err(OpError::Missing);
    }
    let row = row_image::decode_pieces(chunks.iter())
        .ok()
        .filter(|row| row.key() == slot.key())
        .ok_or(OpError::WrongType)?;
    let chunks = slot.put(row.restamped(slot.version(), row.expires_at()));
    slot.free(chunks);
    Ok(Outcome::Changed(true))
}

fn expire_at(slot: &mut impl RowSlot, at_ms: Option<u64>, when: ExpireWhen) -> bool {
    let Some(row) = slot.row() else { return false };
    let old = row.expires_at();
    let Some(new) = at_ms else {
        if old.is_none() {
            return false;
        }
        let row = row.restamped(slot.version(), None);
        let old = slot.put(row);
        slot.free(old);
        return true;
    };
    if !expiry_condition_holds(when, old, new) {
        return false;
    }
    let old = if new <= slot.now_ms() {
        slot.remove(Cause::Delete)
    } else {
        let row = row.restamped(slot.version(), Some(new));
        slot.put(row)
    };
    slot.free(old);
    true
}
