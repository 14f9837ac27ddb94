//! The interface through which the server accesses its node.

mod disc_statistics;

use std::ops::Range;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use mnemon_backup::Backups;
use mnemon_otp::{ProcessTree, System};
use mnemon_table::Catalog;

use crate::Role;
use crate::access::{Caller, DEFAULT};
use crate::alarms::AlarmLog;
use crate::api::{
    Alarm, Client, CutOff, Failure, GlobalName, Group, Node, ProcessGroup, Recovery, Replication,
    SlowOperation, Split,
};
use crate::audit::AuditLog;
use crate::fetch::Fetcher;
use crate::history::History;
use crate::logs::LogBuffer;

pub use disc_statistics::{CheckpointStatistics, DiscStatistics};

/// The effect of a failed check on the node as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weight {
    /// The process should be restarted.
    Vital,
    /// Clients should use another node.
    Ready,
    /// Clients are still served, but an operator should investigate.
    Notice,
}

/// A health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// Its name: lower-case letters and `-`.
    pub name: &'static str,
    /// The failure and a suggested remedy, or `None` if the check passes.
    pub failure: Option<String>,
    /// The severity of a failure.
    pub weight: Weight,
}

/// Counters of the RESP server, cumulative since the start unless noted otherwise.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// Commands executed.
    pub commands: u64,
    /// Runs of scripts, including repeated ones and those for other nodes.
    pub script_runs: u64,
    /// Connections accepted.
    pub accepted: u64,
    /// Rejected connections, by the limit that rejected them.
    pub refused: Vec<(&'static str, u64)>,
    /// Connections open now.
    pub connected: usize,
    /// Key lookups that found the key.
    pub hits: u64,
    /// Key lookups that did not find the key.
    pub misses: u64,
    /// Error replies.
    pub errors: u64,
    /// Bytes read.
    pub bytes_in: u64,
    /// Bytes written.
    pub bytes_out: u64,
    /// Command latencies by family.
    pub latencies: Vec<Latency>,
}

/// The current load of the node's processes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// The number of live processes.
    pub processes: u64,
    /// The total number of queued messages.
    pub waiting_messages: u64,
    /// The length of the longest mailbox.
    pub longest_mailbox: u64,
    /// The replication lag: the number of log entries that some node has yet to receive or apply, as far as
    /// this node knows. `None` if this node is not in a cluster.
    pub replication_lag: Option<u64>,
}

/// The sampled latencies of one command family.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Latency {
    /// The family: `string`, `hash`, ….
    pub family: &'static str,
    /// The buckets, the shortest first.
    pub buckets: Vec<Bucket>,
    /// Commands that took longer than any bucket.
    pub longer: u64,
    /// The sum of all durations.
    pub sum_seconds: f64,
}

/// A bucket of a histogram.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bucket {
    /// The upper bound of the bucket.
    pub up_to_seconds: f64,
    /// The number of durations in this bucket (not cumulative).
    pub count: u64,
}

/// The pending removal of a member from the cluster.
pub type MemberRemoval = ClusterFuture<()>;

/// The pending result of a cluster operation.
pub type ClusterFuture<T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + Send>>;

/// The error for a cluster operation on a node that is not in a cluster.
#[must_use]
pub fn no_cluster() -> Failure {
    let message =
        "this node is not in a cluster; create one with `mnemon serve --cluster HOST:PORT`".to_owned();
    Failure { error: "NOCLUSTER".to_owned(), message }
}

/// The view of a node that the HTTP server needs. No method may block.
pub trait MonitoredNode: Send + Sync + 'static {
    /// The node's name.
    fn name(&self) -> &str;

    /// The version of the program.
    fn version(&self) -> &str;

    /// When the node started, by the monotonic clock of its store.
    fn started_ms(&self) -> u64;

    /// The node's tables.
    fn catalog(&self) -> &Arc<Catalog>;

    /// The node's backups, or `None` if it takes none.
    fn backups(&self) -> Option<&Arc<Backups>> {
        None
    }

    /// The fetcher for requests to other HTTP services, or `None` if fetching is not allowed.
    fn fetcher(&self) -> Option<&Arc<dyn Fetcher>> {
        None
    }

    /// The address for Redis clients, if any.
    fn resp_address(&self) -> Option<String>;

    /// The node's health checks.
    fn checks(&self) -> Vec<Check>;

    /// The counters of the RESP server, if there is one.
    fn counts(&self) -> Option<Counts>;

    /// The statistics of the data directory, if there is one.
    fn disc(&self) -> Option<DiscStatistics> {
        None
    }

    /// The load of the node's processes.
    fn load(&self) -> Load {
        Load::default()
    }

    /// The node's part in replication, if it is in a cluster.
    fn replication(&self) -> Option<Replication> {
        None
    }
    /// The newest entries of the slow log.
    fn slow_operations(&self, _limit: usize) -> Vec<SlowOperation> {
        Vec::new()
    }
    /// The limit on the total size of rows in bytes, if one is set.
    fn max_memory(&self) -> Option<u64> {
        None
    }

    /// The metrics history, if it is recorded.
    fn history(&self) -> Option<&Arc<History>> {
        None
    }

    /// The allocations of the process, if they are counted.
    fn allocations(&self) -> Option<u64> {
        None
    }

    /// The recent log lines, if they are retained.
    fn logs(&self) -> Option<&LogBuffer> {
        None
    }

    /// Sends a query to another node of the cluster, which handles it with
    /// [`peers::answer`](crate::peers::answer).
    fn ask_node(&self, _node: String, _question: String) -> ClusterFuture<String> {
        Box::pin(std::future::ready(Err(no_cluster())))
    }

    /// The first `limit` connected Redis clients with an ID above `after`, ordered by ID.
    fn clients(&self, after: u64, limit: usize) -> Vec<Client>;

    /// The nodes of its cluster. Empty if it is not in a cluster.
    fn nodes(&self) -> Vec<Node> {
        Vec::new()
    }

    /// Its certificate files with their validity periods, in milliseconds since 1970.
    fn certificates(&self) -> Vec<(PathBuf, Range<u64>)> {
        Vec::new()
    }

    /// The alarm log of this node and its cluster, if alarms are recorded.
    fn alarm_log(&self) -> Option<&Arc<AlarmLog>> {
        None
    }

    /// The audit log that the node shares with its cluster. If `None`, the HTTP server creates its own.
    fn audit_log(&self) -> Option<&Arc<AuditLog>> {
        None
    }

    /// The current alarm conditions of its cluster.
    fn alarms(&self) -> Vec<Alarm> {
        Vec::new()
    }

    /// Deletes the record of the loss that a `data_lost` alarm has as its subject. Returns whether it had one.
    fn acknowledge_loss(&self, _subject: String) -> ClusterFuture<bool> {
        Box::pin(std::future::ready(Ok(false)))
    }

    /// The network splits that it has seen.
    fn splits(&self) -> Vec<Split> {
        Vec::new()
    }

    /// Cuts the node's links to other nodes, for testing.
    ///
    /// # Errors
    /// Fails if the node does not allow this.
    fn cut_off(&self, _cut: &CutOff) -> Result<(), Failure> {
        Err(no_cluster())
    }

    /// Removes this node from the cluster.
    fn leave(&self, _request: crate::api::Leave) -> MemberRemoval {
        Box::pin(std::future::ready(Err(no_cluster())))
    }

    /// Removes a node that is permanently lost.
    fn forget(&self, _name: String) -> MemberRemoval {
        Box::pin(std::future::ready(Err(no_cluster())))
    }

    /// Starts a job that removes this node from the cluster, and returns its ID.
    fn start_leave(&self, _request: crate::api::Leave) -> ClusterFuture<u64> {
        Box::pin(std::future::ready(Err(no_cluster())))
    }

    /// The tables that are placed on a subset of the nodes, grouped by that subset.
    fn placement(&self) -> Vec<Group> {
        Vec::new()
    }

    /// Like [`placement`](Self::placement), but also asks the nodes whether their replicas are current.
    fn probed_placement(&self) -> Pin<Box<dyn Future<Output = Vec<Group>> + Send>> {
        Box::pin(std::future::ready(self.placement()))
    }

    /// Reports which data would survive if the cluster continued with only this node.
    fn recovery(&self) -> ClusterFuture<Recovery> {
        Box::pin(std::future::ready(Err(no_cluster())))
    }

    /// Makes this node the cluster's only member. The argument must be this node's name.
    fn recover(&self, _keep: String) -> ClusterFuture<()> {
        Box::pin(std::future::ready(Err(no_cluster())))
    }

    /// The audit description of a command, such as `SET db0`. `None` if the command is read-only or unknown.
    fn change_by(&self, _database: usize, _words: &[String]) -> Option<String> {
        None
    }

    /// Runs a Redis command on this database with the caller's permissions.
    fn command(
        &self,
        _caller: &Caller,
        _database: usize,
        _words: Vec<String>,
    ) -> ClusterFuture<serde_json::Value> {
        let message = "this node does not serve Redis clients, so it cannot run commands".to_owned();
        Box::pin(async { Err(Failure { error: "UNSUPPORTED".to_owned(), message }) })
    }

    /// The OTP system in which the node's processes run, or `None` if the node does not expose them.
    fn system(&self) -> Option<&System> {
        None
    }

    /// Its process trees.
    fn processes(&self) -> Vec<ProcessTree>;

    /// Global names of the cluster's processes.
    fn global_names(&self) -> Vec<GlobalName> {
        Vec::new()
    }

    /// Groups of the cluster's processes.
    fn process_groups(&self) -> Vec<ProcessGroup> {
        Vec::new()
    }

    /// Whether a password must be given.
    fn is_protected(&self) -> bool;

    /// Checks the user's password in constant time.
    fn admits(&self, user: &str, password: &str) -> bool;

    /// A user's role over HTTP, or `None` for no access. Without a password, every caller is the user
    /// `default`.
    fn role(&self, user: &str) -> Option<Role> {
        (user == DEFAULT).then_some(Role::Admin)
    }

    /// Whether a user may read the records of a table.
    fn may_read(&self, _user: &str, _table: &str) -> bool {
        true
    }

    /// Whether a user may read every table, whatever its name. By default, only `default` may.
    fn may_read_all(&self, user: &str) -> bool {
        user == DEFAULT
    }

    /// Whether a user may write every table, whatever its name. By default, only `default` may.
    fn may_write_all(&self, user: &str) -> bool {
        user == DEFAULT
    }

    /// Whether a user may write the records of a table.
    fn may_write(&self, _user: &str, _table: &str) -> bool {
        true
    }
}
