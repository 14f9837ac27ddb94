//! The alarms about the program that embeds the node.

use mnemon_http::api::{Alarm, Severity};
use mnemon_otp::System;
use mnemon_table::Catalog;

pub(super) fn alarms(system: &System, catalog: &Catalog) -> impl Iterator<Item = Alarm> {
    let abandoned = system.abandoned_children().into_iter().map(|(child, reason)| Alarm {
        name: "supervisor_stopped".to_owned(),
        text: format!("a supervisor and its children have stopped, because {child} failed too often: {reason}"),
        subject: child,
        severity: Severity::Critical,
        cure: "Fix the cause and restart the program. If the child depends on another service, give it a backoff.".to_owned(),
        ..Alarm::default()
    });
    let locked_out = catalog.locked_out_tables().into_iter().map(|table| Alarm {
        name: "locked_out".to_owned(),
        text: format!("the program on this node cannot use table {table}, which was migrated or restored after it was opened"),
        subject: table,
        severity: Severity::Critical,
        cure: "Restart the program in a version that lists the table's latest migration.".to_owned(),
        ..Alarm::default()
    });
    let raised = catalog.diagnostics.alarms.list().into_iter().map(|alarm| Alarm {
        severity: if alarm.is_critical { Severity::Critical } else { Severity::Warning },
        name: alarm.name,
        subject: alarm.subject,
        text: alarm.text,
        cure: alarm.cure,
        ..Alarm::default()
    });
    abandoned.chain(locked_out).chain(raised)
}
