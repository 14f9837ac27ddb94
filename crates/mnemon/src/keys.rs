//! Converts between the keys that a program gives and those that a table stores.

use std::any::type_name;

use mnemon_store::Row;
use mnemon_table::join::StoredForm;
use mnemon_table::schema::FieldType;
use mnemon_table::{TableError as Error, TableVersion};
use mnemon_term::key::{KeyBytes, NumberKey};
use mnemon_term::{Term, to_int, to_key, to_term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::field_info::FieldInfo;
use crate::layout::decode_term;

#[derive(Clone)]
pub(crate) struct Keys {
    field_type: FieldType,
    /// Set if the key field has `#[serde(with)]`.
    pub(crate) form: Option<StoredForm>,
}

impl Keys {
    pub(crate) fn new(field: Option<&FieldInfo>) -> Self {
        let field_type = field.map_or(FieldType::Other, |field| field.field_type.clone());
        Self { field_type, form: field.and_then(|field| field.typing.form) }
    }

    /// The conversion for keys that are given as a `K`.
    #[inline]
    pub(crate) fn form_of<K: ?Sized>(&self) -> Option<StoredForm> {
        self.form.filter(|_| !is_stored_form::<K>())
    }

    /// The stored term of a key.
    #[inline]
    pub(crate) fn term<K: Serialize + ?Sized>(&self, key: &K) -> Result<Term, Error> {
        Ok(stored(to_term(key)?, self.form_of::<K>()))
    }

    /// Encodes a key for one version of a table. A rebuilt version may encode it differently.
    pub(crate) fn bytes<K: Serialize + ?Sized>(
        &self,
        table: &TableVersion,
        key: &K,
    ) -> Result<KeyBytes, Error> {
        Ok(if self.is_plain(table) {
            to_key(key, table.kind().keying())?
        } else {
            table.key(&self.term(key)?)
        })
    }

    #[inline]
    fn is_plain(&self, table: &TableVersion) -> bool {
        self.form.is_none() && !table.has_collated_key()
    }

    /// Returns the row stored under a key.
    #[inline]
    pub(crate) fn row<K: Serialize + ?Sized>(
        &self,
        table: &TableVersion,
        key: &K,
    ) -> Result<Option<Row>, Error> {
        let table = table.local()?;
        match to_int(key) {
            // Encoding an integer key in place avoids a copy, which saves a third of the time of a read from a
            // large table.
            Some(key) if self.is_plain(table) => table.row(&NumberKey::of_int(key, table.kind().keying())),
            _ => table.row(&self.bytes(table, key)?),
        }
    }

    /// Checks that `key` has the table's key type. Called only after a miss, so successful reads do not pay for it.
    ///
    /// # Errors
    /// `BadKey`.
    #[inline(never)]
    pub(crate) fn check(&self, table: &TableVersion, key: &Term) -> Result<(), Error> {
        table.schema().check_key_of(key, &self.field_type)
    }

    /// Decodes a stored key, as the key's type or as the type of its stored form.
    pub(crate) fn decode<K: DeserializeOwned>(&self, key: &Term) -> Result<K, Error> {
        let loaded = self.form_of::<K>().and_then(|form| decode_term((form.load)(key.view())?.view()).ok());
        Ok(loaded.map_or_else(|| decode_term(key.view()), Ok)?)
    }
}

/// Whether values of `V` are never converted. A [`Term`] is already in its stored form. Converting it again could
/// change it, for example by adding a prefix to a text twice.
pub(crate) fn is_stored_form<V: ?Sized>() -> bool {
    // A `TypeId` would need `V: 'static`.
    type_name::<V>().trim_start_matches('&') == type_name::<Term>()
}

/// Converts a value to a field's form. A value of another type is taken to be in that form already.
#[inline]
pub(crate) fn stored(value: Term, form: Option<StoredForm>) -> Term {
    form.and_then(|form| (form.store)(value.view())).unwrap_or(value)
}
