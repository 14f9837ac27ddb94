//! Reads by key, which see every acknowledged write of a strong table.

use std::pin::pin;
use std::ptr;

use mnemon_table::{Object, TableError as Error};
use mnemon_term::Term;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use crate::budget;

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Like [`get`](Self::get), for a type without `#[derive(Record)]`.
    ///
    /// # Errors
    /// See [`Table`] for the errors common to all methods.
    pub async fn read<K: Serialize + ?Sized>(&self, key: &K) -> Result<Option<T>, Error> {
        self.read_key("read", key, || self.read_in_replica(key), |found| found.into_iter().next()).await
    }

    /// Returns the record of each key, in the order of the keys. The records are those of one instant, unless the
    /// table is eventual.
    ///
    /// # Errors
    /// See [`Table`] for the errors common to all methods.
    #[doc(alias = "get_many")]
    #[doc(alias = "mget")]
    pub async fn read_many(&self, keys: impl IntoIterator<Item: Serialize>) -> Result<Vec<Option<T>>, Error> {
        budget::consume().await;
        let keys = keys.into_iter().map(|key| self.keys().term(&key)).collect::<Result<Vec<_>, _>>()?;
        let work = pin!(async move {
            let found = self.table.with_current_schema(|| self.table.lookup_many(&keys)).await?;
            let decode = |(key, objects): (&Term, Vec<Object>)| {
                self.count_access(|| Ok(key.clone()));
                match objects.first() {
                    Some(object) => self.decode(object).map(Some),
                    None => self.check_key(key).map(|()| None),
                }
            };
            keys.iter().zip(found).map(decode).collect()
        });
        self.traced("read_many", work).await
    }

    /// Returns whether a record exists for `key`.
    ///
    /// # Errors
    /// See [`Table`] for the errors common to all methods.
    #[doc(alias = "contains")]
    #[doc(alias = "exists")]
    #[doc(alias = "member")]
    pub async fn contains_key<K: Serialize + ?Sized>(&self, key: &K) -> Result<bool, Error> {
        let in_replica = || match self.keys().row(&self.table, key)? {
            Some(_) => Ok(true),
            None => self.check_key(&self.keys().term(key)?).map(|()| false),
        };
        self.read_key("contains_key", key, in_replica, |found| !found.is_empty()).await
    }

    /// Returns all records stored under `key`. A bag returns them in insertion order.
    ///
    /// # Errors
    /// See [`Table`] for the errors common to all methods.
    #[doc(alias = "get_all")]
    pub async fn lookup<K: Serialize + ?Sized>(&self, key: &K) -> Result<Vec<T>, Error> {
        self.read_key("lookup", key, || self.lookup_in_replica(key), |found| found).await
    }

    /// Calls `in_replica` once this node's replica is current. If that replica cannot answer, routes the read and
    /// passes its records to `from_routed`.
    #[inline]
    async fn read_key<K: Serialize + ?Sized, R>(
        &self,
        operation: &'static str,
        key: &K,
        in_replica: impl Fn() -> Result<R, Error>,
        from_routed: impl FnOnce(Vec<T>) -> R,
    ) -> Result<R, Error> {
        budget::consume().await;
        // A local table needs no read barrier, unless it is locked for a move. Skipping the futures below makes
        // reads from a small table about 10 % faster.
        let version = self.version();
        if !version.id().is_shared() && !version.is_remote() && !version.is_write_locked() {
            let found = in_replica();
            if ptr::eq(version, self.version()) {
                return found;
            }
        }
        let work = pin!(async move {
            loop {
                let version = self.version();
                version.caught_up().await?;
                if version.has_prepared_writes() {
                    break;
                }
                match in_replica() {
                    Err(_) if self.table.is_remote() => break,
                    // The table moved to another replication group during the read. Retry, so that the read sees
                    // that group's latest commits.
                    _ if !ptr::eq(version, self.version()) => {}
                    found => return found,
                }
            }
            self.lookup_remote(key).await.map(from_routed)
        });
        self.traced(operation, work).await
    }

    /// Reads the records under `key` from a node that has a replica.
    #[cold]
    async fn lookup_remote<K: Serialize + ?Sized>(&self, key: &K) -> Result<Vec<T>, Error> {
        let key = self.keys().term(key)?;
        let found = self.table.with_current_schema(|| self.table.lookup(&key)).await?;
        if found.is_empty() {
            self.check_key(&key)?;
        }
        found.iter().map(|object| self.decode(object)).collect()
    }
}
