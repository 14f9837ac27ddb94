//! The interface of a replicated group, beyond ordering commits.
//!
//! A group's tables are created and dropped on all nodes at once. A node's catalog therefore follows the
//! changes that its replica has applied, regardless of which node requested them; see [`SchemaWatcher`].

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::copy::TableOptions;
use crate::error::StoreError;
use crate::event::TableId;
use crate::guarded_change::Fence;
use crate::index_id::IndexId;
use crate::record_shape::RecordShape;
use crate::replica::{CommitResult, Replica};
use crate::snapshot::Snapshot;
use crate::store::Store;
use crate::two_phase::{Step, StepResult, Unfinished};

/// The maximum size of an encoded commit in a Raft group.
pub const MAX_COMMIT_BYTES: usize = 32 << 20;

/// The first table number that a group assigns automatically. Lower numbers are reserved for tables with
/// fixed numbers.
pub const FIRST_AUTO_TABLE_NUMBER: u32 = 1 << 8;

/// The timestamp of an eventual write contains its member's ID modulo this number.
pub const MEMBER_TAGS: u64 = 1 << 10;

/// A table to be created on all replicas of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTable {
    /// Its name, which no other table of the group may have.
    pub name: String,
    /// Its fixed number, if it has one that is the same on all nodes. Must be below [`FIRST_AUTO_TABLE_NUMBER`].
    pub number: Option<u32>,
    /// The table's schema version while it is reserved and not yet visible.
    pub version: u64,
    /// Its storage options.
    pub spec: TableOptions,
    /// The positions of the attributes to index.
    pub indexes: Vec<IndexId>,
    /// Its definition, which only the layers above the store interpret.
    pub definition: Vec<u8>,
}

/// Local data that conflicts with the name of a table that the node's group is creating.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Occupied {
    /// A table.
    Table,
    /// A numbered database with this many keys.
    Keys(u64),
}

impl std::fmt::Display for Occupied {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Table => f.write_str("a table"),
            Self::Keys(1) => f.write_str("1 key"),
            Self::Keys(keys) => write!(f, "{keys} keys"),
        }
    }
}

/// The names of the nodes that hold replicas of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holders {
    /// The leader, or `None` if there is none or this node does not know it.
    pub leader: Option<String>,
    /// The voters, including the leader.
    pub voters: Vec<String>,
    /// The non-voting replicas.
    pub followers: Vec<String>,
}

/// A write that was lost to a later, concurrent write on another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The row's key.
    pub key: Box<[u8]>,
    /// The hash field or bag object, if the write affected one.
    pub element: Option<Box<[u8]>>,
    /// The value written, or `None` if the write was a deletion or the value is too long to keep.
    pub value: Option<Box<[u8]>>,
    /// The node that made the write.
    pub node: String,
    /// The time of the write, in milliseconds since the epoch.
    pub time_ms: u64,
}

/// The writes that lost a conflict with this node's writes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conflicts {
    /// The number of such writes since startup.
    pub count: u64,
    /// The most recent ones, newest first.
    pub latest: Vec<Conflict>,
}

/// A short pause in a group's writes. It lapses by itself, and ends when it is dropped.
pub trait WriteHold: Send {
    /// Ends the pause at once. The resulting snapshot has every write that was acknowledged before this call, and
    /// none that began after the hold. It is `None` if the hold has let a write through, or the leader has changed.
    fn release(self: Box<Self>) -> Pin<Box<dyn Future<Output = Option<Snapshot>> + Send>>;
}

/// A group that is replicated across nodes.
pub trait Group: Replica {
    /// Returns the current members, as known to this replica.
    fn holders(&self) -> Holders;

    /// Reserves the name of a new table on all nodes and returns its ID. Until a
    /// [`SchemaChange::Version`](crate::SchemaChange::Version) opens the table, it is invisible and accepts
    /// only commits that check its schema version. It is dropped if the requesting node stops before then.
    fn reserve_table(&self, table: NewTable) -> CommitResult<Result<TableId, StoreError>>;

    /// Waits until the other nodes have confirmed that no local data uses the name of a reserved table. With
    /// `by_all`, unreachable nodes must confirm too.
    ///
    /// # Errors
    /// `Occupied` with the name of the node, `NoQuorum` if a node did not reply, `NoTable`.
    fn vacated(
        &self,
        table: TableId,
        by_all: bool,
    ) -> Pin<Box<dyn Future<Output = Result<(), StoreError>> + Send>>;

    /// Waits until `wanted` other nodes (or all reachable ones, if `None`) have persisted everything
    /// committed before this call, and returns how many have. `within` is an optional timeout.
    fn copied(
        &self,
        wanted: Option<usize>,
        within: Option<Duration>,
    ) -> Pin<Box<dyn Future<Output = usize> + Send>>;

    /// Returns the writes that lost a conflict with this node's writes, or `None` for a strongly consistent
    /// group.
    fn conflicts(&self, _table: TableId) -> Option<Conflicts> {
        None
    }

    /// Like `reserve_table`, for an eventual table of records.
    fn reserve_records(
        &self,
        table: NewTable,
        _shape: RecordShape,
    ) -> CommitResult<Result<TableId, StoreError>> {
        self.reserve_table(table)
    }

    /// Gives the records of an eventual table more attributes, on this replica only. Blocks the table's writers for
    /// O(n) time, and calls `begin` after the last write in the old shape. Does nothing if the shape is not new.
    fn extend_records(&self, _table: TableId, _shape: RecordShape, _begin: &dyn Fn()) {}

    /// Whether this is an eventual replica that has not received the rows of any other replica yet.
    fn awaits_first_rows(&self) -> bool {
        false
    }

    /// Whether this replica considers itself the group's leader.
    fn is_leader(&self) -> bool {
        false
    }

    /// Pauses the group's writes, for a snapshot that stays valid for `ttl_ms`. Returns `None` if this replica is not
    /// the leader, or already has a hold.
    fn hold_writes(self: Arc<Self>, _ttl_ms: u64) -> Option<Box<dyn WriteHold>> {
        None
    }

    /// Like `transact` for a [`Step::Decide`], but returns the result of its commit.
    fn decide(&self, _step: Step) -> CommitResult<Result<crate::Applied, StoreError>> {
        CommitResult::Ready(Err(StoreError::Closed))
    }

    /// Proposes a step of a two-phase commit. The result is "yes", unless the step defines another one.
    fn transact(&self, _step: Step) -> CommitResult<Result<StepResult, StoreError>> {
        CommitResult::Ready(Err(StoreError::Closed))
    }

    /// Returns the unfinished work of two-phase commits, as of [`position`](Self::position) or later.
    fn unfinished(&self) -> Vec<Unfinished> {
        Vec::new()
    }

    /// The index of the last log entry that this replica has applied.
    fn position(&self) -> u64 {
        0
    }

    /// Returns the tables whose writes are blocked by a [`Fence`], as of [`position`](Self::position) or later.
    fn fences(&self) -> Vec<(TableId, Fence)> {
        Vec::new()
    }

    /// Proposes to release the locks and reservations that this node held before it restarted. On the leader,
    /// also lifts the fences of unreachable members, and revokes their reservations unless a job owns them.
    /// Does not wait.
    fn release_abandoned(&self) {}

    /// Reports whether the name of a reserved table is free on this node: `occupied` is `None` if it is, and
    /// otherwise describes the local data that uses it. Does not wait.
    fn answer_reservation(&self, table: TableId, occupied: Option<Occupied>);
}

/// Receives notifications when a group's tables are created, changed or dropped on this node's replica.
///
/// It is called by the thread that applies the group's commits, after the change and before the reply.
pub trait SchemaWatcher: Send + Sync + 'static {
    /// The table was created, redefined or dropped.
    fn table_changed(&self, store: &Store, table: TableId);

    /// The rows of `old` were transformed into `new`, and `old` was dropped.
    fn table_replaced(&self, store: &Store, old: TableId, new: TableId);

    /// A table with this name was reserved. The watcher must call [`Group::answer_reservation`], unless this
    /// node made the reservation.
    fn table_reserved(&self, store: &Store, table: TableId, name: &str);

    /// The reservation ended without the table being created. The node that made it is told too.
    fn reservation_ended(&self, store: &Store, table: TableId, name: &str);
}
