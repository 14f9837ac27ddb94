//! Applies field operations to the hashes of `db0`…`db15`.

use crate::apply::{condition_holds, elements};
use crate::collection::{Collection, Hash};
use crate::decimal;
use crate::event::FieldChange;
use crate::op::{Bytes, OpError, When};
use crate::row_slot::RowSlot;

fn hash(slot: &impl RowSlot) -> Result<Option<&Hash>, OpError> {
    elements::present(slot)
}

/// Modifies the row's hash. The caller must first check the row's type with `hash(slot)`.
fn change<R: Default>(
    slot: &mut impl RowSlot,
    change: impl FnOnce(&mut Hash) -> R,
    fields: impl FnOnce() -> Vec<FieldChange>,
) -> R {
    elements::change_and_report(slot, change, fields)
}

pub(crate) fn put(
    slot: &mut impl RowSlot,
    fields: &[(Bytes<'_>, Bytes<'_>)],
    when: When,
) -> Result<i64, OpError> {
    if when == When::Always
        && let Some(new) = put_in_place(slot, fields)
    {
        return Ok(new);
    }
    let present = hash(slot)?;
    let has = |field: &[u8]| present.is_some_and(|hash| hash.get(field).is_some());
    let wanted: Vec<bool> = match when {
        When::Always => Vec::new(),
        _ => fields.iter().map(|(field, _)| condition_holds(when, has(field))).collect(),
    };
    if when != When::Always && !wanted.contains(&true) {
        return Ok(0);
    }
    let chosen = || fields.iter().enumerate().filter(|(at, _)| wanted.get(*at).copied().unwrap_or(true));
    Ok(change(
        slot,
        |hash| chosen().map(|(_, (field, value))| i64::from(hash.insert(field, value))).sum(),
        || chosen().map(|(_, (field, value))| ((**field).into(), Some((**value).into()))).collect(),
    ))
}

/// Sets fields with a single row lookup, if the hash exists and can be updated in place. Returns the number
/// of new fields.
fn put_in_place(slot: &mut impl RowSlot, fields: &[(Bytes<'_>, Bytes<'_>)]) -> Option<i64> {
    let put = |collection: &mut Collection| match collection {
        Collection::Hash(hash) => {
            fields.iter().map(|(field, value)| i64::from(hash.insert(field, value))).sum()
        }
        _ => 0,
    };
    slot.change_in_place(|collection| matches!(collection, Collection::Hash(_)), put).ok()
}

pub(crate) fn delete(slot: &mut impl RowSlot, fields: &[Bytes<'_>]) -> Result<i64, OpError> {
    let Some(present) = hash(slot)? else { return Ok(0) };
    if fields.iter().all(|field| present.get(field).is_none()) {
        return Ok(0);
    }
    let gone: Vec<FieldChange> = if slot.is_subscribed() {
        let there = fields.iter().filter(|field| present.get(field).is_some());
        there.map(|field| ((**field).into(), None)).collect()
    } else {
        Vec::new()
    };
    Ok(change(slot, |hash| fields.iter().map(|field| i64::from(hash.remove(field))).sum(), || gone))
}

fn set(slot: &mut impl RowSlot, field: &[u8], value: &str) {
    change(
        slot,
        |hash| hash.insert(field, value.as_bytes()),
        || vec![(field.into(), Some(value.as_bytes().into()))],
    );
}

pub(crate) fn increment(slot: &mut impl RowSlot, field: &[u8], by: i64) -> Result<i64, OpError> {
    let present = match hash(slot)?.and_then(|hash| hash.get(field)) {
        None => 0,
        Some(value) => decimal::parse_integer(value).ok_or(OpError::NotAnInteger)?,
    };
    let sum = present.checked_add(by).ok_or(OpError::Overflow)?;
    set(slot, field, decimal::integer_text(sum).as_str());
    Ok(sum)
}

pub(crate) fn increment_float(slot: &mut impl RowSlot, field: &[u8], by: &[u8]) -> Result<String, OpError> {
    let present = hash(slot)?.and_then(|hash| hash.get(field)).unwrap_or(b"0");
    let sum = decimal::add(present, by)?;
    set(slot, field, &sum);
    Ok(sum)
}
