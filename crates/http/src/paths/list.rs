//! The list of all paths.

use mnemon_backup::Job;

use super::{Entry, act, open, show};
use crate::Role::{Admin, Operator, Viewer};
use crate::api::{self, LetGo};
use crate::health::Probe;
use crate::servers::Action;
use crate::{
    alarms, audit, backup_files, backups, changes, cluster, cluster_tables, console, crashes, fetch, history,
    live, logs, moves, openapi, performance, processes, records, rolling_restart, route, servers, trace,
};

type Parameter = (&'static str, &'static str);

const LIMIT: Parameter = ("limit", "Maximum number of entries: 1,000 by default, 10,000 at most.");
const AFTER: Parameter = ("after", "Pagination cursor: the `next` value of the previous response.");
const NODE: Parameter = ("node", "The target node; by default, the node that receives the request.");
const VERBOSE: Parameter = ("verbose", "Lists the checks.");
const EXCLUDE: Parameter = ("exclude", "A check to exclude.");

/// All paths.
pub(crate) fn entries() -> Vec<Entry> {
    let parts = [
        node_routes(),
        console_routes(),
        table_routes(),
        server_routes(),
        backup_routes(),
        cluster_routes(),
        alarm_routes(),
        process_routes(),
        diagnostic_routes(),
    ];
    parts.into_iter().flatten().collect()
}

/// The paths for the node itself.
fn node_routes() -> Vec<Entry> {
    vec![
        open("/livez", |state, query| route::probe(Probe::Live, state, query))
            .with_summary("Liveness check. Restart the process if it fails.")
            .query(&[VERBOSE, EXCLUDE]),
        open("/readyz", |state, query| route::probe(Probe::Ready, state, query))
            .with_summary("Readiness check: whether to route clients to this node.")
            .query(&[VERBOSE, EXCLUDE]),
        open("/healthz", |state, query| route::probe(Probe::Health, state, query))
            .with_summary("The same checks as /readyz.")
            .query(&[VERBOSE, EXCLUDE]),
        show("/metrics", Viewer, route::metrics)
            .with_summary("Counters and gauges in Prometheus's text format."),
        show("/api/v1/openapi.json", Viewer, openapi::document)
            .with_summary("This document.")
            .answers_text("application/json"),
        show("/api/v1/status", Viewer, route::status)
            .with_summary("The node's status.")
            .answers::<api::Status>(),
        show("/api/v1/clients", Viewer, route::clients)
            .with_summary("The connected Redis clients.")
            .query(&[LIMIT, AFTER])
            .answers::<api::Clients>(),
        show("/api/v1/audit", Viewer, audit::list)
            .with_summary("The audit log of changes made on any node.")
            .query(&[LIMIT])
            .answers::<api::Audit>(),
        show("/api/v1/metrics/series", Viewer, history::names)
            .with_summary("The metric series that have a history.")
            .query(&[NODE])
            .answers::<api::MetricsSeries>(),
        show("/api/v1/metrics/history", Viewer, history::history)
            .with_summary("The history of metric series.")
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
fn console_routes() -> Vec<Entry> {
    vec![
        open("/", console::index).with_summary("The console.").answers_text("text/html"),
        show("/console/plain", Viewer, console::plain)
            .with_summary("A summary page for browsers without JavaScript.")
            .answers_text("text/html"),
        open("/console/{file}", console::file)
            .with_summary("A script or stylesheet of the console.")
            .answers_text("*/*"),
        act("/api/v1/login", None, "", console::login)
            .with_summary(
                "Starts a session. The response sets a cookie that is used instead of the password.",
            )
            .request_body::<api::Login>()
            .answers::<LetGo>(),
        act("/api/v1/logout", None, "", console::logout).with_summary("Ends the session.").answers::<LetGo>(),
        show("/api/v1/session", Viewer, console::session)
            .with_summary("The current user and role.")
            .answers::<api::Session>(),
        show("/api/v1/live", Viewer, live::follow)
            .with_summary("Streams the responses of other paths as server-sent events whenever they change.")
            .query(&[("path", "A percent-encoded path relative to `/api/v1/`. Repeat for up to 16 paths.")])
            .answers_text("text/event-stream"),
        // The handler requires a higher role for mutating commands.
        act("/api/v1/command", Viewer, "", console::command)
            .with_summary("Runs a Redis command. Commands that make changes require the role admin.")
            .request_body::<api::Command>()
            .answers::<api::CommandAnswer>(),
        show("/api/v1/fetch", Viewer, fetch::fetch)
            .with_summary("Fetches a response from an allowed HTTP host.")
            .query(&[("url", "The URL to fetch.")])
            .answers_text("*/*"),
    ]
}

fn table_routes() -> Vec<Entry> {
    vec![
        show("/api/v1/tables", Viewer, route::tables)
            .with_summary("The tables, replicas and partitions on the node, and their sizes.")
            .query(&[LIMIT, AFTER])
            .answers::<api::Tables>(),
        show("/api/v1/tables/{name}", Viewer, route::table)
            .with_summary("A table: its schema and sizes.")
            .answers::<api::Table>(),
        show("/api/v1/tables/{name}/records", Viewer, records::list)
            .with_summary("One page of the records that match a condition.")
            .query(&[
                ("condition", "A condition as in `T.MATCH`. Default: all records."),
                ("sort", "An attribute. Without an index on it, sorting reads the whole table."),
                ("descending", "Reverses the order."),
                ("offset", "The number of records to skip."),
                ("limit", "Maximum number of records: 50 by default. With `offset`, at most 10,000."),
            ])
            .answers::<api::Records>(),
        show("/api/v1/tables/{name}/export", Viewer, backups::export_table)
            .with_summary("The records of a table.")
            .query(&[
                ("format", "`jsonl` or `csv`."),
                ("plain", "Writes CSV without escaped formulas, their marker and a byte order mark."),
                ("no_expiry", "Omits the records' expiry times."),
            ])
            .answers_text("*/*"),
        act("/api/v1/tables/{name}/import", Admin, "import into", crate::import::import)
            .with_summary("Imports text. A body of type application/octet-stream may have any size.")
            .query(&[
                ("format", "`jsonl`, the default, which includes a JSON array, or `csv`."),
                ("encoding", "The text's encoding. The default is UTF-8, or UTF-16 with a byte order mark."),
                ("delimiter", "CSV: the character between fields. By default it is detected."),
                ("decimal", "CSV: the decimal mark, `.` or `,`."),
                ("quotes", "CSV: the meaning of values that contain their quotes, `keep` or `json`."),
                ("ignore_columns", "CSV: the comma-separated names of columns to ignore."),
            ])
            .answers::<api::Imported>(),
        act("/api/v1/tables/{name}/cancel-change", Operator, "cancel the change of", changes::cancel)
            .with_summary("Cancels a table's long-running change.")
            .query(&[NODE])
            .answers::<api::Cancelled>(),
        show("/api/v1/changes", Viewer, changes::list)
            .with_summary("Long-running table changes in progress.")
            .answers::<api::Changes>(),
        act("/api/v1/tables/{name}/copies", Admin, "", moves::copy)
            .with_summary("Adds a copy of a table on a node, or moves one there.")
            .request_body::<api::NewCopy>()
            .answers::<api::ActionState>(),
        show("/api/v1/cluster/tables", Viewer, cluster_tables::list)
            .with_summary("The tables of all nodes and their sizes.")
            .query(&[LIMIT, AFTER])
            .answers::<api::ClusterTables>(),
        show("/api/v1/cluster/tables/{name}", Viewer, cluster_tables::one)
            .with_summary("A table on any node: its schema, sizes, leaders and replicas.")
            .answers::<api::ClusterTable>(),
    ]
}

fn server_routes() -> Vec<Entry> {
    let change = |action| move |state, caller, name, body| servers::change(action, state, caller, name, body);
    vec![
        show("/api/v1/servers", Viewer, servers::list)
            .with_summary("The durable servers that the node's program has opened, and their backlogs.")
            .answers::<api::ServerTypes>(),
        show("/api/v1/servers/{name}", Viewer, servers::work)
            .with_summary("The waiting work and dead letters of a type of server.")
            .answers::<api::ServerWork>(),
        act("/api/v1/servers/{name}/retry", Operator, "retry work of", change(Action::Retry))
            .with_summary("Makes waiting work or a dead letter due now. The response is false if it is gone or running.")
            .request_body::<api::ChosenWork>()
            .answers::<bool>(),
        act("/api/v1/servers/{name}/discard", Admin, "discard work of", change(Action::Discard))
            .with_summary("Deletes waiting work or a dead letter. The response is false if it is gone.")
            .request_body::<api::ChosenWork>()
            .answers::<bool>(),
    ]
}

fn backup_routes() -> Vec<Entry> {
    vec![
        show("/api/v1/backups", Viewer, backups::list)
            .with_summary("The backups in this node's directory.")
            .query(&[(
                "everywhere",
                "Adds the cluster backups on other nodes, and the backups in the object store.",
            )])
            .answers::<api::BackupList>(),
        act("/api/v1/backups", Operator, "backup", backups::create)
            .with_summary("Takes a backup.")
            .request_body::<api::NewBackup>()
            .answers::<Job>(),
        act("/api/v1/past-backups", Operator, "backup of an earlier moment", backups::create_at)
            .with_summary("Writes a backup of tables as they were at an earlier moment, from their history or the archive.")
            .request_body::<mnemon_backup::Moment>()
            .answers::<Job>(),
        act("/api/v1/backups/{name}/verify", Operator, "verify", backups::verify)
            .with_summary("Verifies a backup by reading all of it.")
            .answers::<Job>(),
        act("/api/v1/backups/{name}/restore", Admin, "restore", backups::restore)
            .with_summary("Restores all or some tables of a backup.")
            .request_body::<api::Restore>()
            .answers::<Job>(),
        act("/api/v1/backups/{name}/restore-as", Admin, "restore", backups::restore_as)
            .with_summary("Restores one table of a backup under another name.")
            .request_body::<mnemon_backup::Renaming>()
            .answers::<Job>(),
        act("/api/v1/backups/{name}/plan", Operator, "", backups::plan)
            .with_summary("Describes what a restore would do with each table.")
            .request_body::<api::Restore>()
            .answers::<Job>(),
        show("/api/v1/backups/{name}/file", Admin, backup_files::download)
            .with_summary("The file of a backup.")
            .answers_text(crate::guard::BINARY),
        act("/api/v1/backups/{name}/upload", Admin, "", backup_files::upload)
            .with_summary("Appends the request body, of at most 4 MiB, to the upload of a backup file.")
            .query(&[("offset", "The number of bytes sent so far. 0, the default, starts the upload.")])
            .answers::<api::Uploaded>(),
        act("/api/v1/backups/{name}/finish-upload", Admin, "upload", backup_files::finish_upload)
            .with_summary("Verifies an upload, and adds it to this node's backups.")
            .answers::<Job>(),
        act("/api/v1/backups/{name}/delete", Admin, "delete the backup", backup_files::delete)
            .with_summary("Deletes a backup from this node's directory.")
            .answers::<bool>(),
        act("/api/v1/cancel-restore", Operator, "cancel the restore at the next start", backups::cancel)
            .with_summary("Cancels a restore that is scheduled for the next start.")
            .answers::<api::Imported>(),
        show("/api/v1/jobs/{id}", Viewer, backups::job)
            .with_summary("The status of a long-running job.")
            .query(&[("wait", "Waits a few seconds for the job to finish before responding.")])
            .answers::<Job>(),
    ]
}

fn cluster_routes() -> Vec<Entry> {
    vec![
        show("/api/v1/nodes", Viewer, cluster::nodes).with_summary("The nodes of the cluster.").answers::<api::Nodes>(),
        act("/api/v1/nodes/{name}/forget", Admin, "forget", cluster::forget)
            .with_summary("Removes a permanently lost node from the cluster.")
            .answers::<LetGo>(),
        act("/api/v1/nodes/{name}/remove", Admin, "", moves::remove_node)
            .with_summary("Removes a running node: it moves its copies to other nodes, leaves the cluster and stops.")
            .request_body::<api::Leave>()
            .answers::<api::ActionState>(),
        show("/api/v1/cluster", Viewer, cluster::report)
            .with_summary("For each reachable node: its version, its table changes and the nodes that it cannot reach.")
            .answers::<api::ClusterReport>(),
        act("/api/v1/default-copies", Admin, "choose the default placement", cluster::default_copies)
            .with_summary("Sets the placement of new tables. Unless it is `local`, also replicates the empty local databases.")
            .request_body::<api::DefaultCopies>()
            .answers::<api::DefaultCopiesChosen>(),
        act("/api/v1/leave", Admin, "leave the cluster", cluster::leave)
            .with_summary("Makes this node leave its cluster and stop.")
            .request_body::<api::Leave>()
            .answers::<LetGo>(),
        act("/api/v1/start-leave", Admin, "start to leave the cluster", cluster::start_leave)
            .with_summary("Starts a job that makes this node leave its cluster and stop.")
            .request_body::<api::Leave>()
            .answers::<api::LeaveStarted>(),
        show("/api/v1/rolling-restart", Viewer, rolling_restart::guide)
            .with_summary("Which node to restart next, and whether that is safe now.")
            .query(&[("since", "Start of the rolling restart: the `now_ms` value of the first response.")])
            .answers::<api::RollingRestart>(),
        act("/api/v1/rolling-restart/{name}", Operator, "restart", rolling_restart::restart)
            .with_summary("Records a planned restart in the audit log and returns instructions. Does not restart the node.")
            .request_body::<api::RestartNode>()
            .answers::<api::NodeToRestart>(),
        show("/api/v1/placement", Viewer, cluster::placement)
            .with_summary("Tables placed on a subset of the nodes, grouped by those nodes.")
            .answers::<api::Placement>(),
        show("/api/v1/recovery", Viewer, cluster::recovery)
            .with_summary("Previews what would be preserved by a recovery from the nodes that are running.")
            .answers::<api::Recovery>(),
        act("/api/v1/recover", Admin, "recover", cluster::recover)
            .with_summary("Recovers a cluster that has permanently lost its quorum, keeping the nodes that are running.")
            .request_body::<api::Recover>()
            .answers::<api::Recover>(),
        act("/api/v1/cut-off", Admin, "cut off", cluster::cut_off)
            .with_summary("Disconnects a node of `mnemon lab` from other nodes.")
            .request_body::<api::CutOff>()
            .answers::<api::CutOff>(),
        show("/api/v1/splits", Viewer, cluster::splits)
            .with_summary("The network splits that the node has seen.")
            .answers::<api::Splits>(),
        show("/api/v1/logs", Viewer, logs::list)
            .with_summary("Recent log lines of all nodes, newest first.")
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

fn alarm_routes() -> Vec<Entry> {
    vec![
        show("/api/v1/alarms", Viewer, alarms::list)
            .with_summary("The active alarms of the node and its cluster.")
            .answers::<api::Alarms>(),
        show("/api/v1/alarms/history", Viewer, alarms::history)
            .with_summary("The alarm history of all nodes.")
            .query(&[LIMIT])
            .answers::<api::AlarmHistory>(),
        act("/api/v1/alarms/acknowledge", Operator, "acknowledge an alarm", alarms::acknowledge)
            .with_summary("Acknowledges an alarm, to show that someone is handling it.")
            .request_body::<api::AlarmAction>()
            .answers::<api::AlarmAction>(),
        act("/api/v1/alarms/clear", Operator, "clear an alarm", alarms::clear)
            .with_summary("Clears an alarm manually.")
            .request_body::<api::AlarmAction>()
            .answers::<api::AlarmAction>(),
    ]
}

fn process_routes() -> Vec<Entry> {
    vec![
        show("/api/v1/tree", Viewer, processes::tree)
            .with_summary("The supervision tree of a node.")
            .query(&[("limit", "Maximum number of children shown per process."), NODE])
            .answers::<api::Tree>(),
        show("/api/v1/processes", Viewer, processes::top)
            .with_summary("The busiest processes of a node.")
            .query(&[("sort", "`busy`, `handled`, `mailbox` or `memory`."), LIMIT, NODE])
            .answers::<api::Processes>(),
        show("/api/v1/processes/{pid}", Viewer, processes::details)
            .with_summary("Details of a process. Operators also see its state, if it reports one.")
            .query(&[NODE])
            .answers::<api::ProcessDetails>(),
        act("/api/v1/processes/{pid}/end", Operator, "end the process", processes::end)
            .with_summary("Kills a process. Its supervisor restarts it.")
            .query(&[NODE])
            .request_body::<api::EndProcess>()
            .answers::<api::EndedProcess>(),
    ]
}

fn diagnostic_routes() -> Vec<Entry> {
    vec![
        show("/api/v1/performance", Viewer, performance::report)
            .with_summary("The slow commands, hot keys and conflicts of all nodes.")
            .answers::<api::Performance>(),
        show("/api/v1/big-keys", Operator, performance::big_keys)
            .with_summary("The largest rows. Each node scans its replicas for up to a second.")
            .answers::<api::BigKeys>(),
        act("/api/v1/trace", Admin, "", trace::poll)
            .with_summary("Starts or continues a trace, and returns the operations since its last request.")
            .request_body::<api::TraceRequest>()
            .answers::<api::Trace>(),
        act("/api/v1/log-level", Admin, "", logs::set_level)
            .with_summary("Sets the log level until the next restart or SIGHUP.")
            .request_body::<api::LogLevel>()
            .answers::<api::ChangedNodes>(),
        show("/api/v1/crashes", Viewer, crashes::list)
            .with_summary("The crash reports of a node's processes.")
            .query(&[NODE])
            .answers::<api::Crashes>(),
    ]
}
