//! Mnesia-style searches: record patterns and match specifications, with the semantics of `ets:select`.
//!
//! The table selects candidates with a [`Query`], so that it can use its key or an index. Invariant: the
//! candidates include every matching record. The clauses then decide which of them match: during the scan if the table is
//! on this node, and otherwise when they arrive. Candidates lack the attributes that no clause uses.

mod arithmetic;
mod clause;
mod evaluation;
mod expression;
mod function;
mod head;
mod needed;
mod pushdown;
mod range;

use std::sync::Arc;

use mnemon_table::query::{Comparison, Pattern, Query, Sort, SortKey};
use mnemon_table::schema::Kind;
use mnemon_table::{Object, Table, TableError, Transaction};
use mnemon_term::{RecordRef, Term, TermRef};

use crate::answer::{self, ErrorReply};
use crate::encoding;
use crate::reason::Reason;
use clause::Clause;

/// The maximum number of records in a reply.
const MAX_RECORDS: usize = 1_000_000;
/// The factor by which the number of candidates grows when too few of them match.
const GROWTH: usize = 4;

/// A search: its conditions and the shape of its results.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    query: Query,
    /// Replaces a query that would make other nodes return the whole table.
    pattern: Option<Pattern>,
    output: Output,
    limit: Option<usize>,
}

#[derive(Clone, Debug)]
enum Output {
    /// Each key once.
    Keys,
    /// For each record, the result of the first clause that matches.
    Clauses(Arc<[Clause]>),
}

impl Output {
    /// A record whose guards exceed the memory limit is accepted, so that encoding reports the error.
    fn accepts(&self, table: &str, record: RecordRef<'_>) -> bool {
        let Self::Clauses(clauses) = self else { return true };
        clauses.iter().any(|clause| !matches!(clause.bind(table, record), Ok(None)))
    }
}

/// How patterns and guards compare values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Equality {
    /// As in ETS.
    Erlang,
    /// As in the match language, where an atom also equals the string with the same characters.
    Query,
}

/// The way in which a search reads its table.
#[derive(Clone, Copy)]
enum Access<'t> {
    Dirty,
    Consistent,
    Transaction(&'t Transaction),
}

impl Search {
    /// A search for the records that match a pattern.
    pub(crate) fn from_pattern(
        table: &str,
        pattern: &Term,
        limit: Option<usize>,
    ) -> Result<Self, ErrorReply> {
        Ok(Self::from_clauses(table, vec![Clause::from_pattern(pattern, Equality::Query)?], limit))
    }

    /// A search by a match specification.
    pub(crate) fn from_match_specs(
        table: &str,
        specs: &Term,
        equality: Equality,
        limit: Option<usize>,
    ) -> Result<Self, ErrorReply> {
        Ok(Self::from_clauses(table, Clause::parse_all(specs, equality)?, limit))
    }

    /// The keys of all records.
    pub(crate) fn keys() -> Self {
        Self {
            query: Query::all().needing(Some(Vec::new())),
            pattern: None,
            output: Output::Keys,
            limit: None,
        }
    }

    fn from_clauses(table: &str, mut clauses: Vec<Clause>, limit: Option<usize>) -> Self {
        clauses.retain(|clause| clause.head.can_match(table));
        let query = pushdown::query(&clauses);
        let pattern = match clauses.as_slice() {
            [clause] if limit.is_none() && query == Query::all() => pushdown::pattern(&clause.head),
            _ => None,
        };
        Self {
            query: query.needing(needed::places(&clauses)),
            pattern,
            output: Output::Clauses(clauses.into()),
            limit,
        }
    }

    /// Returns the matching records of the table.
    pub(crate) async fn run(&self, table: &Arc<Table>, is_dirty: bool) -> Result<Vec<Object>, TableError> {
        self.find(table, if is_dirty { Access::Dirty } else { Access::Consistent }).await
    }

    /// Returns the matching records in a transaction.
    pub(crate) async fn run_in_transaction(
        &self,
        transaction: &Transaction,
        table: &Arc<Table>,
    ) -> Result<Vec<Object>, TableError> {
        self.find(table, Access::Transaction(transaction)).await
    }

    async fn find(&self, table: &Arc<Table>, access: Access<'_>) -> Result<Vec<Object>, TableError> {
        let wanted = self.limit.unwrap_or(MAX_RECORDS + 1);
        // A transaction may read even this node's replica through a session.
        let is_here = table.here().is_some() && !matches!(access, Access::Transaction(_));
        let began = tokio::time::Instant::now();
        let mut objects = match self.find_by(table, access, is_here, wanted).await {
            // There may be too many candidates for one reply. An exact query receives them in pages.
            Err(TableError::SearchTooLarge(_) | TableError::Elsewhere(_)) if !is_here => {
                self.find_by(table, access, true, wanted).await?
            }
            found => found?,
        };
        table.diagnostics().record_query(table, &self.query, began);
        objects.truncate(wanted);
        if table.kind() == Kind::OrderedSet {
            objects.sort_by(|a, b| mnemon_etf::compare(key(a), key(b)));
        }
        Ok(objects)
    }

    /// Fetches candidates until enough of them match. If `is_exact`, the table itself applies the clauses.
    async fn find_by(
        &self,
        table: &Arc<Table>,
        access: Access<'_>,
        is_exact: bool,
        wanted: usize,
    ) -> Result<Vec<Object>, TableError> {
        let (query, pattern) = if is_exact {
            (self.exact_query(table), None)
        } else {
            (self.query.clone(), self.pattern.as_ref())
        };
        let mut count = wanted;
        // Each round starts over, so that the result reflects one state of the table.
        loop {
            let mut objects = match (access, pattern) {
                (Access::Consistent, Some(pattern)) => table.match_object(pattern).await?,
                (Access::Transaction(within), Some(pattern)) => within.match_object(table, pattern).await?,
                _ => select(table, access, query.clone().limit(count)).await?,
            };
            let is_complete = pattern.is_some() || objects.len() < count;
            self.retain_matches(&table.name(), &mut objects);
            if is_complete || objects.len() >= wanted {
                return Ok(objects);
            }
            count = count.saturating_mul(GROWTH);
        }
    }

    /// Whether the search matches a record.
    pub(crate) fn accepts(&self, table: &str, record: RecordRef<'_>) -> bool {
        self.output.accepts(table, record)
    }

    /// A query that finds only the records that match.
    fn exact_query(&self, table: &Table) -> Query {
        let (name, output) = (table.name(), self.output.clone());
        self.query.clone().refined_by(move |record| output.accepts(&name, record))
    }

    fn retain_matches(&self, table: &str, objects: &mut Vec<Object>) {
        match &self.output {
            // In a bag, objects with the same key are adjacent.
            Output::Keys => objects.dedup_by(|a, b| key(a).exact_eq(key(b))),
            Output::Clauses(_) => objects.retain(|object| self.output.accepts(table, object.record())),
        }
    }

    /// Encodes the results for the records that the search returned, as a list.
    pub(crate) fn encode_results(
        &self,
        table: &str,
        objects: &[Object],
        max_bytes: usize,
    ) -> Result<Vec<u8>, ErrorReply> {
        if self.limit.is_none() && objects.len() > MAX_RECORDS {
            let text = format!("more than {MAX_RECORDS} records match; set a limit or narrow the match");
            return Err(ErrorReply::new(Reason::TooLarge, text));
        }
        answer::list(objects, max_bytes, |object, out| {
            let Output::Clauses(clauses) = &self.output else {
                encoding::term(key(object), out);
                return Ok(());
            };
            for clause in clauses.iter() {
                if let Some(scope) = clause.bind(table, object.record())? {
                    return clause.write(table, object, &scope, out);
                }
            }
            Err(bad_query(format!("table {table:?} changed during the search; retry the request")))
        })
    }
}

async fn select(table: &Arc<Table>, access: Access<'_>, mut query: Query) -> Result<Vec<Object>, TableError> {
    if table.kind() == Kind::OrderedSet && !table.schema().collation(0).is_plain() {
        // The limit applies in the order of terms, as the guards do.
        let key = SortKey { place: 0, comparison: Comparison::default(), is_descending: false };
        query = query.sorted_by(&table.schema(), Sort { keys: vec![key], after: Vec::new() })?;
    }
    match access {
        Access::Dirty => table.with_current_replica(|| table.local()?.dirty_select(&query)),
        Access::Consistent => table.select(&query).await,
        Access::Transaction(transaction) => transaction.select(table, &query).await,
    }
}

fn key(object: &Object) -> TermRef<'_> {
    object.record().key().unwrap_or(TermRef::NIL)
}

fn bad_query(text: impl Into<String>) -> ErrorReply {
    ErrorReply::new(Reason::BadQuery, text)
}

/// The elements of a term that Erlang sees as a tuple.
fn as_tuple(term: &Term) -> Option<&[Term]> {
    match term {
        Term::Tuple(elements) if mnemon_etf::Extended::of(term.view()).is_none() => Some(elements),
        _ => None,
    }
}

/// The elements of a list, and its tail if it is improper.
fn as_list(term: &Term) -> Option<(&[Term], Option<&Term>)> {
    let (Term::List(stored), TermRef::List(view)) = (term, term.view()) else { return None };
    let (length, tail) = mnemon_etf::split_list(view);
    Some((stored.get(..length)?, tail.and(stored.last())))
}

fn as_proper_list(term: &Term) -> Option<&[Term]> {
    as_list(term).and_then(|(elements, tail)| tail.is_none().then_some(elements))
}
