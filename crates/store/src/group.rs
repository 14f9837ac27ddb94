//! What a group offers whose copies are on several nodes, beside ordering commits.
//!
//! Its tables are made and dropped for all nodes at once. So the catalog of a node follows what its copy has applied, no matter who asked for
//! it; see [`SchemaWatcher`].

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::copy::TableOptions;
use crate::error::StoreError;
use crate::event::TableId;
use crate::guarded_change::Fence;
use crate::replica::{CommitResult, Replica};
use crate::store::Store;

/// The first number of tables that several nodes have; those below are a node's own.
pub const FIRST_SHARED_TABLE: u32 = 1 << 31;

/// Of the numbers that a group gives its tables, the first that is given in the order in which they are made.
pub const FIRST_UNNUMBERED: u32 = 1 << 8;

/// How many numbers a group has for its tables.
const TABLES_OF_GROUP: u32 = 1 << 19;

/// How many groups a cluster may have made.
pub const GROUPS_MAX: u32 = FIRST_SHARED_TABLE / TABLES_OF_GROUP;

/// The number that tables have for their group which every node writes by itself. No other group gets it.
pub const EVENTUAL_GROUP: u32 = GROUPS_MAX - 1;

impl TableId {
    /// The table that a group of the cluster numbers so. The numbers of a group come round again.
    #[must_use]
    pub const fn of_group(group: u32, number: u32) -> Self {
        Self(FIRST_SHARED_TABLE + group % GROUPS_MAX * TABLES_OF_GROUP + number % TABLES_OF_GROUP)
    }

    /// Whether several nodes may have copies of the table.
    #[must_use]
    #[inline]
    pub fn is_shared(self) -> bool {
        self.0 >= FIRST_SHARED_TABLE
    }

    /// The group of the cluster that has the table; `None`: it is a node's own.
    #[must_use]
    pub fn group(self) -> Option<u32> {
        self.is_shared().then(|| (self.0 - FIRST_SHARED_TABLE) / TABLES_OF_GROUP)
    }

    /// The table's number among those of its node or group.
    #[must_use]
    #[inline]
    pub fn number(self) -> u32 {
        if self.is_shared() { self.0 % TABLES_OF_GROUP } else { self.0 }
    }
}

/// A table that is to be made on all copies of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTable {
    /// Its name, which no other table of the group may have.
    pub name: String,
    /// Its number among those that all nodes number alike, if it has one: below [`FIRST_UNNUMBERED`].
    pub number: Option<u32>,
    /// The version of its schema until it is opened.
    pub version: u64,
    /// What the store must know of it.
    pub spec: TableOptions,
    /// Attributes to index, by their places.
    pub indexes: Vec<u16>,
    /// What those above the store know of it.
    pub definition: Vec<u8>,
}

/// What a node has of its own under the name of a table that its group is to have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Occupied {
    /// A table.
    Table,
    /// A numbered database with so many keys.
    Keys(u64),
}

/// The nodes that have copies of a group, by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holders {
    /// The one that leads; `None`: there is none now, or it is not known here.
    pub leader: Option<String>,
    /// Those that vote, the leader among them.
    pub voters: Vec<String>,
    /// Those that have copies and do not vote.
    pub followers: Vec<String>,
}

/// A write that was lost: another node has written the same without knowing of it, and later.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The row's key.
    pub key: Box<[u8]>,
    /// The field of a hash or the object of a bag, if it was one.
    pub element: Option<Box<[u8]>>,
    /// What was written; `None`: it was a deletion, or is too long to be kept.
    pub value: Option<Box<[u8]>>,
    /// The node that had written it.
    pub node: String,
    /// When, in milliseconds since the epoch.
    pub time_ms: u64,
}

/// The writes that were lost to those of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conflicts {
    /// How many there were since the start.
    pub count: u64,
    /// The last ones, the latest first.
    pub latest: Vec<Conflict>,
}

/// A group whose copies are on several nodes.
pub trait Group: Replica {
    /// Who has copies now, as far as this one knows.
    fn holders(&self) -> Holders;

    /// Reserves the name of a new table on all nodes. Nobody sees the table and only commits that check its schema's version write to it,
    /// until a [`SchemaChange::Version`](crate::SchemaChange::Version) opens it. It goes when the node that has asked for it ends before that. Gives its number.
    fn reserve_table(&self, table: NewTable) -> CommitResult<Result<TableId, StoreError>>;

    /// Waits until the other nodes have made room for a reserved table; `by_all`: those that cannot be reached, too.
    ///
    /// # Errors
    /// `Occupied`, naming the node; `NoQuorum` when one has not answered; `NoTable`.
    fn vacated(
        &self,
        table: TableId,
        by_all: bool,
    ) -> Pin<Box<dyn Future<Output = Result<(), StoreError>> + Send>>;

    /// Waits until `wanted` other nodes (`None`: all that can be reached) have on disc what was agreed on before the call, and says how many
    /// have; `within` at most, without it until it is so.
    fn copied(
        &self,
        wanted: Option<usize>,
        within: Option<Duration>,
    ) -> Pin<Box<dyn Future<Output = usize> + Send>>;

    /// The writes that were lost to those of this node; `None` where nodes agree on each write.
    fn conflicts(&self, _table: TableId) -> Option<Conflicts> {
        None
    }

    /// The index of the last log entry that this replica has applied.
    fn position(&self) -> u64 {
        0
    }

    /// The fenced tables, as of [`position`](Self::position) or later.
    fn fences(&self) -> Vec<(TableId, Fence)> {
        Vec::new()
    }

    /// Proposes to release the locks and reservations that this node held before it restarted. On the leader,
    /// also lifts the deciding fences of unreachable members. Does not wait.
    fn release_abandoned(&self) {}

    /// Says that this node has made room for a reserved table, or what is in the way. Does not wait.
    fn answer_reservation(&self, table: TableId, occupied: Option<Occupied>);
}

/// Hears which tables of a group have been made, changed or dropped on this node's copy.
///
/// Called by the thread that applies the group's commits, after the change and before its answer.
pub trait SchemaWatcher: Send + Sync + 'static {
    /// The store has this table anew, has another definition of it, or has it no longer.
    fn table_changed(&self, store: &Store, table: TableId);

    /// The rows of a table are in another one from now on, in another shape; the first is gone.
    fn table_replaced(&self, store: &Store, old: TableId, new: TableId);

    /// A table of this name is to come. [`Group::answer_reservation`] is expected, unless this node has asked for it.
    fn table_reserved(&self, store: &Store, table: TableId, name: &str);

    /// It does not come.
    fn reservation_ended(&self, store: &Store, name: &str);
}
