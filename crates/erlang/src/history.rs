//! Requests on a table's history. A client acknowledges a batch by writing its consumer's row in a transaction.

use std::time::Duration;

use mnemon_table::history::{self, Change, Consumer, Cursor, DEFAULT_LIMITS, HistoryLimits, Keeping, Row};
use mnemon_table::{Table, TableError};
use mnemon_term::{RecordRef, Term};
use tokio::time::Instant;

use crate::answer::{self, Answer, ErrorReply};
use crate::read::parse_name;
use crate::tables::Tables;

/// The longest wait of one request. It is below the client's timeout.
const MAX_WAIT_MS: u64 = 10_000;

/// Handles `{feed, From, Count, WaitMs}`, `{versions, Key}`, `{reset_consumer, Name, From}` and
/// `{change_table_history, Setting}`.
pub(crate) async fn request(
    tables: &Tables,
    name: &Term,
    verb: &str,
    args: &[Term],
) -> Result<Answer, ErrorReply> {
    if let ("change_table_history", [setting]) = (verb, args) {
        tables.catalog.admin().set_history(&tables.writable_name(name)?, parse_setting(setting)?).await?;
        return Ok(Answer::ok());
    }
    let table = tables.readable(name)?;
    let consumer = async |name: &Term| {
        let name = parse_name(name, "a consumer")?;
        Ok::<_, ErrorReply>(Consumer::named(&tables.catalog, &table.name(), &name, Keeping::Shared).await?)
    };
    let value = match (verb, args) {
        ("feed", [from, count, wait_ms]) => {
            let from = match from {
                Term::Tuple(parts) if let [_, name] = &parts[..] => {
                    consumer(name).await?.position(&table, &Cursor::snapshot()).await?
                }
                cursor => parse_name(cursor, "a cursor")?.into(),
            };
            let until = Instant::now() + Duration::from_millis(natural(wait_ms)?.min(MAX_WAIT_MS));
            let wanted = usize::try_from(natural(count)?).unwrap_or(usize::MAX);
            let batch = history::read_waiting(&table, &from, wanted, Some(until)).await?;
            let [from, cursor] = [&batch.from, &batch.cursor].map(|cursor| Term::from(cursor.as_str()));
            Term::tuple([
                from,
                cursor,
                batch.is_reset.into(),
                batch.ends_snapshot.into(),
                terms(&table, &batch.changes)?,
            ])
        }
        ("versions", [key]) => {
            terms(&table, &history::versions(&table, &table.key_bytes(key), usize::MAX).await?)?
        }
        ("reset_consumer", [name, start]) => {
            match (consumer(name).await?, parse_name(start, "a cursor")?) {
                (consumer, start) if start == "delete" => drop(consumer.remove().await?),
                (consumer, start) => consumer.reset(&table, &start.into()).await?,
            }
            return Ok(Answer::ok());
        }
        _ => return Err(ErrorReply::request(format!("{verb} does not take {} arguments", args.len()))),
    };
    let answer = Answer::value(&value);
    if answer.as_bytes().len() > tables.max_answer_bytes {
        return Err(answer::too_large(tables.max_answer_bytes));
    }
    Ok(answer)
}

fn natural(term: &Term) -> Result<u64, ErrorReply> {
    match term {
        Term::Int(number @ 0..) => Ok(number.unsigned_abs()),
        _ => Err(ErrorReply::request("expected an integer that is not negative")),
    }
}

/// Parses `off`, or `{KeepMs, Bytes}`, in which `nil` stands for the default.
fn parse_setting(setting: &Term) -> Result<Option<HistoryLimits>, ErrorReply> {
    let limit = |term: &Term, default| if term.is_nil() { Ok(default) } else { natural(term) };
    match setting {
        Term::Atom(off) if off.as_str() == "off" => Ok(None),
        Term::Tuple(parts) if let [age_ms, bytes] = &parts[..] => Ok(Some(HistoryLimits {
            age_ms: limit(age_ms, DEFAULT_LIMITS.age_ms)?,
            bytes: limit(bytes, DEFAULT_LIMITS.bytes)?,
        })),
        _ => Err(ErrorReply::request("expected off or {KeepMs, Bytes}")),
    }
}

/// Lists changes as `{Stamp, TimeMs, Cause, OldRecords, NewRecords}`.
fn terms(table: &Table, changes: &[Change]) -> Result<Term, TableError> {
    let name = Term::Atom(mnemon_term::Atom::new(table.name())?);
    let records = |row: &Option<Row>| {
        let record =
            |body| Ok(Term::tuple([name.clone()].into_iter().chain(RecordRef::trusted(body).to_terms()?)));
        row.iter().flat_map(Row::records).map(record).collect::<Result<_, TableError>>().map(Term::List)
    };
    let term = |Change { stamp, cause, old, new }: &Change| {
        let [stamp, time_ms] = [stamp.0, stamp.time_ms()].map(|number| Term::Int(number.cast_signed()));
        Ok(Term::tuple([stamp, time_ms, Term::atom(cause.name()), records(old)?, records(new)?]))
    };
    changes.iter().map(term).collect::<Result<_, _>>().map(Term::List)
}
