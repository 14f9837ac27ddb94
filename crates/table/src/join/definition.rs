//! The definition of a join. It is validated when it is planned.

use std::sync::Arc;

use super::{DEFAULT_MAX_BYTES, Typing};
use crate::error::TableError;
use crate::query::Query;
use crate::table::Table;

/// A query over several tables.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Join {
    /// The tables. The planner may join them in another order.
    pub inputs: Vec<Input>,
    /// The values of each row. If some are aggregates, rows are grouped by the remaining ones. Without columns, a row
    /// consists of whole records.
    pub columns: Vec<Expression>,
    /// The sort keys, most significant first. Without them, the order is unspecified.
    pub order: Vec<SortKey>,
    /// The maximum number of rows.
    pub limit: Option<usize>,
    /// The memory limit for buffered records, groups and sorted rows.
    pub max_bytes: usize,
}

/// One table of a join.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Input {
    /// The table.
    pub table: Arc<Table>,
    /// The conditions that its records must satisfy. Their limits and directions are ignored.
    pub filters: Vec<Query>,
    /// Attributes of this table, each with the attribute of an earlier table that it must equal. `nil` equals
    /// nothing.
    pub on: Vec<(AttributeRef, AttributeRef)>,
}

/// An attribute of one of the tables.
#[derive(Clone, Debug)]
pub struct AttributeRef {
    /// The table's position in [`Join::inputs`].
    pub input: usize,
    /// The attribute's name.
    pub name: String,
    /// Its Rust type. Without one, values compare by the attribute's collation.
    pub typing: Option<Arc<Typing>>,
}

impl PartialEq for AttributeRef {
    fn eq(&self, other: &Self) -> bool {
        (self.input, &self.name) == (other.input, &other.name)
    }
}

impl Eq for AttributeRef {}

/// A value to return or to sort by.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expression {
    /// The value of an attribute.
    Attribute(AttributeRef),
    /// The number of rows in a group.
    Count,
    /// An aggregate of an attribute over a group.
    Aggregate(Function, AttributeRef),
}

/// An aggregate function. Each skips `nil`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Function {
    /// The number of values.
    Count,
    /// The sum, which is an integer unless one of the values is a float.
    Sum,
    /// The smallest value, or `nil` if there is none.
    Min,
    /// The largest value, or `nil` if there is none.
    Max,
    /// The mean as a float, or `nil` if there is no value.
    Avg,
}

/// A sort key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SortKey {
    /// The value to sort by.
    pub by: Expression,
    /// Whether the largest value comes first.
    pub is_descending: bool,
}

impl Join {
    /// Creates a query for all records of its first table.
    #[must_use]
    pub fn new(table: Arc<Table>) -> Self {
        let inputs = vec![Input::new(table)];
        Self { inputs, columns: Vec::new(), order: Vec::new(), limit: None, max_bytes: DEFAULT_MAX_BYTES }
    }

    /// Adds an equality between two attributes, given in any order.
    ///
    /// # Errors
    /// `BadQuery` unless they belong to two different inputs.
    pub fn equate(&mut self, one: AttributeRef, other: AttributeRef) -> Result<(), TableError> {
        let (earlier, later) = if one.input < other.input { (one, other) } else { (other, one) };
        if earlier.input == later.input || later.input >= self.inputs.len() {
            let cause = "an equality must compare attributes of two different tables of the join";
            return Err(TableError::BadQuery(cause.to_owned()));
        }
        self.inputs[later.input].on.push((later, earlier));
        Ok(())
    }
}

impl Input {
    /// Creates an input without filters or equalities.
    #[must_use]
    pub fn new(table: Arc<Table>) -> Self {
        Self { table, filters: Vec::new(), on: Vec::new() }
    }
}
