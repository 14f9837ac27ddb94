//! Splits a request for a partitioned table into one for each partition, and merges the replies.
//!
//! Invariants: the result of a read covers all partitions or is an error. A write that was applied only in part fails
//! with `OutcomeUnknown`. Nothing here is atomic across partitions; `cross_group` adds that for strong tables.

mod confinement;
mod fold;
mod here;
mod merge;

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_store::{Commit, Kind, Source, TableOp};
use mnemon_term::Term;

use super::Destination;
use super::remote::{Read, Reply, Request, Write};
use crate::directory::{NOT_IN_PARTITIONS, Partitioned};
use crate::error::TableError;
use crate::local::reading::Step;
use crate::query::{Planner, Query, Route};
use crate::table_version::TableVersion;
use merge::Order;

pub(crate) use merge::Merge;

/// The requests for the partitions, and how to merge their replies.
type Split = (Vec<(Destination, Arc<Request>)>, Merge);

impl TableVersion {
    /// Splits a request for the whole table.
    ///
    /// # Errors
    /// `NoTable`; `Unsupported` if the request cannot be split.
    pub(crate) fn split(&self, of: &Partitioned, request: &Arc<Request>) -> Result<Split, TableError> {
        if self.is_dropped() {
            return Err(TableError::NoTable(self.name()));
        }
        let all = || (0..of.names().len()).collect();
        let (partitions, merge): (Vec<usize>, _) = match &**request {
            Request::Schema => (Vec::new(), Merge::Sum),
            Request::Size | Request::BagRecords => (all(), Merge::Sum),
            Request::Info => (all(), Merge::Info),
            Request::Clear => (all(), Merge::Writes),
            Request::Write(write) => (vec![of.of_key_bytes(&self.key_of(write))], Merge::First),
            Request::Read(Read::Lookup(key))
            | Request::TakeLease(key)
            | Request::TimeToLive(key)
            | Request::Expire { key, .. } => (vec![of.of_key_bytes(&self.key(key))], Merge::First),
            // The keys of a blocked client may be in different partitions after a change of the layout.
            Request::JoinQueue(awaited)
                if awaited.keys.windows(2).all(|pair| of.of_row(&pair[0]) == of.of_row(&pair[1])) =>
            {
                (Vec::from_iter(awaited.keys.first().map(|key| of.of_row(key))), Merge::First)
            }
            Request::Read(Read::Step(step, _)) if self.kind() == Kind::OrderedSet => {
                (all(), Merge::OutermostKey(*step))
            }
            Request::Read(Read::Step(_, key)) => return Ok(self.split_walk(of, key.first())),
            Request::Read(search) => self.split_search(of, search)?,
            Request::Commit(commit) => {
                let parts = split_commit(of, Commit::decode(commit)?)?.into_iter();
                let parts = parts.map(|(partition, commit)| (of.destination(partition), Arc::new(commit)));
                return Ok((parts.collect(), Merge::Writes));
            }
            _ => return Err(TableError::Unsupported { table: self.name(), cause: NOT_IN_PARTITIONS }),
        };
        let parts = partitions.into_iter().map(|partition| (of.destination(partition), request.clone()));
        Ok((parts.collect(), merge))
    }

    /// The destinations that may hold records that match a query.
    ///
    /// # Errors
    /// `NoTable`, `BadQuery`.
    pub(crate) fn destinations_of_search(&self, query: &Query) -> Result<Vec<Destination>, TableError> {
        let Some(of) = self.partitions() else { return Ok(self.destinations()) };
        let (parts, _) = self.split(of, &Arc::new(Request::Read(Read::Select(query.clone()))))?;
        Ok(parts.into_iter().map(|(to, _)| to).collect())
    }

    /// The encoded key that a write changes.
    pub(crate) fn key_of(&self, write: &Write) -> Vec<u8> {
        match write {
            Write::Delete(key) | Write::Count { key, .. } => self.key_bytes(key),
            Write::Put { record, .. }
            | Write::PutIf { record, .. }
            | Write::InsertNew(record)
            | Write::DeleteObject(record) => {
                let mut key = Vec::new();
                self.schema().key_of(record.as_ref(), &mut key);
                key
            }
        }
    }

    /// Splits a step of a traversal that visits the partitions in sequence.
    fn split_walk(&self, of: &Partitioned, after: Option<&Term>) -> Split {
        let step = |step, key| Arc::new(Request::Read(Read::Step(step, key)));
        let own = after.map(|key| (of.of_key_bytes(&self.key(key)), step(Step::Next, vec![key.clone()])));
        let (later, first) = (own.as_ref().map_or(0, |(own, _)| own + 1), step(Step::First, Vec::new()));
        let parts = own.into_iter().chain((later..of.names().len()).map(|later| (later, first.clone())));
        (parts.map(|(partition, request)| (of.destination(partition), request)).collect(), Merge::FirstKey)
    }

    /// The key after `key` in the same partition of a `set` or `bag`. This saves asking the later partitions.
    pub(crate) async fn next_in_partition(&self, key: &Term) -> Option<Term> {
        let of = self.partitions().filter(|_| self.kind() != Kind::OrderedSet)?;
        let to = of.destination(of.of_key_bytes(&self.key(key)));
        let next = self.ask_at(to, Request::Read(Read::Step(Step::Next, vec![key.clone()]))).await;
        next.and_then(Reply::key).ok()?
    }

    /// The partitions that may hold records that a search finds.
    fn split_search(&self, of: &Partitioned, search: &Read) -> Result<(Vec<usize>, Merge), TableError> {
        let (schema, mut limit, mut reverse) = (self.schema(), None, false);
        let (partitions, order) = match search {
            Read::Range(_) if self.kind() != Kind::OrderedSet => {
                let cause = "only an ordered_set supports key ranges; use match or select instead";
                return Err(TableError::Unsupported { table: self.name(), cause });
            }
            Read::Range(range) => {
                (limit, reverse) = (range.limit, range.reverse);
                (None, Order::Keys)
            }
            Read::Index { attribute, .. } => {
                (None, schema.index_named(attribute).cloned().map_or(Order::Any, Order::Index))
            }
            Read::Match(pattern) => self.narrow(of, Planner::of(&schema).route(&pattern.to_condition())),
            // `selection::complete` sorts the records.
            Read::Select(query) if query.sort().is_some() => {
                (self.narrow(of, query.bound_to(&schema)?.route(&schema)).0, Order::Any)
            }
            Read::Select(query) => {
                (limit, reverse) = (query.max_records(), query.is_reverse());
                self.narrow(of, query.bound_to(&schema)?.route(&schema))
            }
            Read::Lookup(_) | Read::Step(..) => (None, Order::Any),
        };
        let partitions = partitions.unwrap_or_else(|| (0..of.names().len()).collect());
        Ok((partitions, Merge::Records { order, limit, reverse }))
    }

    /// The partitions of the keys that a route names, if it names any, and the order in which each partition
    /// returns the matching records.
    fn narrow(&self, of: &Partitioned, route: Route) -> (Option<Vec<usize>>, Order) {
        let by_key = if self.kind() == Kind::OrderedSet { Order::Keys } else { Order::Any };
        match route {
            Route::Keys(keys) => {
                let mut partitions: Vec<usize> = keys.iter().map(|key| of.of_key_bytes(key)).collect();
                partitions.sort_unstable();
                partitions.dedup();
                (Some(partitions), by_key)
            }
            Route::Spans(Source::Rows, _) | Route::Scan => (None, by_key),
            Route::Spans(Source::Index(index), _) => (None, Order::Index(index)),
        }
    }
}

/// Splits a commit's operations by the partitions of their keys.
pub(crate) fn split_commit(
    of: &Partitioned,
    commit: Commit<'_>,
) -> Result<Vec<(usize, Request)>, TableError> {
    let mut parts = BTreeMap::<usize, Vec<TableOp<'_>>>::new();
    for op in commit.ops {
        parts.entry(of.of_row(op.op.key().unwrap_or_default())).or_default().push(op);
    }
    let encode = |(partition, ops)| {
        let part = Commit { ops, with_before: commit.with_before, ..Commit::default() };
        Ok((partition, Request::Commit(part.encode()?)))
    };
    parts.into_iter().map(encode).collect()
}
