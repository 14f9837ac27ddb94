//! Single-key writes.
//!
//! A write keeps the stored fields that its type does not know. The replica keeps unknown attributes at the end of
//! the record, and checks that no nested field can be lost. Only the other cases take a transaction.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use mnemon_store::When;
use mnemon_table::schema::{Consistency, Kind};
use mnemon_table::{Catalog, Prepared, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::rebuild::check_unique_values;
use super::{Table, delete_op, removed, to_ms};
use crate::audit::audited;
use crate::encoded::Encoded;
use crate::{Transaction, budget};

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Writes a record, replacing any record with the same key. In a bag, adds the record unless an equal one
    /// exists. The table's time to live applies.
    ///
    /// Stored fields that `T` does not know are kept; see `docs/how-to/deploying.md` in the repository.
    ///
    /// # Errors
    /// [`Error::BadRecord`] if the value cannot be encoded or does not match the table's schema;
    /// [`Error::BadSchema`] if the write could lose or misplace such fields; [`Error::ReadOnly`].
    #[doc(alias = "insert")]
    #[doc(alias = "set")]
    #[doc(alias = "put")]
    #[doc(alias = "upsert")]
    pub async fn write(&self, record: &T) -> Result<(), Error> {
        self.put(record, None, When::Always).await.map(drop)
    }

    /// Like [`write`](Self::write), but overrides the table's time to live. `ttl` is rounded up to whole
    /// milliseconds.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn write_with_ttl(&self, record: &T, ttl: Duration) -> Result<(), Error> {
        self.put(record, Some(to_ms(ttl)), When::Always).await.map(drop)
    }

    /// Writes a record only if its key is absent. Returns whether it was written.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    #[doc(alias = "insert")]
    #[doc(alias = "set_nx")]
    #[doc(alias = "try_insert")]
    pub async fn insert_new(&self, record: &T) -> Result<bool, Error> {
        self.put(record, None, When::Absent).await
    }

    /// Like [`insert_new`](Self::insert_new), but overrides the table's time to live.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub async fn insert_new_with_ttl(&self, record: &T, ttl: Duration) -> Result<bool, Error> {
        self.put(record, Some(to_ms(ttl)), When::Absent).await
    }

    /// Atomically replaces the record `current` with `new`, which must have the same key. Returns `false`, and
    /// writes nothing, if the key has another record or none. The table's time to live applies.
    ///
    /// # Errors
    /// [`Error::BadRecord`] if the keys differ; [`Error::Unsupported`] in a bag or an eventual table; the errors of a
    /// [transaction](crate::Node::transaction).
    #[doc(alias = "cas")]
    #[doc(alias = "compare_exchange")]
    pub async fn compare_and_swap(&self, current: &T, new: &T) -> Result<bool, Error>
    where
        T: PartialEq,
    {
        budget::consume().await;
        let work = pin!(async move {
            if self.table.kind() == Kind::Bag {
                let cause = "a key of a bag has no single record to compare; use a transaction";
                return Err(Error::Unsupported { table: self.name(), cause });
            }
            let key_of = |record| self.reencoding_now(|| self.encode(record)?.key());
            let key = &key_of(current)?;
            if self.table.key_bytes(key) != self.table.key_bytes(&key_of(new)?) {
                let cause = "`compare_and_swap` needs two records with the same key".to_owned();
                return Err(Error::BadRecord { table: self.name(), cause });
            }
            let swap = |transaction| async move {
                let transaction = Transaction::new(transaction);
                let is_current = transaction.read_stored_key(self, key).await?.as_ref() == Some(current);
                if is_current {
                    transaction.write(self, new).await?;
                }
                Ok(is_current)
            };
            self.catalog()?.transaction(swap).await
        });
        self.traced("compare_and_swap", work).await
    }

    /// Atomically changes the record under `key`, and returns the new record, or `None` if there is none. If another
    /// writer interferes, `change` is called again with its record.
    ///
    /// The table's time to live applies. If it has none, the record keeps the time that it had left.
    ///
    /// # Errors
    /// [`Error::BadRecord`] if `change` alters the key; [`Error::Unsupported`] in a bag or an eventual table; the errors
    /// of a [transaction](crate::Node::transaction).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # #[derive(mnemon::Record, serde::Serialize, serde::Deserialize)]
    /// # struct Cart { id: u32, items: Vec<String> }
    /// # let node = mnemon::Node::builder().start().await?;
    /// # let carts = node.define::<Cart>("carts").await?;
    /// carts.write(&Cart { id: 7, items: Vec::new() }).await?;
    /// let cart = carts.update(&7, |cart| cart.items.push("tea".into())).await?;
    /// assert!(cart.is_some_and(|cart| cart.items == ["tea"]));
    /// # Ok(()) }
    /// ```
    #[doc(alias = "modify")]
    pub async fn update<K: Serialize + ?Sized>(
        &self,
        key: &K,
        change: impl Fn(&mut T),
    ) -> Result<Option<T>, Error> {
        budget::consume().await;
        if self.table.kind() == Kind::Bag {
            let cause = "a key of a bag has no single record to update; use a transaction";
            return Err(Error::Unsupported { table: self.name(), cause });
        }
        let (catalog, key, change) = (self.catalog()?, &self.keys().term(key)?, &change);
        let update = |transaction| async move {
            let transaction = Transaction::new(transaction);
            let Some(mut record) = transaction.read_stored_key(self, key).await? else { return Ok(None) };
            change(&mut record);
            if self.table.key_bytes(&self.reencoding_now(|| self.encode(&record)?.key())?)
                != self.table.key_bytes(key)
            {
                let cause = "`update` must not change the key of a record".to_owned();
                return Err(Error::BadRecord { table: self.name(), cause });
            }
            // A change of the expiry conflicts with the read above.
            let has_default = self.table.default_expires_at().is_some();
            let ttl_ms = if has_default { None } else { self.table.time_to_live_ms(key.clone()).await? };
            self.reencoding(|| transaction.put(self, &record, ttl_ms)).await?;
            Ok(Some(record))
        };
        self.traced("update", pin!(catalog.transaction(update))).await
    }

    /// Like [`remove`](Self::remove), for a type without `#[derive(Record)]`.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    #[doc(alias = "remove")]
    #[doc(alias = "del")]
    pub async fn delete<K: Serialize + ?Sized>(&self, key: &K) -> Result<bool, Error> {
        budget::consume().await;
        self.count_access(|| self.keys().term(key));
        let delete = || async {
            let version = self.version();
            if let Some(rows) = version.here() {
                let bytes = self.keys().bytes(version, key)?;
                // Await in a separate statement, so that the temporary operation is not borrowed across the await.
                let verdict = rows.submit(&delete_op(&bytes));
                match verdict.await {
                    Ok(outcome) => return self.deleted(key, removed(&self.accepted(outcome)?)),
                    Err(refused) if version.is_refused_by_move(&refused).await => {}
                    Err(error) => return Err(error),
                }
            }
            let any = version.delete(&self.keys().term(key)?).await?;
            self.deleted(key, any)
        };
        let work = pin!(self.table.with_current_schema(delete));
        self.traced("delete", work).await
    }

    /// Deletes the record equal to `record`, and returns whether it existed. In a bag, other records with the
    /// same key remain. Fields that `T` does not know are not compared.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub async fn delete_object(&self, record: &T) -> Result<bool, Error> {
        budget::consume().await;
        let delete = || async { delete_matching(self.version(), &self.encode_for_deletion(record)?).await };
        let work = pin!(self.table.with_current_schema(|| self.reencoding(&delete)));
        self.traced("delete_object", work).await
    }

    /// Atomically adds `by` to an integer attribute and returns the new value, without a transaction. The
    /// record's expiry is unchanged. A missing record is created with `nil` in its other attributes, so
    /// either make those fields `Option`s or write the record first.
    ///
    /// # Errors
    /// [`Error::BadRecord`] for an unknown attribute; [`Error::Refused`] if the attribute is not an integer
    /// or the result overflows 64 bits; [`Error::Unsupported`] in a bag; [`Error::ReadOnly`].
    #[doc(alias = "incr")]
    #[doc(alias = "increment")]
    pub async fn update_counter<K: Serialize + ?Sized>(
        &self,
        key: &K,
        attribute: &str,
        by: i64,
    ) -> Result<i64, Error> {
        budget::consume().await;
        self.count_access(|| self.keys().term(key));
        let update = || async {
            let (version, place, key) = (self.version(), self.place_of(attribute)?, self.keys().term(key)?);
            self.check_key(&key)?;
            version.update_counter(&key, place, by).await
        };
        let work = pin!(self.table.with_current_schema(update));
        self.traced("update_counter", work).await
    }

    /// Deletes all records and returns their number. Their memory is freed without blocking writers.
    ///
    /// # Errors
    /// [`Error::ReadOnly`], [`Error::Protected`].
    #[doc(alias = "truncate")]
    #[doc(alias = "delete_all")]
    pub async fn clear(&self) -> Result<u64, Error> {
        budget::consume().await;
        audited(&*self.catalog()?, "clear", &self.name(), self.table.clear()).await
    }

    pub(crate) async fn put(&self, value: &T, ttl_ms: Option<u64>, when: When) -> Result<bool, Error> {
        budget::consume().await;
        let put = || async {
            let (version, encoded) = (self.version(), self.encode(value)?);
            self.count_access(|| encoded.key());
            if self.has_stale_unique_index(&encoded) {
                return write_in_transaction(self.catalog()?, &self.table, &encoded, (ttl_ms, when)).await;
            }
            if when != When::Always || !encoded.needs_merge() || version.kind() == Kind::Bag {
                return version.write_if(encoded.prepared(), ttl_ms, when).await;
            }
            if let Some(when) = encoded.merge_condition(version)
                && version.write_if(encoded.prepared(), ttl_ms, when).await?
            {
                return Ok(true);
            }
            merge_and_write(&self.catalog, &self.table, &encoded, ttl_ms).await.map(|()| true)
        };
        let work = pin!(self.table.with_current_schema(|| self.reencoding(&put)));
        self.traced("write", work).await
    }
}

/// Replaces a record and keeps its unknown fields.
fn merge_and_write<'w>(
    catalog: &Weak<Catalog>,
    table: &'w Arc<mnemon_table::Table>,
    encoded: &'w Encoded<'_>,
    ttl_ms: Option<u64>,
) -> BoxFuture<'w, Result<(), Error>> {
    // A transaction cannot read an eventual table.
    let is_strong = table.schema().consistency() == Consistency::Strong;
    let catalog = catalog.upgrade().filter(|_| is_strong);
    Box::pin(async move {
        let key = &encoded.key()?;
        let Some(catalog) = catalog else {
            let merged =
                table.read(key).await.and_then(|stored| encoded.merged_with(table, stored.as_ref()))?;
            let merged = Prepared::new(encoded.schema_epoch, merged.as_ref());
            return table.write_if(merged, ttl_ms, When::Always).await.map(drop);
        };
        write_in_transaction(catalog, table, encoded, (ttl_ms, When::Always)).await.map(drop)
    })
}

/// Writes a record after reading the stored ones that it must be merged with or checked against.
fn write_in_transaction<'w>(
    catalog: Arc<Catalog>,
    table: &'w mnemon_table::Table,
    encoded: &'w Encoded<'_>,
    (ttl_ms, when): (Option<u64>, When),
) -> BoxFuture<'w, Result<bool, Error>> {
    Box::pin(async move {
        let replace = |transaction: mnemon_table::Transaction| async move {
            transaction.ignore_locks();
            let stored = transaction.read(table, &encoded.key()?).await?;
            if when == When::Absent && stored.is_some() {
                return Ok(false);
            }
            let schema_epoch = table.schema_epoch();
            if table.shape() != encoded.shape || encoded.shape % 2 == 1 {
                return Err(Error::Transforming(table.name()));
            }
            let merged = encoded.merged_with(table, stored.as_ref())?;
            check_unique_values(&transaction, table, encoded).await?;
            transaction
                .write_with_ttl(table, Prepared::new(schema_epoch, merged.as_ref()), ttl_ms)
                .await
                .map(|()| true)
        };
        catalog.transaction(replace).await
    })
}

/// Deletes a record that equals `encoded`, apart from unknown fields.
async fn delete_matching(table: &mnemon_table::TableVersion, encoded: &Encoded<'_>) -> Result<bool, Error> {
    let mut any = table.delete_object(encoded.prepared()).await?;
    while !any && encoded.has_synonyms() {
        let stored = table.lookup(&encoded.key()?).await?;
        let Some(stored) = encoded.find_in(&stored) else { break };
        any = table.delete_object(Prepared::new(encoded.schema_epoch, stored.record())).await?;
    }
    Ok(any)
}
