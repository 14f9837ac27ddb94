//! The processes of the cluster, which several threads start, stop and query.
//!
//! Rows in RAM survive only one failure at a time. A node is therefore stopped only in a healthy cluster
//! without an active fault; see [`Nodes::exclude_faults`].

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

use mnemon_http::api::{self, tolerates_a_failure};
use parking_lot::{FairMutex, FairMutexGuard, Mutex};

use super::requests::{Endpoint, Failure};
use super::schedule::Schedule;
use crate::cluster::cluster_address;
use crate::process::Running;

/// The number of nodes that are always members.
pub(super) const PERMANENT: usize = 3;
/// The node that joins and leaves.
pub(super) const FOURTH: usize = PERMANENT;
pub(super) const NODES: usize = PERMANENT + 1;

pub(super) fn name(node: usize) -> String {
    format!("n{}", node + 1)
}

/// Returns the command that serves from a data directory.
pub(super) type Launcher<'a> = &'a (dyn Fn(&Path) -> Command + Sync);

pub(super) struct Nodes<'a> {
    pub(super) schedule: &'a Schedule,
    place: PathBuf,
    launcher: Launcher<'a>,
    processes: Mutex<[Option<Running>; NODES]>,
    /// The cluster addresses of the permanent nodes, which stay the same across restarts.
    addresses: Mutex<Vec<String>>,
    /// Held during a fault, and by an operation that must not overlap one.
    pub(super) fault_lock: FairMutex<()>,
}

impl<'a> Nodes<'a> {
    pub(super) fn new(place: &Path, schedule: &'a Schedule, launcher: Launcher<'a>) -> Self {
        let (processes, addresses, fault_lock) = Default::default();
        Self { schedule, place: place.to_owned(), launcher, processes, addresses, fault_lock }
    }

    pub(super) fn start_cluster(&self) {
        for node in 0..PERMANENT {
            self.start(node);
            self.wait_until_ready(node);
        }
    }

    pub(super) fn data(&self, node: usize) -> PathBuf {
        self.place.join(name(node))
    }

    /// The file with the logs of the node's processes that have ended.
    pub(super) fn log_file(&self, node: usize) -> PathBuf {
        self.data(node).with_extension("log")
    }

    /// Starts a node without waiting until it is ready. If it is not a member yet, it joins.
    pub(super) fn start(&self, node: usize) {
        let (data, mut seeds) = (self.data(node), self.addresses.lock().clone());
        let is_new = node >= seeds.len();
        let address = if is_new { "127.0.0.1:0".to_owned() } else { seeds.remove(node) };
        let mut command = (self.launcher)(&data);
        command.env("MNEMON_SECRET", "the secret of the nemesis test");
        command.args(["--lab", "--http", "127.0.0.1:0", "--name", &name(node), "--cluster", &address]);
        if is_new && !seeds.is_empty() {
            command.args(["--join", &seeds.join(",")]);
        }
        let process = Running::start(&mut command);
        if is_new && node < PERMANENT {
            self.addresses.lock().push(cluster_address(&process));
        }
        self.processes.lock()[node] = Some(process);
    }

    pub(super) fn signal(&self, node: usize, signal: &str) {
        if let Some(process) = &self.processes.lock()[node] {
            process.signal(signal);
        }
    }

    /// Waits until the node's process has exited, and saves its log.
    pub(super) fn wait_for_exit(&self, node: usize) -> Option<ExitStatus> {
        let process = self.processes.lock()[node].take();
        let (status, log) = process?.end();
        let file = File::options().create(true).append(true).open(self.log_file(node));
        file.and_then(|mut file| writeln!(file, "{log}{status}")).expect("the log can be saved");
        Some(status)
    }

    /// Stops a node gracefully and starts it again, without waiting until it is ready.
    pub(super) fn restart(&self, node: usize) {
        self.schedule.log(format_args!("  {} restarts", name(node)));
        self.signal(node, "TERM");
        let status = self.wait_for_exit(node);
        self.schedule.stop_if_failed();
        assert!(status.is_some_and(|status| status.success()), "{} stopped with {status:?}", name(node));
        self.start(node);
    }

    pub(super) fn kill(&self, node: usize) {
        self.signal(node, "KILL");
        self.wait_for_exit(node);
    }

    pub(super) fn kill_all(&self) {
        (0..NODES).for_each(|node| self.kill(node));
    }

    /// Whether the node's process has exited by itself. It is a zombie until it is waited for.
    pub(super) fn has_exited(&self, node: usize) -> bool {
        self.processes.lock()[node].as_ref().is_some_and(|process| {
            let state = std::fs::read_to_string(format!("/proc/{}/stat", process.id()));
            state.expect("the process has not been waited for").contains(") Z ")
        })
    }

    /// The nodes that have a process.
    pub(super) fn running(&self) -> Vec<usize> {
        let processes = self.processes.lock();
        (0..NODES).filter(|node| processes[*node].is_some()).collect()
    }

    pub(super) fn endpoint(&self, node: usize) -> Result<Endpoint, Failure> {
        match &self.processes.lock()[node] {
            Some(process) => Ok(Endpoint { resp: process.address(), http: process.http() }),
            None => Err(Failure::NotSent(format!("{} is not running", name(node)))),
        }
    }

    /// Repeats a request until it succeeds, through `first` and then through the other nodes in turn.
    pub(super) fn retry_anywhere<T>(
        &self,
        what: &str,
        first: usize,
        mut request: impl FnMut(&Endpoint) -> Result<T, Failure>,
    ) -> T {
        let mut turns = (0..PERMANENT).cycle().skip(first);
        self.schedule.retry(what, || request(&self.endpoint(turns.next().expect("it is a cycle"))?))
    }

    pub(super) fn wait_until_ready(&self, node: usize) {
        self.schedule.retry(&format!("get {} ready", name(node)), || self.endpoint(node)?.check_ready());
    }

    /// Waits until no fault is active and the cluster is healthy. No fault begins until the guard is dropped.
    pub(super) fn exclude_faults(&self) -> FairMutexGuard<'_, ()> {
        let guard = self.fault_lock.lock();
        self.schedule.retry("get a healthy cluster", || {
            let check = |node| self.check_health(node).map_err(|cause| format!("{}: {cause}", name(node)));
            self.running().into_iter().try_for_each(check)
        });
        guard
    }

    /// Checks that the node passes `mnemon check ready` and `mnemon check quorum`, and that its members are the
    /// running nodes.
    fn check_health(&self, node: usize) -> Result<(), String> {
        let query = || -> Result<(api::Nodes, api::Placement), Failure> {
            let endpoint = self.endpoint(node)?;
            endpoint.check_ready()?;
            Ok((endpoint.get("nodes")?, endpoint.get("placement")?))
        };
        let (api::Nodes { nodes, .. }, api::Placement { groups }) =
            query().map_err(|cause| cause.to_string())?;
        let are_all_up = nodes.len() == self.running().len() && nodes.iter().all(|node| node.state == "up");
        if are_all_up && tolerates_a_failure(&nodes, &groups) {
            return Ok(());
        }
        Err(format!("{nodes:?}, {groups:?}"))
    }
}
