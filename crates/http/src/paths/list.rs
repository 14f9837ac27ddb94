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

const LIMIT: Parameter = ("limit", "The most entries: 1,000 unless it is given, 10,000 at most.");
const AFTER: Parameter = ("after", "Where to go on: the `next` of the last answer.");
const NODE: Parameter = ("node", "The node that is meant; the asked one unless it is given.");
const VERBOSE: Parameter = ("verbose", "Lists the checks.");
const EXCLUDE: Parameter = ("exclude", "A check that does not count.");

/// All paths.
pub(crate) fn entries() -> Vec<Entry> {
    let parts = [own(), of_console(), of_tables(), of_backups(), of_cluster(), of_alarms(), of_processes()];
    parts.into_iter().flatten().collect()
}

/// The paths for the node itself.
fn own() -> Vec<Entry> {
    vec![
        open("/livez", |state, query| route::probe(Probe::Live, state, query))
            .says("Whether the process does its work; otherwise it should be restarted.")
            .query(&[VERBOSE, EXCLUDE]),
        open("/readyz", |state, query| route::probe(Probe::Ready, state, query))
            .says("Whether clients should be sent here.")
            .query(&[VERBOSE, EXCLUDE]),
        open("/healthz", |state, query| route::probe(Probe::Health, state, query))
            .says("Both.")
            .query(&[VERBOSE, EXCLUDE]),
        show("/metrics", Viewer, route::metrics).says("Counters and gauges in Prometheus's text format."),
        show("/api/v1/openapi.json", Viewer, openapi::document)
            .says("This document.")
            .answers_text("application/json"),
        show("/api/v1/status", Viewer, route::status).says("How the node is doing.").answers::<api::Status>(),
        show("/api/v1/clients", Viewer, route::clients)
            .says("The Redis clients that are connected.")
            .query(&[LIMIT, AFTER])
            .answers::<api::Clients>(),
        show("/api/v1/audit", Viewer, audit::list)
            .says("What was changed over HTTP on any node, and by whom.")
            .query(&[LIMIT])
            .answers::<api::Audit>(),
        show("/api/v1/metrics/series", Viewer, history::names)
            .says("The metrics that are kept with their past.")
            .query(&[NODE])
            .answers::<api::MetricsSeries>(),
        show("/api/v1/metrics/history", Viewer, history::history)
            .says("Metrics with their past.")
            .query(&[
                ("series", "The name of a series; given once for each, up to 32."),
                (
                    "from",
                    "Milliseconds since 1970, or negative: so long ago. An hour ago unless it is given.",
                ),
                ("to", "The same; now unless it is given."),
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
            .says("What is most important, for browsers without scripts.")
            .answers_text("text/html"),
        open("/console/{file}", console::file).says("A part of the console.").answers_text("*/*"),
        act("/api/v1/login", None, "", console::login)
            .says("Begins a session: the answer has a cookie that stands for the password.")
            .takes::<api::Login>()
            .answers::<LetGo>(),
        act("/api/v1/logout", None, "", console::logout).says("Ends the session.").answers::<LetGo>(),
        show("/api/v1/session", Viewer, console::session)
            .says("Who asks, and with which role.")
            .answers::<api::Session>(),
        show("/api/v1/live", Viewer, live::follow)
            .says("Answers of other paths, and again when they have changed, as server-sent events.")
            .query(&[(
                "path",
                "A path as it stands behind `/api/v1/`, encoded; given once for each, up to 16.",
            )])
            .answers_text("text/event-stream"),
        // The handler requires a higher role for mutating commands.
        act("/api/v1/command", Viewer, "", console::command)
            .says("Runs a command as Redis clients send it. One that changes something is for admins.")
            .takes::<api::Command>()
            .answers::<api::CommandAnswer>(),
        show("/api/v1/fetch", Viewer, fetch::fetch)
            .says("The answer of another HTTP service, where its host is allowed.")
            .query(&[("url", "The address.")])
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
            .query(&[("format", "`jsonl` or `csv`."), ("expiry", "Also tells when records expire.")])
            .answers_text("*/*"),
        act("/api/v1/tables/{name}/import", Admin, "import into", backups::import_table)
            .says("Writes records, a JSON object a line, into a table.")
            .answers::<api::Imported>(),
        act("/api/v1/tables/{name}/cancel-change", Operator, "cancel the change of", changes::cancel)
            .says("Cancels the long change of a table that is under way.")
            .query(&[NODE])
            .answers::<api::Cancelled>(),
        show("/api/v1/changes", Viewer, changes::list)
            .says("Long changes of tables that are under way.")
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
            .says("A table wherever it is: its schema, sizes, leaders and replicas.")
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
            .says("Reads a backup to its end.")
            .answers::<Job>(),
        act("/api/v1/backups/{name}/restore", Admin, "restore", backups::restore)
            .says("Restores a backup, whole or some tables of it.")
            .takes::<api::Restore>()
            .answers::<Job>(),
        act("/api/v1/cancel-restore", Operator, "cancel the restore at the next start", backups::cancel)
            .says("Cancels a restore that waits for the next start.")
            .answers::<api::Imported>(),
        show("/api/v1/jobs/{id}", Viewer, backups::job)
            .says("How work stands that takes long.")
            .query(&[("wait", "Answers when it has ended, or after some seconds.")])
            .answers::<Job>(),
    ]
}

fn of_cluster() -> Vec<Entry> {
    vec![
        show("/api/v1/nodes", Viewer, cluster::nodes).says("The nodes of the cluster.").answers::<api::Nodes>(),
        act("/api/v1/nodes/{name}/forget", Admin, "forget", cluster::forget)
            .says("Has the cluster forget a node that is gone for good.")
            .answers::<LetGo>(),
        act("/api/v1/nodes/{name}/drain", Admin, "", moves::drain)
            .says("Has any node hand its copies to the others, leave the cluster, and stop.")
            .answers::<api::ActionState>(),
        show("/api/v1/cluster", Viewer, cluster::report)
            .says("The version, links and jobs of each node that answers.")
            .answers::<api::ClusterReport>(),
        act("/api/v1/leave", Admin, "leave the cluster", cluster::leave)
            .says("Has the node leave its cluster, and stop.")
            .answers::<LetGo>(),
        show("/api/v1/rolling-restart", Viewer, rolling_restart::guide)
            .says("Which node to restart next, and whether that is safe now.")
            .query(&[("since", "When the restarts began: the `now_ms` of the first answer.")])
            .answers::<api::RollingRestart>(),
        act("/api/v1/rolling-restart/{name}", Operator, "restart", rolling_restart::restart)
            .says("Notes in the audit that a node is about to be restarted, and tells how. The node is not restarted by it.")
            .takes::<api::RestartNode>()
            .answers::<api::NodeToRestart>(),
        show("/api/v1/placement", Viewer, cluster::placement)
            .says("The tables that some nodes have, by the nodes that have them.")
            .answers::<api::Placement>(),
        show("/api/v1/recovery", Viewer, cluster::recovery)
            .says("What would be kept if the cluster went on with this node alone.")
            .answers::<api::Recovery>(),
        act("/api/v1/recover", Admin, "recover", cluster::recover)
            .says("Lets a cluster that has lost its majority for good go on with this node alone.")
            .takes::<api::Recover>()
            .answers::<api::Recover>(),
        act("/api/v1/cut-off", Admin, "cut off", cluster::cut_off)
            .says("Cuts a node of `mnemon lab` off from others.")
            .takes::<api::CutOff>()
            .answers::<api::CutOff>(),
        show("/api/v1/splits", Viewer, cluster::splits)
            .says("The network splits that the node has seen.")
            .answers::<api::Splits>(),
        show("/api/v1/logs", Viewer, logs::list)
            .says("The last log lines of all nodes, the newest first.")
            .query(&[
                ("level", "The least severe level: `error`, `warn`, `info`, `debug` or `trace`."),
                ("text", "What a line or its module has to contain, in upper or lower case."),
                ("node", "The node whose lines are wanted; all unless it is given."),
                ("limit", "The most lines: 200 unless it is given, 1,000 at most."),
                ("before", "Older lines: the `older` of the last answer."),
                ("after", "Lines that were logged since: the `newer` of the last answer."),
            ])
            .answers::<api::Logs>(),
    ]
}

fn of_alarms() -> Vec<Entry> {
    vec![
        show("/api/v1/alarms", Viewer, alarms::list)
            .says("What is wrong with the node and its cluster.")
            .answers::<api::Alarms>(),
        show("/api/v1/alarms/history", Viewer, alarms::history)
            .says("Alarms that were raised, of all nodes.")
            .query(&[LIMIT])
            .answers::<api::AlarmHistory>(),
        act("/api/v1/alarms/acknowledge", Operator, "acknowledge an alarm", alarms::acknowledge)
            .says("Says that somebody sees to an alarm.")
            .takes::<api::AlarmAction>()
            .answers::<api::AlarmAction>(),
        act("/api/v1/alarms/clear", Operator, "clear an alarm", alarms::clear)
            .says("Clears an alarm by hand.")
            .takes::<api::AlarmAction>()
            .answers::<api::AlarmAction>(),
    ]
}

fn of_processes() -> Vec<Entry> {
    vec![
        show("/api/v1/tree", Viewer, processes::tree)
            .says("The processes of a node, below those that started them.")
            .query(&[("limit", "The most processes that are shown of those that one has started."), NODE])
            .answers::<api::Tree>(),
        show("/api/v1/processes", Viewer, processes::top)
            .says("The processes of a node that have most to do.")
            .query(&[("sort", "`busy`, `handled`, `mailbox` or `memory`."), LIMIT, NODE])
            .answers::<api::Processes>(),
        show("/api/v1/processes/{pid}", Viewer, processes::details)
            .says("A process. Operators are also told its state, if it has one to tell.")
            .query(&[NODE])
            .answers::<api::ProcessDetails>(),
        act("/api/v1/processes/{pid}/end", Operator, "end the process", processes::end)
            .says("Ends a process, which its supervisor starts again.")
            .takes::<api::EndProcess>()
            .answers::<api::EndedProcess>(),
    ]
}
