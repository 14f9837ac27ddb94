//! The methods of tables whose record type declares its key and indexes.

use std::borrow::Borrow;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::derive_support::DeclaredField;
use crate::{Error, Node, Table, TableBuilder, Term, Transaction, codec, keys};

/// A record type whose keys and conditions the compiler checks. Implement it with `#[derive(Record)]`.
///
/// The first field is the key, and may be marked with `#[key]`. [`Node::define`] creates an index for each field with
/// `#[index]` or `#[unique]`. On the struct, `#[index(a, b)]` and `#[unique(a, b)]` declare composite indexes.
/// Each field also gets a [`Field`](crate::Field) constant, named in upper case. `#[custom_ord]` makes its conditions
/// use a handwritten `Ord`, and cannot be combined with `#[unique]`. `#[text_ord]` declares that a type sorts as the text
/// that it is stored as.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mnemon::{Node, Record};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Record, Serialize, Deserialize)]
/// struct User {
///     #[key]
///     name: String,
///     #[index]
///     age: u8,
/// }
///
/// let node = Node::builder().start().await?;
/// let users = node.define::<User>("users").await?;
/// users.write(&User { name: "Ada".into(), age: 36 }).await?;
/// assert!(users.get("Ada").await?.is_some());
/// let found = users.find().filter(User::AGE.gt(30).and(User::NAME.starts_with("A")));
/// assert_eq!(found.count().await?, 1);
/// # Ok(()) }
/// ```
///
/// A value of the wrong type does not compile:
///
/// ```compile_fail,E0277
/// #[derive(mnemon::Record)]
/// struct User { name: String, age: u8 }
///
/// User::AGE.gt("thirty");
/// ```
pub trait TypedRecord {
    /// The type of the key field.
    type Key;
    /// The indexes that [`Node::define`] creates.
    const INDEXES: &'static [DeclaredIndex];
    #[doc(hidden)]
    const FIELDS: &'static [DeclaredField] = &[];
}

/// An index of a [`TypedRecord`].
#[derive(Clone, Copy, Debug)]
pub struct DeclaredIndex {
    /// The positions of its fields among the stored ones.
    pub fields: &'static [usize],
    /// Whether it is [unique](TableBuilder::unique).
    pub is_unique: bool,
}

impl Node {
    /// Opens or creates a table, with the indexes that the record type declares. Call this at every start, and await the
    /// returned builder. [`open_or_create`](Self::open_or_create) describes the checks of an existing table, and the errors.
    pub fn define<T: TypedRecord + Serialize + DeserializeOwned>(
        &self,
        name: impl Into<String>,
    ) -> TableBuilder<T> {
        self.open_or_create(name).with_declarations(T::INDEXES, T::FIELDS)
    }
}

impl<T: TypedRecord + Serialize + DeserializeOwned> Table<T> {
    /// Whether the key has `#[serde(with)]`. As a constant, it costs the reads of other types nothing.
    const HAS_KEY_FORM: bool = matches!(T::FIELDS, [DeclaredField { form: Some(_), .. }, ..]);

    /// Returns the record stored under `key`. In a bag, returns the oldest one.
    ///
    /// # Errors
    /// See [`Table`] for the errors common to all methods.
    pub async fn get<K: Serialize + ?Sized>(&self, key: &K) -> Result<Option<T>, Error>
    where
        T::Key: Borrow<K>,
    {
        if Self::HAS_KEY_FORM
            && let Some(key) = self.converted_key(key)?
        {
            return Box::pin(self.read(&key)).await;
        }
        self.read(key).await
    }

    /// Deletes all records under `key`. Returns whether there were any.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    pub async fn remove<K: Serialize + ?Sized>(&self, key: &K) -> Result<bool, Error>
    where
        T::Key: Borrow<K>,
    {
        match self.converted_key(key)? {
            Some(key) => Box::pin(self.delete(&key)).await,
            None => self.delete(key).await,
        }
    }

    /// Applies the `#[serde(with)]` of the key, unless this handle is from [`Node::define`] and does so itself.
    #[inline]
    fn converted_key<K: Serialize + ?Sized>(&self, key: &K) -> Result<Option<Term>, Error> {
        let form = T::FIELDS.first().and_then(|field| field.form).filter(|_| self.keys().form.is_none());
        form.map(|_| Ok(keys::stored(codec::term(key)?, form))).transpose()
    }
}

impl Transaction {
    /// Returns the record stored under `key`. In a bag, returns the oldest one.
    ///
    /// # Errors
    /// See [`Transaction`] for the errors common to all methods.
    pub async fn get<T, K>(&self, table: &Table<T>, key: &K) -> Result<Option<T>, Error>
    where
        T: TypedRecord<Key: Borrow<K>> + Serialize + DeserializeOwned,
        K: Serialize + ?Sized,
    {
        match table.converted_key(key)? {
            Some(key) => self.read_stored_key(table, &key).await,
            None => self.read(table, key).await,
        }
    }

    /// Deletes the record under a key without reading it, so concurrent writes to the key cause no conflict.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub async fn remove<T, K>(&self, table: &Table<T>, key: &K) -> Result<(), Error>
    where
        T: TypedRecord<Key: Borrow<K>> + Serialize + DeserializeOwned,
        K: Serialize + ?Sized,
    {
        match table.converted_key(key)? {
            Some(key) => self.delete(table, &key).await,
            None => self.delete(table, key).await,
        }
    }
}
