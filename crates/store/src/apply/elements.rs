//! Operations common to all collection types.

use std::borrow::Cow;

use crate::collection::CollectionType;
use crate::event::FieldChange;
use crate::op::{OpError, Outcome};
use crate::row_slot::RowSlot;

/// Returns the row's collection, if the row exists.
pub(crate) fn present<T: CollectionType>(slot: &impl RowSlot) -> Result<Option<Cow<'_, T>>, OpError> {
    slot.row().map(|row| T::of_row(row).ok_or(OpError::WrongType)).transpose()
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
