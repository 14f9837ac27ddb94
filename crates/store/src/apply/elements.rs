//! Operations common to all collection types.

use crate::collection::CollectionType;
use crate::event::FieldChange;
use crate::op::{OpError, Outcome};
use crate::row::{Row, Value};
use crate::row_slot::RowSlot;

/// Returns the row's collection, if the row exists.
pub(crate) fn present<T: CollectionType>(slot: &impl RowSlot) -> Result<Option<&T>, OpError> {
    match slot.row().map(Row::value) {
        None => Ok(None),
        Some(Value::Collection(collection)) => T::of(collection).ok_or(OpError::WrongType).map(Some),
        Some(Value::Bytes(_)) => Err(OpError::WrongType),
    }
}

/// Converts a count of existing or changed elements to an outcome.
pub(crate) fn number(count: usize) -> Outcome {
    Outcome::Int(i64::try_from(count).unwrap_or(i64::MAX))
}

/// Modifies the row's collection, creating it if necessary. The caller must first check the row's type with
/// `present`.
pub(crate) fn change<T: CollectionType, R: Default>(
    slot: &mut impl RowSlot,
    change: impl FnOnce(&mut T) -> R,
) -> R {
    change_and_report(slot, change, Vec::new)
}

/// Modifies the row's collection, creating it if necessary, and reports the changed fields to subscribers.
pub(crate) fn change_and_report<T: CollectionType, R: Default>(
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
