//! What the server asks of the node that it shows.

mod disc_statistics;

use std::ops::Range;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use mnemon_backup::Backups;
use mnemon_otp::{ProcessTree, System};
use mnemon_table::Catalog;

use crate::access::{Caller, DEFAULT};
use crate::alarms::AlarmLog;
use crate::api::{Alarm, Client, CutOff, Failure, GlobalName, Group, Node, ProcessGroup, Recovery, Split};
use crate::audit::AuditLog;
use crate::fetch::Fetcher;
use crate::history::History;
use crate::logs::LogBuffer;
use crate::role::Role;

pub use disc_statistics::{CheckpointStatistics, DiscStatistics};

/// What the failure of a check means for the node as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Weight {
    /// The process should be restarted.
    Vital,
    /// Clients should go elsewhere.
    Ready,
    /// Operators should look; clients are served.
    Notice,
}

/// One thing that must hold for a node to be well.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// Its name: lower-case letters and `-`.
    pub name: &'static str,
    /// What is wrong and what to try; `None`: it holds.
    pub failure: Option<String>,
    /// What its failure means.
    pub weight: Weight,
}

/// Counters of the RESP server, each since the start unless it says otherwise.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    /// Commands executed.
    pub commands: u64,
    /// Connections accepted.
    pub accepted: u64,
    /// Connections refused, with the limit that did it.
    pub refused: Vec<(&'static str, u64)>,
    /// Connections open now.
    pub connected: usize,
    /// Keys that were looked for and found.
    pub hits: u64,
    /// Keys that were looked for and are not there.
    pub misses: u64,
    /// Bytes read.
    pub bytes_in: u64,
    /// Bytes written.
    pub bytes_out: u64,
    /// How long commands took, by family.
    pub latencies: Vec<Latency>,
}

/// What the node's processes have to do, now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Processes that live.
    pub processes: u64,
    /// Messages that wait for them.
    pub waiting_messages: u64,
    /// Those of the one that has most.
    pub longest_mailbox: u64,
    /// Entries of its cluster's logs that some node has still to get or to apply, as far as this one knows; `None` when it is in no
    /// cluster.
    pub replication_lag: Option<u64>,
}

/// How long the commands of one family took, as a sample of them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Latency {
    /// The family: `string`, `hash`, ….
    pub family: &'static str,
    /// The buckets, the shortest first.
    pub buckets: Vec<Bucket>,
    /// Commands that took longer than any bucket.
    pub longer: u64,
    /// All durations together.
    pub sum_seconds: f64,
}

/// A bucket of a histogram.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bucket {
    /// The longest duration in it.
    pub up_to_seconds: f64,
    /// Durations in this bucket alone.
    pub count: u64,
}

/// A member on its way out of the cluster.
pub type LettingGo = ClusterAnswer<()>;

/// What the nodes of a cluster have come to.
pub type ClusterAnswer<T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + Send>>;

/// What a node answers that is in no cluster.
#[must_use]
pub fn no_cluster() -> Failure {
    let message = "this node is in no cluster; `mnemon serve --cluster HOST:PORT` founds one".to_owned();
    Failure { error: "NOCLUSTER".to_owned(), message }
}

/// A node, as its operators see it. Each call answers at once.
pub trait MonitoredNode: Send + Sync + 'static {
    /// The node's name.
    fn name(&self) -> &str;

    /// The version of the program.
    fn version(&self) -> &str;

    /// When the node started, by the monotonic clock of its store.
    fn started_ms(&self) -> u64;

    /// The node's tables.
    fn catalog(&self) -> &Arc<Catalog>;

    /// The node's backups; `None` where it takes none.
    fn backups(&self) -> Option<&Arc<Backups>> {
        None
    }

    /// What fetches from other HTTP services for those who ask; `None` where nothing may.
    fn fetcher(&self) -> Option<&Arc<dyn Fetcher>> {
        None
    }

    /// Where Redis clients connect, if anywhere.
    fn resp_address(&self) -> Option<String>;

    /// What must hold for the node to be well.
    fn checks(&self) -> Vec<Check>;

    /// The counters of the RESP server; `None` where there is none.
    fn counts(&self) -> Option<Counts>;

    /// How the data directory is doing; `None` where there is none.
    fn disc(&self) -> Option<DiscStatistics> {
        None
    }

    /// What its processes have to do.
    fn load(&self) -> Load {
        Load::default()
    }

    /// Its metrics with their past; `None` where nobody notes them.
    fn history(&self) -> Option<&Arc<History>> {
        None
    }

    /// The last lines of its log; `None` where nobody keeps them.
    fn logs(&self) -> Option<&LogBuffer> {
        None
    }

    /// Has another node of the cluster answer a question as [`peers::answer`](crate::peers::answer) does.
    fn ask_node(&self, _node: String, _question: String) -> ClusterAnswer<String> {
        Box::pin(std::future::ready(Err(no_cluster())))
    }

    /// The Redis clients that are connected, by their numbers, the first `limit` after the number `after`.
    fn clients(&self, after: u64, limit: usize) -> Vec<Client>;

    /// The nodes of its cluster; none when it is in no cluster.
    fn nodes(&self) -> Vec<Node> {
        Vec::new()
    }

    /// Its certificates' files, and from when to when each is valid, in milliseconds since 1970.
    fn certificates(&self) -> Vec<(PathBuf, Range<u64>)> {
        Vec::new()
    }

    /// The alarms that it has raised, and those of other nodes; `None` where nobody notes them.
    fn alarm_log(&self) -> Option<&Arc<AlarmLog>> {
        None
    }

    /// The audit log that it shares with its cluster; `None`: the server keeps one for itself.
    fn audit_log(&self) -> Option<&Arc<AuditLog>> {
        None
    }

    /// What is wrong with its cluster.
    fn alarms(&self) -> Vec<Alarm> {
        Vec::new()
    }

    /// The network splits that it has seen.
    fn splits(&self) -> Vec<Split> {
        Vec::new()
    }

    /// Cuts the node off from others, for trials.
    ///
    /// # Errors
    /// Where that is not allowed.
    fn cut_off(&self, _cut: &CutOff) -> Result<(), Failure> {
        Err(no_cluster())
    }

    /// Has the members of the cluster let this node go (`None`), or another one that is gone for good.
    fn let_go(&self, _name: Option<String>) -> LettingGo {
        Box::pin(std::future::ready(Err(no_cluster())))
    }

    /// Tables that some nodes of the cluster have, by the nodes that have them.
    fn placement(&self) -> Vec<Group> {
        Vec::new()
    }

    /// What would be kept if the cluster went on with this node alone.
    fn recovery(&self) -> ClusterAnswer<Recovery> {
        Box::pin(std::future::ready(Err(no_cluster())))
    }

    /// Lets the cluster go on with this node alone, which has this name.
    fn recover(&self, _keep: String) -> ClusterAnswer<()> {
        Box::pin(std::future::ready(Err(no_cluster())))
    }

    /// What a command would change, as the audit calls it: `SET db0`. `None`: it only reads, or there is no such command.
    fn change_by(&self, _database: usize, _words: &[String]) -> Option<String> {
        None
    }

    /// Runs a command as Redis clients send it, with this database selected and with the rights of this caller.
    fn command(
        &self,
        _caller: &Caller,
        _database: usize,
        _words: Vec<String>,
    ) -> ClusterAnswer<serde_json::Value> {
        let message = "this node serves no Redis clients, and no commands".to_owned();
        Box::pin(async { Err(Failure { error: "UNSUPPORTED".to_owned(), message }) })
    }

    /// What its processes live in; `None` where it tells nothing of them.
    fn system(&self) -> Option<&System> {
        None
    }

    /// The processes it is made of, as trees.
    fn processes(&self) -> Vec<ProcessTree>;

    /// Global names of the cluster's processes.
    fn global_names(&self) -> Vec<GlobalName> {
        Vec::new()
    }

    /// Groups of the cluster's processes.
    fn process_groups(&self) -> Vec<ProcessGroup> {
        Vec::new()
    }

    /// Whether its limits of memory allow an import of so many bytes now.
    fn admits_import(&self, _bytes: usize) -> bool {
        true
    }

    /// Whether a password must be given.
    fn is_protected(&self) -> bool;

    /// Whether this is the user's password. Takes the same time wherever the first difference is.
    fn admits(&self, user: &str, password: &str) -> bool;

    /// What a user may do over HTTP; `None`: nothing. Without a password everybody is the user `default`.
    fn role(&self, user: &str) -> Option<Role> {
        (user == DEFAULT).then_some(Role::Admin)
    }

    /// Whether a user may read the records of a table.
    fn may_read(&self, _user: &str, _table: &str) -> bool {
        true
    }

    /// Whether a user may write the records of a table.
    fn may_write(&self, _user: &str, _table: &str) -> bool {
        true
    }
}
