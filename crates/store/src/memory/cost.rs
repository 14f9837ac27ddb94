//! Estimates the memory that an operation allocates when it is applied.
//!
//! Collections are changed by element, so their size does not matter. A string is copied if a reader
//! holds it or if it outgrows its allocation.

use crate::bits::{self, BitStep, STRING_MAX};
use crate::op::{Bytes, GroupStep, ListStep, Op, SetStep, SortedSetStep, StreamStep};

/// The memory of an element of a collection, apart from its bytes.
const ELEMENT_BYTES: usize = 24;
/// The length of a number as text.
const NUMBER_BYTES: usize = 20;

/// The memory of one or more operations, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Cost {
    /// Data that the operation carries and stores. Logs and messages hold further copies of it.
    pub(super) payload: usize,
    /// Stored data that the operation does not carry, such as the padding before an offset.
    pub(super) growth: usize,
    /// Memory that is freed again when the operation ends.
    pub(super) scratch: usize,
    /// The length that the operation gives a string, whatever that was before.
    pub(super) least_length: usize,
}

/// The string that an operation finds.
#[derive(Clone, Copy)]
pub(super) struct Existing {
    pub(super) length: usize,
    /// The length up to which it can be changed without a copy.
    pub(super) editable_length: usize,
}

impl Existing {
    pub(super) fn shared(length: usize) -> Self {
        Self { length, editable_length: 0 }
    }
}

impl Cost {
    /// `existing` is called only for the operations that copy a string.
    #[inline]
    pub(super) fn of(op: &Op<'_>, existing: impl FnOnce() -> Existing) -> Self {
        let op = op.unnamed();
        match op {
            Op::Put { key, body, .. } => {
                Self { payload: key.len() + body.len(), least_length: body.len(), ..Self::default() }
            }
            Op::Append { key, tail } => {
                let found = existing();
                let end = Some(found.length + tail.len()).filter(|end| *end <= STRING_MAX);
                let scratch = Self::of_string(found, end).scratch;
                Self { payload: key.len() + tail.len() + 1, scratch, ..Self::default() }
            }
            Op::SetRange { part, .. } if part.is_empty() => Self::default(),
            Op::SetRange { key, offset, part } => {
                let end = usize::try_from(*offset).ok().and_then(|offset| offset.checked_add(part.len()));
                let cost = Self::of_string(existing(), end.filter(|end| *end <= STRING_MAX));
                Self {
                    payload: key.len() + part.len(),
                    growth: cost.growth.saturating_sub(part.len()),
                    ..cost
                }
            }
            Op::Bits { key, steps } => {
                let (found, writes) = (existing(), steps.iter().any(BitStep::writes));
                let payload = if writes { key.len() + steps.len() } else { 0 };
                Self { payload, ..Self::of_string(found, bits::grown_len(0, steps)) }
            }
            Op::Assemble { length, .. } => {
                // The image, and the row that is decoded from it.
                let length = u32::try_from(*length).unwrap_or(u32::MAX) as usize;
                Self { scratch: length.saturating_mul(2), ..Self::default() }
            }
            _ => {
                let payload = stored_bytes(op).map_or(0, |bytes| bytes + op.key().map_or(0, <[u8]>::len));
                Self { payload, ..Self::default() }
            }
        }
    }

    /// A write to a string up to the byte `end`, which is `None` if the write will fail.
    fn of_string(existing: Existing, end: Option<usize>) -> Self {
        let Some(end) = end else { return Self::default() };
        let growth = end.saturating_sub(existing.length);
        let is_in_place = existing.length + growth <= existing.editable_length;
        let scratch = if is_in_place { 0 } else { 2 * existing.length + growth };
        Self { payload: 0, growth, scratch, least_length: end }
    }

    /// The bytes by which the rows may grow.
    #[inline]
    pub(super) fn added(&self) -> usize {
        self.payload.saturating_add(self.growth)
    }

    /// Adds an operation that is applied after the others.
    #[inline]
    pub(super) fn add(&mut self, next: Self) {
        self.payload = self.payload.saturating_add(next.payload);
        self.growth = self.growth.saturating_add(next.growth);
        self.scratch = self.scratch.max(next.scratch);
    }
}

/// The bytes that an operation on a collection or a number stores, or `None` if it adds no data. Reading and claiming
/// stream entries count as adding none, so that consumers can empty a stream on a full node.
fn stored_bytes(op: &Op<'_>) -> Option<usize> {
    let element = |bytes: &Bytes<'_>| bytes.len() + ELEMENT_BYTES;
    // A sorted set stores each member in two orders.
    let member = |bytes: &Bytes<'_>| 2 * element(bytes);
    Some(match op {
        Op::PutCollection { collection, .. } => collection.memory(),
        Op::Increment { .. } | Op::IncrementFloat { .. } => NUMBER_BYTES,
        Op::Counter { initial, .. } | Op::BoundedCounter { initial, .. } => {
            initial.as_ref().map_or(1, |record| record.len())
        }
        Op::FieldPut { fields, .. } => fields.iter().map(|(field, value)| element(field) + value.len()).sum(),
        Op::FieldIncrement { field, .. } | Op::FieldIncrementFloat { field, .. } => {
            element(field) + NUMBER_BYTES
        }
        Op::ChangeList { step: ListStep::Push { elements, .. }, .. }
        | Op::ChangeSet { step: SetStep::Add(elements), .. } => elements.iter().map(element).sum(),
        Op::ChangeList {
            step: ListStep::Set { element: new, .. } | ListStep::Insert { element: new, .. },
            ..
        } => element(new),
        Op::ChangeSortedSet { step: SortedSetStep::Add { members, .. }, .. } => {
            members.iter().map(|(_, name)| member(name)).sum()
        }
        Op::ChangeSortedSet { step: SortedSetStep::Increment { member: name, .. }, .. } => member(name),
        Op::ChangeStream { step, .. } => match &**step {
            StreamStep::Add { fields, .. } => fields.iter().map(element).sum(),
            StreamStep::Group { name, step: GroupStep::Create { .. } }
            | StreamStep::Group { step: GroupStep::AddConsumer(name), .. } => element(name),
            _ => return None,
        },
        _ => return None,
    })
}
