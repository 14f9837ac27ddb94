//! A commit consists of a read set, operations and a timestamp. It is data, never a closure, so it can be
//! logged and replicated.

use std::collections::BTreeSet;
use std::ops::Bound;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::encoding;
use crate::error::StoreError;
use crate::event::{Change, TableId};
use crate::explicit_locks::Holder;
use crate::index_id::IndexId;
use crate::op::{Bytes, Op, OpError, Outcome};
use crate::receipts::{ReplySource, RequestId};
use crate::snapshot::Snapshot;
use crate::stamp::Stamp;

/// A key that was read, and its version at that time.
pub type Seen = (Box<[u8]>, u64);

/// An entry in a commit's read set: a condition that must still hold when the commit is applied.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Check<'a> {
    /// The row has this version. Version 0 means that the row is absent.
    Key {
        /// The row's table.
        table: TableId,
        /// The row's key.
        #[serde(borrow)]
        key: Bytes<'a>,
        /// Its version.
        version: u64,
    },
    /// A scan returns the same keys with the same versions.
    Scan {
        /// The table.
        table: TableId,
        /// The attribute of the index that was scanned, or `None` for a scan of the rows.
        index: Option<IndexId>,
        /// The scan's start bound: a key, or an index's composite key.
        from: Bound<Box<[u8]>>,
        /// The scan's end bound.
        to: Bound<Box<[u8]>>,
        /// The keys and versions that the scan returned.
        seen: Vec<Seen>,
    },
    /// The table's schema has this version.
    Schema {
        /// The table.
        table: TableId,
        /// Its schema's version.
        version: u64,
    },
    /// The table has not been swapped since the commit with this clock. Key checks alone cannot detect a
    /// swap, because rows keep their versions.
    Swapped {
        /// The table.
        table: TableId,
        /// The value of [`crate::TableReplica::swapped`].
        clock: u64,
    },
    /// The table's record layout has not changed since the commit's records were validated. Otherwise the
    /// commit is rejected with `WriteLocked`.
    SchemaEpoch {
        /// The table.
        table: TableId,
        /// The value of [`crate::Store::schema_epoch`] before the schema was read.
        epoch: u64,
    },
    /// The table has this definition. Unlike a schema version, this also detects that the ID has been reused.
    Definition {
        /// The table.
        table: TableId,
        /// The value of [`crate::TableReplica::definition_digest`].
        digest: u64,
    },
    /// The transaction still has its [lock](crate::two_phase::Step::Lock) on the whole table. The group checks this
    /// before the commit reaches the store.
    Locked {
        /// The table.
        table: TableId,
    },
    /// No row has any of these values in a unique index, apart from the rows that the commit writes. Otherwise the
    /// commit is rejected with `Duplicate`.
    Unused {
        /// The table, which is a partition.
        table: TableId,
        /// The index.
        index: IndexId,
        /// Results of [`IndexId::occupied_values`].
        values: Vec<Vec<u8>>,
    },
    /// The node that has requested the commit has not withdrawn it. The group checks this before the commit reaches
    /// the store, and keeps a [receipt](crate::receipts).
    Request {
        /// A table of the group to which the request was sent.
        table: TableId,
        /// The request.
        id: RequestId,
        /// The source from which the reply can be recovered.
        reply: ReplySource,
    },
    /// The commit must not overtake earlier ones of the same [pipeline](crate::Precondition::pipeline). Only the proposing
    /// replica sees this check.
    Pipeline {
        /// A table of the commit.
        table: TableId,
        /// The pipeline.
        id: u64,
    },
    /// The table is still reserved, and its predecessor still fenced. The group checks this before the commit reaches
    /// the store, and opens the table when it applies the commit. Only in a two-phase commit, from format level 19.
    Successor {
        /// The reserved table.
        table: TableId,
        /// The table that it replaces, unless it is new.
        replaces: Option<Predecessor>,
    },
    /// No later commit has added a key, or removed one that had not expired. Replicas that were restored from snapshots may
    /// judge this differently, so it must not enter a Raft log.
    Listing {
        /// The table.
        table: TableId,
        /// The value of [`crate::Store::settled_clock`] before the keys were read.
        clock: u64,
    },
    /// No [explicit lock](crate::explicit_locks) of another transaction excludes the commit's reads and writes. Otherwise
    /// the commit is rejected with `Locked`. A group checks this before the commit reaches the store. From format level 19.
    Locks {
        /// Any table of the commit. The check covers all its tables in that group.
        table: TableId,
        /// The transaction's own locks.
        holder: Option<Box<Holder>>,
    },
    /// The commit is part of a transaction over several groups, and has this stamp. In a
    /// [`Decide`](crate::two_phase::Step::Decide), it is the lowest that the primary may choose. From format level 19.
    Stamp {
        /// Any table of the commit.
        table: TableId,
        /// The stamp.
        stamp: Stamp,
    },
}

/// The table that a [`Check::Successor`] replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    /// The fenced table.
    pub table: TableId,
    /// The ID of its fence.
    pub fence: u64,
    /// Whether it stays, and takes over the successor's rows. The ID of a database is fixed.
    pub keeps_id: bool,
}

impl Check<'_> {
    /// The check for a request whose reply follows from the commit's outcomes.
    #[must_use]
    pub fn of_request(table: TableId, id: RequestId) -> Self {
        Self::Request { table, id, reply: ReplySource::Outcomes }
    }

    /// The table that was read.
    #[must_use]
    pub fn table(&self) -> TableId {
        match self {
            Self::Key { table, .. }
            | Self::Scan { table, .. }
            | Self::Schema { table, .. }
            | Self::Swapped { table, .. }
            | Self::Locked { table }
            | Self::Unused { table, .. }
            | Self::Request { table, .. }
            | Self::Pipeline { table, .. }
            | Self::Listing { table, .. }
            | Self::Locks { table, .. }
            | Self::Stamp { table, .. }
            | Self::Successor { table, .. }
            | Self::Definition { table, .. }
            | Self::SchemaEpoch { table, .. } => *table,
        }
    }

    /// The stamp, if this is a [`Check::Stamp`].
    #[must_use]
    pub fn stamp(&self) -> Option<Stamp> {
        if let Self::Stamp { stamp, .. } = self { Some(*stamp) } else { None }
    }

    /// The key that was read, if this is a key check.
    #[must_use]
    pub fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Key { key, .. } => Some(key),
            _ => None,
        }
    }
}

/// One operation on one table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableOp<'a> {
    /// The table.
    pub table: TableId,
    /// The operation.
    #[serde(borrow)]
    pub op: Op<'a>,
}

/// A set of operations that is applied atomically.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Commit<'a> {
    /// The group's time when the commit was made, in milliseconds since the epoch. Rows expired by then are absent.
    pub time_ms: u64,
    /// The read set. The commit is rejected if any check fails.
    #[serde(borrow)]
    pub checks: Vec<Check<'a>>,
    /// The operations, in order.
    #[serde(borrow)]
    pub ops: Vec<TableOp<'a>>,
    /// Whether to return a snapshot of the state just before the commit, along with each operation's changes.
    /// Queries inside Redis's `EXEC` are evaluated against these.
    pub with_before: bool,
}

impl<'a> Commit<'a> {
    /// The commit of one operation that was prepared in a schema epoch.
    #[must_use]
    pub fn of_op(table: TableId, epoch: u64, time_ms: u64, op: &Op<'a>) -> Self {
        let (checks, ops) =
            (vec![Check::SchemaEpoch { table, epoch }], vec![TableOp { table, op: op.clone() }]);
        Self { time_ms, checks, ops, with_before: false }
    }

    /// The tables of the checks and operations.
    #[must_use]
    pub fn tables(&self) -> BTreeSet<TableId> {
        self.checks.iter().map(Check::table).chain(self.ops.iter().map(|op| op.table)).collect()
    }

    /// The contents of each [`Check::Request`]. A batch of scripts has several.
    pub fn requests(&self) -> impl Iterator<Item = (RequestId, &ReplySource)> {
        self.checks.iter().filter_map(|check| match check {
            Check::Request { id, reply, .. } => Some((*id, reply)),
            _ => None,
        })
    }

    /// The contents of each [`Check::Successor`].
    pub fn successors(&self) -> impl Iterator<Item = (TableId, Option<Predecessor>)> {
        self.checks.iter().filter_map(|check| match *check {
            Check::Successor { table, replaces } => Some((table, replaces)),
            _ => None,
        })
    }

    /// Encodes the commit for a log or another replica.
    ///
    /// # Errors
    /// Encoder errors, which do not occur in practice.
    pub fn encode(&self) -> Result<Vec<u8>, StoreError> {
        encoding::append(self, Vec::new())
    }

    /// Decodes a commit, borrowing from `bytes`.
    ///
    /// # Errors
    /// `Encoding` if the bytes are not a valid commit.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, StoreError> {
        encoding::decode(bytes).map_err(StoreError::Encoding)
    }
}

/// The state before a commit and the commit's changes, for queries that are part of it.
#[derive(Debug)]
pub struct Before {
    /// The state just before the commit.
    pub snapshot: Snapshot,
    /// The changes in order, each with the index of the operation that made it.
    pub changes: Vec<(usize, Change)>,
}

/// The result of a commit.
#[derive(Debug, Default)]
pub struct Applied {
    /// The commit's clock, which is the version of all rows it wrote. For a read-only commit, this is the
    /// clock of the last commit that it may have seen.
    pub clock: u64,
    /// One outcome per operation, in order. A failed operation does not undo the others, as in Redis's
    /// `EXEC`.
    pub outcomes: SmallVec<Result<Outcome, OpError>, 1>,
    /// Present if the commit set `with_before`.
    pub before: Option<Box<Before>>,
    /// The stamp that the other groups of a decided transaction must use.
    pub stamp: Stamp,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::op::{Expiry, When};

    #[test]
    fn a_commit_comes_back_from_its_bytes() {
        let commit = Commit {
            time_ms: 12,
            checks: vec![
                Check::Key { table: TableId(3), key: b"k"[..].into(), version: 0 },
                Check::Scan {
                    table: TableId(3),
                    index: Some(IndexId::on(2)),
                    from: Bound::Included(b"a"[..].into()),
                    to: Bound::Unbounded,
                    seen: vec![(b"x"[..].into(), 9)],
                },
            ],
            ops: vec![TableOp {
                table: TableId(3),
                op: Op::Put {
                    key: b"k"[..].into(),
                    body: vec![0, 255].into(),
                    expiry: Expiry::At(5),
                    when: When::Absent,
                    over_bytes_only: false,
                },
            }],
            with_before: true,
        };
        let bytes = commit.encode().unwrap();
        let again = Commit::decode(&bytes).unwrap();
        assert_eq!(format!("{again:?}"), format!("{commit:?}"));
        assert!(Commit::decode(b"\xff\xff\xff").is_err());
    }
}
