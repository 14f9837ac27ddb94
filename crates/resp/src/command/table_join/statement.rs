//! Parses the arguments of `T.JOIN`: a table, followed by clauses of one keyword and one value each.
//!
//! Invariant: a statement uses only the tables that [`joined_tables`] reports to the permission check.

use mnemon_table::join::{
    AttributeRef, Expression, Function, Input, Join, MAX_EXPRESSIONS, MAX_TABLES, SortKey,
};
use mnemon_table::query::Query;
use mnemon_table::{Catalog, TableError};

use crate::command::argument::{arg, is, natural};
use crate::protocol::Args;

const KEYWORDS: [&str; 8] = ["AS", "WHERE", "JOIN", "ON", "SELECT", "ORDER", "LIMIT", "READ"];
const USAGE: &str = "T.JOIN table [AS name] [WHERE condition] [JOIN table [AS name] ON a.x=b.y,... \
                     [WHERE condition]]... [SELECT column,...] [ORDER [-]column,...] [LIMIT n]";
/// The maximum length of a name given with `AS`, which each default column repeats.
const MAX_ALIAS_BYTES: usize = 255;

pub(super) struct Statement {
    pub(super) join: Join,
    /// The name of each column. Never empty.
    pub(super) names: Vec<String>,
    /// The name by which columns refer to each table.
    aliases: Vec<String>,
}

/// Whether the arguments of `T.EXPLAIN` describe a join.
pub(crate) fn is_join(args: Args<'_>) -> bool {
    keyword(arg(args, 2)).is_some()
}

/// The names of all tables of a join.
pub(crate) fn joined_tables(args: Args<'_>) -> Vec<Vec<u8>> {
    let further = (3..args.len()).step_by(2).filter(|at| is("JOIN", arg(args, at - 1)));
    std::iter::once(1).chain(further).map(|at| arg(args, at).to_vec()).collect()
}

impl Statement {
    pub(super) fn parse(catalog: &Catalog, args: Args<'_>) -> Result<Self, TableError> {
        let first = text(arg(args, 1))?;
        let join = Join::new(catalog.get(first)?);
        let mut this = Self { join, names: Vec::new(), aliases: vec![first.to_owned()] };
        for at in (2..args.len()).step_by(2) {
            let clause = keyword(arg(args, at)).zip(args.get(at + 1));
            let (word, value) = clause.ok_or_else(|| misused(&String::from_utf8_lossy(arg(args, at))))?;
            this.add_clause(catalog, word, text(value)?)?;
        }
        if let Some(twice) =
            (1..this.aliases.len()).find(|at| this.aliases[..*at].contains(&this.aliases[*at]))
        {
            return Err(bad(&this.aliases[twice], "names two tables; rename one with AS"));
        }
        if this.names.is_empty() {
            this.select_all();
        }
        Ok(this)
    }

    fn add_clause(&mut self, catalog: &Catalog, word: &str, value: &str) -> Result<(), TableError> {
        let last = self.aliases.len() - 1;
        // The planner rejects a list that is cut off here.
        let items = value.split(',').map(str::trim).take(MAX_EXPRESSIONS + 1);
        match word {
            "JOIN" if self.aliases.len() == MAX_TABLES => {
                return Err(bad(value, &format!("exceeds the limit of {MAX_TABLES} tables in a join")));
            }
            "JOIN" => {
                self.join.inputs.push(Input::new(catalog.get(value)?));
                self.aliases.push(value.to_owned());
            }
            "AS" if value.len() <= MAX_ALIAS_BYTES => value.clone_into(&mut self.aliases[last]),
            "WHERE" => {
                let input = &mut self.join.inputs[last];
                input.filters.push(Query::from_json(value.as_bytes(), &input.table.schema())?);
            }
            "ON" => {
                for item in items {
                    let (left, right) =
                        item.split_once('=').ok_or_else(|| bad(item, "is not an equality; write a.x=b.y"))?;
                    let (left, right) = (self.attribute(left.trim())?, self.attribute(right.trim())?);
                    self.join.equate(left, right)?;
                }
            }
            "SELECT" if self.names.is_empty() => {
                for item in items {
                    let column = self.expression(item)?;
                    self.join.columns.push(column);
                    self.names.push(item.to_owned());
                }
            }
            "ORDER" if self.join.order.is_empty() => {
                for item in items {
                    let descending = item.strip_prefix('-');
                    let by = self.expression(descending.unwrap_or(item))?;
                    self.join.order.push(SortKey { by, is_descending: descending.is_some() });
                }
            }
            "LIMIT" if self.join.limit.is_none() => {
                let limit = natural(value.as_bytes()).and_then(|limit| usize::try_from(limit).ok());
                self.join.limit = Some(
                    limit.ok_or_else(|| bad(value, "is not a valid LIMIT; use a non-negative integer"))?,
                );
            }
            // This names the default.
            "READ" if value.eq_ignore_ascii_case("snapshot") => {}
            _ => return Err(misused(word)),
        }
        Ok(())
    }

    fn select_all(&mut self) {
        for (input, alias) in self.aliases.iter().enumerate() {
            let schema = self.join.inputs[input].table.schema();
            for name in schema.attribute_names() {
                self.names.push(format!("{alias}.{name}"));
                self.join.columns.push(Expression::Attribute(AttributeRef {
                    input,
                    name: name.to_owned(),
                    typing: None,
                }));
            }
        }
    }

    fn expression(&self, item: &str) -> Result<Expression, TableError> {
        let Some((name, operand)) = item.strip_suffix(')').and_then(|call| call.split_once('(')) else {
            return self.attribute(item).map(Expression::Attribute);
        };
        let function = match name.to_ascii_lowercase().as_str() {
            "count" if operand == "*" => return Ok(Expression::Count),
            "count" => Function::Count,
            "sum" => Function::Sum,
            "min" => Function::Min,
            "max" => Function::Max,
            "avg" => Function::Avg,
            _ => return Err(bad(name, "is not an aggregate; use count, sum, min, max or avg")),
        };
        Ok(Expression::Aggregate(function, self.attribute(operand)?))
    }

    /// Resolves `table.attribute`. Both names may contain dots, so the longest table name wins.
    fn attribute(&self, item: &str) -> Result<AttributeRef, TableError> {
        let candidates = self.aliases.iter().enumerate().filter_map(|(input, alias)| {
            Some(AttributeRef {
                typing: None,
                input,
                name: item.strip_prefix(alias.as_str())?.strip_prefix('.')?.to_owned(),
            })
        });
        candidates.min_by_key(|attribute| attribute.name.len()).ok_or_else(|| {
            bad(
                item,
                &format!("must have the form table.attribute; the tables so far are {:?}", self.aliases),
            )
        })
    }
}

fn keyword(word: &[u8]) -> Option<&'static str> {
    KEYWORDS.into_iter().find(|keyword| is(keyword, word))
}

fn text(bytes: &[u8]) -> Result<&str, TableError> {
    std::str::from_utf8(bytes).map_err(|_| bad(&String::from_utf8_lossy(bytes), "is not valid UTF-8"))
}

fn misused(word: &str) -> TableError {
    bad(word, &format!("is unknown, is repeated or lacks a valid value; usage: {USAGE}"))
}

fn bad(input: &str, problem: &str) -> TableError {
    let start: String = input.chars().take(64).collect();
    TableError::BadQuery(format!("{start:?} {problem}"))
}
