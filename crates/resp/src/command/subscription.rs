//! `T.SUBSCRIBE` and `T.UNSUBSCRIBE`: table events as push messages.
//!
//! Each command has one ordinary reply in both protocols. Clients match replies to commands by order and
//! treat only well-known pushes as replies, so replying with a push would misalign all later replies.
//!
//! An event is `["t.event", table, cause, clock, …]`, where the cause is `write`, `delete`, `expired`,
//! `evicted`, `clear` or `fields`. The clock is followed by the record for a write, the key for a removal,
//! and the key and a map of fields (null if removed) for `fields`. Everything except that map is JSON. A
//! detailed subscription adds the previous record, or null. `["t.event", table, "lagged"]` means that events
//! were dropped and the client must read the table again.
//!
//! Clients whose libraries do not support these messages can subscribe to the channel
//! `__mnemon__:table:NAME`, which carries each event as a JSON message.

use std::sync::Arc;

use mnemon_table::{Detail, Event, Table, TableError};
use mnemon_term::{Term, TermRef, json};

use crate::answer::Answer;
use crate::client::{Client, NewSubscription};
use crate::command::argument::{arg, is};
use crate::command::{named_table, record};
use crate::error_reply;
use crate::executor::{Execution, Executor};
use crate::protocol::{Args, Reply};

/// `T.SUBSCRIBE table [DETAILED]`
pub(super) fn subscribe(client: &mut Client, args: Args<'_>) -> Execution {
    let detail = match args.get(2) {
        None => None,
        Some(option) if is("DETAILED", option) && args.len() == 3 => Some(Detail::Detailed),
        Some(option) => {
            let after = "'; usage: T.SUBSCRIBE table [DETAILED]";
            return Execution::Done(error_reply::with_quoted_input("ERR unknown option '", option, after));
        }
    };
    let followed = subscribable_table(&client.executor, arg(args, 1)).and_then(|table| {
        client.subscriptions.follow(table, detail).map_err(|error| error_reply::from_table_error(&error))
    });
    let NewSubscription { name, clock, start } = match followed {
        Ok(followed) => followed,
        Err(refusal) => return Execution::Done(refusal),
    };
    let count = Reply::Int(i64::try_from(client.subscriptions.followed_count()).unwrap_or(i64::MAX));
    let clock = Reply::Int(i64::try_from(clock).unwrap_or(i64::MAX));
    let answer = Reply::Array(vec![Reply::StaticBulk("t.subscribe"), Reply::bulk(name), count, clock]);
    match start {
        None => Execution::Done(answer.into()),
        Some(start) => Execution::Later(Box::pin(async move {
            // The wait also ends if the table is dropped.
            drop(start.await);
            answer.into()
        })),
    }
}

/// Looks up a table to subscribe to, wherever its rows are.
pub(super) fn subscribable_table(executor: &Executor, name: &[u8]) -> Result<Arc<Table>, Answer> {
    let whole = std::str::from_utf8(name).ok().and_then(|name| executor.host.catalog.get(name).ok());
    whole.filter(|table| table.is_remote()).map_or_else(|| named_table(&executor.context(), name), Ok)
}

/// `T.UNSUBSCRIBE [table ...]`: without tables, all.
pub(super) fn unsubscribe(client: &mut Client, args: Args<'_>) -> Execution {
    let names: Vec<String> = if args.len() > 1 {
        args.skip(1).iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect()
    } else {
        client.subscriptions.followed()
    };
    names.iter().for_each(|name| client.subscriptions.unfollow(name));
    let mut names = names.into_iter();
    let mut parts = ended(names.next(), client.subscriptions.followed_count());
    parts.extend(names.map(Reply::bulk));
    Execution::Done(Reply::Array(parts).into())
}

/// The message for a client whose subscription has ended because the table was dropped.
pub(crate) fn table_dropped_message(table: String, left: usize) -> Answer {
    Reply::Push(ended(Some(table), left)).into()
}

fn ended(table: Option<String>, left: usize) -> Vec<Reply> {
    let name = table.map_or(Reply::Null, Reply::bulk);
    vec![Reply::StaticBulk("t.unsubscribe"), name, Reply::Int(i64::try_from(left).unwrap_or(i64::MAX))]
}

/// An event as a message of a channel.
pub(crate) fn event_message(table: &Table, channel: &[u8], event: &Event) -> Answer {
    let text = event_json(table, event).unwrap_or_else(|error| {
        log_dropped(&error);
        br#"{"event":"lagged"}"#.to_vec()
    });
    Reply::Push(vec![Reply::StaticBulk("message"), Reply::bulk(channel), Reply::Bulk(text)]).into()
}

#[cold]
fn log_dropped(error: &TableError) {
    tracing::warn!(%error, "cannot encode a table event; the subscriber receives `lagged` instead");
}

fn event_json(table: &Table, event: &Event) -> Result<Vec<u8>, TableError> {
    let begin = |name: &str, clock: u64| format!(r#"{{"event":"{name}","clock":{clock}"#).into_bytes();
    let mut text = match event {
        Event::Row { clock, cause, old, new } => {
            let mut text = begin(cause.name(), *clock);
            if let Some(row) = new.as_ref().or(old.as_ref()) {
                text.extend_from_slice(b",\"key\":");
                text.extend(record::key_json(table, row));
            }
            if let Some(new) = new {
                text.extend_from_slice(b",\"record\":");
                text.extend(record::row_json(table, new)?);
            }
            text
        }
        Event::Fields { clock, key, fields } => {
            let mut text = begin("fields", *clock);
            text.extend_from_slice(b",\"key\":");
            json::write(TermRef::Binary(key), &mut text);
            text.extend_from_slice(b",\"fields\":");
            let value = |new: &Option<Box<[u8]>>| {
                new.as_ref().map_or_else(Term::nil, |value| Term::Binary(value.to_vec()))
            };
            let fields = fields.iter().map(|(field, new)| (Term::Binary(field.to_vec()), value(new)));
            json::write(&Term::Map(fields.collect()), &mut text);
            text
        }
        Event::Cleared { clock } => begin("clear", *clock),
        _ => br#"{"event":"lagged""#.to_vec(),
    };
    text.push(b'}');
    Ok(text)
}

/// An event as the push message of a subscription.
pub(crate) fn event_answer(table: &Table, name: &str, detail: Detail, event: &Event) -> Answer {
    let parts = event_parts(table, name, detail, event).unwrap_or_else(|error| {
        log_dropped(&error);
        vec![Reply::StaticBulk("t.event"), Reply::bulk(name), Reply::StaticBulk("lagged")]
    });
    Reply::Push(parts).into()
}

fn event_parts(table: &Table, name: &str, detail: Detail, event: &Event) -> Result<Vec<Reply>, TableError> {
    let number = |clock: &u64| Reply::Int(i64::try_from(*clock).unwrap_or(i64::MAX));
    let mut parts = vec![Reply::StaticBulk("t.event"), Reply::bulk(name)];
    match event {
        Event::Row { clock, cause, old, new } => {
            parts.extend([Reply::StaticBulk(cause.name()), number(clock)]);
            parts.push(match (new, old) {
                (Some(new), _) => Reply::Bulk(record::row_json(table, new)?),
                (None, Some(old)) => Reply::Bulk(record::key_json(table, old)),
                (None, None) => Reply::Null,
            });
            if detail == Detail::Detailed {
                let json = old.as_ref().map(|row| record::row_json(table, row)).transpose()?;
                parts.push(json.map_or(Reply::Null, Reply::Bulk));
            }
        }
        Event::Fields { clock, key, fields } => {
            let mut text = Vec::new();
            json::write(TermRef::Binary(key), &mut text);
            let value = |value: &Option<Box<[u8]>>| value.as_ref().map_or(Reply::Null, Reply::bulk);
            let fields = fields.iter().map(|(field, new)| (Reply::bulk(field), value(new))).collect();
            parts.extend([Reply::StaticBulk("fields"), number(clock), Reply::Bulk(text), Reply::Map(fields)]);
        }
        Event::Cleared { clock } => parts.extend([Reply::StaticBulk("clear"), number(clock)]),
        // `Event` may gain variants. Unknown ones are reported to the client as a gap.
        _ => parts.push(Reply::StaticBulk("lagged")),
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_store::{Row, SystemClock};
    use mnemon_table::Catalog;
    use mnemon_table::schema::{Schema, parse_attributes};
    use mnemon_term::Record;

    use super::*;
    use crate::protocol::Version;

    #[tokio::test]
    async fn a_record_that_cannot_be_encoded_is_reported_instead_of_sent_as_an_empty_object() {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        let schema = Schema::builder("t").attributes(parse_attributes("id,v").unwrap()).build().unwrap();
        let table = catalog.admin().create(schema).await.unwrap();
        let too_short = Record::new(&[Term::from(7)]).unwrap().into_bytes();
        let row = Row::bytes(1, None, b"key", &too_short);

        let error = record::replies(&table, &row, &mut Vec::new()).unwrap_err();
        assert!(matches!(&error, TableError::BadRecord { cause, .. } if cause.contains("key 7")), "{error}");

        let event = Event::Row { clock: 1, cause: mnemon_store::Cause::Write, old: None, new: Some(row) };
        for answer in
            [event_message(&table, b"c", &event), event_answer(&table, "t", Detail::Detailed, &event)]
        {
            let mut bytes = Vec::new();
            answer.write(Version::Resp2, &mut bytes);
            let text = String::from_utf8_lossy(&bytes);
            assert!(text.contains("lagged") && !text.contains("{}"), "{text}");
        }
    }
}
