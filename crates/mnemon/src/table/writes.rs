//! Single-key writes.
//!
//! A write keeps the stored fields that its type does not know. The replica keeps unknown attributes at the end of
//! the record, and checks that no nested field can be lost. Only the other cases take a transaction.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use mnemon_store::{StoreError, When};
use mnemon_table::schema::{Consistency, Kind};
use mnemon_table::{Catalog, Prepared, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Table, delete_op, removed, to_ms};
use crate::encoded::Encoded;
use crate::{Transaction, budget, codec};

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Writes a record, replacing any record with the same key. In a bag, adds the record unless an equal one
    /// exists. The table's time to live applies.
    ///
    /// Stored fields that `T` does not know are kept; see `docs/deploying.md` in the repository.
    ///
    /// # Errors
    /// [`Error::BadRecord`] if the value cannot be encoded or does not match the table's schema;
    /// [`Error::ReadOnly`].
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
            if *key != key_of(new)? {
                let cause = "`compare_and_swap` needs two records with the same key".to_owned();
                return Err(Error::BadRecord { table: self.name(), cause });
            }
            let swap = |transaction| async move {
                let transaction = Transaction::new(transaction);
                let is_current = transaction.read(self, key).await?.as_ref() == Some(current);
                if is_current {
                    transaction.write(self, new).await?;
                }
                Ok(is_current)
            };
            self.catalog.upgrade().ok_or(StoreError::Closed)?.transaction(swap).await
        });
        self.traced("compare_and_swap", work).await
    }

    /// Deletes all records under `key`. Returns whether there were any.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    #[doc(alias = "remove")]
    #[doc(alias = "del")]
    pub async fn delete<K: Serialize + ?Sized>(&self, key: &K) -> Result<bool, Error> {
        budget::consume().await;
        let delete = || async {
            let (version, bytes) = (self.version(), codec::key_bytes(&self.table, key)?);
            // Await in a separate statement, so that the temporary operation is not borrowed across the await.
            let verdict = version.submit(&delete_op(&bytes));
            let any = match verdict.await {
                Ok(outcome) => removed(&self.accepted(outcome)?),
                Err(refused) if version.is_remote() || version.is_refused_by_move(&refused).await => {
                    version.delete(&codec::term(key)?).await?
                }
                Err(error) => return Err(error),
            };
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
        let delete = || async { delete_matching(self.version(), &self.encode(record)?).await };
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
        let update = || async {
            let (version, place, key) = (self.version(), self.place_of(attribute)?, codec::term(key)?);
            self.check_key(&key)?;
            version.update_counter(&key, place, by).await
        };
        let work = pin!(self.table.with_current_schema(update));
        self.traced("update_counter", work).await
    }

    /// Deletes all records and returns their number. Their memory is freed without blocking writers.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    #[doc(alias = "truncate")]
    #[doc(alias = "delete_all")]
    pub async fn clear(&self) -> Result<u64, Error> {
        budget::consume().await;
        let work = pin!(async move { self.table.clear().await });
        self.traced("clear", work).await
    }

    async fn put(&self, value: &T, ttl_ms: Option<u64>, when: When) -> Result<bool, Error> {
        budget::consume().await;
        let put = || async {
            let (version, encoded) = (self.version(), self.encode(value)?);
            let merger =
                encoded.merger.as_ref().filter(|_| when == When::Always && version.kind() != Kind::Bag);
            let Some(merger) = merger else {
                return version.write_if(encoded.prepared(), ttl_ms, when).await;
            };
            if let Some(when) = merger.condition(version)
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
    // A transaction cannot read an eventual table, and an older node would ignore its time to live.
    let is_strong = table.schema().consistency() == Consistency::Strong;
    let catalog = catalog
        .upgrade()
        .filter(|_| is_strong && (ttl_ms.is_none() || !table.is_remote() || table.can_check_fields()));
    Box::pin(async move {
        let key = &encoded.key()?;
        let Some(catalog) = catalog else {
            let merged = encoded.merged_with(table.read(key).await?.as_ref())?;
            let merged = Prepared::new(encoded.schema_epoch, merged.as_ref());
            return table.write_if(merged, ttl_ms, When::Always).await.map(drop);
        };
        let replace = |transaction: mnemon_table::Transaction| async move {
            let stored = transaction.read(table, key).await?;
            let schema_epoch = table.schema_epoch();
            if table.shape() != encoded.shape || encoded.shape % 2 == 1 {
                return Err(Error::Transforming(table.name()));
            }
            let merged = encoded.merged_with(stored.as_ref())?;
            transaction.write_with_ttl(table, Prepared::new(schema_epoch, merged.as_ref()), ttl_ms).await
        };
        catalog.transaction(replace).await
    })
}

/// Deletes a record that equals `encoded`, apart from unknown fields.
async fn delete_matching(table: &mnemon_table::TableVersion, encoded: &Encoded<'_>) -> Result<bool, Error> {
    let mut any = table.delete_object(encoded.prepared()).await?;
    while !any && encoded.merger.is_some() {
        let stored = table.lookup(&encoded.key()?).await?;
        let Some(stored) = stored.iter().find(|stored| encoded.matches(stored)) else { break };
        any = table.delete_object(Prepared::new(encoded.schema_epoch, stored.record())).await?;
    }
    Ok(any)
}
