//! Maps table events to Redis's event names.

use std::sync::Arc;

use mnemon_store::collection::{End, ListEdit};
use mnemon_store::{Cause, Collection, Row};
use mnemon_table::Event;

use super::Class;

/// Calls `notify` with the class, name and key of each notification for an event.
pub(super) fn each(event: &Event, mut notify: impl FnMut(Class, &'static str, &[u8])) {
    match event {
        Event::Row { cause, old, new, .. } => {
            let Some(row) = new.as_ref().or(old.as_ref()) else { return };
            let mut notify = |class, name| notify(class, name, row.key());
            match (cause, new) {
                (_, Some(new)) => written(old.as_ref(), new, notify),
                (Cause::Expired, None) => notify(Class::Expired, "expired"),
                (Cause::Evicted, None) => notify(Class::Evicted, "evicted"),
                (_, None) => notify(Class::Generic, "del"),
            }
        }
        Event::Fields { key, fields, .. } => {
            if fields.iter().any(|(_, value)| value.is_some()) {
                notify(Class::Hash, "hset", key);
            }
            if fields.iter().any(|(_, value)| value.is_none()) {
                notify(Class::Hash, "hdel", key);
            }
        }
        // Redis also sends no notification when a database is flushed or swapped.
        _ => {}
    }
}

/// Whether only the time to live has changed.
fn is_same_value(old: &Row, new: &Row) -> bool {
    match (old.as_collection(), new.as_collection()) {
        (Some(old), Some(new)) => Arc::ptr_eq(old, new),
        (None, None) => old.expires_at() != new.expires_at() && old.body() == new.body(),
        _ => false,
    }
}

fn written(old: Option<&Row>, new: &Row, mut notify: impl FnMut(Class, &'static str)) {
    let (had, expires) = (old.and_then(Row::expires_at), new.expires_at());
    if old.is_some_and(|old| is_same_value(old, new)) {
        return match expires {
            Some(_) => notify(Class::Generic, "expire"),
            None if had.is_some() => notify(Class::Generic, "persist"),
            None => {}
        };
    }
    if old.is_none() {
        notify(Class::New, "new");
    }
    let Some(value) = new.as_collection() else {
        notify(Class::String, "set");
        if expires.is_some() && expires != had {
            notify(Class::Generic, "expire");
        }
        return;
    };
    let before = old.and_then(Row::as_collection).map(|value| &**value);
    if let Some((class, name)) = changed(before, value) {
        notify(class, name);
    }
}

fn changed(before: Option<&Collection>, value: &Collection) -> Option<(Class, &'static str)> {
    // Ignore a previous value of a different type.
    let before = before.filter(|before| std::mem::discriminant(*before) == std::mem::discriminant(value));
    let has_shrunk = before.is_some_and(|before| before.len() > value.len());
    Some(match value {
        Collection::List(list) => (
            Class::List,
            match list.last_edit() {
                ListEdit::Pushed(End::First) => "lpush",
                ListEdit::Pushed(End::Last) | ListEdit::Written => "rpush",
                ListEdit::Popped(End::First) => "lpop",
                ListEdit::Popped(End::Last) => "rpop",
                ListEdit::Set => "lset",
                ListEdit::Inserted => "linsert",
                ListEdit::Removed => "lrem",
                ListEdit::Trimmed => "ltrim",
            },
        ),
        Collection::Set(_) => (Class::Set, if has_shrunk { "srem" } else { "sadd" }),
        Collection::SortedSet(_) => (Class::SortedSet, if has_shrunk { "zrem" } else { "zadd" }),
        Collection::Stream(stream) => {
            let last = match before {
                Some(Collection::Stream(before)) => Some(before.facts().last),
                _ => None,
            };
            if last != Some(stream.facts().last) {
                (Class::Stream, "xadd")
            } else if has_shrunk {
                (Class::Stream, "xdel")
            } else {
                // Group reads and acknowledgements change no entry.
                return None;
            }
        }
        Collection::Hash(_) => (Class::Hash, if has_shrunk { "hdel" } else { "hset" }),
        _ => return None,
    })
}
