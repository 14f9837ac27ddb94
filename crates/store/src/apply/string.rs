//! String operations on `db0`…`db15`: counters, appends, range writes and bit fields.

use crate::bits::{self, BitStep, Overflow, STRING_MAX};
use crate::decimal;
use crate::op::OpError;
use crate::row::{Row, Value};
use crate::row_slot::RowSlot;

/// Returns the row's string, if the row exists.
fn string(slot: &impl RowSlot) -> Result<Option<&[u8]>, OpError> {
    match slot.row().map(Row::value) {
        None => Ok(None),
        Some(Value::Bytes(body)) => Ok(Some(body)),
        Some(Value::Collection(_)) => Err(OpError::WrongType),
    }
}

/// Parses `body` as an integer and adds `by`.
fn sum(body: &[u8], by: i64) -> Result<i64, OpError> {
    let present = decimal::parse_integer(body).ok_or(OpError::NotAnInteger)?;
    present.checked_add(by).ok_or(OpError::Overflow)
}

pub(super) fn increment(slot: &mut impl RowSlot, by: i64) -> Result<i64, OpError> {
    // Counters are a hot path, so try to do everything with a single row lookup.
    let version = slot.version();
    if let Some(row) = slot.row_in_place()
        && let Value::Bytes(body) = row.value()
    {
        let sum = sum(body, by)?;
        if row.overwrite(version, decimal::integer_text(sum).as_bytes()) {
            return Ok(sum);
        }
    }
    let now_ms = slot.now_ms();
    let (sum, expires_at) = match slot.row() {
        None => (by, None),
        Some(row) if row.is_expired(now_ms) => {
            slot.expire();
            (by, None)
        }
        Some(row) => match row.value() {
            Value::Bytes(body) => (sum(body, by)?, row.expires_at()),
            Value::Collection(_) => return Err(OpError::WrongType),
        },
    };
    // The row could not be updated in place.
    slot.replace_bytes(decimal::integer_text(sum).as_bytes(), expires_at);
    Ok(sum)
}

pub(super) fn increment_float(slot: &mut impl RowSlot, by: &[u8]) -> Result<String, OpError> {
    let sum = decimal::add(string(slot)?.unwrap_or(b"0"), by)?;
    let expires_at = slot.row().and_then(Row::expires_at);
    slot.put_bytes(sum.as_bytes(), expires_at);
    Ok(sum)
}

pub(super) fn append(slot: &mut impl RowSlot, tail: &[u8]) -> Result<i64, OpError> {
    let present = string(slot)?.unwrap_or_default();
    let len = present.len() + tail.len();
    if len > STRING_MAX {
        return Err(OpError::TooLong);
    }
    let body = [present, tail].concat();
    let expires_at = slot.row().and_then(Row::expires_at);
    slot.put_bytes(&body, expires_at);
    i64::try_from(len).map_err(|_| OpError::TooLong)
}

/// Returns a mutable copy of the string, zero-padded to at least `len` bytes, and its expiry.
fn padded_copy(slot: &impl RowSlot, len: usize) -> Result<(Vec<u8>, Option<u64>), OpError> {
    let present = string(slot)?.unwrap_or_default();
    let mut body = Vec::with_capacity(len.max(present.len()));
    body.extend_from_slice(present);
    body.resize(len.max(present.len()), 0);
    Ok((body, slot.row().and_then(Row::expires_at)))
}

pub(super) fn set_range(slot: &mut impl RowSlot, offset: u64, part: &[u8]) -> Result<i64, OpError> {
    let len = string(slot)?.map_or(0, <[u8]>::len);
    if part.is_empty() {
        return i64::try_from(len).map_err(|_| OpError::TooLong);
    }
    let first = usize::try_from(offset).map_err(|_| OpError::TooLong)?;
    let end = first.checked_add(part.len()).filter(|end| *end <= STRING_MAX).ok_or(OpError::TooLong)?;
    let write = |body: &mut [u8]| body.iter_mut().skip(first).zip(part).for_each(|(byte, new)| *byte = *new);
    if end <= len && slot.alter_bytes(write) {
        return i64::try_from(len).map_err(|_| OpError::TooLong);
    }
    let (mut body, expires_at) = padded_copy(slot, end)?;
    write(&mut body);
    slot.put_bytes(&body, expires_at);
    i64::try_from(body.len()).map_err(|_| OpError::TooLong)
}

pub(super) fn bits(slot: &mut impl RowSlot, steps: &[BitStep]) -> Result<Vec<Option<i64>>, OpError> {
    let len = string(slot)?.map_or(0, <[u8]>::len);
    let grown_len = bits::grown_len(len, steps).ok_or(OpError::TooLong)?;
    // Update in place only if the steps are certain to write. An in-place update always changes the row's
    // version, and only some replicas may take this path, so versions could otherwise diverge.
    let writes = steps.iter().any(BitStep::writes);
    let sure = writes && steps.iter().all(|step| !step.writes() || step.overflow != Overflow::Fail);
    let mut answers = Vec::with_capacity(steps.len());
    if sure && len > 0 && grown_len == len {
        let run = |body: &mut [u8]| answers.extend(steps.iter().map(|step| step.run(body)));
        if slot.alter_bytes(run) {
            return Ok(answers);
        }
    }
    let (mut body, expires_at) = padded_copy(slot, grown_len)?;
    let answers: Vec<Option<i64>> = steps.iter().map(|step| step.run(&mut body)).collect();
    let wrote = steps.iter().zip(&answers).any(|(step, answer)| step.writes() && answer.is_some());
    if wrote || grown_len > len {
        slot.put_bytes(&body, expires_at);
    }
    Ok(answers)
}
