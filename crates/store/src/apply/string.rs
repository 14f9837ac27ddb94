//! String operations on `db0`…`db15`: counters, appends, range writes and bit fields.

use crate::bits::{self, BitStep, STRING_MAX};
use crate::decimal;
use crate::op::OpError;
use crate::row::Row;
use crate::row_slot::RowSlot;

/// Returns the row, if it exists. It must be a string.
fn string(slot: &impl RowSlot) -> Result<Option<&Row>, OpError> {
    slot.row().map(|row| if row.is_collection() { Err(OpError::WrongType) } else { Ok(row) }).transpose()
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
        && let Some(body) = row.as_bytes()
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
        Some(row) => (sum(row.as_bytes().ok_or(OpError::WrongType)?, by)?, row.expires_at()),
    };
    // The row could not be updated in place.
    slot.replace_bytes(decimal::integer_text(sum).as_bytes(), expires_at);
    Ok(sum)
}

pub(super) fn increment_float(slot: &mut impl RowSlot, by: &[u8]) -> Result<String, OpError> {
    let sum = decimal::add(string(slot)?.map_or(b"0", Row::body), by)?;
    let expires_at = slot.row().and_then(Row::expires_at);
    slot.put_bytes(sum.as_bytes(), expires_at);
    Ok(sum)
}

pub(super) fn append(slot: &mut impl RowSlot, tail: &[u8]) -> Result<i64, OpError> {
    write(slot, string(slot)?.map_or(0, Row::body_len), tail)
}

pub(super) fn set_range(slot: &mut impl RowSlot, offset: u64, part: &[u8]) -> Result<i64, OpError> {
    let len = string(slot)?.map_or(0, Row::body_len);
    if part.is_empty() {
        return Ok(len as i64);
    }
    let end = write(slot, usize::try_from(offset).map_err(|_| OpError::TooLong)?, part)?;
    Ok(end.max(len as i64))
}

/// Writes bytes at an offset, and returns their end.
fn write(slot: &mut impl RowSlot, offset: usize, part: &[u8]) -> Result<i64, OpError> {
    let end = offset.checked_add(part.len()).filter(|end| *end <= STRING_MAX).ok_or(OpError::TooLong)?;
    slot.change_string(end, |string| string.change(offset..end, |bytes| bytes.copy_from_slice(part)));
    Ok(end as i64)
}

pub(super) fn bits(slot: &mut impl RowSlot, steps: &[BitStep]) -> Result<Vec<Option<i64>>, OpError> {
    let row = string(slot)?;
    let len = row.map_or(0, Row::body_len);
    let grown_len = bits::grown_len(len, steps).ok_or(OpError::TooLong)?;
    // Until a step succeeds in writing, the steps see the string as it is. If none does, the row keeps its version.
    let answer = |step: &BitStep| step.answer(step.field.read_from(row));
    if grown_len == len && !steps.iter().any(|step| step.writes() && answer(step).is_some()) {
        return Ok(steps.iter().map(answer).collect());
    }
    let mut answers = Vec::with_capacity(steps.len());
    slot.change_string(grown_len, |string| {
        for step in steps {
            let (window, field) = step.field.window();
            answers.push(string.change(window, |bytes| BitStep { field, ..*step }.run(bytes)));
        }
    });
    Ok(answers)
}
