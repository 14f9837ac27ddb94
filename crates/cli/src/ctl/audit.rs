//! `mnemon ctl audit`: lists the changes made over HTTP.

use mnemon_http::api::AuditEntry;

use crate::output::table;

pub(super) fn list(entries: &[AuditEntry]) -> String {
    if entries.is_empty() {
        return "the audit log is empty\n".to_owned();
    }
    let rows = entries.iter().map(|entry| {
        let AuditEntry { time_ms, node, user, address, mut what, result, repeats, .. } = entry.clone();
        if repeats > 0 {
            what = format!("{what}, {} times", repeats + 1);
        }
        vec![mnemon_backup::moment_text(time_ms), user, address, what, result, node]
    });
    table(&["time (UTC)", "user", "from", "what", "result", "node"], rows)
}
