//! The types of the JSON API about processes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET /api/v1/tree?limit=N&node=NAME`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Tree {
    /// The root processes, each with its descendants.
    pub processes: Vec<Process>,
    /// The total number of processes.
    pub count: u64,
    /// Cluster-wide process names.
    #[serde(default)]
    pub global_names: Vec<GlobalName>,
    /// Groups of processes of all nodes.
    #[serde(default)]
    pub groups: Vec<ProcessGroup>,
}

/// A cluster-wide name of a process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GlobalName {
    /// The name.
    pub name: String,
    /// The node of the process.
    pub node: String,
}

/// The processes of a node that are in a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProcessGroup {
    /// The group.
    pub group: String,
    /// The node.
    pub node: String,
    /// How many of its processes are in the group.
    pub members: u64,
}

/// A process of the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Process {
    /// Its pid.
    pub pid: String,
    /// Its child ID in its supervisor.
    pub child: Option<String>,
    /// Its name, if it has one.
    pub name: Option<String>,
    /// Its behaviour: `process`, `gen_server`, `agent`, `task`, `supervisor`, `dynamic_supervisor`,
    /// `event_manager`, `application_controller`.
    pub kind: String,
    /// The name of the module that it runs.
    #[serde(default)]
    pub module: String,
    /// The number of queued messages.
    pub mailbox: u64,
    /// Messages received since it started.
    pub handled: u64,
    /// Processes it is linked to.
    pub links: u64,
    /// Processes it monitors.
    pub monitors: u64,
    /// Its estimated memory use in bytes.
    pub memory: u64,
    /// Microseconds for which it has occupied a thread since it started, estimated by sampling.
    #[serde(default)]
    pub busy_us: u64,
    /// Milliseconds since it started.
    pub uptime_ms: u64,
    /// The exit reason of the process that this one replaced.
    pub last_exit: Option<String>,
    /// Its live children, oldest first, up to the requested limit.
    pub children: Vec<Process>,
    /// The number of children omitted.
    pub hidden: u64,
}

/// `GET /api/v1/processes?sort=busy&limit=N&node=NAME`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Processes {
    /// The top processes by the sort key, in descending order, without their children.
    pub processes: Vec<Process>,
    /// The total number of processes.
    pub count: u64,
}

/// `GET /api/v1/processes/PID?node=NAME`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProcessDetails {
    /// The process, without its children.
    pub process: Process,
    /// Its parent, if still alive.
    pub parent: Option<ProcessName>,
    /// Processes it is linked to, 100 at most.
    pub links: Vec<ProcessName>,
    /// Processes it monitors, 100 at most.
    pub monitors: Vec<ProcessName>,
    /// Processes that monitor it, 100 at most.
    pub monitored_by: Vec<ProcessName>,
    /// The capacity of its mailbox.
    pub mailbox_limit: u64,
    /// Whether it receives exit signals as messages.
    pub traps_exits: bool,
    /// A description of the process's state, if it provides one. Requires the operator role.
    pub state: Option<String>,
}

/// A reference to a related process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProcessName {
    /// Its pid.
    pub pid: String,
    /// Its registered name, child ID or module name.
    pub name: String,
}

/// `POST /api/v1/processes/PID/end`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EndProcess {
    /// The node that it runs on. The default is the queried node.
    pub node: String,
}

/// The result of stopping a process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndedProcess {
    /// The process.
    pub process: ProcessName,
    /// The pid of the replacement started by its supervisor. Absent if none started within 2 seconds.
    pub successor: Option<String>,
}
