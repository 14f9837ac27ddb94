//! Process introspection: information on a single process, and the process tree.
//!
//! All data comes from the system's own records and no process is queried, so hung processes are shown too.

use std::collections::HashMap;
use std::sync::Arc;

use serde::Serialize;
use tokio::time::Instant;

use crate::kind::ProcessKind;
use crate::message::Envelope;
use crate::pid::Pid;
use crate::process::{Observer, Process};
use crate::reason::ExitReason;
use crate::running::POLL_SAMPLE_INTERVAL;
use crate::sync::Ordering;
use crate::system::System;

/// The maximum depth of [`System::tree`]. Deeper processes are listed at this depth.
pub const MAX_TREE_DEPTH: usize = 64;

/// A snapshot of a process.
#[derive(Clone, Debug, Serialize)]
pub struct ProcessInfo {
    /// Its pid.
    pub pid: Pid,
    /// The name under which the process is registered, if any.
    pub name: Option<String>,
    /// Its child ID in its supervisor.
    pub child: Option<String>,
    /// The behaviour that it implements.
    pub kind: ProcessKind,
    /// A label for the code that the process runs. Unless set in the spawn options, it is the type name of
    /// the state or the path of the function that spawned the process.
    pub module: String,
    /// The process that spawned it.
    pub parent: Option<Pid>,
    /// The number of queued messages of all kinds.
    pub mailbox: u64,
    /// The mailbox capacity. Signals, replies and timers do not count against it.
    pub mailbox_limit: u32,
    /// Messages received since it started.
    pub handled: u64,
    /// Processes it is linked to.
    pub links: Vec<Pid>,
    /// Processes it monitors, with one entry per monitor.
    pub monitors: Vec<Pid>,
    /// Processes that monitor it.
    pub monitored_by: Vec<Pid>,
    /// Whether it receives exit signals as messages.
    pub trap_exit: bool,
    /// Estimated memory in bytes: its task, table entry and mailbox slots. Excludes heap data owned by its
    /// state and messages.
    pub memory: usize,
    /// Estimated time that the process has spent running, in microseconds. Extrapolated from timing one in
    /// every 8 polls of its task.
    pub busy_us: u64,
    /// Milliseconds since it started.
    pub uptime_ms: u64,
    /// The exit reason of the previous instance, if a supervisor started this process as a restart.
    pub last_exit: Option<ExitReason>,
}

/// A process and its live descendants.
#[derive(Clone, Debug, Serialize)]
pub struct ProcessTree {
    /// The process.
    #[serde(flatten)]
    pub process: ProcessInfo,
    /// The processes that it spawned, oldest first.
    pub children: Vec<ProcessTree>,
}

impl System {
    /// Returns a snapshot of `pid`, or `None` if it has exited.
    #[must_use]
    pub fn info(&self, pid: Pid) -> Option<ProcessInfo> {
        self.find(pid).ok().map(|process| describe(&process, Instant::now()))
    }

    /// Returns the total number of queued messages and the length of the longest mailbox. O(processes).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let system = mnemon_otp::System::new()?;
    /// let pid = system.spawn(async |_me| std::future::pending::<()>().await)?;
    /// system.send(pid, "a")?;
    /// system.send(pid, "b")?;
    /// assert_eq!(system.waiting_messages(), (2, 2));
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn waiting_messages(&self) -> (u64, u64) {
        let waiting = |process: &Arc<Process>| {
            let handled = process.handled.load(Ordering::Relaxed);
            process.lock().arrived().saturating_sub(handled)
        };
        let all = self.kernel().table.all();
        all.iter().map(waiting).fold((0, 0), |(sum, most), here| (sum + here, most.max(here)))
    }

    /// Returns all processes as a forest, oldest first. Each process is listed under its parent, or as a root
    /// if it has no live parent. O(n log n).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let system = mnemon_otp::System::new()?;
    /// let pid = system.spawn(async |mut me| drop(me.receive().await))?;
    /// system.register_name("top", pid)?;
    /// let tree = serde_json::to_value(system.tree())?;
    /// assert_eq!(tree[0]["name"], "top");
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn tree(&self) -> Vec<ProcessTree> {
        let now = Instant::now();
        let mut all = self.kernel().table.all();
        all.sort_by_key(|process| (process.started, process.pid));
        let places: HashMap<Pid, usize> =
            all.iter().enumerate().map(|(at, process)| (process.pid, at)).collect();
        let parents: Vec<Option<usize>> = all
            .iter()
            .map(|process| process.parent.and_then(|parent| places.get(&parent).copied()))
            .collect();
        let nodes = all.iter().map(|process| describe(process, now)).collect();
        assemble(nodes, &parents)
    }
}

/// Builds trees from `nodes`, in which a parent may come before or after its children. Iterative, so that a
/// chain of a million processes cannot overflow the stack.
fn assemble(nodes: Vec<ProcessInfo>, parents: &[Option<usize>]) -> Vec<ProcessTree> {
    let mut depths: Vec<Option<usize>> = vec![None; parents.len()];
    let mut above: Vec<Option<usize>> = parents.to_vec();
    for start in 0..parents.len() {
        // Walk up to the first ancestor with a known depth, then assign depths on the way down.
        let mut path = Vec::new();
        let mut at = Some(start);
        while let Some(here) = at.filter(|here| depths.get(*here).is_some_and(Option::is_none)) {
            path.push(here);
            at = parents.get(here).copied().flatten();
        }
        for here in path.into_iter().rev() {
            let parent = parents.get(here).copied().flatten();
            let parent_depth = parent.and_then(|parent| depths.get(parent).copied().flatten());
            let (depth, parent) = match (parent, parent_depth) {
                (Some(parent), Some(depth)) if depth + 1 >= MAX_TREE_DEPTH => {
                    (depth, above.get(parent).copied().flatten())
                }
                (Some(parent), Some(depth)) => (depth + 1, Some(parent)),
                _ => (0, None),
            };
            if let (Some(place), Some(link)) = (depths.get_mut(here), above.get_mut(here)) {
                *place = Some(depth);
                *link = parent;
            }
        }
    }
    let mut order: Vec<usize> = (0..nodes.len()).collect();
    // Attach the deepest nodes first, so that each subtree is complete before it moves into its parent.
    // Siblings are attached youngest first and reversed below.
    order.sort_by_key(|at| std::cmp::Reverse((depths.get(*at).copied().flatten(), *at)));
    let mut trees: Vec<Option<ProcessTree>> =
        nodes.into_iter().map(|process| Some(ProcessTree { process, children: Vec::new() })).collect();
    let mut roots = Vec::new();
    for at in order {
        let Some(mut tree) = trees.get_mut(at).and_then(Option::take) else { continue };
        tree.children.reverse();
        match above.get(at).copied().flatten().and_then(|parent| trees.get_mut(parent)) {
            Some(Some(parent)) => parent.children.push(tree),
            _ => roots.push(tree),
        }
    }
    roots.reverse();
    roots
}

fn describe(process: &Arc<Process>, now: Instant) -> ProcessInfo {
    let handled = process.handled.load(Ordering::Relaxed);
    let state = process.lock();
    let rare = state.rare.as_deref();
    let monitored_by = state.monitored_by.iter().filter_map(|(_, observer)| match observer {
        Observer::Process(pid) => Some(*pid),
        Observer::Outside(_) => None,
    });
    let mailbox = state.arrived().saturating_sub(handled);
    // Messages that the task took from the queue in a batch occupy slots in its local buffer.
    let taken = usize::try_from(mailbox).unwrap_or(usize::MAX).saturating_sub(state.queue.len());
    let entries = state.links.len() + state.monitoring.len() + state.monitored_by.len();
    let memory = size_of::<Process>()
        + process.task_bytes.load(Ordering::Relaxed) as usize
        + state.queue.capacity().saturating_add(taken).saturating_mul(size_of::<Envelope>())
        + entries * 3 * size_of::<usize>()
        + rare.map_or(0, size_of_val);
    let mut links: Vec<Pid> = state.links.iter().map(|(pid, ())| pid).collect();
    links.sort_unstable();
    ProcessInfo {
        pid: process.pid,
        name: rare.and_then(|rare| rare.name.as_deref()).map(str::to_owned),
        child: state.child.as_deref().map(str::to_owned),
        kind: process.role.kind,
        module: process.role.module.to_owned(),
        parent: process.parent,
        mailbox,
        mailbox_limit: process.capacity,
        handled,
        monitors: state.monitoring.iter().map(|(_, pid)| *pid).collect(),
        monitored_by: monitored_by.collect(),
        trap_exit: state.traps_exits(),
        memory,
        busy_us: process.timed_ns.load(Ordering::Relaxed).saturating_mul(POLL_SAMPLE_INTERVAL.into()) / 1_000,
        uptime_ms: u64::try_from(now.saturating_duration_since(process.started).as_millis())
            .unwrap_or(u64::MAX),
        last_exit: rare.and_then(|rare| rare.last_exit.clone()),
        links,
    }
}
