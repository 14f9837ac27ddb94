//! Synchronous operations, named after Mnesia's dirty operations.
//!
//! Single-key operations are as atomic as their async variants. Multi-record reads do not use a snapshot.

use std::borrow::Cow;

use mnemon_store::Kind;
use mnemon_table::query::Query;
use mnemon_table::{Prepared, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Table, delete_op, removed};
use crate::range::IntoKeyRange;
use crate::search::Search;
use crate::skipping::dirty_search;

/// Synchronous variants, for code that cannot await.
///
/// Single-key operations are as atomic as their async variants. Multi-record reads see each record as it is
/// when they reach it, so a concurrent commit may be partly visible. If a write would need agreement between
/// replicas, it fails with [`Error::Unsupported`] and has no effect. This never happens for local tables.
/// A write to a disk table returns once the operating system has it, and is synced afterwards. Writes block
/// during the final switch of a transformation.
impl<T: Serialize + DeserializeOwned> Table<T> {
    /// See [`read`](Self::read).
    ///
    /// # Errors
    /// Same as `read`.
    pub fn dirty_read<K: Serialize + ?Sized>(&self, key: &K) -> Result<Option<T>, Error> {
        self.table.with_current_replica(|| self.read_in_replica(key))
    }

    pub(super) fn read_in_replica<K: Serialize + ?Sized>(&self, key: &K) -> Result<Option<T>, Error> {
        self.count_access(|| self.keys().term(key));
        match self.keys().row(&self.table, key)? {
            Some(row) => self.codec.first(&self.table, &row),
            None => self.check_key(&self.keys().term(key)?).map(|()| None),
        }
    }

    /// See [`lookup`](Self::lookup).
    ///
    /// # Errors
    /// Same as `lookup`.
    pub fn dirty_lookup<K: Serialize + ?Sized>(&self, key: &K) -> Result<Vec<T>, Error> {
        self.table.with_current_replica(|| self.lookup_in_replica(key))
    }

    pub(super) fn lookup_in_replica<K: Serialize + ?Sized>(&self, key: &K) -> Result<Vec<T>, Error> {
        match self.keys().row(&self.table, key)? {
            Some(row) => self.codec.all(&self.table, &row),
            None => self.check_key(&self.keys().term(key)?).map(|()| Vec::new()),
        }
    }

    /// See [`write`](Self::write). Fields that `T` does not know may be copied from the stored record in a separate
    /// step, so a concurrent change of them may be lost.
    ///
    /// # Errors
    /// Same as `write`.
    pub fn dirty_write(&self, record: &T) -> Result<(), Error> {
        self.reencoding_now(|| {
            let mut encoded = self.encode(record)?;
            if encoded.needs_merge() && self.table.kind() != Kind::Bag && !self.table.is_remote() {
                if let Some(when) = encoded.merge_condition(&self.table)
                    && self.table.local_without_quorum()?.dirty_write_if(encoded.prepared(), when)?
                {
                    return Ok(());
                }
                encoded.merge(&self.table, self.table.local()?.dirty_read(&encoded.key()?)?.as_ref())?;
            }
            self.table.local_without_quorum()?.dirty_write(encoded.prepared())
        })
    }

    /// See [`insert_new`](Self::insert_new).
    ///
    /// # Errors
    /// Same as `insert_new`.
    pub fn dirty_insert_new(&self, record: &T) -> Result<bool, Error> {
        self.reencoding_now(|| {
            self.table.local_without_quorum()?.dirty_insert_new(self.encode(record)?.prepared())
        })
    }

    /// See [`delete`](Self::delete).
    ///
    /// # Errors
    /// Same as `delete`.
    pub fn dirty_delete<K: Serialize + ?Sized>(&self, key: &K) -> Result<bool, Error> {
        let outcome = self.table.with_current_replica(|| {
            let version = self.version();
            let bytes = self.keys().bytes(version, key)?;
            version.local_without_quorum()?.submit_now(&delete_op(&bytes))
        })?;
        self.deleted(key, removed(&self.accepted(outcome)?))
    }

    /// See [`delete_object`](Self::delete_object).
    ///
    /// # Errors
    /// Same as `delete_object`.
    pub fn dirty_delete_object(&self, record: &T) -> Result<bool, Error> {
        self.reencoding_now(|| {
            let encoded = self.encode_for_deletion(record)?;
            let is_deleted = self.table.local_without_quorum()?.dirty_delete_object(encoded.prepared())?;
            if is_deleted || !encoded.has_synonyms() {
                return Ok(is_deleted);
            }
            match encoded.find_in(&self.table.local()?.dirty_lookup(&encoded.key()?)?) {
                Some(stored) => self
                    .table
                    .local_without_quorum()?
                    .dirty_delete_object(Prepared::new(encoded.schema_epoch, stored.record())),
                None => Ok(false),
            }
        })
    }

    /// See [`update_counter`](Self::update_counter).
    ///
    /// # Errors
    /// Same as `update_counter`.
    pub fn dirty_update_counter<K: Serialize + ?Sized>(
        &self,
        key: &K,
        attribute: &str,
        by: i64,
    ) -> Result<i64, Error> {
        self.table.with_current_replica(|| {
            let (place, key) = (self.place_of(attribute)?, self.keys().term(key)?);
            self.check_key(&key)?;
            self.table.local_without_quorum()?.dirty_update_counter(&key, place, by)
        })
    }

    /// See [`range`](Self::range).
    ///
    /// # Errors
    /// Same as `range`.
    pub fn dirty_range(&self, keys: impl IntoKeyRange) -> Result<Vec<T>, Error> {
        dirty_search(self, Search::range(self, keys.into_key_range())?)
    }

    /// See [`select`](Self::select).
    ///
    /// # Errors
    /// Same as `select`.
    pub fn dirty_select(&self, query: &Query) -> Result<Vec<T>, Error> {
        dirty_search(self, Search::select(self, Cow::Borrowed(query))?)
    }
}
