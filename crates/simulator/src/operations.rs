//! Administrative operations. Each uses the same commands and HTTP routes as `mnemon ctl`, and updates
//! the model of the tables according to their replies.

pub(crate) mod backups;
mod identity;
pub(crate) mod membership;
mod restarts;
mod restores;
mod settings;
pub(crate) mod tables;
mod transforms;

use std::rc::Rc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::client::{Client, Failure};
use crate::cluster::Cluster;
use crate::invariants::availability::check_routed;
use crate::kinds::define_kinds;
use crate::machine;
use crate::scenario::{Copies, Placement, Storage, TableSpec};
use crate::timeline::{self, Moment, note};
pub use settings::Setting;

/// How long the operator waits for the reply to a command.
const PATIENCE: Duration = Duration::from_secs(90);

/// An administrative operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// An operation on the table with this name.
    Table(String, TableOperation),
    /// An operation on nodes.
    Nodes(NodeOperation),
}

/// An operation on one table. Numbers are positions among the nodes that qualify.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableOperation {
    /// Drops the table and creates it again.
    Recreate(Placement),
    /// Replicates a local table, moves a replicated one, or merges partitions.
    Place(Copies),
    /// Partitions the table, or changes the number of its partitions or their copies.
    Partition {
        /// The number of partitions.
        partitions: usize,
        /// The number of replicas of each.
        copies: usize,
    },
    /// `T.COPY ADD`, after `T.COPY DROP` if every node has a replica.
    AddCopy(usize),
    /// `T.COPY DROP`
    DropCopy(usize),
    /// `T.COPY MOVE`
    MoveCopy(usize, usize),
    /// Rewrites all records with another attribute.
    Transform,
    /// `T.STORAGE`
    ChangeStorage(Storage),
    /// Deletes all rows.
    Clear,
    /// Backs up the table, and restores the backup a little later.
    Restore {
        /// Whether to use the mode `recreate` instead of `clear`.
        recreate: bool,
    },
    /// Changes an index, the TTL or the bounds.
    ChangeSetting(Setting),
}

/// An operation on nodes. Numbers are positions among the members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeOperation {
    /// Starts a new node.
    Join,
    /// Removes the node that receives the command.
    Leave,
    /// Starts a job that removes the node that receives the command.
    DetachedLeave {
        /// When the operator tries to cancel the job.
        cancel_after_ms: Option<u64>,
    },
    /// Destroys a machine, and removes its node.
    Forget(usize),
    /// Destroys a machine, and starts a new node under the same name.
    Replace(usize),
    /// Destroys all machines but one or two, recovers the cluster there, and lets new nodes join.
    Recover,
    /// Restarts every node with the newest version, and waits until it is ready before it stops the next.
    RollingRestart,
    /// Kills a node as soon as `mnemon check quorum` allows it.
    StopIfAllowed(usize),
    /// Erases a machine's disk, and starts its node without `--join`, as if it were the founder.
    Wipe(usize),
    /// Copies a stopped node's cluster data, lets the node run, and then starts it from that copy.
    Revert(usize),
    /// Starts a node without its volume. If the cluster does not admit it, starts it again with the volume.
    Unmount(usize),
    /// Takes a few cluster backups, while a client writes to all tables in turn.
    Backup,
    /// Backs up the strong replicated tables, and restores them together a little later.
    RestoreAll,
}

/// Whether an operation took effect. An error does not violate an invariant by itself.
pub(crate) type Done = Result<(), Failure>;

/// The error code of an operation that was not attempted.
pub(crate) const SKIPPED: &str = "SKIPPED";

/// The result of an operation whose preconditions do not hold.
fn skipped(reason: &str) -> Done {
    Err(Failure::new(SKIPPED, reason))
}

impl Operation {
    /// Whether a table may begin another history without losing rows.
    fn may_end_history_of(&self, table: &str) -> bool {
        use TableOperation::{Recreate, Restore, Transform};
        match self {
            Self::Table(name, Recreate(_) | Transform | Restore { .. }) => name == table,
            _ => matches!(self, Self::Nodes(NodeOperation::Recover | NodeOperation::RestoreAll)),
        }
    }

    /// Whether a machine's files may no longer be part of the cluster afterwards.
    pub(crate) fn removes_a_disk(&self) -> bool {
        self.needs_calm()
            || matches!(self, Self::Nodes(NodeOperation::Leave | NodeOperation::DetachedLeave { .. }))
    }

    /// The names of all kinds of operation.
    pub const KINDS: &[&str] = &{
        let mut all = [""; TableOperation::KINDS.len() + NodeOperation::KINDS.len()];
        let (on_tables, on_nodes) = all.split_at_mut(TableOperation::KINDS.len());
        on_tables.copy_from_slice(TableOperation::KINDS);
        on_nodes.copy_from_slice(NodeOperation::KINDS);
        all
    };

    /// One of [`Operation::KINDS`].
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Table(_, operation) => operation.kind(),
            Self::Nodes(operation) => operation.kind(),
        }
    }

    /// The size of the smallest cluster in which the operation is possible.
    pub(crate) fn min_nodes(&self) -> usize {
        use NodeOperation::{
            Backup, DetachedLeave, Forget, Join, Leave, Recover, Replace, RestoreAll, Revert, RollingRestart,
            StopIfAllowed, Unmount, Wipe,
        };
        use TableOperation::{
            AddCopy, ChangeStorage, Clear, DropCopy, MoveCopy, Partition, Place, Recreate, Restore, Transform,
        };
        match self {
            Self::Table(_, TableOperation::ChangeSetting(_)) => 1,
            Self::Nodes(Forget(_) | Replace(_) | Wipe(_) | Revert(_) | Unmount(_)) => 3,
            Self::Nodes(Leave | DetachedLeave { .. } | Recover)
            | Self::Table(_, AddCopy(_) | DropCopy(_) | MoveCopy(..)) => 2,
            Self::Nodes(Backup | RestoreAll | Join | RollingRestart | StopIfAllowed(_))
            | Self::Table(_, Recreate(_) | Place(_) | Partition { .. } | Transform)
            | Self::Table(_, ChangeStorage(_) | Clear | Restore { .. }) => 1,
        }
    }

    /// Whether the operation loses a machine, which the guarantees cover only in a calm cluster.
    pub(crate) fn needs_calm(&self) -> bool {
        use NodeOperation::{
            Backup, DetachedLeave, Forget, Join, Leave, Recover, Replace, RestoreAll, Revert, RollingRestart,
            StopIfAllowed, Unmount, Wipe,
        };
        match self {
            Self::Nodes(Forget(_) | Replace(_) | Recover | Wipe(_) | Revert(_) | Unmount(_)) => true,
            Self::Nodes(
                Backup | RestoreAll | Join | Leave | DetachedLeave { .. } | RollingRestart | StopIfAllowed(_),
            )
            | Self::Table(..) => false,
        }
    }

    /// The number of machines that the operation takes from [`Cluster::spare`]. A run creates them at its start.
    pub(crate) fn spare_machines(&self) -> usize {
        use NodeOperation::{
            Backup, DetachedLeave, Forget, Join, Leave, Recover, Replace, RestoreAll, Revert, RollingRestart,
            StopIfAllowed, Unmount, Wipe,
        };
        match self {
            Self::Nodes(Join) => 1,
            Self::Nodes(
                Leave
                | DetachedLeave { .. }
                | Forget(_)
                | Replace(_)
                | Recover
                | RollingRestart
                | StopIfAllowed(_),
            )
            | Self::Nodes(Wipe(_) | Revert(_) | Unmount(_) | Backup | RestoreAll)
            | Self::Table(..) => 0,
        }
    }

    /// Runs the operation through the node of machine `via`.
    pub(crate) async fn run(&self, cluster: &Rc<Cluster>, via: usize) -> Done {
        let tables =
            Vec::from_iter(cluster.tables.iter().filter(|table| self.may_end_history_of(&table.name)));
        tables.iter().for_each(|table| table.history_ends.borrow_mut().push(Moment::NEVER));
        let done = self.perform(cluster, via).await;
        for table in tables.iter().filter(|_| !done.as_ref().is_err_and(Failure::is_unknown)) {
            let mut ends = table.history_ends.borrow_mut();
            *ends.iter_mut().rfind(|end| **end == Moment::NEVER).expect("it was added above") =
                timeline::now();
        }
        done
    }

    async fn perform(&self, cluster: &Rc<Cluster>, via: usize) -> Done {
        match self {
            Self::Table(name, operation) => {
                let Some(table) = cluster.tables.iter().find(|table| table.name == *name) else {
                    return skipped("the scenario has no such table");
                };
                tables::run(cluster, table, operation, via).await
            }
            Self::Nodes(_) if self.needs_calm() && !cluster.is_at_rest() => {
                skipped("the cluster is not calm")
            }
            Self::Nodes(NodeOperation::Backup) => backups::back_up_under_load(cluster, via).await,
            Self::Nodes(NodeOperation::RestoreAll) => restores::restore_all(cluster, via).await,
            Self::Nodes(NodeOperation::Join) => membership::join(cluster).await,
            Self::Nodes(NodeOperation::Leave) => membership::leave(cluster, via).await,
            Self::Nodes(NodeOperation::DetachedLeave { cancel_after_ms }) => {
                membership::leave_detached(cluster, via, *cancel_after_ms).await
            }
            Self::Nodes(NodeOperation::Forget(position)) => membership::forget(cluster, *position, via).await,
            Self::Nodes(NodeOperation::Replace(position)) => membership::replace(cluster, *position).await,
            Self::Nodes(NodeOperation::Wipe(position)) => identity::wipe(cluster, *position).await,
            Self::Nodes(NodeOperation::Revert(position)) => identity::revert(cluster, *position).await,
            Self::Nodes(NodeOperation::Unmount(position)) => identity::unmount(cluster, *position).await,
            Self::Nodes(NodeOperation::Recover) => membership::recover(cluster, via).await,
            Self::Nodes(NodeOperation::RollingRestart) => restarts::roll(cluster).await,
            Self::Nodes(NodeOperation::StopIfAllowed(position)) => {
                restarts::stop_if_allowed(cluster, *position, via).await
            }
        }
    }
}

impl TableOperation {
    define_kinds! {
        Self::Recreate(_) => "recreate",
        Self::Place(_) => "place",
        Self::Partition { .. } => "partition",
        Self::AddCopy(_) => "add-copy",
        Self::DropCopy(_) => "drop-copy",
        Self::MoveCopy(..) => "move-copy",
        Self::Transform => "transform",
        Self::ChangeStorage(_) => "storage",
        Self::Clear => "clear",
        Self::Restore { .. } => "restore",
        Self::ChangeSetting(_) => "settings",
    }

    /// Whether the product supports the operation on the table as it is created.
    pub(crate) fn suits(&self, TableSpec { name, placement }: &TableSpec) -> bool {
        let (has_records, is_strong) = (!name.starts_with("db"), !placement.is_eventual);
        let is_whole = is_strong && placement.partitions.is_none();
        match self {
            Self::Recreate(_) | Self::ChangeSetting(_) | Self::Transform => has_records,
            Self::Place(_) | Self::Partition { .. } => is_strong,
            Self::AddCopy(_) | Self::DropCopy(_) => is_whole && !matches!(placement.copies, Copies::Local(_)),
            Self::MoveCopy(..) => {
                is_whole && matches!(placement.copies, Copies::Count(_) | Copies::Named(_) | Copies::Mixed(_))
            }
            Self::ChangeStorage(Storage::DiscOnly) => has_records && is_strong,
            Self::ChangeStorage(_) => {
                is_strong && (has_records || !matches!(placement.copies, Copies::Local(_)))
            }
            Self::Clear | Self::Restore { .. } => true,
        }
    }
}

impl NodeOperation {
    define_kinds! {
        Self::Join => "join",
        Self::Leave => "leave",
        Self::DetachedLeave { .. } => "detached-leave",
        Self::Forget(_) => "forget",
        Self::Replace(_) => "replace",
        Self::Recover => "recover",
        Self::RollingRestart => "rolling-restart",
        Self::StopIfAllowed(_) => "stop-if-allowed",
        Self::Wipe(_) => "wipe",
        Self::Revert(_) => "revert",
        Self::Unmount(_) => "unmount",
        Self::Backup => "backup",
        Self::RestoreAll => "restore-all",
    }
}

/// Sends an administrative command, and notes it and its result in the timeline.
pub(crate) async fn command(
    cluster: &Rc<Cluster>,
    via: usize,
    database: Option<&str>,
    command: &str,
) -> Done {
    let mut client = Client::new(cluster, via, database);
    client.patience = PATIENCE;
    noted(cluster, via, command, client.call(command)).await.map(drop)
}

async fn noted<T>(
    cluster: &Cluster,
    via: usize,
    request: &str,
    reply: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let node = machine::name(via);
    note("operator", format_args!("{node}> {request}"));
    cluster.stir();
    let reply = reply.await.inspect_err(|failure| check_routed(via, request, failure));
    cluster.stir();
    let shown = reply.as_ref().map_or_else(ToString::to_string, |_| "OK".to_owned());
    note("operator", format_args!("{node}> {request}: {shown}"));
    reply
}
