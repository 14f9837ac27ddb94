//! `T.` commands that read records by a condition. Each is a [`Request`] that reads from one snapshot.

use std::ops::Bound;
use std::sync::Arc;

use mnemon_table::query::{Access, Query};
use mnemon_table::{KeyRange, Search, Table, TableError};
use mnemon_term::Term;

use crate::answer::Answer;
use crate::command::ambiguity;
use crate::command::argument::{SeenOptions, arg, is, natural};
use crate::command::plan::{Context, Plan};
use crate::command::record;
use crate::command::request::Request;
use crate::command::splitting::Splitting;
use crate::command::table_join;
use crate::error_reply;
use crate::host::Host;
use crate::protocol::{Args, Reply};

fn ask<'a>(
    context: &Context<'_>,
    args: Args<'a>,
    request: fn(Arc<Table>, Args<'_>) -> Result<Request, Answer>,
) -> Plan<'a> {
    let table = match record::table(context, arg(args, 1)) {
        Ok(table) => table,
        Err(refusal) => return refusal.into(),
    };
    if table.is_database() {
        return no_attributes(&table).into();
    }
    match request(table, args) {
        Ok(request) => Plan::Query(Box::new(request)),
        Err(refusal) => refusal.into(),
    }
}

fn no_attributes(database: &Table) -> Answer {
    let cause =
        "a Redis database has no attributes to query; use T.READ or Redis commands such as GET and SCAN";
    error_reply::from_table_error(&TableError::Unsupported { table: database.name(), cause })
}

/// The options of all query commands. Each command accepts a subset.
#[derive(Default)]
struct Options<'a> {
    from: Option<&'a [u8]>,
    to: Option<&'a [u8]>,
    limit: Option<usize>,
    reverse: bool,
}

fn options<'a>(options: Args<'a>, bounds: bool, usage: &str) -> Result<Options<'a>, Answer> {
    let mut read = Options::default();
    let mut once = SeenOptions::default();
    let mut place = 0;
    while let Some(option) = options.get(place) {
        once.insert_unique(option)?;
        let value = options.get(place + 1);
        place += 2;
        match value {
            _ if is("REV", option) => {
                read.reverse = true;
                place -= 1;
            }
            Some(value) if bounds && is("FROM", option) => read.from = Some(value),
            Some(value) if bounds && is("TO", option) => read.to = Some(value),
            Some(value) if is("LIMIT", option) => {
                let limit = natural(value).and_then(|limit| usize::try_from(limit).ok());
                read.limit = Some(limit.ok_or(Answer::error("ERR LIMIT takes a non-negative integer"))?);
            }
            _ => {
                let after = format!("'; {usage}");
                return Err(error_reply::with_quoted_input(
                    "ERR unknown or incomplete option '",
                    option,
                    &after,
                ));
            }
        }
    }
    Ok(read)
}

/// `T.MATCH table condition [LIMIT n] [REV]`
pub(super) fn matching<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    ask(context, args, match_request)
}

/// `T.EXPLAIN table condition [LIMIT n] [REV]`, or with the arguments of `T.JOIN`.
pub(super) fn explain(host: &Host, args: Args<'_>) -> Answer {
    if table_join::is_join(args) {
        return table_join::explain(&host.catalog, args);
    }
    let explain = || {
        let refused = |error| error_reply::from_table_error(&error);
        let table = host.catalog.get(&String::from_utf8_lossy(arg(args, 1))).map_err(refused)?;
        if table.is_database() {
            return Err(no_attributes(&table));
        }
        let plan = table.explain_query(&match_query(&table, args)?).map_err(refused)?;
        let (access, index) = describe_access(plan.access);
        let partitions = Reply::Int(plan.partitions as i64);
        let facts = [("access", Reply::StaticBulk(access)), ("index", index), ("partitions", partitions)];
        Ok(Reply::Map(facts.map(|(name, fact)| (Reply::StaticBulk(name), fact)).into()))
    };
    explain().map_or_else(|refusal| refusal, Answer::from)
}

/// The name of an access path, and its index.
pub(super) fn describe_access(access: Access) -> (&'static str, Reply) {
    match access {
        Access::Keys => ("keys", Reply::Null),
        Access::KeyRange => ("key_range", Reply::Null),
        Access::Index(name) => ("index", Reply::bulk(name)),
        Access::Nothing => ("nothing", Reply::Null),
        Access::Union(parts) => {
            ("union", Reply::Array(parts.into_iter().map(|part| describe_access(part).1).collect()))
        }
        Access::Count => ("count", Reply::Null),
        _ => ("scan", Reply::Null),
    }
}

fn match_request(table: Arc<Table>, args: Args<'_>) -> Result<Request, Answer> {
    let query = match_query(&table, args)?;
    Ok(Request::search(table, Search::Select(query), None))
}

fn match_query(table: &Table, args: Args<'_>) -> Result<Query, Answer> {
    let options = options(args.skip(3), false, "usage: T.MATCH table condition [LIMIT n] [REV]")?;
    let query = Query::from_json(arg(args, 2), &table.schema());
    let query = query.map_err(|error| error_reply::from_table_error(&error))?;
    Ok(query.limit(options.limit).reverse(options.reverse))
}

/// `T.RANGE table [FROM key] [TO key] [LIMIT n] [REV]`, both bounds included.
pub(super) fn range<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    ask(context, args, range_request)
}

/// Parses a value to search for. Also returns the string that the client may have meant instead.
fn operand(table: &Table, place: u16, text: &[u8]) -> Result<(Term, Option<Term>), Answer> {
    let refused = |error| error_reply::from_table_error(&error);
    let value = record::attribute_term(table, place, text).map_err(refused)?;
    table.schema().check_operand(place, &value).map_err(refused)?;
    let string = ambiguity::as_string(table, place, text, &value);
    Ok((value, string))
}

fn range_request(table: Arc<Table>, args: Args<'_>) -> Result<Request, Answer> {
    let usage = "usage: T.RANGE table [FROM key] [TO key] [LIMIT n] [REV]";
    let options = options(args.skip(2), true, usage)?;
    let bound = |text: Option<&[u8]>| match text {
        None => Ok((Bound::Unbounded, None)),
        Some(text) => {
            operand(&table, 0, text).map(|(key, string)| (Bound::Included(key), string.map(Bound::Included)))
        }
    };
    let ((from, from_string), (to, to_string)) = (bound(options.from)?, bound(options.to)?);
    let range =
        |from, to| Search::Range(KeyRange { from, to, limit: options.limit, reverse: options.reverse });
    // A range with one bound would find all strings beyond it, so only two bounds show what the client meant.
    let of_strings = from_string.zip(to_string).map(|(from, to)| range(from, to));
    Ok(Request::search(table, range(from, to), of_strings))
}

/// `T.INDEXREAD table attribute value`
pub(super) fn index_read<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    ask(context, args, index_request)
}

fn index_request(table: Arc<Table>, args: Args<'_>) -> Result<Request, Answer> {
    let attribute = String::from_utf8_lossy(arg(args, 2));
    // An unknown attribute is reported later, when the search runs.
    let place = table.schema().place_of(&attribute).unwrap_or(u16::MAX);
    let (value, string) = operand(&table, place, arg(args, 3))?;
    let search = |value| Search::Index { attribute: attribute.to_string(), value };
    Ok(Request::search(table, search(value), string.map(search)))
}

/// Builds the request of a query command for the given table, without a plan. Returns `None` for other
/// commands.
pub(crate) fn request_of(
    splitting: Splitting,
    table: Arc<Table>,
    args: Args<'_>,
) -> Option<Result<Request, Answer>> {
    Some(match splitting {
        Splitting::Match => match_request(table, args),
        Splitting::Range => range_request(table, args),
        Splitting::IndexRead => index_request(table, args),
        _ => return None,
    })
}
