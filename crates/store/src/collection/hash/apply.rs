//! Applies field operations to the hashes of `db0`…`db15`.

use std::borrow::Cow;

use crate::apply::{condition_holds, elements, expiry_condition_holds};
use crate::collection::{Collection, Hash};
use crate::decimal;
use crate::event::FieldChange;
use crate::op::{Bytes, FieldExpiryStep, Op, OpError, Outcome, When};
use crate::row_slot::RowSlot;

fn hash(slot: &impl RowSlot) -> Result<Option<Cow<'_, Hash>>, OpError> {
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
    let has = |field: &[u8]| present.as_ref().is_some_and(|hash| hash.get(field).is_some());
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
    let gone: Vec<FieldChange> = if slot.reports_rows() {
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
        |hash| hash.set_value(field, value.as_bytes()),
        || vec![(field.into(), Some(value.as_bytes().into()))],
    );
}

pub(crate) fn increment(slot: &mut impl RowSlot, field: &[u8], by: i64) -> Result<i64, OpError> {
    let present = match hash(slot)?.as_ref().and_then(|hash| hash.get(field)) {
        None => 0,
        Some(value) => decimal::parse_integer(value).ok_or(OpError::NotAnInteger)?,
    };
    let sum = present.checked_add(by).ok_or(OpError::Overflow)?;
    set(slot, field, decimal::integer_text(sum).as_str());
    Ok(sum)
}

pub(crate) fn increment_float(slot: &mut impl RowSlot, field: &[u8], by: &[u8]) -> Result<String, OpError> {
    let sum = decimal::add(hash(slot)?.as_ref().and_then(|hash| hash.get(field)).unwrap_or(b"0"), by)?;
    set(slot, field, &sum);
    Ok(sum)
}

/// Removes the expired fields that `op` names, so that it can treat every stored field as live.
#[cold]
pub(crate) fn purge_named(slot: &mut impl RowSlot, op: &Op<'_>) {
    let Ok(Some(present)) = hash(slot) else { return };
    let mut named: Vec<&Bytes<'_>> = match op {
        Op::FieldPut { fields, .. } => fields.iter().map(|(field, _)| field).collect(),
        Op::FieldIncrement { field, .. } | Op::FieldIncrementFloat { field, .. } => vec![field],
        Op::FieldDelete { fields, .. }
        | Op::ChangeFieldExpiry {
            step: FieldExpiryStep::Set { fields, .. } | FieldExpiryStep::Persist(fields),
            ..
        } => fields.iter().collect(),
        _ => return,
    };
    named.retain(|field| present.has_expired(field, slot.now_ms()));
    remove_stored(slot, &named);
}

/// Removes up to `limit` expired fields, and returns their number.
fn purge(slot: &mut impl RowSlot, limit: usize) -> Result<usize, OpError> {
    let Some(present) = hash(slot)? else { return Ok(0) };
    let expired: Vec<Box<[u8]>> = present.expired_fields(slot.now_ms()).take(limit).map(Box::from).collect();
    Ok(remove_stored(slot, &expired))
}

fn remove_stored(slot: &mut impl RowSlot, fields: &[impl AsRef<[u8]>]) -> usize {
    if fields.is_empty() {
        return 0;
    }
    change(
        slot,
        |hash| fields.iter().map(|field| usize::from(hash.remove(field.as_ref()))).sum(),
        || fields.iter().map(|field| (field.as_ref().into(), None)).collect(),
    )
}

pub(crate) fn change_expiry(slot: &mut impl RowSlot, step: &FieldExpiryStep<'_>) -> Result<Outcome, OpError> {
    match step {
        FieldExpiryStep::Set { fields, at_ms, when } => {
            // Reclaim more fields than are added, so that writers cannot outrun the background expiry.
            purge(slot, 2 * fields.len())?;
            let (at_ms, has_passed) = (*at_ms, *at_ms <= slot.now_ms());
            for_each_field(slot, fields, |slot, field, old| {
                if !expiry_condition_holds(*when, old, at_ms) {
                    0
                } else if has_passed {
                    remove_stored(slot, &[field]);
                    2
                } else {
                    change(slot, |hash| hash.expire_at(field, at_ms), Vec::new);
                    1
                }
            })
        }
        FieldExpiryStep::Persist(fields) => for_each_field(slot, fields, |slot, field, old| {
            if old.is_some() && change(slot, |hash| hash.persist(field), Vec::new) { 1 } else { -1 }
        }),
        FieldExpiryStep::Purge { limit } => purge(slot, *limit as usize).map(elements::number),
    }
}

/// Calls `each` with every field that exists and its expiry time, and collects the results.
fn for_each_field<S: RowSlot>(
    slot: &mut S,
    fields: &[Bytes<'_>],
    each: impl Fn(&mut S, &[u8], Option<u64>) -> i64,
) -> Result<Outcome, OpError> {
    let mut results = Vec::with_capacity(fields.len());
    for field in fields {
        let old = hash(slot)?.filter(|hash| hash.get(field).is_some()).map(|hash| hash.expires_at(field));
        results.push(old.map(|old| each(slot, field, old)));
    }
    Ok(Outcome::Integers(results))
}
