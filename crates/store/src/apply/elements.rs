//! Values made of elements, whatever their type.

use crate::collection::CollectionType;
use crate::event::FieldChange;
use crate::op::{OpError, Outcome};
use crate::row::{Row, Value};
use crate::row_slot::RowSlot;

/// The collection, if there is one.
pub(crate) fn present<T: CollectionType>(slot: &impl RowSlot) -> Result<Option<&T>, OpError> {
    match slot.row().map(Row::value) {
        None => Ok(None),
        Some(Value::Collection(collection)) => T::of(collection).ok_or(OpError::WrongType).map(Some),
        Some(Value::Bytes(_)) => Err(OpError::WrongType),
    }
}

/// How many elements there are, or were changed.
pub(crate) fn number(count: usize) -> Outcome {
    Outcome::Int(i64::try_from(count).unwrap_or(i64::MAX))
}

/// Changes the collection, or a new one; call it only when `present` is no error.
pub(crate) fn change<T: CollectionType, R: Default>(
    slot: &mut impl RowSlot,
    change: impl FnOnce(&mut T) -> R,
) -> R {
    change_told(slot, change, Vec::new)
}

/// The same where subscribers are told of fields.
pub(crate) fn change_told<T: CollectionType, R: Default>(
    slot: &mut impl RowSlot,
    change: impl FnOnce(&mut T) -> R,
    fields: impl FnOnce() -> Vec<FieldChange>,
) -> R {
    slot.change_collection(
        || T::default().into_collection(),
        |collection| T::of_mut(collection).map(change).unwrap_or_default(),
        fields,
    )
}
