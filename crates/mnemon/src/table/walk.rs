//! Step-by-step key traversal.

use std::pin::pin;

use mnemon_table::TableError as Error;
use mnemon_term::{Term, from_term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use crate::{budget, codec};

/// Key traversal. Each call reads the current state, so a traversal is not a consistent snapshot unless it
/// runs in a transaction ([`Transaction::next`](crate::Transaction::next)).
impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Returns the first key: the smallest in an `ordered_set`, and an arbitrary one otherwise.
    ///
    /// # Errors
    /// [`Error::Term`] when the key is not a `K`.
    pub async fn first<K: DeserializeOwned>(&self) -> Result<Option<K>, Error> {
        budget::consume().await;
        let work = pin!(async move { key(self.table.first().await?) });
        self.traced("first", work).await
    }

    /// The last key; in a `set` or `bag` the same as the first, as in ETS.
    ///
    /// # Errors
    /// Same as [`first`](Self::first).
    pub async fn last<K: DeserializeOwned>(&self) -> Result<Option<K>, Error> {
        budget::consume().await;
        let work = pin!(async move { key(self.table.last().await?) });
        self.traced("last", work).await
    }

    /// Returns the key that follows `after`, which need not exist. In a `set` or `bag` the order is
    /// arbitrary, but a traversal from `first` to the end visits every key that exists throughout exactly
    /// once.
    ///
    /// # Errors
    /// Same as [`first`](Self::first).
    pub async fn next<K>(&self, after: &K) -> Result<Option<K::Owned>, Error>
    where
        K: Serialize + ToOwned<Owned: DeserializeOwned> + ?Sized,
    {
        budget::consume().await;
        let work = pin!(async move { key(self.table.next(&codec::term(after)?).await?) });
        self.traced("next", work).await
    }

    /// The key before this one; in a `set` or `bag` the same as `next`, as in ETS.
    ///
    /// # Errors
    /// Same as [`first`](Self::first).
    pub async fn prev<K>(&self, before: &K) -> Result<Option<K::Owned>, Error>
    where
        K: Serialize + ToOwned<Owned: DeserializeOwned> + ?Sized,
    {
        budget::consume().await;
        let work = pin!(async move { key(self.table.prev(&codec::term(before)?).await?) });
        self.traced("prev", work).await
    }
}

/// Decodes a key into a Rust value.
pub(crate) fn key<K: DeserializeOwned>(key: Option<Term>) -> Result<Option<K>, Error> {
    Ok(key.map(|term| from_term(&term)).transpose()?)
}
