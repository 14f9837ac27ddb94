//! Copies of the other nodes' audit entries, which stay readable while those nodes are down.
//!
//! Invariants: an entry that arrives twice is stored once, and copies never displace the node's own entries.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use super::{AuditLog, FILE_MAX, RETAINED_MAX};
use crate::api::{AuditEntry, ErrorCode, Failure};
use crate::draft;
use crate::journal::{Journal, to_json_line};
use crate::monitored_node::MonitoredNode;
use crate::peers::{self, ANSWER_WITHIN};

#[derive(Default)]
pub(super) struct Copies {
    /// Ordered by time.
    pub(super) entries: Vec<AuditEntry>,
    file: Option<Journal>,
}

impl Copies {
    /// Opens the file of copies, which is next to the node's own audit file.
    pub(super) fn open(own: &Path) -> Self {
        let path = own.with_extension("copies.jsonl");
        let opened = Journal::open(path, "the copy of other nodes' audit logs", FILE_MAX, draft::COMMON);
        let Some((journal, text)) = opened else { return Self::default() };
        let mut copies = Self { entries: Vec::new(), file: Some(journal) };
        for entry in text.lines().filter_map(|line| serde_json::from_str(line).ok()) {
            copies.insert(&entry);
        }
        copies
    }

    /// Inserts or updates an entry. Returns whether it is new or has a higher repeat count than the stored
    /// copy.
    fn insert(&mut self, entry: &AuditEntry) -> bool {
        let end = self.entries.partition_point(|known| known.time_ms <= entry.time_ms);
        let mut same_time =
            self.entries[..end].iter_mut().rev().take_while(|known| known.time_ms == entry.time_ms);
        match same_time.find(|known| known.node == entry.node && known.is_same_action(entry)) {
            Some(known) if known.repeats >= entry.repeats => return false,
            Some(known) => known.clone_from(entry),
            None => self.entries.insert(end, entry.clone()),
        }
        if self.entries.len() > RETAINED_MAX {
            self.entries.remove(0);
            return end > 0;
        }
        true
    }

    fn merge(&mut self, entries: &[AuditEntry]) {
        let lines: Vec<String> =
            entries.iter().filter(|entry| self.insert(entry)).map(to_json_line).collect();
        if let Some(journal) = self.file.as_mut().filter(|_| !lines.is_empty()) {
            journal.add(&lines, || self.entries.iter().map(to_json_line).collect());
        }
    }
}

impl AuditLog {
    /// Sends the other nodes the entries that they lack. A node that was down receives all entries again.
    pub async fn share(&self, node: &Arc<dyn MonitoredNode>) {
        let mut others = node.nodes();
        others.retain(|other| !other.is_this && other.state == "up");
        let up: BTreeSet<String> = others.iter().map(|other| other.id.clone()).collect();
        self.sent.lock().retain(|id, _| up.contains(id));
        for other in others {
            let since = self.sent.lock().get(&other.id).copied();
            let (written, entries) = self.written_since(node.name(), since);
            if entries.is_empty() || send(node, &other.name, &entries).await {
                self.sent.lock().insert(other.id, written);
            }
        }
    }
}

/// Sends audit entries to the node `to`. Returns `false` if they have to be sent again.
async fn send(node: &Arc<dyn MonitoredNode>, to: &str, entries: &[AuditEntry]) -> bool {
    let sending = peers::ask(node.clone(), to, format!("audit?{}", to_json_line(&entries)));
    let answer = tokio::time::timeout(ANSWER_WITHIN, sending).await;
    // A node that has rejected the entries would reject them again.
    answer.is_ok_and(|answer| !answer.is_err_and(|failure| failure.code() == Some(ErrorCode::Unreachable)))
}

/// Handles the query `audit?ENTRIES` from another node by storing the entries. Writes to disk.
pub(crate) fn receive(node: &dyn MonitoredNode, entries: &str) -> Result<String, Failure> {
    let mut entries: Vec<AuditEntry> = peers::parse(entries)?;
    entries.retain(|entry| entry.node != node.name());
    if let Some(log) = node.audit_log() {
        log.copies.lock().merge(&entries);
    }
    Ok("{}".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_copied_once_and_the_latest_are_kept() {
        let entry = |node: &str, time_ms, repeats| AuditEntry {
            node: node.to_owned(),
            time_ms,
            repeats,
            ..AuditEntry::default()
        };
        let mut copies = Copies::default();
        copies.merge(&[
            entry("n2", 5, 0),
            entry("n2", 5, 2),
            entry("n2", 5, 1),
            entry("n3", 5, 0),
            entry("n3", 1, 0),
        ]);
        assert_eq!(copies.entries, [entry("n3", 1, 0), entry("n2", 5, 2), entry("n3", 5, 0)]);
        let later: Vec<_> = (10..).take(RETAINED_MAX).map(|time_ms| entry("n2", time_ms, 0)).collect();
        copies.merge(&later);
        assert!(!copies.insert(&entry("n3", 1, 0)));
        assert_eq!(copies.entries, later);
    }
}
