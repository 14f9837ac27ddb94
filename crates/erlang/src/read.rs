//! Table reads, inside or outside a transaction. A read in a transaction also returns a token: a fingerprint
//! of its result, with which the transaction later checks that the result is unchanged.

use std::sync::Arc;

use mnemon_table::{Object, Table, TableError, Transaction};
use mnemon_term::Term;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use crate::answer::{self, ErrorReply};
use crate::page::Page;
use crate::search::{Equality, Search};

/// A read of one table.
#[derive(Clone, Debug)]
pub(crate) enum Read {
    Key(Term),
    Keys(Vec<Term>),
    Page(Page),
    Index { attribute: String, value: Term },
    Search(Search),
}

impl Read {
    /// Parses a read request. Returns `None` if the request is not a read.
    ///
    /// # Errors
    /// Fails on an unsupported pattern or match specification.
    pub(crate) fn parse(table: &Table, verb: &str, args: &[Term]) -> Result<Option<Self>, ErrorReply> {
        let name = table.name();
        let schema = table.schema();
        Ok(Some(match (verb, args) {
            ("read", [key]) => Self::Key(schema.spell(0, key.clone())),
            ("read_many", [Term::List(keys)]) => {
                Self::Keys(keys.iter().map(|key| schema.spell(0, key.clone())).collect())
            }
            ("page" | "partial_page", _) => Self::Page(Page::parse(table, args, verb == "partial_page")?),
            ("index_read", [attribute, value]) => {
                let attribute = parse_name(attribute, "an attribute")?;
                // For an unknown attribute, use a position that does not exist. Running the read reports the
                // error.
                let place = schema.place_of(&attribute).unwrap_or(u16::MAX);
                Self::Index { attribute, value: schema.spell(place, value.clone()) }
            }
            ("match_object", [pattern]) => Self::Search(Search::from_pattern(&name, pattern, None)?),
            ("match_object", [pattern, limit]) => {
                Self::Search(Search::from_pattern(&name, pattern, Some(parse_limit(limit)?))?)
            }
            ("select" | "exact_select", [specs, limit @ ..]) if limit.len() <= 1 => {
                let equality = if verb == "select" { Equality::Query } else { Equality::Erlang };
                let limit = limit.first().map(parse_limit).transpose()?;
                Self::Search(Search::from_match_specs(&name, specs, equality, limit)?)
            }
            ("all_keys", []) => Self::Search(Search::keys()),
            _ => return Ok(None),
        }))
    }

    /// Runs the read. If `is_dirty` is set, reads the local copy without checking that it is up to date.
    pub(crate) async fn run(&self, table: &Arc<Table>, is_dirty: bool) -> Result<Vec<Object>, TableError> {
        match self {
            Self::Key(key) if is_dirty => dirty_lookup(table, key),
            Self::Key(key) => table.lookup(key).await,
            Self::Keys(keys) => Box::pin(lookup_all(table, keys, is_dirty)).await,
            Self::Page(page) => Box::pin(page.run(table)).await,
            Self::Index { attribute, value } if is_dirty => {
                table.with_current_replica(|| table.local()?.dirty_index_read(attribute, value))
            }
            Self::Index { attribute, value } => table.index_read(attribute, value).await,
            Self::Search(search) => search.run(table, is_dirty).await,
        }
    }

    /// Runs the read in a transaction.
    pub(crate) async fn run_in_transaction(
        &self,
        transaction: &Transaction,
        table: &Arc<Table>,
    ) -> Result<Vec<Object>, TableError> {
        match self {
            Self::Key(key) => transaction.lookup(table, key).await,
            Self::Keys(keys) => Box::pin(lookup_all_in(transaction, table, keys)).await,
            Self::Page(page) => Box::pin(page.run_in_transaction(transaction, table)).await,
            Self::Index { attribute, value } => transaction.index_read(table, attribute, value).await,
            Self::Search(search) => search.run_in_transaction(transaction, table).await,
        }
    }

    /// Encodes the result as a list.
    pub(crate) fn encode_results(
        &self,
        table: &Table,
        objects: &[Object],
        max_bytes: usize,
    ) -> Result<Vec<u8>, ErrorReply> {
        let name = table.name();
        match self {
            Self::Search(search) => search.encode_results(&name, objects, max_bytes),
            _ => answer::list(objects, max_bytes, |object, out| answer::record(&name, object.record(), out)),
        }
    }
}

fn dirty_lookup(table: &Table, key: &Term) -> Result<Vec<Object>, TableError> {
    table.with_current_replica(|| table.local()?.dirty_lookup(key))
}

async fn lookup_all(table: &Table, keys: &[Term], is_dirty: bool) -> Result<Vec<Object>, TableError> {
    let found = if is_dirty {
        keys.iter().map(|key| dirty_lookup(table, key)).collect()
    } else {
        table.lookup_many(keys).await
    };
    Ok(found?.into_iter().flatten().collect())
}

pub(crate) async fn lookup_all_in(
    transaction: &Transaction,
    table: &Table,
    keys: &[Term],
) -> Result<Vec<Object>, TableError> {
    let mut objects = Vec::new();
    for key in keys {
        objects.extend(transaction.lookup(table, key).await?);
    }
    Ok(objects)
}

/// A fingerprint of a read's result: the records and the commits that wrote them. It is the same on every node and
/// does not depend on record order.
pub(crate) fn content_token(objects: &[Object]) -> Vec<u8> {
    let hashes =
        objects.iter().map(|object| xxh3_128_with_seed(object.record().as_bytes(), object.version()));
    let sum = hashes.fold(0_u128, u128::wrapping_add);
    [&(objects.len() as u64).to_be_bytes()[..], &sum.to_be_bytes()].concat()
}

/// Converts an atom or a binary to a name. `what` says in the error message what the name is for.
pub(crate) fn parse_name(term: &Term, what: &str) -> Result<String, ErrorReply> {
    match term {
        Term::Atom(name) => Ok(name.as_str().to_owned()),
        _ => match term.as_str() {
            Some(text) => Ok(text.to_owned()),
            None => Err(ErrorReply::request(format!(
                "{term:.64?} is not a valid name for {what}; use an atom or a string"
            ))),
        },
    }
}

fn parse_limit(term: &Term) -> Result<usize, ErrorReply> {
    let limit = term.as_int().and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0);
    limit.ok_or_else(|| {
        ErrorReply::request(format!("a limit must be a positive number of records, not {term:.64?}"))
    })
}
