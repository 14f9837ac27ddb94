//! Plans a join in a given order of its tables. This uses only schemas, so it needs no replica.

use std::cmp::Ordering;
use std::sync::Arc;

use mnemon_store::Kind;
use mnemon_term::{Collation, Term, TermRef};

use super::passes::{Pass, passes_of};
use super::table_order::best_plan;
use super::{AttributeRef, Expression, Function, Input, Join, MAX_EXPRESSIONS, MAX_TABLES, Typing};
use crate::error::TableError;
use crate::query::{Access, Query, Test, can_be_equal, sort_order};
use crate::schema::Schema;
use crate::table::Table;

/// How a table takes part in a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// It is the first table, whose records drive the join.
    Outer,
    /// Its records are looked up in batches, by key or index. Outside a transaction, the join switches to `Hash` once
    /// that is cheaper.
    Lookup,
    /// Its records are read once, into a hash table.
    Hash,
}

/// The plan for one table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Step {
    /// The table's name.
    pub table: String,
    /// How it is joined.
    pub method: Method,
    /// How its records are found.
    pub access: Access,
}

/// A resolved [`AttributeRef`].
#[derive(Clone, Debug)]
pub(super) struct Place {
    pub(super) input: usize,
    pub(super) attribute: u16,
    pub(super) typing: Arc<Typing>,
    /// Whether a Rust type or a collation determines its order.
    pub(super) has_own_order: bool,
}

impl Place {
    fn new(AttributeRef { input, name, typing }: &AttributeRef, schema: &Schema) -> Result<Self, TableError> {
        let attribute = schema.checked_place_of(name)?;
        let is_typed = typing.is_some();
        let typing = typing.clone().unwrap_or_else(|| match schema.collation(attribute) {
            // As in conditions, an optional number keeps the standard order.
            Collation::Nullable => Arc::default(),
            collation => Arc::new(Typing { comparison: collation.clone().into(), form: None }),
        });
        let has_own_order = is_typed || !typing.comparison.is_plain();
        Ok(Self { input: *input, attribute, typing, has_own_order })
    }
}

impl PartialEq for Place {
    fn eq(&self, other: &Self) -> bool {
        (self.input, self.attribute) == (other.input, other.attribute)
    }
}

/// A resolved [`Expression`]. Only the row count has no place.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Column {
    pub(super) place: Option<Place>,
    pub(super) function: Option<Function>,
}

impl Column {
    /// The type of the column's values, unless they are computed numbers.
    pub(super) fn typing(&self) -> Option<&Typing> {
        let keeps_type = matches!(self.function, None | Some(Function::Min | Function::Max));
        self.place.as_ref().filter(|_| keeps_type).map(|place| &*place.typing)
    }

    /// Compares two of the column's values.
    pub(super) fn compare(&self, one: TermRef<'_>, other: TermRef<'_>) -> Ordering {
        match self.typing().filter(|_| self.place.as_ref().is_some_and(|place| place.has_own_order)) {
            Some(typing) => typing.comparison.compare(one, other),
            None => sort_order(one, other),
        }
    }
}

/// A resolved [`Input`].
pub(super) struct Source {
    /// Its position in the join.
    pub(super) input: usize,
    pub(super) table: Arc<Table>,
    /// The schema to which all positions refer, and the table's shape just before it was read.
    pub(super) schema: Arc<Schema>,
    pub(super) shape: u32,
    pub(super) filter: Query,
    /// The equalities. Lookups use the first.
    pub(super) on: Vec<(Place, Place)>,
    pub(super) step: Step,
}

pub(super) struct Plan {
    pub(super) sources: Vec<Source>,
    /// The selected columns, followed by the sort keys that are not among them.
    pub(super) columns: Arc<[Column]>,
    /// The column of each sort key, and whether it is descending.
    pub(super) order: Vec<(usize, bool)>,
    pub(super) is_grouped: bool,
    pub(super) returns_records: bool,
    /// The sorted reads of the first table. Without any, it is read whole.
    pub(super) passes: Vec<Pass>,
    /// The position of each input of the join among the sources.
    pub(super) positions: [usize; MAX_TABLES],
}

impl Join {
    /// Returns the plan for each table, in the order in which they are joined.
    ///
    /// # Errors
    /// `BadQuery` if the definition is invalid; `Unsupported` for a Redis database.
    pub fn explain(&self) -> Result<Vec<Step>, TableError> {
        let mut plan = best_plan(self)?;
        if plan.is_row_count() {
            plan.sources[0].step.access = Access::Count;
        } else if let (Some(pass), outer) = (plan.passes.first(), &mut plan.sources[0]) {
            outer.step.access = outer.table.explain_query(&pass.query(outer)?)?.access;
        }
        Ok(plan.sources.into_iter().map(|source| source.step).collect())
    }
}

impl Plan {
    pub(super) fn as_written(join: &Join) -> Result<Self, TableError> {
        let equalities: usize = join.inputs.iter().map(|input| input.on.len()).sum();
        if !(1..=MAX_TABLES).contains(&join.inputs.len())
            || equalities + join.columns.len() + join.order.len() > MAX_EXPRESSIONS
        {
            return Err(TableError::BadQuery(format!(
                "a join takes 1 to {MAX_TABLES} tables, and at most {MAX_EXPRESSIONS} columns, sort keys and equalities"
            )));
        }
        let mut sources = Vec::new();
        for input in &join.inputs {
            let source = Source::new(input, &sources)?;
            sources.push(source);
        }
        let columns = join.columns.iter().map(|expression| column_of(expression, &sources));
        let mut columns = columns.collect::<Result<Vec<_>, _>>()?;
        let is_grouped = columns.iter().any(|column| column.function.is_some());
        let mut order = Vec::new();
        for key in &join.order {
            let column = column_of(&key.by, &sources)?;
            let known = columns.iter().position(|known| *known == column);
            order.push((known.unwrap_or(columns.len()), key.is_descending));
            if known.is_none() {
                if is_grouped || column.function.is_some() {
                    let cause =
                        "a join with aggregates can be sorted only by its columns; select the sort key";
                    return Err(TableError::BadQuery(cause.to_owned()));
                }
                columns.push(column);
            }
        }
        let plan = Self {
            sources,
            columns: columns.into(),
            order,
            is_grouped,
            returns_records: join.columns.is_empty(),
            passes: Vec::new(),
            positions: std::array::from_fn(|input| input),
        };
        Ok(Self { passes: passes_of(&plan, join.limit), ..plan })
    }

    /// Whether each column is the number of records in a single table, each of which is a row.
    pub(super) fn is_row_count(&self) -> bool {
        let [only] = self.sources.as_slice() else { return false };
        self.is_grouped
            && self.columns.iter().all(|column| column.place.is_none())
            && only.filter.is_unconditional()
            && only.schema.kind() != Kind::Bag
    }
}

impl Source {
    /// Whether its filter needs only one read of a few keys.
    pub(super) fn lists_its_keys(&self) -> bool {
        matches!(self.step.access, Access::Keys | Access::Nothing)
    }

    fn new(input: &Input, earlier: &[Self]) -> Result<Self, TableError> {
        let (table, name) = (input.table.clone(), input.table.name());
        if table.is_database() {
            let cause = "a Redis database has no attributes to join; use a table";
            return Err(TableError::Unsupported { table: name, cause });
        }
        if input.on.is_empty() && !earlier.is_empty() {
            let cause = format!("table {name:?} needs an equality with an earlier table of the join");
            return Err(TableError::BadQuery(cause));
        }
        let shape = table.shape();
        let schema: Arc<Schema> = Arc::clone(&table.schema());
        let mut on = Vec::new();
        for (own, other) in &input.on {
            let (left, right) = (Place::new(own, &schema)?, place_of(other, earlier)?);
            let source = &earlier[right.input];
            if !(left.has_own_order
                || right.has_own_order
                || can_be_equal((&schema, left.attribute), (&source.schema, right.attribute)))
            {
                return Err(TableError::BadQuery(format!(
                    "attribute {:?} of table {name:?} and attribute {:?} of table {:?} have types that are never equal",
                    own.name, other.name, source.step.table
                )));
            }
            on.push((left, right));
        }
        let filter = Query::intersection(&input.filters, &schema)?;
        let access = table.explain_query(&filter)?.access;
        let (method, access) = match choose_lookup(&table, &mut on)? {
            // A filter that lists its keys needs only one read.
            Some(lookup) if !matches!(access, Access::Keys | Access::Nothing) => (Method::Lookup, lookup),
            _ if earlier.is_empty() => (Method::Outer, access),
            _ => (Method::Hash, access),
        };
        Ok(Self {
            input: earlier.len(),
            table,
            schema,
            shape,
            filter,
            on,
            step: Step { table: name, method, access },
        })
    }
}

/// Moves an equality on the key, or else one on an indexed attribute, to the front, and returns its access path.
fn choose_lookup(table: &Table, on: &mut [(Place, Place)]) -> Result<Option<Access>, TableError> {
    on.sort_by_key(|(own, _)| own.attribute != 0);
    for _ in 0..on.len() {
        let sample = Query::on(on[0].0.attribute, Test::Eq(Term::Int(0)), &on[0].0.typing.comparison)?;
        match table.explain_query(&sample)?.access {
            Access::Scan => on.rotate_left(1),
            access => return Ok(Some(access)),
        }
    }
    Ok(None)
}

fn place_of(attribute: &AttributeRef, sources: &[Source]) -> Result<Place, TableError> {
    let AttributeRef { input, name, .. } = attribute;
    let source = sources.get(*input).ok_or_else(|| {
        TableError::BadQuery(format!("attribute {name:?} must belong to an earlier table of the join"))
    })?;
    Place::new(attribute, &source.schema)
}

fn column_of(expression: &Expression, sources: &[Source]) -> Result<Column, TableError> {
    let (function, attribute) = match expression {
        Expression::Attribute(attribute) => (None, Some(attribute)),
        Expression::Count => (Some(Function::Count), None),
        Expression::Aggregate(function, attribute) => (Some(*function), Some(attribute)),
    };
    Ok(Column { function, place: attribute.map(|attribute| place_of(attribute, sources)).transpose()? })
}
