//! Inspecting the processes of any node (as a tree, ranked by load, or individually), and stopping a process.
//!
//! Invariant: inspection does not disturb any process. Only OTP behaviours such as `gen_server` are asked for
//! their state, because a plain process would leave the request in its mailbox.

use std::time::Duration;

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::response::Response;
use mnemon_otp::{ExitReason, Pid, ProcessInfo, ProcessKind, ProcessTree, System, sys};
use tokio::time::{Instant, sleep};

use crate::Role;
use crate::access::Caller;
use crate::api::{
    self, EndProcess, EndedProcess, ErrorCode, Failure, ProcessDetails, ProcessName, Processes,
};
use crate::audit::AuditedAction;
use crate::backups::{bad_body, parsed};
use crate::monitored_node::MonitoredNode;
use crate::peers;
use crate::route::Shared;
use crate::show::parse_limit;

/// The timeout for a process to report its state.
const STATE_WITHIN: Duration = Duration::from_secs(1);
/// The maximum number of bytes of a state that are shown.
const STATE_BYTES_MAX: usize = 16 << 10;
/// The maximum number of related processes that are listed.
const LISTED_MAX: usize = 100;
/// The timeout for a process to exit and be replaced.
const SUCCESSOR_WITHIN: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// `GET /api/v1/tree`. `limit` applies to the children of each process.
pub(crate) async fn tree(State(shared): State<Shared>, RawQuery(query): RawQuery) -> Response {
    peers::relay(shared, "tree", &query.unwrap_or_default()).await
}

/// `GET /api/v1/processes`
pub(crate) async fn top(State(shared): State<Shared>, RawQuery(query): RawQuery) -> Response {
    peers::relay(shared, "processes", &query.unwrap_or_default()).await
}

/// `GET /api/v1/processes/PID`
pub(crate) async fn details(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    Path(pid): Path<String>,
    RawQuery(query): RawQuery,
) -> Response {
    // A state may contain data of any table.
    let may_see_state = caller.role >= Role::Operator && caller.rights(&*shared.node).reads_all();
    let word = if may_see_state { "process-state" } else { "process" };
    match peers::take_node(&query.unwrap_or_default()) {
        Ok((node, rest)) if rest.is_empty() => {
            let name = node.unwrap_or_else(|| shared.node.name().to_owned());
            peers::respond(peers::ask(shared.node, &name, format!("{word}?{pid}")).await)
        }
        Ok(_) => peers::respond(Err(Failure::new(
            ErrorCode::BadQuery,
            "unknown parameter; expected node=".to_owned(),
        ))),
        Err(refused) => peers::respond(Err(refused)),
    }
}

/// `POST /api/v1/processes/PID/end`
pub(crate) async fn end(
    State(shared): State<Shared>,
    Extension(audited): Extension<AuditedAction>,
    Path(pid): Path<String>,
    RawQuery(query): RawQuery,
    body: Bytes,
) -> Response {
    let EndProcess { node } = match parsed(&body) {
        Ok(wanted) => wanted,
        Err(cause) => return bad_body(&cause),
    };
    let node = match (crate::access::target_node(query.as_deref()), node) {
        (None, node) if node.is_empty() => shared.node.name().to_owned(),
        (Some(named), node) if !node.is_empty() && named != node => {
            return peers::respond(Err(failure(
                "BADQUERY",
                format!("the query names {named}, but the body names {node}"),
            )));
        }
        (named, node) => named.unwrap_or(node),
    };
    audited.is(format!("end the process {pid} of {node}"));
    let ended = peers::ask(shared.node, &node, format!("end-process?{pid}")).await;
    if let Some(of) = ended.as_ref().ok().and_then(|text| serde_json::from_str::<EndedProcess>(text).ok()) {
        audited.is(format!("end the process {} {pid} of {node}", of.process.name));
    }
    peers::respond(ended)
}

fn failure(error: &str, message: String) -> Failure {
    Failure { error: error.to_owned(), message }
}

/// Serialises a reply as JSON. This cannot fail, because replies contain only strings, numbers and lists.
fn text(answer: &impl serde::Serialize) -> String {
    serde_json::to_string(answer).unwrap_or_default()
}

/// Handles `tree?limit=N`. O(processes × log processes).
pub(crate) fn answer_tree(node: &dyn MonitoredNode, query: &str) -> Result<String, Failure> {
    let limit = parse_limit(query)?;
    let trees = node.processes();
    let count = trees.iter().map(size).sum();
    Ok(text(&api::Tree {
        processes: trees.into_iter().map(|tree| to_api_tree(tree, limit)).collect(),
        count,
        global_names: node.global_names(),
        groups: node.process_groups(),
    }))
}

/// Handles `processes?sort=busy&limit=N`. O(processes × log processes).
pub(crate) fn answer_top(node: &dyn MonitoredNode, query: &str) -> Result<String, Failure> {
    let (sorts, rest): (Vec<&str>, Vec<&str>) = query.split('&').partition(|word| word.starts_with("sort="));
    let sort = sorts.last().map_or("busy", |word| &word["sort=".len()..]);
    let most: fn(&ProcessInfo) -> u64 = match sort {
        "busy" => |of| of.busy_us,
        "mailbox" => |of| of.mailbox,
        "handled" => |of| of.handled,
        "memory" => |of| of.memory as u64,
        _ => {
            return Err(Failure::new(
                ErrorCode::BadQuery,
                "sort= must be busy, mailbox, handled or memory".to_owned(),
            ));
        }
    };
    let limit = parse_limit(&rest.join("&"))?;
    let system = system(node)?;
    let mut all: Vec<ProcessInfo> =
        system.processes().into_iter().filter_map(|pid| system.info(pid)).collect();
    let count = all.len() as u64;
    all.sort_by_key(|of| std::cmp::Reverse(most(of)));
    all.truncate(limit);
    Ok(text(&Processes { processes: all.into_iter().map(shown).collect(), count }))
}

/// Handles `process?PID`, and `process-state?PID`, which also asks the process for its state.
pub(crate) async fn answer_one(
    node: &dyn MonitoredNode,
    pid: &str,
    with_state: bool,
) -> Result<String, Failure> {
    let system = system(node)?;
    let info = find(system, pid)?;
    let named = |pids: &[Pid]| pids.iter().take(LISTED_MAX).map(|pid| name(system, *pid)).collect();
    let has_state = !matches!(info.kind, ProcessKind::Process | ProcessKind::Task);
    let state = if with_state && has_state {
        sys::get_state(system, info.pid, STATE_WITHIN).await.ok()
    } else {
        None
    };
    let details = ProcessDetails {
        parent: info.parent.filter(|pid| system.is_alive(*pid)).map(|pid| name(system, pid)),
        links: named(&info.links),
        monitors: named(&info.monitors),
        monitored_by: named(&info.monitored_by),
        mailbox_limit: info.mailbox_limit.into(),
        traps_exits: info.trap_exit,
        state: state.map(|mut state| {
            state.truncate(state.floor_char_boundary(STATE_BYTES_MAX));
            state
        }),
        process: shown(info),
    };
    Ok(text(&details))
}

/// Handles `end-process?PID`: kills the process and waits for its replacement.
pub(crate) async fn answer_end(node: &dyn MonitoredNode, pid: &str) -> Result<String, Failure> {
    let system = system(node)?;
    let info = find(system, pid)?;
    if info.parent.is_none() && info.name.as_deref() == Some("node") {
        let message =
            "this process is the root of the node's supervision tree; restart the node instead".to_owned();
        return Err(failure("ROOTPROCESS", message));
    }
    let process = name(system, info.pid);
    let until = Instant::now() + SUCCESSOR_WITHIN;
    let ended = system.watch(info.pid);
    system.exit(info.pid, ExitReason::Kill);
    if tokio::time::timeout_at(until, ended).await.is_err() {
        let message = format!(
            "process {pid} was sent a kill signal but is still running; it will exit when it next yields"
        );
        return Err(failure("BUSY", message));
    }
    let is_successor =
        |of: &ProcessInfo| of.pid != info.pid && of.parent == info.parent && of.child == info.child;
    let mut successor = None;
    while info.child.is_some() && successor.is_none() && Instant::now() < until {
        let all = system.processes().into_iter().rev();
        successor = all.filter_map(|pid| system.info(pid)).find(is_successor).map(|of| of.pid.to_string());
        if successor.is_none() {
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(text(&EndedProcess { process, successor }))
}

fn system(node: &dyn MonitoredNode) -> Result<&System, Failure> {
    node.system().ok_or_else(|| failure("UNSUPPORTED", "this node does not report its processes".to_owned()))
}

fn find(system: &System, pid: &str) -> Result<ProcessInfo, Failure> {
    let found =
        pid.parse::<Pid>().map_err(|cause| Failure::new(ErrorCode::BadQuery, format!("{pid:?}: {cause}")))?;
    system
        .info(found)
        .ok_or_else(|| Failure::new(ErrorCode::NoProcess, format!("the process {pid} has exited")))
}

fn name(system: &System, pid: Pid) -> ProcessName {
    let info = system.info(pid);
    let name = info.map_or_else(String::new, |of| of.name.or(of.child).unwrap_or(of.module));
    ProcessName { pid: pid.to_string(), name }
}

/// The number of processes in a tree. The recursion depth is bounded by [`mnemon_otp::MAX_TREE_DEPTH`].
fn size(tree: &ProcessTree) -> u64 {
    1 + tree.children.iter().map(size).sum::<u64>()
}

/// Converts a process tree to its API type, with at most `limit` children per process. The recursion depth is
/// bounded by [`mnemon_otp::MAX_TREE_DEPTH`].
fn to_api_tree(tree: ProcessTree, limit: usize) -> api::Process {
    let hidden = tree.children.len().saturating_sub(limit) as u64;
    let children = tree.children.into_iter().take(limit).map(|child| to_api_tree(child, limit)).collect();
    api::Process { children, hidden, ..shown(tree.process) }
}

fn shown(of: ProcessInfo) -> api::Process {
    api::Process {
        pid: of.pid.to_string(),
        child: of.child,
        name: of.name,
        kind: of.kind.to_string(),
        module: of.module,
        mailbox: of.mailbox,
        handled: of.handled,
        links: of.links.len() as u64,
        monitors: of.monitors.len() as u64,
        memory: of.memory as u64,
        busy_us: of.busy_us,
        uptime_ms: of.uptime_ms,
        last_exit: of.last_exit.map(|reason| reason.to_string()),
        children: Vec::new(),
        hidden: 0,
    }
}
