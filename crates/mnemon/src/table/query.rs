//! Multi-record reads: ranges, indexes, patterns, queries and folds.

use std::borrow::Cow;
use std::pin::pin;

use futures_util::TryStreamExt as _;
use mnemon_table::query::{Pattern, Query};
use mnemon_table::{Object, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use crate::range::IntoKeyRange;
use crate::search::{Search, stale_key_order};
use crate::{budget, skipping, streams};

/// All records of a table at one point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot<T> {
    /// The commit clock of the snapshot. The records reflect all subscription events up to this clock.
    pub clock: u64,
    /// The records, in key order for an `ordered_set` and in arbitrary order otherwise.
    pub records: Vec<T>,
}

/// Multi-record reads. Each reads a snapshot, so it does not see concurrent commits. A read may fail with
/// [`Error::SnapshotExpired`] if it takes longer than a minute or if concurrent writes exceed 1 GiB.
///
/// A record that cannot be decoded as `T` fails the read with [`Error::Term`]; see [`skip_unreadable`](Self::skip_unreadable).
impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Returns the records in a key range, in key order. `ordered_set` only. O(log n + records).
    ///
    /// # Errors
    /// [`Error::Unsupported`] for other kinds.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mnemon::{KeyRange, Kind, Node};
    ///
    /// let node = Node::builder().start().await?;
    /// let squares = node.create_table::<(u32, u64)>("squares").kind(Kind::OrderedSet).await?;
    /// for n in 0..100u32 {
    ///     squares.write(&(n, u64::from(n).pow(2))).await?;
    /// }
    /// assert_eq!(squares.range(2..=3).await?, [(2, 4), (3, 9)]);
    /// assert_eq!(squares.range(KeyRange::of(..10).limit(2).reverse()).await?, [(9, 81), (8, 64)]);
    /// assert_eq!(squares.first::<u32>().await?, Some(0));
    /// assert_eq!(squares.next(&41).await?, Some(42));
    /// # Ok(()) }
    /// ```
    pub async fn range(&self, keys: impl IntoKeyRange) -> Result<Vec<T>, Error> {
        self.search("range", Search::range(self, keys.into_key_range())?).await
    }

    /// Returns the records whose indexed attribute equals `value`. As with keys, 1 equals 1.0 only in an
    /// `ordered_set`. O(log n + records).
    ///
    /// A unit enum variant matches its name as a string. For example, `Kind::Book` also finds records in
    /// which a Redis client wrote `"Book"`.
    ///
    /// # Errors
    /// [`Error::NoIndex`].
    pub async fn index_read<V: Serialize + ?Sized>(
        &self,
        attribute: &str,
        value: &V,
    ) -> Result<Vec<T>, Error> {
        self.search("index_read", Search::index(self, attribute, value)?).await
    }

    /// Returns the records that match a pattern. Uses the key or an index if the pattern binds one; otherwise
    /// O(n).
    ///
    /// # Errors
    /// The errors common to all multi-record reads.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mnemon::Node;
    /// use mnemon::query::{Pattern, Slot};
    ///
    /// let node = Node::builder().start().await?;
    /// let edges = node.create_table::<(u32, u32)>("edges").await?;
    /// edges.write(&(1, 2)).await?;
    /// edges.write(&(3, 3)).await?;
    /// let loops = Pattern::new(vec![Slot::Var(1), Slot::Var(1)])?;
    /// assert_eq!(edges.match_object(&loops).await?, [(3, 3)]);
    /// # Ok(()) }
    /// ```
    pub async fn match_object(&self, pattern: &Pattern) -> Result<Vec<T>, Error> {
        self.search("match_object", Search::pattern(self, pattern)?).await
    }

    /// Runs a [`query`](Self::query) in the match language. Prefer [`find`](Self::find), unless the attributes are known
    /// only at run time. Uses the key or an index if the condition allows it; otherwise O(n).
    ///
    /// Unit enum variants are stored as atoms, and an atom equals the string of its name.
    ///
    /// Attributes are looked up by name, so a query may be stored and used after a transformation.
    ///
    /// # Errors
    /// [`Error::BadQuery`] if the table lacks an attribute of the query; [`Error::Transforming`] if a running
    /// transformation removes one. Also the errors common to all multi-record reads.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Serialize, Deserialize)]
    /// # struct User { id: u32, name: String, age: Option<u8> }
    /// use mnemon::Node;
    ///
    /// let node = Node::builder().start().await?;
    /// let users = node.create_table::<User>("users").index("age").await?;
    /// users.write(&User { id: 1, name: "Ada".into(), age: Some(36) }).await?;
    /// users.write(&User { id: 2, name: "Bob".into(), age: None }).await?;
    ///
    /// let adults = users.query(r#"{"age": {">=": 18}}"#)?;
    /// assert_eq!(users.select(&adults).await?[0].name, "Ada");
    /// # Ok(()) }
    /// ```
    pub async fn select(&self, query: &Query) -> Result<Vec<T>, Error> {
        self.search("select", Search::select(self, Cow::Borrowed(query))?).await
    }

    async fn search(&self, operation: &'static str, search: Search<'_>) -> Result<Vec<T>, Error> {
        budget::consume().await;
        let work = pin!(skipping::search(self, search, None, |_, value| value));
        self.traced_from_start(operation, work).await
    }

    /// Parses a query in the match language described in `docs/reference/match.md`.
    ///
    /// # Errors
    /// [`Error::BadQuery`].
    pub fn query(&self, condition: &str) -> Result<Query, Error> {
        let schema = self.table.schema();
        let layout = self.layout_if_collated(&schema);
        let comparison = |place| Some(layout.as_ref()?.field_at(place)?.comparison_in(&schema, place));
        Query::from_json_compared_by(condition.as_bytes(), &schema, comparison)
    }

    /// Folds all records. O(n).
    ///
    /// # Errors
    /// The errors common to all multi-record reads.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = mnemon::Node::builder().start().await?;
    /// let stock = node.create_table::<(String, u64)>("stock").await?;
    /// stock.write(&("nuts".into(), 40)).await?;
    /// stock.write(&("bolts".into(), 2)).await?;
    /// assert_eq!(stock.fold(0, |sum, (_, pieces)| sum + pieces).await?, 42);
    /// # Ok(()) }
    /// ```
    pub async fn fold<A>(&self, start: A, mut step: impl FnMut(A, T) -> A) -> Result<A, Error> {
        budget::consume().await;
        let work = pin!(async move {
            let mut add = |sum: Result<A, Error>, object: &Object| {
                let sum = sum?;
                Ok(skipping::decode(self, object)?.into_iter().fold(sum, &mut step))
            };
            let sum = match stale_key_order(self) {
                None => self.table.fold_objects(Ok(start), add).await?,
                Some(order) => {
                    let (mut objects, mut sum) =
                        (streams::in_key_order(self.table.clone(), order), Ok(start));
                    while let Some(object) = objects.try_next().await? {
                        sum = add(sum, &object);
                    }
                    sum
                }
            };
            self.check_migrations().and(sum)
        });
        self.traced_from_start("fold", work).await
    }

    /// Returns all records and the commit clock at which they were read. O(n).
    ///
    /// # Errors
    /// [`Error::Unsupported`] if the table has several partitions; the errors common to all multi-record reads.
    pub async fn snapshot(&self) -> Result<Snapshot<T>, Error> {
        budget::consume().await;
        let work = pin!(async move {
            let mut objects = Vec::new();
            let clock = self
                .table
                .visit_snapshot(|page| objects.extend(page.iter().flat_map(Object::all_in)))
                .await?;
            if let Some(order) = stale_key_order(self) {
                streams::sort_by_key(&mut objects, &order);
            }
            self.check_migrations()?;
            let records =
                objects.into_iter().filter_map(|object| skipping::decode(self, &object).transpose());
            Ok(Snapshot { clock, records: records.collect::<Result<_, _>>()? })
        });
        self.traced("snapshot", work).await
    }
}
