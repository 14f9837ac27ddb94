//! Maps the changes of keys to Redis's event names.

use mnemon_store::collection::{End, ListEdit};
use mnemon_store::{Cause, Edit, KeyChange};

use super::Class;

/// Calls `notify` with the class and name of each notification for a change.
pub(super) fn each(change: KeyChange, mut notify: impl FnMut(Class, &'static str)) {
    match change {
        KeyChange::Created(edit) => {
            notify(Class::New, "new");
            each_of_edit(edit, notify);
        }
        KeyChange::Edited(edit) => each_of_edit(edit, notify),
        KeyChange::Removed(Cause::Expired) => notify(Class::Expired, "expired"),
        KeyChange::Removed(Cause::Evicted) => notify(Class::Evicted, "evicted"),
        KeyChange::Removed(_) => notify(Class::Generic, "del"),
        KeyChange::ExpirySet => notify(Class::Generic, "expire"),
        KeyChange::ExpiryRemoved => notify(Class::Generic, "persist"),
    }
}

fn each_of_edit(edit: Edit, mut notify: impl FnMut(Class, &'static str)) {
    let (class, name) = match edit {
        Edit::Bytes => (Class::String, "set"),
        Edit::ExpiringBytes => {
            notify(Class::String, "set");
            (Class::Generic, "expire")
        }
        Edit::FieldsSet => (Class::Hash, "hset"),
        Edit::FieldsRemoved => (Class::Hash, "hdel"),
        Edit::FieldsSetAndRemoved => {
            notify(Class::Hash, "hset");
            (Class::Hash, "hdel")
        }
        Edit::List(edit) => (Class::List, list_name(edit)),
        Edit::SetAdded => (Class::Set, "sadd"),
        Edit::SetRemoved => (Class::Set, "srem"),
        Edit::SortedSetAdded => (Class::SortedSet, "zadd"),
        Edit::SortedSetRemoved => (Class::SortedSet, "zrem"),
        Edit::StreamAdded => (Class::Stream, "xadd"),
        Edit::StreamRemoved => (Class::Stream, "xdel"),
        Edit::Other => return,
    };
    notify(class, name);
}

fn list_name(edit: ListEdit) -> &'static str {
    match edit {
        ListEdit::Pushed(End::First) => "lpush",
        ListEdit::Pushed(End::Last) | ListEdit::Written => "rpush",
        ListEdit::Popped(End::First) => "lpop",
        ListEdit::Popped(End::Last) => "rpop",
        ListEdit::Set => "lset",
        ListEdit::Inserted => "linsert",
        ListEdit::Removed => "lrem",
        ListEdit::Trimmed => "ltrim",
    }
}
