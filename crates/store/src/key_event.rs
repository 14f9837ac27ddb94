//! The events of a key, which describe a write without its value. A subscriber that needs only these keeps no row alive,
//! and lets writes change rows in place.

pub(crate) mod naming;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::collection::Collection;
use crate::event::{Cause, FieldChange};
use crate::row::Row;

/// The events of one operation, in order. Some changes have none, such as the acknowledgement of a stream entry.
pub type KeyEvents = SmallVec<KeyEvent, 8>;

/// One of Redis's keyspace events. The position of a variant is its tag in the log, so add new variants at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant is the Redis event of the same name")]
pub enum KeyEvent {
    New,
    Expired,
    Evicted,
    Del,
    Expire,
    Persist,
    RenameFrom,
    RenameTo,
    MoveFrom,
    MoveTo,
    CopyTo,
    Restore,
    Set,
    Setrange,
    Setbit,
    Append,
    Incrby,
    Incrbyfloat,
    Pfadd,
    Hset,
    Hincrby,
    Hincrbyfloat,
    Hdel,
    Hexpire,
    Hpersist,
    Hexpired,
    Lpush,
    Rpush,
    Lpop,
    Rpop,
    Lset,
    Linsert,
    Lrem,
    Ltrim,
    Sortstore,
    Sadd,
    Srem,
    Spop,
    Sunionstore,
    Sinterstore,
    Sdiffstore,
    Zadd,
    Zincr,
    Zrem,
    Zremrangebyrank,
    Zremrangebyscore,
    Zremrangebylex,
    Zpopmin,
    Zpopmax,
    Zunionstore,
    Zinterstore,
    Zdiffstore,
    Zrangestore,
    Xadd,
    Xtrim,
    Xdel,
    Xsetid,
    XgroupCreate,
    XgroupSetid,
    XgroupDestroy,
    XgroupCreateconsumer,
    XgroupDelconsumer,
}

impl KeyEvent {
    /// The event of a removed row.
    fn of_removal(cause: Cause) -> Self {
        match cause {
            Cause::Expired => Self::Expired,
            Cause::Evicted => Self::Evicted,
            Cause::Write | Cause::Delete | Cause::Clear => Self::Del,
        }
    }

    /// The event of the usual write to a row of this type.
    fn of_value(row: &Row) -> Option<Self> {
        match row.as_collection().as_deref() {
            None => Some(Self::Set),
            Some(Collection::Hash(_)) => Some(Self::Hset),
            Some(Collection::List(_)) => Some(Self::Rpush),
            Some(Collection::Set(_)) => Some(Self::Sadd),
            Some(Collection::SortedSet(_)) => Some(Self::Zadd),
            Some(Collection::Stream(_)) => Some(Self::Xadd),
            Some(Collection::Bag(_)) => None,
        }
    }

    /// Estimates the events of a changed row, for a replica that reports only rows.
    #[must_use]
    pub fn of_rows(cause: Cause, old: Option<&Row>, new: Option<&Row>) -> KeyEvents {
        let Some(new) = new else { return [Self::of_removal(cause)].into_iter().collect() };
        let (had, expires) = (old.and_then(Row::expires_at), new.expires_at());
        let len = |row: &Row| row.as_collection().map_or(0, |collection| collection.len());
        let has_same_value = old.is_some_and(|old| old.body() == new.body() && len(old) == len(new));
        let has_shrunk = old.is_some_and(|old| len(old) > len(new));
        let written = match Self::of_value(new) {
            _ if has_same_value && had != expires => expires.is_none().then_some(Self::Persist),
            Some(Self::Sadd) if has_shrunk => Some(Self::Srem),
            Some(Self::Zadd) if has_shrunk => Some(Self::Zrem),
            Some(Self::Xadd) if has_shrunk => Some(Self::Xdel),
            usual => usual,
        };
        let expire = (expires.is_some() && expires != had).then_some(Self::Expire);
        [old.is_none().then_some(Self::New), written, expire].into_iter().flatten().collect()
    }

    /// Estimates the events of changed fields, for a replica that reports only rows.
    #[must_use]
    pub fn of_fields(fields: &[FieldChange]) -> KeyEvents {
        let has = |is_set| fields.iter().any(|(_, value)| value.is_some() == is_set);
        [has(true).then_some(Self::Hset), has(false).then_some(Self::Hdel)].into_iter().flatten().collect()
    }
}
