//! Step-by-step key traversal.

use std::cmp::Ordering;
use std::ops::Bound;
use std::pin::pin;

use mnemon_table::join::StoredForm;
use mnemon_table::{KeyRange, TableError as Error};
use mnemon_term::{Term, TermRef};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use crate::search::{Search, stale_key_order};
use crate::{Transaction, budget, codec, keys};

/// Key traversal. Each call reads the current state, so a traversal is not a consistent snapshot unless it
/// runs in a transaction ([`Transaction::next`](crate::Transaction::next)).
impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Returns the first key: the smallest in an `ordered_set`, and an arbitrary one otherwise.
    ///
    /// # Errors
    /// [`Error::Term`] when the key is not a `K`.
    pub async fn first<K: DeserializeOwned>(&self) -> Result<Option<K>, Error> {
        budget::consume().await;
        let work = pin!(async move { self.step(Direction::Forward, None, None).await });
        self.traced("first", work).await
    }

    /// The last key; in a `set` or `bag` the same as the first, as in ETS.
    ///
    /// # Errors
    /// Same as [`first`](Self::first).
    pub async fn last<K: DeserializeOwned>(&self) -> Result<Option<K>, Error> {
        budget::consume().await;
        let work = pin!(async move { self.step(Direction::Backward, None, None).await });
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
        let work = pin!(async move { self.step(Direction::Forward, Some(codec::term(after)?), None).await });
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
        let work =
            pin!(async move { self.step(Direction::Backward, Some(codec::term(before)?), None).await });
        self.traced("prev", work).await
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Direction {
    Forward,
    Backward,
}

impl Direction {
    fn one_key_from(self, start: Bound<Term>) -> KeyRange {
        let reverse = self == Self::Backward;
        let (from, to) = if reverse { (Bound::Unbounded, start) } else { (start, Bound::Unbounded) };
        KeyRange { from, to, limit: Some(1), reverse }
    }
}

impl<T> Table<T> {
    /// The key that follows `start` in a direction, or the first one in that direction.
    pub(crate) async fn step<K: DeserializeOwned>(
        &self,
        direction: Direction,
        start: Option<Term>,
        within: Option<&Transaction>,
    ) -> Result<Option<K>, Error> {
        let form = self.keys().form_of::<K>();
        // A range also allows for a start that the key's `#[serde(with)]` rounds.
        let may_round = form.is_some() && self.table.kind() == crate::Kind::OrderedSet;
        let key = if may_round || stale_key_order(self).is_some() {
            let search = Box::pin(search_for_step(self, direction, start, form, within)).await?;
            let found = Box::pin(search.run(&self.table, within)).await?;
            found.first().and_then(|object| object.record().key()).map(TermRef::to_term).transpose()?
        } else {
            let start = start.map(|key| keys::stored(key, form));
            step_in_stored_order(&self.table, direction, start.as_ref(), within).await?
        };
        key.map(|key| self.keys().decode(&key)).transpose()
    }
}

/// A table with a stale order may have equal keys in different forms, such as 1.5 and 1.50. A step from one of its
/// records therefore includes the equal keys that sort after it.
async fn search_for_step<T>(
    table: &Table<T>,
    direction: Direction,
    start: Option<Term>,
    form: Option<StoredForm>,
    within: Option<&Transaction>,
) -> Result<Search<'static>, Error> {
    if let Some((comparison, start)) = stale_key_order(table).zip(start.clone())
        && let (key, Ordering::Equal) =
            form.and_then(|form| form.round(start.view())).unwrap_or((start, Ordering::Equal))
        && has_key(&table.table, &key, within).await?
    {
        let range = direction.one_key_from(Bound::Included(key.clone()));
        return Search::sorted_range(table, range, comparison, Some(key));
    }
    Search::range_in_form(
        table,
        direction.one_key_from(start.map_or(Bound::Unbounded, Bound::Excluded)),
        form,
    )
}

async fn has_key(
    table: &mnemon_table::Table,
    key: &Term,
    within: Option<&Transaction>,
) -> Result<bool, Error> {
    let found = match within {
        Some(within) => within.untyped().read(table, key).await?,
        None => table.read(key).await?,
    };
    Ok(found.is_some())
}

async fn step_in_stored_order(
    table: &mnemon_table::Table,
    direction: Direction,
    start: Option<&Term>,
    within: Option<&Transaction>,
) -> Result<Option<Term>, Error> {
    match (direction, start, within.map(Transaction::untyped)) {
        (Direction::Forward, None, None) => table.first().await,
        (Direction::Backward, None, None) => table.last().await,
        (Direction::Forward, Some(key), None) => table.next(key).await,
        (Direction::Backward, Some(key), None) => table.prev(key).await,
        (Direction::Forward, None, Some(within)) => within.first(table).await,
        (Direction::Backward, None, Some(within)) => within.last(table).await,
        (Direction::Forward, Some(key), Some(within)) => within.next(table, key).await,
        (Direction::Backward, Some(key), Some(within)) => within.prev(table, key).await,
    }
}
