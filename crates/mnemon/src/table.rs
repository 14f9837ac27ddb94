//! A table of Rust values: reads and writes of single keys, and how a handle is had.
//!
//! The queries, the dirty forms, `fetch` and subscriptions stand in the files below this one. What is not of one
//! key and one commit belongs to [`Transaction`](crate::Transaction).

mod builder;
mod dirty;
mod fetch;
mod info;
mod opening;
mod query;
mod subscription;
mod unreadable;
mod walk;

pub use builder::TableBuilder;
pub use fetch::Load;
pub(crate) use opening::create;
pub use query::Snapshot;
pub use subscription::{Event, Subscription};
pub(crate) use walk::key;

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Cause, Op, OpError, Outcome};
use mnemon_table::{Prepared, TableError as Error, TableVersion};
use mnemon_term::{Record, RecordRef, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::budget;
use crate::codec::{self, Codec};
use crate::shape::{Shape, shape_of};

/// A table whose records are values of `T`.
///
/// `T` is a struct or tuple that serde can read and write; its first field is the key. A handle is cheap to clone, is
/// used from any thread, and stays usable until its table is dropped; from then on every call answers
/// [`Error::NoTable`]. The same table may be open under several types, and Redis clients see it under none: they see
/// its attributes. `Table<Vec<Term>>` is the table without a Rust type.
///
/// **Keys** are whatever serializes to the same term as the first field: for a `u32` key `&7`, for a `String` key
/// `"ada"`, for a compound key a reference to a tuple. A key of another type is [`Error::BadKey`]; only as the end of a range, or to
/// walk on from, it may be of any type.
///
/// **Cost.** A read of one key is one short lock, and the value is built from the row's bytes. Unless said otherwise
/// each method is O(1), in an `ordered_set` O(log n).
///
/// **Errors**, beside those that a method names: [`Error::NoTable`] once the table was dropped, [`Error::Term`] when a
/// key cannot be encoded or a record is not a `T`, which happens only where other types or Redis clients write too; of
/// writes [`Error::Transforming`] while [`Node::transform_table`](crate::Node::transform_table) runs.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mnemon::Node;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Debug, PartialEq, Serialize, Deserialize)]
/// struct User { id: u32, name: String, visits: i64 }
///
/// let node = Node::builder().start().await?;
/// let users = node.create_table::<User>("users").await?;
///
/// users.write(&User { id: 1, name: "Ada".into(), visits: 0 }).await?;
/// assert!(!users.insert_new(&User { id: 1, name: "Eve".into(), visits: 0 }).await?);
/// assert_eq!(users.update_counter(&1, "visits", 5).await?, 5);
/// assert_eq!(users.read(&1).await?, Some(User { id: 1, name: "Ada".into(), visits: 5 }));
/// assert!(users.delete(&1).await?);
/// assert_eq!(users.read(&1).await?, None);
/// # Ok(()) }
/// ```
pub struct Table<T> {
    table: Arc<mnemon_table::Table>,
    codec: Codec,
    /// Neither owns a `T` nor borrows one.
    records: PhantomData<fn(T) -> T>,
}

impl<T> Table<T> {
    /// The table without its Rust type, as the crates below know it.
    #[must_use]
    pub fn untyped(&self) -> &Arc<mnemon_table::Table> {
        &self.table
    }
}

impl<T: DeserializeOwned> Table<T> {
    /// The values of what a query found.
    pub(crate) fn values(&self, objects: &[mnemon_table::Object]) -> Result<Vec<T>, Error> {
        self.codec.values(&self.table, objects)
    }

    /// The value of a record that a commit of this clock wrote.
    pub(crate) fn value(&self, version: u64, record: RecordRef<'_>) -> Result<T, Error> {
        self.codec.value(&self.table, version, record)
    }
}

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// A table that was just made, as one of `T`s.
    ///
    /// # Errors
    /// As of `of`.
    pub(crate) fn created(table: Arc<mnemon_table::Table>) -> Result<Self, Error> {
        if shape_of::<T>() == Shape::Open {
            table.schema().set_record_type(None);
        }
        Self::of(table)
    }

    /// A table as one of `T`s.
    ///
    /// # Errors
    /// [`Error::BadSchema`] that says what differs when its records are no `T`s.
    pub(crate) fn of(table: Arc<mnemon_table::Table>) -> Result<Self, Error> {
        let codec = Codec::new::<T>(&table)?;
        Ok(Self { table, codec, records: PhantomData })
    }

    /// The record under a key; in a bag, the one that was written first.
    ///
    /// # Errors
    /// As every method: see [`Table`].
    #[doc(alias = "get")]
    #[doc(alias = "find")]
    pub async fn read<K: Serialize + ?Sized>(&self, key: &K) -> Result<Option<T>, Error> {
        budget::consume().await;
        loop {
            let asked = self.table.id();
            self.table.caught_up().await?;
            match self.dirty_read(key) {
                Err(_) if self.table.is_remote() => {
                    return Ok(self.lookup_remote(key).await?.into_iter().next());
                }
                // The table has come to another group meanwhile, which was not asked.
                _ if self.table.id() != asked => {}
                found => return found,
            }
        }
    }

    /// Whether there is a record under a key.
    ///
    /// # Errors
    /// As every method: see [`Table`].
    #[doc(alias = "contains")]
    #[doc(alias = "exists")]
    #[doc(alias = "member")]
    pub async fn contains_key<K: Serialize + ?Sized>(&self, key: &K) -> Result<bool, Error> {
        budget::consume().await;
        loop {
            let asked = self.table.id();
            self.table.caught_up().await?;
            match codec::row(&self.table, key) {
                Err(_) if self.table.is_remote() => return Ok(!self.lookup_remote(key).await?.is_empty()),
                // As in `read`.
                _ if self.table.id() != asked => {}
                Ok(None) => return self.check_key(&codec::term(key)?).map(|()| false),
                found => return found.map(|row| row.is_some()),
            }
        }
    }

    /// All records under a key: in a bag any number, in the order they were written.
    ///
    /// # Errors
    /// As every method: see [`Table`].
    #[doc(alias = "get_all")]
    #[doc(alias = "get_many")]
    pub async fn lookup<K: Serialize + ?Sized>(&self, key: &K) -> Result<Vec<T>, Error> {
        budget::consume().await;
        loop {
            let asked = self.table.id();
            self.table.caught_up().await?;
            match self.dirty_lookup(key) {
                Err(_) if self.table.is_remote() => return self.lookup_remote(key).await,
                // As in `read`.
                _ if self.table.id() != asked => {}
                found => return found,
            }
        }
    }

    /// The records under a key, from a node that has them.
    #[cold]
    async fn lookup_remote<K: Serialize + ?Sized>(&self, key: &K) -> Result<Vec<T>, Error> {
        let key = codec::term(key)?;
        let found = self.table.lookup(&key).await?;
        if found.is_empty() {
            self.check_key(&key)?;
        }
        found.iter().map(|object| self.value(object.version(), object.record())).collect()
    }

    /// As [`Codec::check_key`].
    pub(crate) fn check_key(&self, key: &Term) -> Result<(), Error> {
        self.codec.check_key(&self.table, key)
    }

    /// What a deletion tells: one of a key that no record can have is an error.
    fn deleted<K: Serialize + ?Sized>(&self, key: &K, any: bool) -> Result<bool, Error> {
        if !any {
            self.check_key(&codec::term(key)?)?;
        }
        Ok(any)
    }

    /// Writes a record over what its key held; in a bag, adds it unless an equal one is there. It lives as long as
    /// the table's time to live says.
    ///
    /// # Errors
    /// [`Error::BadRecord`] when the value fits no record or not this table, [`Error::ReadOnly`].
    #[doc(alias = "insert")]
    #[doc(alias = "set")]
    #[doc(alias = "put")]
    #[doc(alias = "upsert")]
    pub async fn write(&self, record: &T) -> Result<(), Error> {
        budget::consume().await;
        self.version().write(self.record(record)?.as_ref()).await
    }

    /// As [`write`](Self::write), for a record that lives so long, whatever the table's time to live. Counted in
    /// milliseconds, begun ones as whole.
    ///
    /// # Errors
    /// As of `write`.
    pub async fn write_with_ttl(&self, record: &T, ttl: Duration) -> Result<(), Error> {
        budget::consume().await;
        self.version().write_with_ttl(self.record(record)?.as_ref(), to_ms(ttl)).await
    }

    /// Writes a record unless its key is there; whether it was written.
    ///
    /// # Errors
    /// As of [`write`](Self::write).
    #[doc(alias = "insert")]
    #[doc(alias = "set_nx")]
    #[doc(alias = "try_insert")]
    pub async fn insert_new(&self, record: &T) -> Result<bool, Error> {
        budget::consume().await;
        self.version().insert_new(self.record(record)?.as_ref()).await
    }

    /// Deletes all records under a key; whether there were any.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    #[doc(alias = "remove")]
    #[doc(alias = "del")]
    pub async fn delete<K: Serialize + ?Sized>(&self, key: &K) -> Result<bool, Error> {
        budget::consume().await;
        let bytes = codec::key_bytes(&self.table, key)?;
        let version = self.version();
        // The answer is awaited after the borrow of the operation has ended.
        let verdict = version.submit(&delete_op(&bytes));
        let any = match verdict.await {
            Ok(outcome) => removed(&self.accepted(outcome)?),
            Err(refused) if version.is_remote() || version.is_refused_by_move(&refused).await => {
                version.delete(&codec::term(key)?).await?
            }
            Err(error) => return Err(error),
        };
        self.deleted(key, any)
    }

    /// Deletes the record that equals this one; whether it was there. In a bag, the others of its key stay.
    ///
    /// # Errors
    /// As of [`write`](Self::write).
    pub async fn delete_object(&self, record: &T) -> Result<bool, Error> {
        budget::consume().await;
        self.version().delete_object(self.record(record)?.as_ref()).await
    }

    /// Adds to an integer attribute and gives the sum: atomic, without a transaction. A missing record is made first
    /// with `nil` in its other attributes, so a `T` that is to be read back needs `Option`s there; else write the
    /// record before it is counted in. A record's time to live goes on.
    ///
    /// # Errors
    /// [`Error::BadRecord`] for an unknown attribute, [`Error::Refused`] when it holds no integer or the sum leaves 64
    /// bits, [`Error::Unsupported`] in a bag, [`Error::ReadOnly`].
    #[doc(alias = "incr")]
    #[doc(alias = "increment")]
    pub async fn update_counter<K: Serialize + ?Sized>(
        &self,
        key: &K,
        attribute: &str,
        by: i64,
    ) -> Result<i64, Error> {
        budget::consume().await;
        let version = self.version();
        let (place, key) = (place_of(&self.table, attribute)?, codec::term(key)?);
        self.check_key(&key)?;
        version.update_counter(&key, place, by).await
    }

    /// Deletes all records; how many there were. Their memory is freed without holding up writers.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    #[doc(alias = "truncate")]
    #[doc(alias = "delete_all")]
    pub async fn clear(&self) -> Result<u64, Error> {
        budget::consume().await;
        self.table.clear().await
    }

    pub(crate) fn record(&self, record: &T) -> Result<Prepared<Record>, Error> {
        self.codec.record(&self.table, record)
    }

    /// The current location of the rows. A write takes it before encoding: if the table moves in between, the old location
    /// forwards the write, whereas the new one would reject it as outdated.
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

/// The place of an attribute to count in.
pub(crate) fn place_of(table: &mnemon_table::Table, attribute: &str) -> Result<Prepared<u16>, Error> {
    let (epoch, schema) = (table.schema_epoch(), table.schema());
    schema.place_of(attribute).map(|place| Prepared::new(epoch, place)).ok_or_else(|| Error::BadRecord {
        table: schema.name().to_owned(),
        cause: format!(
            "there is no attribute {attribute:?} to count in; the attributes are {}",
            schema.attribute_names().join(", ")
        ),
    })
}

/// Milliseconds, begun ones as whole.
pub(crate) fn to_ms(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

impl<T> Clone for Table<T> {
    fn clone(&self) -> Self {
        Self { table: self.table.clone(), codec: self.codec.clone(), records: PhantomData }
    }
}

impl<T> std::fmt::Debug for Table<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.table.fmt(f)
    }
}
