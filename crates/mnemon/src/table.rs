//! The typed table handle.
//!
//! Reads, writes, queries, dirty operations, `fetch` and subscriptions are in submodules. Operations that span several
//! keys or steps belong to [`Transaction`](crate::Transaction).

mod builder;
mod differences;
mod dirty;
mod expiry;
mod fetch;
mod info;
mod migrations;
mod new_fields;
mod opening;
mod query;
mod reads;
mod rebuild;
mod reconciling;
mod reencoding;
mod subscription;
mod unreadable;
mod walk;
mod writes;

pub use builder::TableBuilder;
pub use differences::{Difference, OnDifference, Setting};
pub use fetch::Load;
pub(crate) use opening::collated;
pub use query::Snapshot;
pub(crate) use rebuild::check_unique_values;
pub use subscription::{Event, Subscription};
pub(crate) use walk::Direction;

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_store::{Cause, Op, OpError, Outcome, StoreError};
use mnemon_table::diagnostics;
use mnemon_table::schema::Schema;
use mnemon_table::{Catalog, InfoWatch, Object, Prepared, TableError as Error, TableVersion};
use mnemon_term::{RecordRef, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::Codec;
use crate::encoded::Encoded;
use crate::field_info::FieldInfo;
use crate::filter::FieldId;
use crate::keys::Keys;
use crate::layout::{Layout, place_of_field};
use crate::migration_guard::MigrationGuard;
use crate::spans;

/// A table whose records are values of `T`.
///
/// `T` is a struct or tuple that serde can serialize and deserialize; its first field is the key. A handle is
/// cheap to clone and can be used from any thread. Once the table is dropped, every call returns
/// [`Error::NoTable`]. The same table may be opened with several types, and Redis clients see only its
/// attributes. Use `Table<Vec<Term>>` for untyped access.
///
/// Open it with [`Node::define`](crate::Node::define). The everyday methods are [`get`](Self::get),
/// [`read_many`](Self::read_many), [`write`](Self::write), [`update`](Self::update), [`remove`](Self::remove) and
/// [`find`](Self::find).
///
/// **Keys** can be any value that serializes to the same term as the first field: `&7` for a `u32` key,
/// `"ada"` for a `String` key, or a reference to a tuple for a compound key. A key of a different type fails
/// with [`Error::BadKey`], except as a range bound or as the starting point of a key traversal. A handle from
/// `define` applies the key's `#[serde(with)]`, except to a [`Term`], which is the key as it is stored.
///
/// **Cost.** A single-key read takes one short lock and decodes the value from the row's bytes. Unless stated
/// otherwise, each method is O(1), or O(log n) in an `ordered_set`.
///
/// **Errors** common to all methods: [`Error::NoTable`] after the table is dropped, and [`Error::Term`] if a
/// key cannot be encoded or a record is not a `T` (possible only if other types or Redis clients also write
/// to the table).
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mnemon::{Node, Record};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Debug, PartialEq, Record, Serialize, Deserialize)]
/// struct User { id: u32, name: String, visits: i64 }
///
/// let node = Node::builder().start().await?;
/// let users = node.define::<User>("users").await?;
///
/// users.write(&User { id: 1, name: "Ada".into(), visits: 0 }).await?;
/// assert!(!users.insert_new(&User { id: 1, name: "Eve".into(), visits: 0 }).await?);
/// assert_eq!(users.update_counter(&1, "visits", 5).await?, 5);
/// assert_eq!(users.get(&1).await?, Some(User { id: 1, name: "Ada".into(), visits: 5 }));
/// assert!(users.remove(&1).await?);
/// assert_eq!(users.get(&1).await?, None);
/// # Ok(()) }
/// ```
pub struct Table<T> {
    table: Arc<mnemon_table::Table>,
    codec: Arc<Codec<T>>,
    /// Runs the transactions that some writes need.
    catalog: Weak<Catalog>,
    differences: Arc<[Difference]>,
    /// Keeps the results of `size` and `info` fresh while the rows are not local.
    info_watch: Arc<InfoWatch>,
    /// See [`skip_unreadable`](Self::skip_unreadable).
    pub(crate) skips_unreadable: bool,
}

impl<T> Table<T> {
    /// Returns the underlying untyped table.
    #[must_use]
    pub fn untyped(&self) -> &Arc<mnemon_table::Table> {
        &self.table
    }

    #[inline]
    pub(crate) fn keys(&self) -> &Keys {
        &self.codec.keys
    }

    pub(crate) fn key_field(&self) -> Option<&FieldInfo> {
        self.codec.key_field()
    }

    pub(crate) fn guard(&self) -> &MigrationGuard {
        &self.codec.guard
    }

    /// Same as [`MigrationGuard::check`].
    pub(crate) fn check_migrations(&self) -> Result<(), Error> {
        self.codec.guard.check(&self.table)
    }

    /// The layout for the current schema, if searches need it. A type that no longer fits fails when it decodes records.
    pub(crate) fn layout_if_collated(&self, schema: &Arc<Schema>) -> Option<Arc<Layout>> {
        let is_needed = !self.codec.is_plain() || schema.is_collated();
        is_needed.then(|| self.codec.current_layout(&self.table, schema).ok()).flatten()
    }

    pub(crate) fn catalog(&self) -> Result<Arc<Catalog>, Error> {
        Ok(self.catalog.upgrade().ok_or(StoreError::Closed)?)
    }

    #[inline]
    pub(crate) fn traced<F: Future>(
        &self,
        operation: &'static str,
        work: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        spans::timed(self.operation(operation), None, work)
    }

    /// Like [`traced`](Self::traced), for an operation that can be slow without waiting.
    pub(crate) fn traced_from_start<F: Future>(
        &self,
        operation: &'static str,
        work: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        spans::timed(self.operation(operation), Some(tokio::time::Instant::now()), work)
    }

    fn operation(&self, name: &'static str) -> spans::Operation<'_> {
        spans::Operation { name, scope: spans::Scope::Table(&self.table) }
    }

    /// Counts an access for the list of hot keys. Only a sample computes its key.
    #[inline]
    pub(crate) fn count_access(&self, key: impl FnOnce() -> Result<Term, Error>) {
        if let Some(weight) = diagnostics::sample()
            && let Ok(key) = key()
        {
            self.table.diagnostics().record_access(
                self.table.name(),
                diagnostics::key_text(key.view()),
                weight,
            );
        }
    }
}

impl<T: DeserializeOwned> Table<T> {
    #[inline]
    pub(crate) fn decode(&self, object: &Object) -> Result<T, Error> {
        self.value(object.version(), object.record())
    }

    /// The position of a field's attribute, and its description.
    pub(crate) fn field(&self, schema: &Schema, field: FieldId) -> Result<(u16, &FieldInfo), Error> {
        let info = self.codec.declared_fields(field.declared).get(field.index);
        let info =
            info.ok_or_else(|| Error::BadQuery("the record type does not store this field".to_owned()))?;
        Ok((place_of_field(schema, field.index, info.names)?, info))
    }

    /// Decodes a record that was written at commit clock `version`.
    pub(crate) fn value(&self, version: u64, record: RecordRef<'_>) -> Result<T, Error> {
        self.codec.value(&self.table, version, record)
    }
}

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Wraps a newly created table in a typed handle.
    ///
    /// # Errors
    /// Same as `of`.
    pub(crate) fn created(
        catalog: &Arc<Catalog>,
        table: Arc<mnemon_table::Table>,
        fields: Arc<[FieldInfo]>,
    ) -> Result<Self, Error> {
        if fields.is_empty() {
            table.schema().set_record_type(None);
        }
        Self::of(catalog, table, fields)
    }

    /// Wraps a table in a typed handle.
    ///
    /// # Errors
    /// [`Error::BadSchema`], describing the mismatch, if the records cannot be read as `T`.
    pub(crate) fn of(
        catalog: &Arc<Catalog>,
        table: Arc<mnemon_table::Table>,
        fields: Arc<[FieldInfo]>,
    ) -> Result<Self, Error> {
        let codec = Arc::new(Codec::new(catalog, &table, fields)?);
        let (catalog, differences) = (Arc::downgrade(catalog), Arc::default());
        Ok(Self {
            info_watch: table.watch_info(),
            table,
            codec,
            catalog,
            differences,
            skips_unreadable: false,
        })
    }

    /// Same as [`Keys::check`].
    pub(crate) fn check_key(&self, key: &Term) -> Result<(), Error> {
        self.keys().check(&self.table, key)
    }

    /// Returns the result of a delete, or an error if nothing was deleted and the key has the wrong type.
    fn deleted<K: Serialize + ?Sized>(&self, key: &K, any: bool) -> Result<bool, Error> {
        if !any {
            self.check_key(&self.keys().term(key)?)?;
        }
        Ok(any)
    }

    /// Encodes a record that is to be written.
    #[inline]
    pub(crate) fn encode(&self, record: &T) -> Result<Encoded<'_>, Error> {
        let encoded = self.codec.encode(&self.table, record)?;
        if self.codec.has_synonyms {
            encoded.check_key_identity(&self.table)?;
        }
        Ok(encoded)
    }

    /// Encodes a record that is to be deleted. An earlier release may have stored a key that `encode` refuses.
    pub(crate) fn encode_for_deletion(&self, record: &T) -> Result<Encoded<'_>, Error> {
        self.codec.encode(&self.table, record)
    }

    /// Returns the position of a counter attribute.
    pub(crate) fn place_of(&self, attribute: &str) -> Result<Prepared<u16>, Error> {
        let (epoch, schema) = (self.table.schema_epoch(), self.table.schema());
        self.codec.guard.check_schema(&self.table, &schema)?;
        schema.place_of(attribute).map(|place| Prepared::new(epoch, place)).ok_or_else(|| Error::BadRecord {
            table: schema.name().to_owned(),
            cause: format!(
                "there is no attribute {attribute:?} to increment; the attributes are {}",
                schema.attribute_names().join(", ")
            ),
        })
    }

    /// Returns the version of the table that currently holds the rows. Writes call this before encoding the
    /// record. If the table moves during encoding, the old version forwards the write, whereas the new
    /// version would reject it as outdated.
    fn version(&self) -> &TableVersion {
        &self.table
    }

    fn accepted(&self, answer: Result<Outcome, OpError>) -> Result<Outcome, Error> {
        answer.map_err(|cause| Error::Refused { table: self.table.name(), cause })
    }
}

fn delete_op(key: &[u8]) -> Op<'_> {
    Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 }
}

fn removed(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Removed(Some(_)))
}

/// Converts to milliseconds, rounding up. The result is limited so that it fits in a request to another node.
pub(crate) fn to_ms(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX).min(u64::MAX >> 2)
}

impl<T> Clone for Table<T> {
    fn clone(&self) -> Self {
        Self {
            table: self.table.clone(),
            codec: self.codec.clone(),
            catalog: self.catalog.clone(),
            differences: self.differences.clone(),
            info_watch: self.info_watch.clone(),
            skips_unreadable: self.skips_unreadable,
        }
    }
}

impl<T> std::fmt::Debug for Table<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.table.fmt(f)
    }
}
