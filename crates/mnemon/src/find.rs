//! The typed query builder.

mod cursor;

pub use cursor::Cursor;

use std::borrow::Cow;
use std::fmt;
use std::future::ready;
use std::pin::pin;

use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use mnemon_table::Object;
use mnemon_table::query::{Access, Explanation, Query, Sort, SortKey};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::filter::FieldId;
use crate::history::Watch;
use crate::search::{Search, stale_key_order, with_comparisons};
use crate::streams::{self, Objects, SortedQuery};
use crate::{Error, Field, Filter, Table, Transaction, budget, skipping};

/// A query on one table. Start it with [`Table::find`] or [`Transaction::find`]. It can be run any number of times.
///
/// It uses the key or an index if its filter or its order allows that, and otherwise reads every record;
/// [`explain`](Self::explain) shows which. Values compare as they do in Rust; see [`Field`].
///
/// **Errors** common to all methods: [`Error::Term`] for a record that is not a `T`, unless
/// [`skip_unreadable`](Self::skip_unreadable) is set; [`Error::BadQuery`] for the cursor of a query with another order.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
///
/// #[derive(mnemon::Record, serde::Serialize, serde::Deserialize)]
/// struct Song { id: u64, #[index] length: Duration }
///
/// # let node = mnemon::Node::builder().start().await?;
/// let songs = node.define::<Song>("songs").await?;
/// for id in 1..=5 {
///     songs.write(&Song { id, length: Duration::from_secs(60 * id) }).await?;
/// }
/// let long = songs.find().filter(Song::LENGTH.gt(Duration::from_secs(150))).order_by(Song::LENGTH);
/// assert_eq!(long.count().await?, 3);
///
/// let first = long.page(2).await?;
/// let second = long.after(first.next).page(2).await?;
/// assert_eq!((second.records[0].id, second.next), (5, None));
/// # Ok(()) }
/// ```
#[must_use = "a query does nothing until it is run, for example with `all`"]
pub struct Find<T> {
    table: Table<T>,
    filter: Option<Filter<T>>,
    options: Options,
}

#[derive(Clone, Debug, Default)]
struct Options {
    within: Option<Transaction>,
    /// The sort keys, and whether each is descending.
    order: Vec<(FieldId, bool)>,
    limit: Option<usize>,
    after: Option<Cursor>,
}

/// The result of [`Find::page`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Page<T> {
    /// The records, in the query's order.
    pub records: Vec<T>,
    /// The argument of [`Find::after`] for the next page, or `None` if this is the last.
    pub next: Option<Cursor>,
}

impl<T> Table<T> {
    /// Starts a query for all records.
    #[doc(alias = "query")]
    #[doc(alias = "select")]
    #[doc(alias("filter", "where", "iter", "scan", "stream"))]
    pub fn find(&self) -> Find<T> {
        Find { table: self.clone(), filter: None, options: Options::default() }
    }
}

impl Transaction {
    /// Starts a query that is part of this transaction, and sees its writes.
    pub fn find<T>(&self, table: &Table<T>) -> Find<T> {
        Find { options: Options { within: Some(self.clone()), ..Options::default() }, ..table.find() }
    }
}

impl<T> Find<T> {
    /// Keeps only the records that satisfy a condition, in addition to any earlier ones.
    pub fn filter(self, filter: Filter<T>) -> Self {
        Self { filter: self.filter.into_iter().chain([filter]).reduce(Filter::and), ..self }
    }

    /// Adds an ascending sort key. `None` comes first. Without a sort key, the order is unspecified.
    pub fn order_by<V>(mut self, field: Field<T, V>) -> Self {
        self.options.order.push((field.id, false));
        self
    }

    /// Like [`order_by`](Self::order_by), but descending.
    pub fn order_by_descending<V>(mut self, field: Field<T, V>) -> Self {
        self.options.order.push((field.id, true));
        self
    }

    /// Limits the number of records that one run returns.
    pub fn limit(mut self, records: usize) -> Self {
        self.options.limit = Some(records);
        self
    }

    /// Resumes after the last record of a [page](Self::page), even if that record is gone. `None` starts at the beginning.
    pub fn after(mut self, cursor: impl Into<Option<Cursor>>) -> Self {
        self.options.after = cursor.into();
        self
    }

    /// Leaves out the records that are not a `T`; see [`Table::skip_unreadable`].
    pub fn skip_unreadable(mut self) -> Self {
        self.table.skips_unreadable = true;
        self
    }
}

impl<T: Serialize + DeserializeOwned> Find<T> {
    /// Returns the records as they are at one instant.
    pub async fn all(&self) -> Result<Vec<T>, Error> {
        self.read(self.to_query()?, self.options.limit, |_, value| value).await
    }

    /// Returns the first record.
    pub async fn first(&self) -> Result<Option<T>, Error> {
        Ok(self.read(self.to_query()?, Some(self.at_most(1)), |_, value| value).await?.pop())
    }

    /// Returns up to `size` records, and a cursor for the next ones. Records that tie on the sort keys have a fixed order,
    /// so the pages return each unchanged record once.
    ///
    /// A page reads only its own records if an index, or the key of an `ordered_set`, has them in order. Otherwise it reads
    /// all matching records.
    pub async fn page(&self, size: usize) -> Result<Page<T>, Error> {
        let (sorted, size) = (self.sorted()?, self.at_most(size));
        let Some(last) = size.checked_sub(1) else {
            return Err(Error::BadQuery("a page must have at least one record".to_owned()));
        };
        // One more record shows whether there is a next page.
        let with_object = |object: &Object, value| (object.clone(), value);
        let found = self.read(sorted.to_query()?, Some(size.saturating_add(1)), with_object).await?;
        let next = (found.len() > size).then(|| Cursor::after(&sorted, &found[last].0)).transpose()?;
        Ok(Page { records: found.into_iter().take(size).map(|(_, value)| value).collect(), next })
    }

    /// Counts the records of one instant. It reads them if there is a condition, a cursor or a transaction, if the table is
    /// a bag, or if records can expire or are skipped when unreadable.
    pub async fn count(&self) -> Result<u64, Error> {
        if self.filter.is_none()
            && self.options.after.is_none()
            && self.options.within.is_none()
            && !self.table.skips_unreadable
            && self.table.schema().kind() != crate::Kind::Bag
            && let Some(count) =
                self.table.traced("count", pin!(self.table.untyped().count_unless_expiring())).await?
        {
            return Ok(count.min(self.at_most(usize::MAX) as u64));
        }
        let mut unsorted = self.clone();
        if self.options.after.is_none() {
            unsorted.options.order.clear();
        }
        // Outside a transaction, each page of a sorted stream has its own snapshot.
        let has_one_state = self.options.within.is_some() || !unsorted.is_sorted();
        if has_one_state && matches!(unsorted.explain()?.access, Access::Scan | Access::Union(_)) {
            return unsorted.stream().try_fold(0, |count, _| ready(Ok(count + 1))).await;
        }
        Ok(self.read(unsorted.to_query()?, self.options.limit, |_, _| ()).await?.len() as u64)
    }

    /// Returns the records as a stream, which holds only one page of them in memory. Outside a transaction, a record that
    /// is changed meanwhile may be missed or returned twice. The stream continues after a record that is not a `T`, and
    /// ends after any other error.
    pub fn stream(&self) -> impl Stream<Item = Result<T, Error>> + Unpin + use<T> {
        let objects = self.objects().unwrap_or_else(|error| stream::iter([Err(error)]).boxed());
        let table = self.table.clone();
        // `None` marks the end, where the stream may have missed migrated records.
        let values = objects.map(Some).chain(stream::iter([None])).filter_map(move |object| {
            ready(match object {
                Some(object) => object.and_then(|object| skipping::decode(&table, &object)).transpose(),
                None => table.check_migrations().err().map(Err),
            })
        });
        values.take(self.at_most(usize::MAX))
    }

    /// Returns how the query would find its records, without reading any.
    pub fn explain(&self) -> Result<Explanation, Error> {
        self.table.untyped().explain_query(&self.to_query()?.limit(self.options.limit))
    }

    /// Returns the matching records, and then each record that enters, changes or leaves the result. The table must keep
    /// [history](crate::history). It reads the whole table and all its changes, whatever the filter.
    ///
    /// # Errors
    /// [`Error::BadQuery`] for a query with an order, a limit, a cursor or a transaction; [`Error::NoHistory`].
    pub async fn watch(&self) -> Result<Watch<T>, Error> {
        if self.is_sorted() || self.options.limit.is_some() || self.options.within.is_some() {
            let cause = "a watched query can only have filters; sort or limit its records in the program";
            return Err(Error::BadQuery(cause.to_owned()));
        }
        Watch::open(self.table.clone(), self.unsorted()?).await
    }

    fn at_most(&self, records: usize) -> usize {
        self.options.limit.map_or(records, |limit| limit.min(records))
    }

    fn is_sorted(&self) -> bool {
        !self.options.order.is_empty() || self.options.after.is_some()
    }

    fn unsorted(&self) -> Result<Query, Error> {
        let query =
            self.filter.as_ref().map_or_else(|| Ok(Query::all()), |filter| filter.to_query(&self.table))?;
        with_comparisons(&self.table, Cow::Owned(query)).map(Cow::into_owned)
    }

    fn to_query(&self) -> Result<Query, Error> {
        if self.is_sorted() { self.sorted()?.to_query() } else { self.unsorted() }
    }

    fn sorted(&self) -> Result<SortedQuery, Error> {
        let (schema, mut sort) = (self.table.schema(), Sort::default());
        for &(field, is_descending) in &self.options.order {
            let (place, field) = self.table.field(&schema, field)?;
            sort.keys.push(SortKey { place, comparison: field.comparison_in(&schema, place), is_descending });
        }
        if sort.keys.is_empty() && schema.kind() == crate::Kind::OrderedSet {
            let comparison =
                stale_key_order(&self.table).unwrap_or_else(|| schema.collation(0).clone().into());
            sort.keys.push(SortKey { place: 0, comparison, is_descending: false });
        }
        let mut sorted =
            SortedQuery { table: self.table.untyped().clone(), schema, query: self.unsorted()?, sort };
        if let Some(cursor) = &self.options.after {
            sorted.sort.after = cursor.position_in(&sorted)?;
        }
        Ok(sorted)
    }

    fn objects(&self) -> Result<Objects, Error> {
        let (mut sorted, within) = (self.sorted()?, self.options.within.clone());
        match self.explain()?.access {
            _ if self.is_sorted() => {}
            Access::Scan | Access::Union(_) if within.is_none() => {
                return Ok(streams::scan(sorted.table, sorted.query));
            }
            // Any order will do, so take the one in which the records are found.
            Access::Index(name) => {
                let key = |place| SortKey {
                    place,
                    comparison: sorted.schema.collation(place).clone().into(),
                    is_descending: false,
                };
                sorted.sort.keys =
                    name.split('+').filter_map(|name| sorted.schema.place_of(name)).map(key).collect();
            }
            _ => {}
        }
        Ok(sorted.into_stream(within))
    }

    async fn read<R>(
        &self,
        query: Query,
        wanted: Option<usize>,
        keep: impl Fn(&Object, T) -> R,
    ) -> Result<Vec<R>, Error> {
        budget::consume().await;
        let search = Search::Select(Cow::Owned(query.limit(wanted)));
        let work = pin!(skipping::search(&self.table, search, self.options.within.as_ref(), keep));
        self.table.traced_from_start("find", work).await
    }
}

impl<T> Clone for Find<T> {
    fn clone(&self) -> Self {
        Self { table: self.table.clone(), filter: self.filter.clone(), options: self.options.clone() }
    }
}

impl<T> fmt::Debug for Find<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Find")
            .field("table", &self.table.name())
            .field("filter", &self.filter)
            .finish_non_exhaustive()
    }
}
