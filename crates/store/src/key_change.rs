//! The change of a key, described without its value. A subscriber that needs only this keeps no row alive, and lets
//! writes change rows in place.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::collection::{Collection, ListEdit, StreamId};
use crate::event::{Cause, FieldChange};
use crate::row::Row;

/// The effect of an operation on a key. Nodes exchange this type, so only append variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyChange {
    /// The key was created. The first fields of a hash count as `Edited`.
    Created(Edit),
    /// The value was changed or replaced.
    Edited(Edit),
    /// The key was removed.
    Removed(Cause),
    /// Only the expiry time was set.
    ExpirySet,
    /// Only the expiry time was removed.
    ExpiryRemoved,
}

/// The type of a written value, and how it differs from the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    /// A string or a record was written.
    Bytes,
    /// A string or a record was written with a new expiry time.
    ExpiringBytes,
    /// Fields of a hash were set.
    FieldsSet,
    /// Fields of a hash were removed.
    FieldsRemoved,
    /// Fields of a hash were set, and others removed.
    FieldsSetAndRemoved,
    /// A list was changed.
    List(ListEdit),
    /// A set was written and has not shrunk.
    SetAdded,
    /// A set has shrunk.
    SetRemoved,
    /// A sorted set was written and has not shrunk.
    SortedSetAdded,
    /// A sorted set has shrunk.
    SortedSetRemoved,
    /// A stream has a new last entry.
    StreamAdded,
    /// A stream has shrunk.
    StreamRemoved,
    /// Any other change, such as that of a bag or of a stream's consumer groups.
    Other,
}

/// The part of a collection's previous state that [`Edit`] depends on.
#[derive(Clone, Copy)]
pub(crate) struct Outline {
    kind: std::mem::Discriminant<Collection>,
    len: usize,
    last_entry: Option<StreamId>,
}

impl Outline {
    pub(crate) fn of(collection: &Collection) -> Self {
        let last_entry =
            if let Collection::Stream(stream) = collection { Some(stream.facts().last) } else { None };
        Self { kind: std::mem::discriminant(collection), len: collection.len(), last_entry }
    }
}

impl Edit {
    fn of_collection(before: Option<Outline>, value: &Collection) -> Self {
        let after = Outline::of(value);
        let before = before.filter(|before| before.kind == after.kind);
        match (value, before.is_some_and(|before| before.len > after.len)) {
            (Collection::List(list), _) => Self::List(list.last_edit()),
            (Collection::Hash(_), false) => Self::FieldsSet,
            (Collection::Hash(_), true) => Self::FieldsRemoved,
            (Collection::Set(_), false) => Self::SetAdded,
            (Collection::Set(_), true) => Self::SetRemoved,
            (Collection::SortedSet(_), false) => Self::SortedSetAdded,
            (Collection::SortedSet(_), true) => Self::SortedSetRemoved,
            _ if before.and_then(|before| before.last_entry) != after.last_entry => Self::StreamAdded,
            (Collection::Stream(_), true) => Self::StreamRemoved,
            (Collection::Stream(_) | Collection::Bag(_), _) => Self::Other,
        }
    }
}

impl KeyChange {
    /// Describes the change of a whole row. Returns its key too, or `None` if there is neither row.
    #[must_use]
    pub fn of_rows<'r>(cause: Cause, old: Option<&'r Row>, new: Option<&'r Row>) -> Option<(&'r [u8], Self)> {
        let Some(new) = new else { return Some((old?.key(), Self::Removed(cause))) };
        let (had, expires) = (old.and_then(Row::expires_at), new.expires_at());
        let edit = match new.as_collection() {
            Some(value) => {
                Edit::of_collection(old.and_then(Row::as_collection).map(|old| Outline::of(old)), value)
            }
            None if expires.is_some() && expires != had => Edit::ExpiringBytes,
            None => Edit::Bytes,
        };
        let change = match old {
            None => Self::Created(edit),
            Some(old) if !is_same_value(old, new) => Self::Edited(edit),
            Some(_) if expires.is_some() => Self::ExpirySet,
            Some(_) if had.is_some() => Self::ExpiryRemoved,
            Some(_) => Self::Edited(Edit::Other),
        };
        Some((new.key(), change))
    }

    /// Describes the change of some fields of a hash.
    #[must_use]
    pub fn of_fields(fields: &[FieldChange]) -> Self {
        let has = |is_set| fields.iter().any(|(_, value)| value.is_some() == is_set);
        Self::Edited(match (has(true), has(false)) {
            (true, true) => Edit::FieldsSetAndRemoved,
            (true, false) => Edit::FieldsSet,
            (false, true) => Edit::FieldsRemoved,
            (false, false) => Edit::Other,
        })
    }

    /// Describes an edit of a collection other than a hash. `before` is `None` if the key was absent.
    pub(crate) fn of_edit(before: Option<Outline>, value: &Collection) -> Option<Self> {
        if value.is_empty() {
            return before.map(|_| Self::Removed(Cause::Delete));
        }
        let edit = Edit::of_collection(before, value);
        Some(if before.is_some() { Self::Edited(edit) } else { Self::Created(edit) })
    }
}

/// Whether only the time to live has changed.
fn is_same_value(old: &Row, new: &Row) -> bool {
    match (old.as_collection(), new.as_collection()) {
        (Some(old), Some(new)) => Arc::ptr_eq(old, new),
        (None, None) => old.expires_at() != new.expires_at() && old.body() == new.body(),
        _ => false,
    }
}
