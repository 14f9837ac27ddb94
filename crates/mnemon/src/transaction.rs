//! Transactions over typed tables.
//!
//! `mnemon_table` implements isolation and atomicity. This module adds the Rust types.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use mnemon_table::query::Query;
use mnemon_table::schema::{Consistency, Kind};
use mnemon_table::{Object, Prepared, TableError as Error};
use mnemon_term::Term;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoded::Encoded;
use crate::range::IntoKeyRange;
use crate::search::{Search, stale_key_order};
use crate::table::{Direction, Table, check_unique_values, to_ms};
use crate::{codec, skipping};

/// The handle through which one attempt of a transaction reads and writes. See
/// [`Node::transaction`](crate::Node::transaction).
///
/// Reads see a consistent state plus the transaction's own writes. Writes are invisible to others until the
/// commit. Using the handle after its closure has returned fails with [`Error::NoTransaction`].
///
/// A search fails with [`Error::Term`] if it finds a record that cannot be decoded; see [`Table::skip_unreadable`].
///
/// **Errors** common to all methods: [`Error::Conflict`] if data that was read has changed (return it, and
/// the closure is retried), [`Error::TooLarge`] if scans have read more than 250,000 rows,
/// [`Error::CrossGroup`] or [`Error::CrossPartition`] if a local or eventual table is combined with a table or
/// partition that is placed differently, [`Error::SnapshotExpired`] if a read-only transaction passes its deadline,
/// [`Error::NoTransaction`], and the errors of [`Table`]'s methods.
#[derive(Clone, Debug)]
pub struct Transaction(mnemon_table::Transaction);

impl Transaction {
    pub(crate) fn new(transaction: mnemon_table::Transaction) -> Self {
        Self(transaction)
    }

    pub(crate) fn untyped(&self) -> &mnemon_table::Transaction {
        &self.0
    }

    /// Like [`get`](Self::get), for a type without `#[derive(Record)]`.
    ///
    /// # Errors
    /// See [`Transaction`] for the errors common to all methods.
    pub async fn read<T, K>(&self, table: &Table<T>, key: &K) -> Result<Option<T>, Error>
    where
        T: Serialize + DeserializeOwned,
        K: Serialize + ?Sized,
    {
        self.read_stored_key(table, &table.keys().term(key)?).await
    }

    #[inline]
    pub(crate) async fn read_stored_key<T: Serialize + DeserializeOwned>(
        &self,
        table: &Table<T>,
        key: &Term,
    ) -> Result<Option<T>, Error> {
        table.count_access(|| Ok(key.clone()));
        match self.0.read(table.untyped(), key).await? {
            Some(object) => table.decode(&object).map(Some),
            None => table.check_key(key).map(|()| None),
        }
    }

    /// All records under a key.
    ///
    /// # Errors
    /// See [`Transaction`] for the errors common to all methods.
    pub async fn lookup<T, K>(&self, table: &Table<T>, key: &K) -> Result<Vec<T>, Error>
    where
        T: Serialize + DeserializeOwned,
        K: Serialize + ?Sized,
    {
        let key = table.keys().term(key)?;
        let found = self.0.lookup(table.untyped(), &key).await?;
        if found.is_empty() {
            table.check_key(&key)?;
        }
        found.iter().map(|object| table.decode(object)).collect()
    }

    /// Writes a record; in a bag, adds it. If the stored record may have fields that `T` does not know, this
    /// reads it and keeps them.
    ///
    /// # Errors
    /// [`Error::BadRecord`], [`Error::ReadOnly`], [`Error::ReadOnlyTransaction`].
    pub async fn write<T>(&self, table: &Table<T>, record: &T) -> Result<(), Error>
    where
        T: Serialize + DeserializeOwned,
    {
        table.reencoding(|| self.put(table, record, None)).await
    }

    /// Like [`write`](Self::write), but overrides the table's time to live, which counts from this call.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn write_with_ttl<T>(&self, table: &Table<T>, record: &T, ttl: Duration) -> Result<(), Error>
    where
        T: Serialize + DeserializeOwned,
    {
        table.reencoding(|| self.put(table, record, Some(to_ms(ttl)))).await
    }

    pub(crate) async fn put<T>(&self, table: &Table<T>, record: &T, ttl_ms: Option<u64>) -> Result<(), Error>
    where
        T: Serialize + DeserializeOwned,
    {
        let mut encoded = table.encode(record)?;
        if table.has_stale_unique_index(&encoded) {
            Box::pin(check_unique_values(&self.0, table.untyped(), &encoded)).await?;
        }
        if encoded.needs_merge() {
            self.keep_unknown_fields(table.untyped(), &mut encoded).await?;
        }
        self.0.write_with_ttl(table.untyped(), encoded.prepared(), ttl_ms).await
    }

    async fn keep_unknown_fields(
        &self,
        table: &mnemon_table::Table,
        encoded: &mut Encoded<'_>,
    ) -> Result<(), Error> {
        let stored = if table.kind() == Kind::Bag {
            None
        } else if table.schema().consistency() == Consistency::Eventual {
            // A transaction that reads an eventual table cannot commit.
            Box::pin(table.read(&encoded.key()?)).await?
        } else {
            self.0.read(table, &encoded.key()?).await?
        };
        encoded.merge(table, stored.as_ref())
    }

    /// Writes a record only if its key is absent. Returns whether it was written.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub async fn insert_new<T>(&self, table: &Table<T>, record: &T) -> Result<bool, Error>
    where
        T: Serialize + DeserializeOwned,
    {
        let insert = || async {
            let encoded = table.encode(record)?;
            if table.has_stale_unique_index(&encoded)
                && self.0.read(table.untyped(), &encoded.key()?).await?.is_none()
            {
                Box::pin(check_unique_values(&self.0, table.untyped(), &encoded)).await?;
            }
            self.0.insert_new(table.untyped(), encoded.prepared()).await
        };
        table.reencoding(insert).await
    }

    /// Deletes all records under `key` without reading it. The call therefore does not report whether any
    /// existed, and concurrent writes to the key cause no conflict.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub async fn delete<T, K>(&self, table: &Table<T>, key: &K) -> Result<(), Error>
    where
        T: Serialize + DeserializeOwned,
        K: Serialize + ?Sized,
    {
        let key = table.keys().term(key)?;
        table.check_key(&key)?;
        self.0.delete(table.untyped(), &key).await
    }

    /// Deletes the record that equals this one.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub async fn delete_object<T>(&self, table: &Table<T>, record: &T) -> Result<(), Error>
    where
        T: Serialize + DeserializeOwned,
    {
        let delete = || async {
            let (encoded, table) = (table.encode_for_deletion(record)?, table.untyped());
            let stored = if encoded.has_synonyms() {
                self.0.lookup(table, &encoded.key()?).await?
            } else {
                Vec::new()
            };
            let record = encoded.find_in(&stored).map_or(encoded.record.as_ref(), Object::record);
            self.0.delete_object(table, Prepared::new(encoded.schema_epoch, record)).await
        };
        table.reencoding(delete).await
    }

    /// Adds to an integer attribute and returns the new value. See [`Table::update_counter`].
    ///
    /// # Errors
    /// Same as [`Table::update_counter`], and [`Error::ReadOnlyTransaction`].
    pub async fn update_counter<T, K>(
        &self,
        table: &Table<T>,
        key: &K,
        attribute: &str,
        by: i64,
    ) -> Result<i64, Error>
    where
        T: Serialize + DeserializeOwned,
        K: Serialize + ?Sized,
    {
        let (place, key) = (table.place_of(attribute)?, table.keys().term(key)?);
        table.check_key(&key)?;
        self.0.update_counter(table.untyped(), &key, place, by).await
    }

    /// The first key; see [`Table::first`].
    ///
    /// # Errors
    /// See [`Transaction`] for the errors common to all methods.
    pub async fn first<K: DeserializeOwned>(&self, table: &Table<impl Sized>) -> Result<Option<K>, Error> {
        table.step(Direction::Forward, None, Some(self)).await
    }

    /// The last key; see [`Table::last`].
    ///
    /// # Errors
    /// See [`Transaction`] for the errors common to all methods.
    pub async fn last<K: DeserializeOwned>(&self, table: &Table<impl Sized>) -> Result<Option<K>, Error> {
        table.step(Direction::Backward, None, Some(self)).await
    }

    /// The key after this one; see [`Table::next`].
    ///
    /// # Errors
    /// See [`Transaction`] for the errors common to all methods.
    pub async fn next<K>(&self, table: &Table<impl Sized>, after: &K) -> Result<Option<K::Owned>, Error>
    where
        K: Serialize + ToOwned<Owned: DeserializeOwned> + ?Sized,
    {
        table.step(Direction::Forward, Some(codec::term(after)?), Some(self)).await
    }

    /// The key before this one; see [`Table::prev`].
    ///
    /// # Errors
    /// See [`Transaction`] for the errors common to all methods.
    pub async fn prev<K>(&self, table: &Table<impl Sized>, before: &K) -> Result<Option<K::Owned>, Error>
    where
        K: Serialize + ToOwned<Owned: DeserializeOwned> + ?Sized,
    {
        table.step(Direction::Backward, Some(codec::term(before)?), Some(self)).await
    }

    /// The records of a range of keys. `ordered_set` only.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for other kinds.
    pub async fn range<T>(&self, table: &Table<T>, keys: impl IntoKeyRange) -> Result<Vec<T>, Error>
    where
        T: Serialize + DeserializeOwned,
    {
        self.search(table, Search::range(table, keys.into_key_range())?).await
    }

    /// Like [`Table::select`]. Prefer [`find`](Self::find).
    ///
    /// # Errors
    /// See [`Transaction`] for the errors common to all methods.
    pub async fn select<T>(&self, table: &Table<T>, query: &Query) -> Result<Vec<T>, Error>
    where
        T: Serialize + DeserializeOwned,
    {
        self.search(table, Search::select(table, Cow::Borrowed(query))?).await
    }

    async fn search<T: DeserializeOwned>(
        &self,
        table: &Table<T>,
        search: Search<'_>,
    ) -> Result<Vec<T>, Error> {
        skipping::search(table, search, Some(self), |_, value| value).await
    }

    /// Folds all records.
    ///
    /// # Errors
    /// See [`Transaction`] for the errors common to all methods.
    pub async fn fold<T, A>(
        &self,
        table: &Table<T>,
        start: A,
        mut step: impl FnMut(A, T) -> A,
    ) -> Result<A, Error>
    where
        T: Serialize + DeserializeOwned,
    {
        if stale_key_order(table).is_some() {
            return Ok(Box::pin(self.range(table, ..)).await?.into_iter().fold(start, step));
        }
        let step = |sum: Result<A, Error>, object: &Object| {
            let sum = sum?;
            Ok(skipping::decode(table, object)?.into_iter().fold(sum, &mut step))
        };
        self.0.fold_objects(table.untyped(), Ok(start), step).await?
    }

    /// Runs a nested transaction (a savepoint). If `body` fails, its writes are rolled back and the outer
    /// transaction can continue. Its reads remain in the outer read set. A nested transaction is never
    /// retried separately.
    ///
    /// A savepoint can be rolled back only if no other part of the transaction has written or used a savepoint while it was
    /// open, as under `join!`. Otherwise its failure fails the whole transaction with [`Error::OverlappingSavepoint`].
    ///
    /// # Errors
    /// Any error returned by `body`.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use mnemon::{Error, Node};
    /// # let node = Node::builder().start().await?;
    /// # let notes = node.create_table::<(u32, String)>("notes").await?;
    /// node.transaction(async |tx| {
    ///     tx.write(&notes, &(1, "kept".into())).await?;
    ///     let inner: Result<(), Error> = tx
    ///         .nested(async |tx| {
    ///             tx.write(&notes, &(2, "dropped".into())).await?;
    ///             Err(Error::Aborted("changed my mind".into()))
    ///         })
    ///         .await;
    ///     assert!(inner.is_err());
    ///     Ok::<_, Error>(())
    /// })
    /// .await?;
    /// assert_eq!(notes.size(), 1);
    /// # Ok(()) }
    /// ```
    pub async fn nested<T, E, F, A>(&self, body: F) -> Result<T, E>
    where
        F: FnOnce(Self) -> A,
        A: Future<Output = Result<T, E>>,
        E: From<Error>,
    {
        self.0.nested(|inner| body(Self(inner))).await
    }

    /// Returns this attempt's value of type `T`, which the first call creates. A library that is passed the transaction
    /// can use it to remember what it has done. A retry starts with a new value, but a failed
    /// [nested](Self::nested) transaction does not restore it. The value must not contain the transaction, because
    /// neither would be freed.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
    /// # let node = mnemon::Node::builder().start().await?;
    /// #[derive(Default)]
    /// struct Lines(AtomicU32);
    ///
    /// let next_line = |tx: &mnemon::Transaction| tx.extension::<Lines>().0.fetch_add(1, Relaxed);
    /// for _ in 0..2 {
    ///     let lines = node.transaction(async |tx| Ok::<_, mnemon::Error>([next_line(&tx), next_line(&tx)]));
    ///     assert_eq!(lines.await?, [0, 1]);
    /// }
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn extension<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.0.extension()
    }
}
