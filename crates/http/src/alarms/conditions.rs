//! The current alarm conditions of a node.

use crate::api::{Alarm, Severity};
use crate::monitored_node::{Check, MonitoredNode, Weight};

/// A live import from Redis marks the data with a table whose name has this prefix, until it has finished.
pub const INCOMPLETE_IMPORT_PREFIX: &str = "incomplete_import_from_";

/// All current conditions: cluster problems, failing health checks, write-locked tables and unfinished imports.
pub(super) fn conditions(node: &dyn MonitoredNode) -> Vec<Alarm> {
    let mut alarms = node.alarms();
    alarms.extend(node.checks().into_iter().filter_map(failed));
    alarms.extend(node.catalog().write_locked_tables().into_iter().map(write_locked));
    alarms.extend(
        node.catalog()
            .directory()
            .tables_with_prefix(INCOMPLETE_IMPORT_PREFIX)
            .into_iter()
            .map(import_incomplete),
    );
    alarms
}

fn import_incomplete(table: String) -> Alarm {
    let source = table.strip_prefix(INCOMPLETE_IMPORT_PREFIX).unwrap_or(&table);
    Alarm {
        name: "import_incomplete".to_owned(),
        text: format!(
            "the import from {source} has not finished, so keys may be missing or expire up to 24 hours late"
        ),
        cure: format!(
            "If `mnemon ctl import` is still running, wait for it. Otherwise run FLUSHALL and import again, or accept \
             the keys with T.DROP {table}."
        ),
        subject: table,
        ..Alarm::default()
    }
}

fn write_locked(table: String) -> Alarm {
    Alarm {
        name: "write_locked".to_owned(),
        text: format!(
            "table {table} rejects writes because a transform, a move or a restore has not finished"
        ),
        subject: table,
        cure:
            "Wait for the change or the restore to end; `mnemon ctl changes` shows the progress of changes."
                .to_owned(),
        ..Alarm::default()
    }
}

fn failed(check: Check) -> Option<Alarm> {
    let severity = match check.weight {
        Weight::Notice => Severity::Warning,
        // These checks fail during every normal startup and shutdown, so they are only warnings.
        _ if ["loading", "stopping"].contains(&check.name) => Severity::Warning,
        Weight::Vital | Weight::Ready => Severity::Critical,
    };
    Some(Alarm { name: check.name.to_owned(), text: check.failure?, severity, ..Alarm::default() })
}

/// How long a condition must persist before its alarm is raised. `None` means that the alarm is never raised.
pub(super) fn hold_ms(name: &str) -> Option<u64> {
    match name {
        // This is part of a graceful shutdown.
        "stopping" => None,
        // The alarm `locked_out` reports each table.
        "locked-out" => None,
        // These conditions occur briefly while nodes start, or join a cluster one after another.
        "loading" | "cluster" | "two_nodes" => Some(10_000),
        // Nodes reload their users one after another.
        "users_differ" => Some(10_000),
        // Elections and restarts make a table unavailable briefly.
        "table_unavailable" => Some(10_000),
        // Every transform, move and restore locks its table for a while.
        "write_locked" => Some(12_000),
        // Short bursts of load are normal.
        "cpu" | "evictions" => Some(60_000),
        "slow_syncs" | "replication" => Some(20_000),
        // After the system clock is set, the node's time follows it ten seconds later.
        "clock" => Some(20_000),
        _ => Some(1_000),
    }
}
