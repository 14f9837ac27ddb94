//! Merges the replies of a table's partitions.

use mnemon_store::{IndexId, StoreError};
use mnemon_term::Record;

use crate::error::TableError;
use crate::local::reading::Step;
use crate::router::remote::Reply;
use crate::router::{Applied, Destination, describe_partial_write};
use crate::table_version::{TableInfo, TableVersion};

/// How the replies of the partitions are merged.
#[derive(Clone, Debug)]
pub(crate) enum Merge {
    /// There is only one reply.
    First,
    /// Add up the counts of a read.
    Sum,
    /// Add up the counts of a write.
    Writes,
    Info,
    Records {
        order: Order,
        limit: Option<usize>,
        reverse: bool,
    },
    /// Take the key of the first partition that returns one.
    FirstKey,
    /// Take the smallest or the largest key, depending on the step's direction.
    OutermostKey(Step),
}

/// The order in which each partition returns its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Any,
    Keys,
    /// The order of an index.
    Index(IndexId),
}

impl TableVersion {
    /// Merges the replies of partitions, which are in slot order.
    pub(crate) fn merge(
        &self,
        merge: Merge,
        parts: Vec<(Destination, Result<Reply, TableError>)>,
    ) -> Result<Reply, TableError> {
        if matches!(merge, Merge::Writes) {
            check_uniform(&parts)?;
        }
        let count = parts.len();
        debug_assert!(count <= 1 || !matches!(merge, Merge::First), "a result omits no partition");
        let mut replies = parts.into_iter().map(|(_, reply)| reply);
        match merge {
            Merge::First => replies.next().unwrap_or(Ok(Reply::NoSession)),
            Merge::Sum | Merge::Writes => {
                replies.map(|reply| reply?.count()).sum::<Result<_, _>>().map(Reply::Count)
            }
            Merge::Info => {
                let mut infos = replies.map(|reply| reply?.info());
                infos.try_fold(TableInfo::EMPTY, |sum, info| Ok(sum.plus(&info?))).map(Reply::Info)
            }
            Merge::Records { order, limit, reverse } => {
                let mut records = Vec::new();
                for reply in replies {
                    records.extend(reply?.records()?);
                }
                if order != Order::Any && count > 1 {
                    records.sort_by_cached_key(|(_, record)| self.position(&order, record));
                    if reverse {
                        records.reverse();
                    }
                }
                records.truncate(limit.unwrap_or(usize::MAX));
                Ok(Reply::Records(records))
            }
            Merge::FirstKey => {
                let first = replies.find_map(|reply| reply.and_then(Reply::key).transpose());
                Ok(Reply::Keys(first.transpose()?.into_iter().collect()))
            }
            Merge::OutermostKey(step) => {
                let keys = replies.filter_map(|reply| reply.and_then(Reply::key).transpose());
                let mut keys = keys.collect::<Result<Vec<_>, _>>()?;
                keys.sort_by_cached_key(|key| self.key_bytes(key));
                let is_forward = matches!(step, Step::First | Step::Next);
                let key = if is_forward { keys.into_iter().next() } else { keys.pop() };
                Ok(Reply::Keys(key.into_iter().collect()))
            }
        }
    }

    /// A record's sort key for `order`, as bytes that compare in that order.
    fn position(&self, order: &Order, record: &Record) -> Vec<u8> {
        let mut bytes = Vec::new();
        if let Order::Index(index) = order {
            index.encode_values(record.as_ref(), &mut bytes);
        }
        self.schema().key_of(record.as_ref(), &mut bytes);
        bytes
    }
}

/// Fails with `OutcomeUnknown` unless a write was applied in all partitions or in none.
fn check_uniform(parts: &[(Destination, Result<Reply, TableError>)]) -> Result<(), TableError> {
    let Some(cause) = parts.iter().find_map(|(_, reply)| reply.as_ref().err()) else { return Ok(()) };
    let applied = |reply: &Result<Reply, TableError>| match reply {
        Ok(_) => Applied::Yes,
        Err(TableError::OutcomeUnknown(_)) => Applied::Unknown,
        Err(_) => Applied::No,
    };
    let results: Vec<_> = parts.iter().map(|(to, reply)| (to.to_string(), applied(reply))).collect();
    match describe_partial_write(&results) {
        Some(partial) => Err(StoreError::OutcomeUnknown(format!("{partial}: {cause}")).into()),
        None => Ok(()),
    }
}

impl TableInfo {
    pub(crate) const EMPTY: Self = Self {
        size: 0,
        memory_bytes: 0,
        disc_bytes: None,
        expiring: 0,
        subscribers: 0,
        expired: 0,
        evicted: 0,
    };

    /// Adds the figures of another partition. A subscriber of the table counts once in each partition.
    fn plus(self, other: &Self) -> Self {
        Self {
            size: self.size + other.size,
            memory_bytes: self.memory_bytes + other.memory_bytes,
            disc_bytes: None,
            expiring: self.expiring + other.expiring,
            subscribers: self.subscribers.max(other.subscribers),
            expired: self.expired + other.expired,
            evicted: self.evicted + other.evicted,
        }
    }
}
