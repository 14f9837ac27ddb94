//! `mnemon ctl`: inspects and administers a running node.

mod alarms;
mod audit;
mod backup;
mod backup_files;
mod changes;
mod cluster;
mod default_copies;
mod forgetting;
mod history;
mod import;
mod leaving;
mod left_out;
mod logs;
mod mnesia;
mod pod_restart;
mod recovery;
mod redis;
mod restore;
mod stateful_set;
mod trace;
mod transfer;

mod tree;

use clap::{Args, Subcommand};
use mnemon_http::api::{
    Audit, BackupStatus, Cancelled, Client, Clients, ClusterTableSummary, ClusterTables, Disc, Leave, Nodes,
    Placement, Splits, Status, Table, Tree,
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

use self::backup::BackupCommand;
use self::import::Import;
use self::recovery::RecoverArgs;
use self::restore::RestoreArgs;
use self::transfer::ExportArgs;
use crate::error::CliError;
use crate::operator::Target;
use crate::output::{OutputFormat, human_bytes, human_seconds, print, table};

/// The options of `ctl`.
#[derive(Debug, Args)]
pub(crate) struct Ctl {
    #[command(subcommand)]
    question: CtlCommand,
}

#[derive(Debug, Subcommand)]
enum CtlCommand {
    /// Shows the status of the node.
    Status(Options),
    /// Lists the nodes of the cluster, as seen by this node.
    Nodes(Options),
    /// Lists the tables that are stored on a subset of the nodes, grouped by those nodes.
    Placement(Options),
    /// Sets the placement of new tables for the whole cluster. Unless it is local, also replicates the empty local
    /// databases.
    DefaultCopies {
        /// all, local or a number of nodes.
        copies: String,
        #[command(flatten)]
        options: Options,
    },
    /// Removes the node from its cluster and stops it, after transferring its cluster data to the remaining
    /// nodes.
    Leave {
        /// Returns at once, and leaves in a job that continues even if the node restarts.
        #[arg(long, conflicts_with = "if_scaled_down")]
        detach: bool,
        /// Leaves only if the Kubernetes StatefulSet was scaled down and this pod will not restart; for the
        /// pod's preStop hook.
        #[arg(long)]
        if_scaled_down: bool,
        /// If the pod will restart, waits until all other members are ready, so that two are never down at once.
        #[arg(long, requires = "if_scaled_down")]
        wait_for_members: bool,
        /// Leaves even if the node has rows in local tables or databases that were not declared local.
        #[arg(long)]
        accept_data_loss: bool,
        #[command(flatten)]
        options: Options,
    },
    /// Removes a permanently lost node from the cluster, after listing the tables that may lose data.
    Forget {
        /// Only lists the tables that would lose data.
        #[arg(long)]
        dry_run: bool,
        /// The name of the node.
        name: String,
        #[command(flatten)]
        options: Options,
    },
    /// Recovers a cluster that has permanently lost its quorum, and keeps the nodes that are running.
    Recover(RecoverArgs),
    /// Lists the active alarms of the node and its cluster.
    Alarms(alarms::ListOptions),
    /// Acknowledges or clears an alarm.
    Alarm {
        #[command(subcommand)]
        action: alarms::Action,
    },
    /// Lists the network splits that the node has seen since it started.
    Splits(Options),
    /// Lists changes made over HTTP with their user and result, newest last.
    Audit(Options),
    /// Prints recent log lines of all nodes, newest last.
    Logs(logs::ListOptions),
    /// Sets the log level of all nodes until their next restart or SIGHUP.
    LogLevel(logs::LevelOptions),
    /// Prints the commands and transactions of all nodes as they run.
    Trace(trace::TraceOptions),
    /// Lists the tables and their sizes.
    Tables(Options),
    /// Shows the schema and size of one table.
    Table {
        /// The name of the table.
        name: String,
        #[command(flatten)]
        options: Options,
    },
    /// Lists the cluster's jobs and this node's table changes: moves, index builds and transformations.
    Changes {
        /// Lists the recent jobs that have failed or were cancelled.
        #[arg(long, conflicts_with = "follow")]
        failed: bool,
        /// Shows their progress until all have ended. Exits with 1 if a job fails or is cancelled.
        #[arg(long)]
        follow: bool,
        #[command(flatten)]
        options: Options,
    },
    /// Cancels a table change in progress and restores the table's previous state, or cancels a detached leave.
    Cancel {
        /// The table, or `@` and the name of the leaving node.
        name: String,
        #[command(flatten)]
        options: Options,
    },
    /// Lists the connected Redis clients.
    Clients(Options),
    /// Creates, verifies, lists and transfers backups.
    Backup {
        #[command(subcommand)]
        question: BackupCommand,
    },
    /// Prints the changes of a table that keeps history.
    Feed(history::FeedArgs),
    /// Lists the recent changes of one key, newest first.
    Versions(history::VersionsArgs),
    /// Restores all or some tables of a backup, or as they were at an earlier moment.
    Restore(RestoreArgs),
    /// Writes a table to a file, as JSON lines or CSV, or all databases to a Redis RDB file.
    Export(ExportArgs),
    /// Imports a JSON lines or CSV file into a table, or migrates data from Redis or Mnesia.
    Import(Import),
    /// Shows the supervision tree of the node.
    Tree {
        /// Maximum number of children shown per process, up to 10000.
        #[arg(long, value_name = "N", default_value = "20", value_parser = clap::value_parser!(u16).range(1..=10_000))]
        limit: u16,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(Debug, Args)]
struct Options {
    /// Output format.
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
    #[command(flatten)]
    target: Target,
}

/// Sends the request and prints the result.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(crate) fn run(ctl: &Ctl) -> Result<(), CliError> {
    match &ctl.question {
        CtlCommand::Status(Options { output, target }) => {
            let status: Status = target.read("/api/v1/status")?;
            show(*output, &status, format_status);
        }
        CtlCommand::Nodes(Options { output, target }) => {
            let found: Nodes = target.read("/api/v1/nodes")?;
            show(*output, &found.nodes, |nodes| cluster::list_nodes(nodes));
        }
        CtlCommand::Placement(Options { output, target }) => {
            let found: Placement = target.read("/api/v1/placement")?;
            show(*output, &found.groups, |groups| cluster::list_groups(groups));
        }
        CtlCommand::DefaultCopies { copies, options } => default_copies::choose(copies, options)?,
        &CtlCommand::Leave { detach: true, accept_data_loss, ref options, .. } => {
            leaving::start(Leave { accept_data_loss }, options)?;
        }
        &CtlCommand::Leave {
            detach: false,
            if_scaled_down,
            wait_for_members,
            accept_data_loss,
            ref options,
        } => {
            if wait_for_members {
                pod_restart::wait_for_members(&options.target);
            }
            leaving::run(Leave { accept_data_loss }, if_scaled_down, options)?;
        }
        CtlCommand::Forget { name, dry_run, options } => forgetting::run(name, *dry_run, options)?,
        CtlCommand::Recover(recovering) => recovering.run()?,
        CtlCommand::Alarms(listing) => alarms::list(listing)?,
        CtlCommand::Alarm { action } => alarms::act(action)?,
        CtlCommand::Splits(Options { output, target }) => {
            let found: Splits = target.read("/api/v1/splits")?;
            show(*output, &found.splits, |splits| cluster::list_splits(splits));
        }
        CtlCommand::Audit(Options { output, target }) => {
            let found: Audit = target.read("/api/v1/audit")?;
            show(*output, &found.entries, |entries| audit::list(entries));
        }
        CtlCommand::LogLevel(wanted) => logs::set_level(wanted)?,
        CtlCommand::Trace(wanted) => trace::follow(wanted)?,
        CtlCommand::Logs(listing) => logs::list(listing)?,
        CtlCommand::Tables(Options { output, target }) => {
            let tables = all_tables(target)?;
            let placed: Placement = target.read("/api/v1/placement")?;
            show(*output, &tables, |tables| list_tables(tables) + &cluster::list_locations(&placed.groups));
        }
        CtlCommand::Table { name, options: Options { output, target } } => {
            let found: Table = target.read(&format!("/api/v1/tables/{}", percent_encode(name)))?;
            show(*output, &found, format_table_details);
        }
        CtlCommand::Changes { follow: true, options, .. } => changes::follow(options)?,
        CtlCommand::Changes { follow: false, failed, options } => changes::list(*failed, options)?,
        CtlCommand::Cancel { name, options: Options { output, target } } => {
            let path = format!("/api/v1/tables/{}/cancel-change", percent_encode(name));
            let cancelled: Cancelled = target.decode_response(&target.post(&path, b"{}")?)?;
            show(*output, &cancelled, |cancelled| cancel_message(name, cancelled).to_owned());
        }
        CtlCommand::Clients(Options { output, target }) => {
            let clients = all_clients(target)?;
            show(*output, &clients, |clients| list_clients(clients));
        }
        CtlCommand::Backup { question } => backup::run(question)?,
        CtlCommand::Feed(wanted) => history::feed(wanted)?,
        CtlCommand::Versions(wanted) => history::versions(wanted)?,
        CtlCommand::Restore(wanted) => restore::run(wanted)?,
        CtlCommand::Export(wanted) => transfer::export(wanted)?,
        CtlCommand::Import(wanted) => import::import(wanted)?,
        CtlCommand::Tree { limit, options: Options { output, target } } => {
            let tree: Tree = target.read(&format!("/api/v1/tree?limit={limit}"))?;
            show(*output, &tree, tree::draw);
        }
    }
    Ok(())
}

fn show<T: Serialize>(form: OutputFormat, value: &T, as_table: impl Fn(&T) -> String) {
    match form {
        OutputFormat::Table => print(&as_table(value)),
        // Serializing strings, numbers and lists cannot fail.
        OutputFormat::Json => {
            print(&format!("{}\n", serde_json::to_string_pretty(value).unwrap_or_default()))
        }
    }
}

/// The whole tables that the node serves, wherever their rows are.
fn all_tables(target: &Target) -> Result<Vec<ClusterTableSummary>, CliError> {
    let (mut all, mut after) = (Vec::new(), String::new());
    loop {
        let page: ClusterTables =
            target.read(&format!("/api/v1/cluster/tables?after={}", percent_encode(&after)))?;
        all.extend(page.tables.into_iter().filter(|found| !found.is_foreign));
        match page.next {
            // Stop if the cursor does not advance, which would otherwise loop forever.
            Some(next) if next > after => after = next,
            _ => return Ok(all),
        }
    }
}

fn all_clients(target: &Target) -> Result<Vec<Client>, CliError> {
    let (mut all, mut after) = (Vec::new(), 0);
    loop {
        let page: Clients = target.read(&format!("/api/v1/clients?after={after}"))?;
        all.extend(page.clients);
        match page.next {
            Some(next) if next > after => after = next,
            _ => return Ok(all),
        }
    }
}

/// Percent-encodes a name for use in a URL.
fn percent_encode(name: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(name, RESERVED).to_string()
}

fn format_fields(pairs: Vec<(&str, String)>) -> String {
    let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    pairs.iter().map(|(name, fact)| format!("{name:width$}  {}\n", crate::output::printable(fact))).collect()
}

fn format_status(status: &Status) -> String {
    let mut pairs = vec![
        ("node", status.name.clone()),
        ("version", status.version.clone()),
        ("ready", if status.ready { "yes" } else { "no" }.to_owned()),
    ];
    pairs.extend(status.failures.iter().map(|failure| ("failure", failure.clone())));
    pairs.extend([
        ("uptime", human_seconds(status.uptime_s)),
        ("resp", status.resp.clone().unwrap_or_else(|| "-".to_owned())),
        ("clients", status.clients.to_string()),
        ("commands", status.commands.to_string()),
        ("tables", status.tables.to_string()),
        ("rows", status.rows.to_string()),
        ("bytes of rows", human_bytes(status.bytes)),
        ("resident memory", status.resident_bytes.map_or_else(|| "-".to_owned(), human_bytes)),
        ("commits", status.commits.to_string()),
        ("conflicts", status.conflicts.to_string()),
        ("open snapshots", status.snapshots_open.to_string()),
    ]);
    pairs.extend(status.default_copies.clone().map(|copies| ("default copies", copies)));
    if let Some(backups) = &status.backups {
        pairs.extend(backup_fields(backups));
    }
    if let Some(disc) = &status.disc {
        pairs.extend(disc_fields(disc));
    }
    format_fields(pairs)
}

fn disc_fields(disc: &Disc) -> Vec<(&'static str, String)> {
    let group = disc.synced_entries as f64 / disc.syncs.max(1) as f64;
    let checkpoint = match (disc.checkpoint_age_s, disc.checkpoint_ms) {
        (Some(age_s), Some(ms)) => format!("{} ago, took {ms} ms", human_seconds(age_s)),
        _ => "none since startup".to_owned(),
    };
    vec![
        ("data directory", disc.directory.clone()),
        ("log on disk", human_bytes(disc.log_bytes)),
        ("syncs", disc.syncs.to_string()),
        (
            "sync duration",
            format!("{} us on average, {} us at most", disc.sync_mean_us, disc.sync_longest_us),
        ),
        ("commits per sync", format!("{group:.1} on average, {} at most", disc.largest_group)),
        ("tables loaded in", disc.load_ms.map_or_else(|| "(loading)".to_owned(), |ms| format!("{ms} ms"))),
        ("log entries replayed", disc.replayed_entries.to_string()),
        ("last checkpoint", checkpoint),
        ("failed checkpoints", disc.failed_checkpoints.to_string()),
    ]
}

fn backup_fields(backups: &BackupStatus) -> Vec<(&'static str, String)> {
    let age = backups.age_s.map_or_else(|| "never".to_owned(), |age| format!("{} ago", human_seconds(age)));
    let mut pairs = vec![("last backup", age)];
    if let Some(last) = &backups.last {
        let (bytes, ms) = (human_bytes(last.bytes), last.duration_ms);
        pairs.push(("", format!("{}: {} rows, {bytes}, took {ms} ms", last.name, last.rows)));
    }
    pairs.push(("backups", format!("{} taken, {} failed", backups.taken, backups.failed)));
    pairs.extend(backups.failure.clone().map(|failure| ("backup failure", failure)));
    pairs.extend(backups.running.clone().map(|running| ("in progress", running)));
    pairs
}

fn list_tables(tables: &[ClusterTableSummary]) -> String {
    let header =
        ["name", "kind", "rows", "bytes", "expiring", "expired", "evicted", "subscribers", "placement"];
    let rows = tables.iter().map(|ClusterTableSummary { summary: found, nodes, storage, layout, .. }| {
        let placement = format!("{storage}, {layout} on {}", nodes.join(","));
        let counts =
            [found.rows, found.bytes, found.expiring, found.expired, found.evicted, found.subscribers];
        let counts = counts.iter().map(u64::to_string);
        [found.name.clone(), found.kind.clone()].into_iter().chain(counts).chain([placement]).collect()
    });
    let damaged =
        tables.iter().filter_map(|found| Some((&found.summary.name, found.summary.damage.as_ref()?)));
    let damaged =
        damaged.map(|(name, cause)| crate::output::printable(&format!("DAMAGED {name}: {cause}")) + "\n");
    table(&header, rows) + &damaged.collect::<String>()
}

fn cancel_message(name: &str, cancelled: &Cancelled) -> &'static str {
    match (cancelled.cancelled, cancelled.ended) {
        (true, true) if name.starts_with('@') => "cancelled: the node stays in the cluster\n",
        (true, true) => "cancelled: the table is unchanged\n",
        (true, false) => "cancelled: the rollback is in progress; follow it with `mnemon ctl changes`\n",
        (false, _) => "too late to cancel: the change has already completed\n",
    }
}

fn format_table_details(found: &Table) -> String {
    let bound = |bound: Option<u64>| bound.map_or_else(|| "-".to_owned(), |bound| bound.to_string());
    let names = |indexed: bool| {
        let chosen = found.attributes.iter().filter(|attribute| attribute.indexed || !indexed);
        let names: Vec<&str> = chosen.map(|attribute| attribute.name.as_str()).collect();
        if names.is_empty() { "-".to_owned() } else { names.join(", ") }
    };
    let mut pairs = vec![
        ("name", found.summary.name.clone()),
        ("kind", found.summary.kind.clone()),
        ("attributes", names(false)),
        ("indexed", names(true)),
        ("access", found.access.clone()),
        ("storage", found.storage.clone()),
        ("ttl (ms)", bound(found.ttl_ms)),
        ("max entries", bound(found.max_entries)),
        ("max bytes", bound(found.max_bytes)),
        ("schema version", found.schema_version.to_string()),
        ("rows", found.summary.rows.to_string()),
        ("bytes", human_bytes(found.summary.bytes)),
        ("expiring rows", found.summary.expiring.to_string()),
        ("expired", found.summary.expired.to_string()),
        ("evicted", found.summary.evicted.to_string()),
        ("subscribers", found.summary.subscribers.to_string()),
    ];
    pairs.extend(found.changes.iter().map(|change| ("changing", change.to_string())));
    pairs.extend(found.summary.damage.clone().map(|cause| ("DAMAGED", cause)));
    format_fields(pairs)
}

fn list_clients(clients: &[Client]) -> String {
    let header = ["id", "address", "name", "user", "db", "resp", "age", "idle", "command"];
    let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
    let rows = clients.iter().map(|client| {
        vec![
            client.id.to_string(),
            client.address.clone(),
            or_dash(&client.name),
            or_dash(&client.user),
            client.database.to_string(),
            client.protocol.to_string(),
            human_seconds(client.age_s),
            human_seconds(client.idle_s),
            or_dash(&client.command),
        ]
    });
    table(&header, rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_percent_encoded_in_paths() {
        assert_eq!(percent_encode("users.2024_a-b"), "users.2024_a-b");
        assert_eq!(percent_encode("a/../b?c#d é"), "a%2F..%2Fb%3Fc%23d%20%C3%A9");
    }
}
