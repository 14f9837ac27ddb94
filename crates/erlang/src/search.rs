//! Mnesia-style searches: record patterns and match specifications.
//!
//! Both are compiled to a [`Query`], so that the table can use its key or an index. Conditions that a query
//! cannot express, such as the equality of two attributes, are applied as a filter to its results.

mod expression;
mod guard;
mod result;

use std::sync::Arc;

use mnemon_table::query::{Condition, Pattern, Query, Slot};
use mnemon_table::{Object, Table, TableError, Transaction};
use mnemon_term::{Term, TermRef};

use crate::answer::{self, ErrorReply};
use crate::reason::Reason;
use guard::Variables;
use result::Shape;

/// The maximum number of records in a reply.
const MAX_RECORDS: usize = 1_000_000;

/// A search: its conditions and the shape of its results.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    query: Query,
    clauses: Vec<Clause>,
    limit: Option<usize>,
}

/// One match specification: `{Head, Guards, [Result]}`.
#[derive(Clone, Debug)]
struct Clause {
    head: Pattern,
    guard: Condition,
    shape: Shape,
}

impl Clause {
    /// Whether the query matches exactly the clause's records, without further filtering.
    fn is_exact(&self) -> bool {
        let mut seen = Vec::new();
        self.head.slots().iter().all(|slot| match slot {
            Slot::Any | Slot::Is(_) => true,
            Slot::Var(variable) => {
                let is_new = !seen.contains(variable);
                seen.push(*variable);
                is_new
            }
            Slot::Tuple(_) | Slot::List(_) => false,
        })
    }
}

impl Search {
    /// A search for records that match `{Table, Attribute, …}`, where `'_'` and `'$1'` match any value.
    pub(crate) fn from_pattern(
        table: &str,
        pattern: &Term,
        limit: Option<usize>,
    ) -> Result<Self, ErrorReply> {
        let clause = Clause { head: head(table, pattern)?, guard: Condition::all(), shape: Shape::record() };
        Self::from_clauses(vec![clause], limit)
    }

    /// A search by match specifications.
    pub(crate) fn from_match_specs(
        table: &str,
        specs: &Term,
        limit: Option<usize>,
    ) -> Result<Self, ErrorReply> {
        const FORM: &str = "a match specification must be a list of {Head, Guards, [Result]}";
        let Term::List(specs) = specs else { return Err(ErrorReply::new(Reason::BadQuery, FORM)) };
        let clause = |spec: &Term| match spec {
            Term::Tuple(parts) => match &**parts {
                [pattern, Term::List(guards), Term::List(results)] if results.len() == 1 => {
                    let head = head(table, pattern)?;
                    let variables = Variables::of(&head);
                    let guards = guards.iter().map(|guard| variables.condition(guard));
                    let guard = Condition::And(guards.collect::<Result<_, _>>()?);
                    let shape =
                        results.first().map_or_else(|| Ok(Shape::record()), |term| Shape::of(term, &head));
                    Ok(Clause { head, guard, shape: shape? })
                }
                _ => Err(ErrorReply::new(Reason::BadQuery, FORM)),
            },
            _ => Err(ErrorReply::new(Reason::BadQuery, FORM)),
        };
        Self::from_clauses(specs.iter().map(clause).collect::<Result<_, _>>()?, limit)
    }

    /// The keys of all records.
    pub(crate) fn keys() -> Self {
        let clause = Clause {
            head: Pattern::new(vec![Slot::Any]).expect("the pattern is not empty"),
            guard: Condition::all(),
            shape: Shape::key(),
        };
        Self { query: Query::all(), clauses: vec![clause], limit: None }
    }

    fn from_clauses(clauses: Vec<Clause>, limit: Option<usize>) -> Result<Self, ErrorReply> {
        let wanted = |clause: &Clause| Condition::And(vec![clause.head.to_condition(), clause.guard.clone()]);
        let condition = match &*clauses {
            [clause] => wanted(clause),
            several => Condition::Or(several.iter().map(wanted).collect()),
        };
        Ok(Self { query: Query::new(condition)?, clauses, limit })
    }

    /// Returns the pattern if the search has one clause without guards that the query can only approximate.
    /// Matching that pattern directly avoids fetching many records that do not match.
    fn direct_pattern(&self) -> Option<&Pattern> {
        match &*self.clauses {
            [clause] if !clause.is_exact() && clause.guard == Condition::all() => Some(&clause.head),
            _ => None,
        }
    }

    fn query(&self) -> Query {
        // Apply the limit in the query only if every record it returns is a match. The query ignores arity,
        // so this also requires all clause heads to have the same arity.
        let arity = |clause: &Clause| clause.head.slots().len();
        let is_exact = self.clauses.iter().all(Clause::is_exact)
            && self.clauses.windows(2).all(|pair| arity(&pair[0]) == arity(&pair[1]));
        let limit = self.limit.unwrap_or(MAX_RECORDS + 1);
        self.query.clone().limit(is_exact.then_some(limit))
    }

    /// Runs the search on the table.
    pub(crate) async fn run(&self, table: &Arc<Table>, is_dirty: bool) -> Result<Vec<Object>, TableError> {
        match self.direct_pattern() {
            Some(pattern) if is_dirty => table.dirty_match_object(pattern),
            Some(pattern) => table.match_object(pattern).await,
            None if is_dirty => table.dirty_select(&self.query()),
            None => table.select(&self.query()).await,
        }
    }

    /// Runs the search in a transaction.
    pub(crate) async fn run_in_transaction(
        &self,
        transaction: &Transaction,
        table: &Arc<Table>,
    ) -> Result<Vec<Object>, TableError> {
        match self.direct_pattern() {
            Some(pattern) => transaction.match_object(table, pattern).await,
            None => transaction.select(table, &self.query()).await,
        }
    }

    /// Filters the records and encodes the results as a list.
    pub(crate) fn encode_results(
        &self,
        table: &str,
        objects: &[Object],
        max_bytes: usize,
    ) -> Result<Vec<u8>, ErrorReply> {
        let mut last_key = None;
        let wanted = objects.iter().filter_map(|object| {
            let record = object.record();
            let key = record.key();
            let is_known =
                key.zip(last_key).is_some_and(|(key, last): (TermRef<'_>, TermRef<'_>)| key.exact_eq(last));
            last_key = key;
            let fits = |clause: &&Clause| {
                clause.shape.is_key() || clause.head.matches(record) && clause.guard.matches(record)
            };
            // In a bag, objects with the same key are adjacent.
            let clause = self.clauses.iter().find(fits)?;
            (!clause.shape.is_key() || !is_known).then_some((object, clause))
        });
        let wanted: Vec<_> = wanted.take(self.limit.unwrap_or(MAX_RECORDS + 1)).collect();
        if self.limit.is_none() && wanted.len() > MAX_RECORDS {
            let text = format!("more than {MAX_RECORDS} records match; set a limit or narrow the match");
            return Err(ErrorReply::new(Reason::TooLarge, text));
        }
        answer::list(&wanted, max_bytes, |(object, clause), out| {
            clause.shape.write(table, object, &clause.head, out)
        })
    }
}

/// Parses a record pattern and strips the leading table name.
fn head(table: &str, pattern: &Term) -> Result<Pattern, ErrorReply> {
    let refused = |found: String| {
        ErrorReply::new(
            Reason::BadQuery,
            format!("a pattern must be a tuple {{{table}, Attribute, ...}}, found {found}"),
        )
    };
    let Term::Tuple(parts) = pattern else { return Err(refused(format!("{pattern:.64?}"))) };
    match parts.split_first() {
        Some((Term::Atom(name), slots)) if name.as_str() == table || name.as_str() == "_" => {
            slots.iter().try_for_each(check_supported)?;
            Ok(Pattern::from_term(&Term::tuple(slots.iter().cloned()))?)
        }
        Some((name, _)) => Err(refused(format!("a tuple that begins with {name:.64?}"))),
        None => Err(refused("{}".to_owned())),
    }
}

/// Refuses the terms that a [`Pattern`] would match differently from Mnesia.
fn check_supported(term: &Term) -> Result<(), ErrorReply> {
    let text = match term {
        Term::Tuple(elements) | Term::List(elements) => return elements.iter().try_for_each(check_supported),
        // In Mnesia a map also matches maps with more keys. A `Pattern` compares whole maps.
        Term::Map(_) => {
            "maps are not supported in patterns; to compare a whole map, use select with the guard \
                         {'=:=', '$1', {const, Map}}"
                .to_owned()
        }
        _ if expression::has_leading_zero(term) => {
            format!("{term:?} is not supported in patterns; write variables without leading zeros")
        }
        _ => return Ok(()),
    };
    Err(ErrorReply::new(Reason::BadQuery, text))
}
