//! The list of all paths.

use mnemon_backup::Job;

use super::{Entry, act, open, show};
use crate::api::{self, LetGo};
use crate::health::Probe;
use crate::role::Role::{Admin, Operator, Viewer};
use crate::{
    alarms, audit, backups, changes, cluster, cluster_tables, console, fetch, history, live, logs, moves,
    openapi, processes, rolling_restart, route,
};

type Parameter = (&'static str, &'static str);

const LIMIT: Parameter = ("limit", "Maximum number of entries: 1,000 by default, 10,000 at most.");
const AFTER: Parameter = ("after", "Pagination cursor: the `next` value of the previous response.");
const NODE: Parameter = ("node", "The target node; by default, the node that receives the request.");
const VERBOSE: Parameter = ("verbose", "Lists the checks.");
const EXCLUDE: Parameter = ("exclude", "A check to exclude.");

/// All paths.
pub(crate) fn entries() -> Vec<Entry> {
    let parts = [own(), of_console(), of_tables(), of_backups(), of_cluster(), of_alarms(), of_processes()];
    parts.into_iter().flatten().collect()
}

/// The paths for the node itself.
fn own() -> Vec<Entry> {
    vec![
        open("/livez", |state, query| route::probe(Probe::Live, state, query))
            .says("Liveness check. Restart the process if it fails.")
            .query(&[VERBOSE, EXCLUDE]),
        open("/readyz", |state, query| route::probe(Probe::Ready, state, query))
            .says("Readiness check: whether to route clients to this node.")
            .query(&[VERBOSE, EXCLUDE]),
        open("/healthz", |state, query| route::probe(Probe::Health, state, query))
            .says("The same checks as /readyz.")
            .query(&[VERBOSE, EXCLUDE]),
        show("/metrics", Viewer, route::metrics).says("Counters and gauges in Prometheus's text format."),
        show("/api/v1/openapi.json", Viewer, openapi::document)
            .says("This document.")
            .answers_text("application/json"),
        show("/api/v1/status", Viewer, route::status).says("The node's status.").answers::<api::Status>(),
        show("/api/v1/clients", Viewer, route::clients)
            .says("The connected Redis clients.")
            .query(&[LIMIT, AFTER])
            .answers::<api::Clients>(),
        show("/api/v1/audit", Viewer, audit::list)
            .says("The audit log of changes made over HTTP on any node.")
            .query(&[LIMIT])
            .answers::<api::Audit>(),
        show("/api/v1/metrics/series", Viewer, history::names)
            .says("The metric series that have a history.")
            .query(&[NODE])
            .answers::<api::MetricsSeries>(),
        show("/api/v1/metrics/history", Viewer, history::history)
            .says("The history of metric series.")
            .query(&[
                ("series", "The name of a series. Repeat for up to 32 series."),
                (
                    "from",
                    "Start time in milliseconds since the Unix epoch, or a negative offset from now. \
                     Default: one hour ago.",
                ),
                ("to", "End time, in the same format. Default: now."),
                NODE,
            ])
            .answers::<api::MetricsHistory>(),
    ]
}

/// The console and the endpoints that its pages need in addition to the API.
fn of_console() -> Vec<Entry> {
    vec![
        open("/", console::index).says("The console.").answers_text("text/html"),
        show("/console/plain", Viewer, console::plain)
            .says("A summary page for browsers without JavaScript.")
            .answers_text("text/html"),
        open("/console/{file}", console::file)
            .says("A script or stylesheet of the console.")
            .answers_text("*/*"),
        act("/api/v1/login", None, "", console::login)
            .says("Starts a session. The response sets a cookie that is used instead of the password.")
            .takes::<api::Login>()
            .answers::<LetGo>(),
        act("/api/v1/logout", None, "", console::logout).says("Ends the session.").answers::<LetGo>(),
        show("/api/v1/session", Viewer, console::session)
            .says("The current user and role.")
            .answers::<api::Session>(),
        show("/api/v1/live", Viewer, live::follow)
            .says("Streams the responses of other paths as server-sent events whenever they change.")
            .query(&[("path", "A percent-encoded path relative to `/api/v1/`. Repeat for up to 16 paths.")])
            .answers_text("text/event-stream"),
        // The handler requires a higher role for mutating commands.
        act("/api/v1/command", Viewer, "", console::command)
            .says("Runs a Redis command. Commands that make changes require the role admin.")
            .takes::<api::Command>()
            .answers::<api::CommandAnswer>(),
        show("/api/v1/fetch", Viewer, fetch::fetch)
            .says("Fetches a response from an allowed HTTP host.")
            .query(&[("url", "The URL to fetch.")])
            .answers_text("*/*"),
    ]
}

fn of_tables() -> Vec<Entry> {
    vec![
        show("/api/v1/tables", Viewer, route::tables)
            .says("The tables of the node and their sizes.")
            .query(&[LIMIT, AFTER])
            .answers::<api::Tables>(),
        show("/api/v1/tables/{name}", Viewer, route::table)
            .says("A table: its schema and sizes.")
            .answers::<api::Table>(),
        show("/api/v1/tables/{name}/export", Viewer, backups::export_table)
            .says("The records of a table.")
            .query(&[("format", "`jsonl` or `csv`."), ("expiry", "Includes the records' expiry times.")])
            .answers_text("*/*"),
        act("/api/v1/tables/{name}/import", Admin, "import into", backups::import_table)
            .says("Writes records to a table, one JSON object per line.")
            .answers::<api::Imported>(),
        act("/api/v1/tables/{name}/cancel-change", Operator, "cancel the change of", changes::cancel)
            .says("Cancels a table's long-running change.")
            .query(&[NODE])
            .answers::<api::Cancelled>(),
        show("/api/v1/changes", Viewer, changes::list)
            .says("Long-running table changes in progress.")
            .answers::<api::Changes>(),
        act("/api/v1/tables/{name}/copies", Admin, "", moves::copy)
            .says("Adds a copy of a table on a node, or moves one there.")
            .takes::<api::NewCopy>()
            .answers::<api::ActionState>(),
        show("/api/v1/cluster/tables", Viewer, cluster_tables::list)
            .says("The tables of all nodes and their sizes.")
            .query(&[LIMIT, AFTER])
            .answers::<api::ClusterTables>(),
        show("/api/v1/cluster/tables/{name}", Viewer, cluster_tables::one)
            .says("A table on any node: its schema, sizes, leaders and replicas.")
            .answers::<api::ClusterTable>(),
    ]
}

fn of_backups() -> Vec<Entry> {
    vec![
        show("/api/v1/backups", Viewer, backups::list).says("The backups.").answers::<api::BackupList>(),
        act("/api/v1/backups", Operator, "backup", backups::create)
            .says("Takes a backup.")
            .takes::<api::NewBackup>()
            .answers::<Job>(),
        act("/api/v1/backups/{name}/verify", Operator, "verify", backups::verify)
            .says("Verifies a backup by reading all of it.")
            .answers::<Job>(),
        act("/api/v1/backups/{name}/restore", Admin, "restore", backups::restore)
            .says("Restores all or some tables of a backup.")
            .takes::<api::Restore>()
            .answers::<Job>(),
        act("/api/v1/cancel-restore", Operator, "cancel the restore at the next start", backups::cancel)
            .says("Cancels a restore that is scheduled for the next start.")
            .answers::<api::Imported>(),
        show("/api/v1/jobs/{id}", Viewer, backups::job)
            .says("The status of a long-running job.")
            .query(&[("wait", "Waits a few seconds for the job to finish before responding.")])
            .answers::<Job>(),
    ]
}

fn of_cluster() -> Vec<Entry> {
    vec![
        show("/api/v1/nodes", Viewer, cluster::nodes).says("The nodes of the cluster.").answers::<api::Nodes>(),
        act("/api/v1/nodes/{name}/forget", Admin, "forget", cluster::forget)
            .says("Removes a permanently lost node from the cluster.")
            .answers::<LetGo>(),
        act("/api/v1/nodes/{name}/drain", Admin, "", moves::drain)
            .says("Drains a node: it moves its copies to other nodes, leaves the cluster and stops.")
            .answers::<api::ActionState>(),
        show("/api/v1/cluster", Viewer, cluster::report)
            .says("The version, links and jobs of each reachable node.")
            .answers::<api::ClusterReport>(),
        act("/api/v1/leave", Admin, "leave the cluster", cluster::leave)
            .says("Makes this node leave its cluster and stop.")
            .answers::<LetGo>(),
        show("/api/v1/rolling-restart", Viewer, rolling_restart::guide)
            .says("Which node to restart next, and whether that is safe now.")
            .query(&[("since", "Start of the rolling restart: the `now_ms` value of the first response.")])
            .answers::<api::RollingRestart>(),
        act("/api/v1/rolling-restart/{name}", Operator, "restart", rolling_restart::restart)
            .says("Records a planned restart in the audit log and returns instructions. Does not restart the node.")
            .takes::<api::RestartNode>()
            .answers::<api::NodeToRestart>(),
        show("/api/v1/placement", Viewer, cluster::placement)
            .says("Tables placed on a subset of the nodes, grouped by those nodes.")
            .answers::<api::Placement>(),
        show("/api/v1/recovery", Viewer, cluster::recovery)
            .says("Previews what would be preserved by a recovery that keeps only this node.")
            .answers::<api::Recovery>(),
        act("/api/v1/recover", Admin, "recover", cluster::recover)
            .says("Recovers a cluster that has permanently lost its quorum, keeping only this node.")
            .takes::<api::Recover>()
            .answers::<api::Recover>(),
        act("/api/v1/cut-off", Admin, "cut off", cluster::cut_off)
            .says("Disconnects a node of `mnemon lab` from other nodes.")
            .takes::<api::CutOff>()
            .answers::<api::CutOff>(),
        show("/api/v1/splits", Viewer, cluster::splits)
            .says("The network splits that the node has seen.")
            .answers::<api::Splits>(),
        show("/api/v1/logs", Viewer, logs::list)
            .says("Recent log lines of all nodes, newest first.")
            .query(&[
                ("level", "Minimum level: `error`, `warn`, `info`, `debug` or `trace`."),
                ("text", "Text that the line or its module must contain, ignoring case."),
                ("node", "Returns only this node's lines. Default: all nodes."),
                ("limit", "Maximum number of lines: 200 by default, 1,000 at most."),
                ("before", "Returns older lines: the `older` value of the previous response."),
                ("after", "Returns newer lines: the `newer` value of the previous response."),
            ])
            .answers::<api::Logs>(),
    ]
}

fn of_alarms() -> Vec<Entry> {
    vec![
        show("/api/v1/alarms", Viewer, alarms::list)
            .says("The active alarms of the node and its cluster.")
            .answers::<api::Alarms>(),
        show("/api/v1/alarms/history", Viewer, alarms::history)
            .says("The alarm history of all nodes.")
            .query(&[LIMIT])
            .answers::<api::AlarmHistory>(),
        act("/api/v1/alarms/acknowledge", Operator, "acknowledge an alarm", alarms::acknowledge)
            .says("Acknowledges an alarm, to show that someone is handling it.")
            .takes::<api::AlarmAction>()
            .answers::<api::AlarmAction>(),
        act("/api/v1/alarms/clear", Operator, "clear an alarm", alarms::clear)
            .says("Clears an alarm manually.")
            .takes::<api::AlarmAction>()
            .answers::<api::AlarmAction>(),
    ]
}

fn of_processes() -> Vec<Entry> {
    vec![
        show("/api/v1/tree", Viewer, processes::tree)
            .says("The supervision tree of a node.")
            .query(&[("limit", "Maximum number of children shown per process."), NODE])
            .answers::<api::Tree>(),
        show("/api/v1/processes", Viewer, processes::top)
            .says("The busiest processes of a node.")
            .query(&[("sort", "`busy`, `handled`, `mailbox` or `memory`."), LIMIT, NODE])
            .answers::<api::Processes>(),
        show("/api/v1/processes/{pid}", Viewer, processes::details)
            .says("Details of a process. Operators also see its state, if it reports one.")
            .query(&[NODE])
            .answers::<api::ProcessDetails>(),
        act("/api/v1/processes/{pid}/end", Operator, "end the process", processes::end)
            .says("Kills a process. Its supervisor restarts it.")
            .takes::<api::EndProcess>()
            .answers::<api::EndedProcess>(),
    ]
}
