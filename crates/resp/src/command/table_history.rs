//! The commands on a table's history: its setting, its feed, its consumers and the versions of a key.

use core::fmt::NumBuffer;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Expiry, Op, Row, TableOp, When};
use mnemon_table::history::{
    self, Batch, Change, Consumer, Cursor, DEFAULT_BATCH, DEFAULT_LIMITS, HistoryLimits, Keeping, Period,
    time_text,
};
use mnemon_table::schema::Schema;
use mnemon_table::{Catalog, Table, TableError, check_whole};
use tokio::time::Instant;

use crate::answer::Answer;
use crate::command::argument::{SeenOptions, arg, is, natural};
use crate::command::plan::{Context, Decision, Plan, TableKey};
use crate::command::table_schema::{SchemaFuture, text};
use crate::command::{config, record};
use crate::error_reply::{from_op_error, from_table_error, with_quoted_input};
use crate::protocol::{Args, Reply};

/// The longest wait of `T.FEED`, after which a client that has gone is noticed.
const MAX_BLOCK_MS: u64 = 60_000;
const DEFAULT_VERSIONS: usize = 100;

/// Runs a request on the table that the first argument names, wherever its rows are.
fn on_table<F>(
    context: &Context<'_>,
    args: Args<'_>,
    request: impl FnOnce(Arc<Catalog>, Arc<Table>) -> F + Send + 'static,
) -> SchemaFuture
where
    F: Future<Output = Result<Answer, TableError>> + Send,
{
    let (catalog, name) = (context.catalog.clone(), text(args, 1));
    Box::pin(async move {
        let answer = async {
            check_whole(&name)?;
            let table = catalog.get(&name)?;
            request(catalog, table).await
        };
        answer.await.unwrap_or_else(|cause| from_table_error(&cause))
    })
}

/// Passes each option from a position on, with its value, to `take`, which returns `None` if it does not accept them.
fn options(
    (args, first): (Args<'_>, usize),
    usage: &'static str,
    mut take: impl FnMut(&[u8], &[u8]) -> Option<()>,
) -> Result<(), Answer> {
    let mut once = SeenOptions::default();
    for place in (first..args.len()).step_by(2) {
        let option = arg(args, place);
        args.get(place + 1)
            .and_then(|value| take(option, value))
            .ok_or_else(|| with_quoted_input("ERR unknown option or invalid value for '", option, usage))?;
        once.insert_unique(option)?;
    }
    Ok(())
}

fn count(value: &[u8]) -> Option<usize> {
    natural(value).filter(|count| *count > 0)?.try_into().ok()
}

/// Parses milliseconds, or a time with a unit.
fn duration_ms(value: &[u8]) -> Option<u64> {
    natural(value)
        .or_else(|| humantime::parse_duration(str::from_utf8(value).ok()?).ok()?.as_millis().try_into().ok())
}

/// `T.HISTORY table OFF|[KEEP time] [BYTES size]`
pub(super) fn set(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let (is_off, mut age_ms, mut bytes) = (args.len() == 3 && is("OFF", arg(args, 2)), None, None);
    let usage = "'; usage: T.HISTORY table OFF|[KEEP 24h] [BYTES 64mb]";
    options((args, if is_off { 3 } else { 2 }), usage, |option, value| {
        match () {
            () if is("KEEP", option) => age_ms = Some(duration_ms(value)?),
            () if is("BYTES", option) => bytes = Some(config::bytes(str::from_utf8(value).ok()?)?),
            () => return None,
        }
        Some(())
    })?;
    Ok(on_table(context, args, async move |catalog, table| {
        catalog.admin().refresh_schema(&table.name()).await;
        let old = history::limits_of(&table).unwrap_or(DEFAULT_LIMITS);
        let limits =
            HistoryLimits { age_ms: age_ms.unwrap_or(old.age_ms), bytes: bytes.unwrap_or(old.bytes) };
        catalog.admin().set_history(&table.name(), (!is_off).then_some(limits)).await.map(|()| Answer::OK)
    }))
}

fn number(number: u64) -> Reply {
    Reply::Int(i64::try_from(number).unwrap_or(i64::MAX))
}

fn map<const N: usize>(facts: [(&'static str, Reply); N]) -> Reply {
    Reply::Map(facts.into_iter().map(|(name, fact)| (Reply::StaticBulk(name), fact)).collect())
}

/// `T.HISTORYINFO table`
#[expect(clippy::unnecessary_wraps, reason = "the command table needs this signature")]
pub(super) fn info(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    Ok(on_table(context, args, async |catalog, table| {
        let (period, limits) = (Period::current(&table).await?, history::limits_of(&table));
        let consumers = Consumer::list(&catalog, Some(&table.name())).await?.into_iter().map(|consumer| {
            let backlog = consumer.backlog_percent.map_or(Reply::Null, number);
            let cursor = Reply::bulk(consumer.cursor.as_str());
            map([("name", Reply::bulk(consumer.name)), ("cursor", cursor), ("backlog_percent", backlog)])
        });
        let facts = [
            ("keep_ms", limits.map_or(Reply::Null, |limits| number(limits.age_ms))),
            ("max_bytes", limits.map_or(Reply::Null, |limits| number(limits.bytes))),
            ("bytes", number(period.bytes)),
            ("since", Reply::bulk(time_text(period.start.time_ms()))),
            ("consumers", Reply::Array(consumers.collect())),
        ];
        Ok(map(facts).into())
    }))
}

/// Each change as JSON. A stamp is a string, because it exceeds the integers of JavaScript.
fn changes_json(table: &Table, schema: &Schema, changes: &[Change]) -> Result<Reply, TableError> {
    let (names, mut all, mut text) =
        (schema.attribute_names(), Vec::with_capacity(changes.len()), Vec::new());
    for together in changes.chunk_by(|one, other| one.stamp.time_ms() == other.stamp.time_ms()) {
        let time = time_text(together[0].stamp.time_ms());
        for Change { stamp, cause, old, new } in together {
            let mut digits = NumBuffer::new();
            let head = [
                r#"{"stamp":""#,
                stamp.0.format_into(&mut digits),
                r#"","time":""#,
                &time,
                r#"","cause":""#,
                cause.name(),
                r#"","key":"#,
            ];
            text.clear();
            head.iter().for_each(|part| text.extend_from_slice(part.as_bytes()));
            new.iter().chain(old).take(1).for_each(|row| record::put_key(table, row, &mut text));
            for (name, row) in [(br#","old":"#, old), (br#","new":"#, new)] {
                text.extend_from_slice(name);
                match row {
                    Some(row) => record::put_whole_row(table, &names, row, &mut text)?,
                    None => text.extend_from_slice(b"null"),
                }
            }
            text.push(b'}');
            all.push(Reply::Bulk(text.clone()));
        }
    }
    Ok(Reply::Array(all))
}

/// `T.FEED table SNAPSHOT|NOW|cursor|CONSUMER name [COUNT n] [BLOCK ms]`
pub(super) fn feed(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let consumer = is("CONSUMER", arg(args, 2)).then(|| text(args, 3));
    let (from, mut wanted, mut block_ms) = (Cursor::from(text(args, 2)), DEFAULT_BATCH, 0);
    let usage = "'; usage: T.FEED table SNAPSHOT|NOW|cursor|CONSUMER name [COUNT n] [BLOCK ms]";
    options((args, if consumer.is_some() { 4 } else { 3 }), usage, |option, value| {
        match () {
            () if is("COUNT", option) => wanted = count(value)?,
            () if is("BLOCK", option) => {
                block_ms = natural(value).map(|ms| if ms == 0 { MAX_BLOCK_MS } else { ms })?
            }
            () => return None,
        }
        Some(())
    })?;
    let until = Instant::now() + Duration::from_millis(block_ms.min(MAX_BLOCK_MS));
    Ok(on_table(context, args, async move |catalog, table| {
        let from = match consumer {
            Some(name) => {
                let consumer = Consumer::named(&catalog, &table.name(), &name, Keeping::Shared).await?;
                consumer.position(&table, &Cursor::snapshot()).await?
            }
            None => from,
        };
        let Batch { changes, is_reset, ends_snapshot, from, cursor, schema, .. } =
            history::read_waiting(&table, &from, wanted, Some(until)).await?;
        let facts = [
            ("from", Reply::bulk(from.as_str())),
            ("cursor", Reply::bulk(cursor.as_str())),
            ("reset", Reply::Int(is_reset.into())),
            ("ends_snapshot", Reply::Int(ends_snapshot.into())),
            ("changes", changes_json(&table, &schema, &changes)?),
        ];
        Ok(map(facts).into())
    }))
}

/// `T.VERSIONS table key [COUNT n]`
pub(super) fn versions(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let (key, mut most) = (arg(args, 2).to_vec(), DEFAULT_VERSIONS);
    options((args, 3), "'; usage: T.VERSIONS table key [COUNT n]", |option, value| {
        count(value).filter(|_| is("COUNT", option)).map(|count| most = count)
    })?;
    Ok(on_table(context, args, async move |catalog, table| {
        catalog.admin().refresh_schema(&table.name()).await;
        let key = match record::key_bytes(&table, &key) {
            Ok(key) => key,
            Err(refusal) => return Ok(refusal),
        };
        let changes = history::versions(&table, &key, most).await?;
        Ok(changes_json(&table, &table.schema(), &changes)?.into())
    }))
}

/// `T.CONSUMER table name SNAPSHOT|NOW|cursor|DELETE`
#[expect(clippy::unnecessary_wraps, reason = "the command table needs this signature")]
pub(super) fn consumer(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let (catalog, table, name, start) =
        (context.catalog.clone(), text(args, 1), text(args, 2), text(args, 3));
    let change = async move {
        let consumer = Consumer::named(&catalog, &table, &name, Keeping::Shared).await?;
        // The consumers of a dropped table can still be deleted.
        if is("DELETE", start.as_bytes()) {
            return consumer.remove().await.map(|existed| Answer::Int(existed.into()));
        }
        check_whole(&table)?;
        consumer.reset(&*catalog.get(&table)?, &start.into()).await.map(|()| Answer::OK)
    };
    Ok(Box::pin(async { change.await.unwrap_or_else(|cause| from_table_error(&cause)) }))
}

fn consumer_of(args: Args<'_>, positions: &Arc<Table>) -> Consumer {
    Consumer::in_table(positions.clone(), &text(args, 1), &text(args, 2))
}

/// `T.ACK table name from to`. Unlike other errors, its refusal discards the whole transaction.
pub(super) fn acknowledge<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match record::table(context, mnemon_table::SystemTable::CONSUMERS.name().as_bytes()) {
        Ok(positions) => {
            let key = positions.key_bytes(&consumer_of(args, &positions).key());
            Plan::Across(vec![(positions, key.into())], decide)
        }
        Err(_) => Plan::Across(Vec::new(), decide),
    }
}

fn decide<'a>(places: &[TableKey<'a>], args: Args<'a>, rows: &[Option<Row>]) -> Decision<'a> {
    let ([(positions, key)], [row]) = (places, rows) else {
        return Decision::Refused(Box::new(TableError::ConsumerMoved {
            table: text(args, 1),
            name: text(args, 2),
        }));
    };
    let stored = row.as_ref().map(|row| mnemon_term::RecordRef::trusted(row.body()));
    match consumer_of(args, positions).advance(stored, &text(args, 3).into(), &text(args, 4).into()) {
        Ok(record) => {
            let (key, body) = (key.clone(), record.into_bytes().into());
            let op = Op::Put { key, body, expiry: Expiry::Never, when: When::Always, over_bytes_only: false };
            Decision::CommitAcross(vec![TableOp { table: positions.id(), op }], |table, _, outcomes| {
                outcomes
                    .next()
                    .and_then(Result::err)
                    .map_or(Answer::OK, |cause| from_op_error(&table.name(), cause))
            })
        }
        Err(cause) => Decision::Refused(Box::new(cause)),
    }
}
