//! Writing whole rows and records: put, delete object, counters.

use std::ops::RangeInclusive;
use std::sync::Arc;

use mnemon_term::fields::may_drop_fields;
use mnemon_term::{RecordRef, Term, TermRef};

use crate::apply::{condition_holds, elements};
use crate::collection::{Bag, Collection};
use crate::event::Cause;
use crate::kind::Kind;
use crate::op::{Expiry, OpError, Outcome, When};
use crate::row::Row;
use crate::row_slot::RowSlot;

pub(super) fn put(
    slot: &mut impl RowSlot,
    body: &[u8],
    expiry: Expiry,
    when: When,
    over_bytes_only: bool,
) -> Result<Outcome, OpError> {
    if slot.is_plain_set() && when == When::Always && !over_bytes_only && expiry != Expiry::Keep {
        // The old value is irrelevant, so the row is looked up only once, to replace it.
        let expires_at = slot.expiry(expiry);
        slot.put_bytes(body, expires_at);
        return Ok(Outcome::Put { stored: true, old: None });
    }
    slot.expire();
    let present = slot.row();
    if over_bytes_only && present.is_some_and(|row| row.is_collection()) {
        return Err(OpError::WrongType);
    }
    let merged;
    let (body, when) = match (when, present.and_then(Row::as_bytes)) {
        (When::KeepsAttributes(first), Some(old)) => {
            merged = RecordRef::trusted(body).with_tail_of(first.into(), RecordRef::trusted(old));
            (merged.as_ref().map_err(|_| OpError::WrongType)?.as_bytes(), When::KeepsFields)
        }
        _ => (body, when),
    };
    let drops_fields = |row: &Row| {
        row.as_bytes().is_some_and(|old| may_drop_fields(RecordRef::trusted(old), RecordRef::trusted(body)))
    };
    if !condition_holds(when, present.is_some())
        || when == When::KeepsFields && present.is_some_and(drops_fields)
    {
        return Ok(Outcome::Put { stored: false, old: present.cloned() });
    }
    let expires_at = slot.expiry(expiry);
    if slot.kind() == Kind::Bag {
        return Ok(put_object(slot, body, expires_at));
    }
    if over_bytes_only {
        let old = slot.replace_bytes(body, expires_at);
        return Ok(Outcome::Put { stored: true, old });
    }
    slot.put_bytes(body, expires_at);
    Ok(Outcome::Put { stored: true, old: None })
}

/// Stores `collection` as the row's value without copying it. An empty collection deletes the row.
pub(super) fn put_collection(
    slot: &mut impl RowSlot,
    collection: &Arc<Collection>,
    expiry: Expiry,
) -> Outcome {
    if collection.is_empty() {
        let old = slot.remove(Cause::Delete);
        slot.free(old);
        return Outcome::Put { stored: false, old: None };
    }
    let expires_at = slot.expiry(expiry);
    let old = slot.put(Row::collection(slot.version(), expires_at, slot.key(), collection.clone()));
    slot.free(old);
    match **collection {
        Collection::List(_) | Collection::SortedSet(_) | Collection::Stream(_) => slot.wake(),
        Collection::Hash(_) | Collection::Bag(_) | Collection::Set(_) => {}
    }
    Outcome::Put { stored: true, old: None }
}

/// Adds an object under a key of a bag. The version and expiry are per key, so both are updated too.
fn put_object(slot: &mut impl RowSlot, body: &[u8], expires_at: Option<u64>) -> Outcome {
    if slot.row().and_then(Row::expires_at) != expires_at {
        return put_object_with_expiry(slot, body, expires_at);
    }
    let stored = elements::change(slot, |bag: &mut Bag| bag.insert(body));
    Outcome::Put { stored, old: None }
}

/// Adds an object under a key of a bag and sets the key's new expiry, as a single change.
fn put_object_with_expiry(slot: &mut impl RowSlot, body: &[u8], expires_at: Option<u64>) -> Outcome {
    let mut bag = slot.row().and_then(Row::as_bag).cloned().unwrap_or_default();
    let stored = bag.insert(body);
    let collection = Arc::new(Collection::Bag(bag));
    let old = slot.put(Row::collection(slot.version(), expires_at, slot.key(), collection));
    slot.free(old);
    Outcome::Put { stored, old: None }
}

/// Deletes the bag object that equals `body`. In a `set` table, deletes the row if its value equals `body`.
pub(super) fn delete_object(slot: &mut impl RowSlot, body: &[u8]) -> bool {
    if slot.row().and_then(Row::as_bytes) == Some(body) {
        let old = slot.remove(Cause::Delete);
        slot.free(old);
        return true;
    }
    slot.row().and_then(Row::as_bag).is_some_and(|bag| bag.contains(body))
        && elements::change(slot, |bag: &mut Bag| bag.remove(body))
}

/// Adds to an integer attribute; the result must be within `range`. `initial` is the record to use if the row
/// is absent, with its expiry time.
pub(super) fn counter(
    slot: &mut impl RowSlot,
    attribute: u16,
    by: i64,
    range: RangeInclusive<i64>,
    initial: Option<(&[u8], Option<u64>)>,
) -> Result<i64, OpError> {
    let (body, expires_at) = match slot.row() {
        Some(row) => (row.as_bytes().ok_or(OpError::WrongType)?, row.expires_at()),
        None => initial.ok_or(OpError::Missing)?,
    };
    let record = RecordRef::trusted(body);
    let place = usize::from(attribute);
    let Some(TermRef::Int(present)) = record.get(place) else {
        return Err(OpError::NotACounter);
    };
    let sum = present.checked_add(by).ok_or(OpError::Overflow)?;
    if !range.contains(&sum) {
        return Err(OpError::OutOfRange { sum });
    }
    let changed = record.with(place, &Term::Int(sum)).map_err(|_| OpError::NotACounter)?;
    slot.put_bytes(changed.as_bytes(), expires_at);
    Ok(sum)
}
