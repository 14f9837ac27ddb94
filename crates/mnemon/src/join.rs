//! Typed queries over several tables. Start one with [`Table::join`].
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use mnemon::join::{count, sum};
//! use mnemon::{Node, Record};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Record, Serialize, Deserialize)]
//! struct User { id: u32, name: String }
//! #[derive(Record, Serialize, Deserialize)]
//! struct Order { id: u32, user: u32, total: i64 }
//!
//! let node = Node::builder().start().await?;
//! let (users, orders) = (node.define::<User>("users").await?, node.define::<Order>("orders").await?);
//! users.write(&User { id: 1, name: "Ada".into() }).await?;
//! orders.write(&Order { id: 1, user: 1, total: 30 }).await?;
//! orders.write(&Order { id: 2, user: 1, total: 12 }).await?;
//!
//! let sales = orders.join(&users, Order::USER, User::ID);
//! let large: Vec<(Order, User)> = sales.clone().filter(Order::TOTAL.gt(20)).all().await?;
//! assert_eq!(large.len(), 1);
//!
//! let totals = sales.select((User::NAME, count(), sum(Order::TOTAL))).order_by(User::NAME);
//! let found = node.transaction(async |tx| tx.join(&totals).await).await?;
//! assert_eq!(found, [("Ada".to_owned(), 2, 42)]);
//! # Ok(()) }
//! ```

mod columns;
mod tuples;

pub use columns::{
    Aggregate, Column, Comparable, Count, FieldAt, FieldOf, Number, Typed, avg, count, max, min, sum,
};
#[doc(inline)]
pub use mnemon_table::join::{DEFAULT_MAX_BYTES, Method, Step};
pub use tuples::{At, Columns, Holds};

use std::sync::Arc;

use futures_util::{Stream, TryStreamExt as _, stream};
use mnemon_table::join::{AttributeRef, Cursor, Input, Join as Definition, Page, Row, SortKey, Typing};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::migration_guard::MigrationGuard;
use crate::{Error, Field, Filter, Table, Transaction, spans};

/// An inner join of the tuple of tables `T`, whose rows are values of `O`. It can be run any number of times.
///
/// A field's record type selects its table, and the compiler infers the position `I`. If several tables have that type,
/// use [`Field::of`] and `filter::<_, At<N>>`.
///
/// A join sees one state of all its local and strong tables, also outside a transaction. See `docs/reference/joins.md`.
#[derive(Debug)]
#[must_use]
pub struct Join<T, O> {
    tables: T,
    /// One for each table.
    guards: Vec<MigrationGuard>,
    /// Holds the first error of a builder method.
    definition: Result<Definition, Error>,
    decode: fn(&T, Row<'_>) -> Result<O, Error>,
}

/// A join of two tables that returns their records.
pub type Pairs<A, B> = Join<(Table<A>, Table<B>), (A, B)>;

impl<A: DeserializeOwned> Table<A> {
    /// Pairs each record with the records of `other` whose field `right` equals its field `left`. Uses the key or an
    /// index of `other` if possible, and otherwise reads `other` into a hash table. See the [example](crate::join).
    ///
    /// `None` matches nothing, not even another `None`, as in SQL and in unique indexes.
    pub fn join<B: DeserializeOwned, V: Comparable<W>, W>(
        &self,
        other: &Table<B>,
        left: Field<A, V>,
        right: Field<B, W>,
    ) -> Pairs<A, B> {
        let pairs: Pairs<A, B> = Join {
            tables: (self.clone(), other.clone()),
            guards: vec![self.guard().clone()],
            definition: Ok(Definition::new(self.untyped().clone())),
            decode: |tables, row| Ok((record(&tables.0, row, 0)?, record(&tables.1, row, 1)?)),
        };
        pairs.with_input(other, left.of::<0>(), right)
    }
}

impl<T, O> Join<T, O> {
    /// Adds an equality between fields of two different tables.
    pub fn on<L, R, I, J>(self, left: L, right: R) -> Self
    where
        L: FieldOf<T, I>,
        R: FieldOf<T, J>,
        L::Value: Comparable<R::Value>,
    {
        self.change(|join, tables| join.equate(left.attribute(tables)?, right.attribute(tables)?))
    }

    /// Keeps only the rows whose record of type `R` satisfies a condition.
    pub fn filter<R: Serialize + DeserializeOwned, I>(self, filter: Filter<R>) -> Self
    where
        T: Holds<R, I>,
    {
        self.change(|join, tables| {
            join.inputs[T::INPUT].filters.push(filter.to_query(tables.table())?);
            Ok(())
        })
    }

    /// Returns a tuple of up to eight columns instead of records. If some are aggregates, rows are grouped by the
    /// remaining ones.
    pub fn select<C: Columns<T, I>, I>(self, columns: C) -> Join<T, C::Values> {
        let Self { tables, guards, definition, .. } = self.change(|join, tables| {
            join.columns = columns.expressions(tables)?;
            Ok(())
        });
        Join { tables, guards, definition, decode: |_, row| C::decode(row) }
    }

    /// Adds an ascending sort key. With aggregates, it must be one of the selected columns.
    pub fn order_by<I>(self, column: impl Column<T, I>) -> Self {
        self.sort(column, false)
    }

    /// Like [`order_by`](Self::order_by), but descending.
    pub fn order_by_descending<I>(self, column: impl Column<T, I>) -> Self {
        self.sort(column, true)
    }

    /// Limits the number of rows.
    pub fn limit(self, rows: usize) -> Self {
        self.change(|join, _| {
            join.limit = Some(rows);
            Ok(())
        })
    }

    /// Sets the memory limit, which does not cover the returned rows. Default: [`DEFAULT_MAX_BYTES`].
    pub fn max_bytes(self, bytes: usize) -> Self {
        self.change(|join, _| {
            join.max_bytes = bytes;
            Ok(())
        })
    }

    /// Returns the plan for each table, without reading any records.
    ///
    /// # Errors
    /// [`Error::BadQuery`] if the join is invalid.
    pub fn explain(&self) -> Result<Vec<Step>, Error> {
        self.definition.as_ref().map_err(Error::clone)?.explain()
    }

    /// Returns all rows.
    ///
    /// # Errors
    /// [`Error::JoinTooLarge`]; [`Error::Term`] if a row cannot be decoded; the errors of [`Table::select`].
    pub async fn all(&self) -> Result<Vec<O>, Error> {
        self.collect(None).await
    }

    /// Returns the rows as a stream, which ends after an error. See [`all`](Self::all) for the errors.
    pub fn stream(&self) -> impl Stream<Item = Result<O, Error>> + Unpin {
        let next = move |cursor: Result<Cursor, Error>| async move {
            let (mut cursor, mut rows) = (cursor?, Vec::new());
            let page = spans::slow("join", None, cursor.next_page()).await;
            self.check_types()?;
            let Some(page) = page? else { return Ok(None) };
            self.decode_page(&page, &mut rows)?;
            let rows = stream::iter(rows.into_iter().map(Ok::<O, Error>));
            Ok::<_, Error>(Some((rows, Ok::<Cursor, Error>(cursor))))
        };
        Box::pin(stream::try_unfold(self.open(None), next).try_flatten())
    }

    fn open(&self, transaction: Option<&Transaction>) -> Result<Cursor, Error> {
        self.definition.as_ref().map_err(Error::clone)?.open(transaction.map(Transaction::untyped).cloned())
    }

    async fn collect(&self, transaction: Option<&Transaction>) -> Result<Vec<O>, Error> {
        let rows = self.open(transaction)?.collect(|rows, page| self.decode_page(page, rows));
        let rows = spans::slow("join", None, rows).await;
        self.check_types().and(rows)
    }

    fn check_types(&self) -> Result<(), Error> {
        let inputs = self.definition.iter().flat_map(|join| &join.inputs);
        inputs.zip(&self.guards).try_for_each(|(input, guard)| guard.check(&input.table))
    }

    fn decode_page(&self, page: &Page, rows: &mut Vec<O>) -> Result<(), Error> {
        for row in page.rows() {
            rows.push((self.decode)(&self.tables, row)?);
        }
        Ok(())
    }

    fn sort<I>(self, column: impl Column<T, I>, is_descending: bool) -> Self {
        self.change(|join, tables| {
            join.order.push(SortKey { by: column.expression(tables)?, is_descending });
            Ok(())
        })
    }

    fn with_input<R: DeserializeOwned, W, I>(
        mut self,
        table: &Table<R>,
        left: impl FieldOf<T, I>,
        right: Field<R, W>,
    ) -> Self {
        self.guards.push(table.guard().clone());
        self.change(|join, tables| {
            let mut input = Input::new(table.untyped().clone());
            input.on.push((attribute_of(table, right, join.inputs.len())?, left.attribute(tables)?));
            join.inputs.push(input);
            // The new join returns records.
            join.columns.clear();
            Ok(())
        })
    }

    fn change(mut self, change: impl FnOnce(&mut Definition, &T) -> Result<(), Error>) -> Self {
        if let Ok(join) = &mut self.definition
            && let Err(error) = change(join, &self.tables)
        {
            self.definition = Err(error);
        }
        self
    }
}

impl<T: Clone, O> Clone for Join<T, O> {
    fn clone(&self) -> Self {
        Self {
            tables: self.tables.clone(),
            guards: self.guards.clone(),
            definition: self.definition.clone(),
            decode: self.decode,
        }
    }
}

impl Transaction {
    /// Returns all rows of a join, which sees this transaction's writes.
    ///
    /// # Errors
    /// Same as [`Join::all`] and [`select`](Self::select).
    pub async fn join<T, O>(&self, join: &Join<T, O>) -> Result<Vec<O>, Error> {
        join.collect(Some(self)).await
    }
}

fn record<R: DeserializeOwned>(table: &Table<R>, row: Row<'_>, input: usize) -> Result<R, Error> {
    table.decode(row.record(input))
}

fn attribute_of<R: DeserializeOwned, V>(
    table: &Table<R>,
    field: Field<R, V>,
    input: usize,
) -> Result<AttributeRef, Error> {
    let schema = table.schema();
    let (place, field) = table.field(&schema, field.id)?;
    let typing = Typing { comparison: field.comparison_in(&schema, place), form: field.typing.form };
    Ok(AttributeRef {
        input,
        name: schema.attributes()[usize::from(place)].name().to_owned(),
        typing: Some(Arc::new(typing)),
    })
}
