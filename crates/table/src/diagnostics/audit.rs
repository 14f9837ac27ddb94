//! Drops, flushes and schema changes on their way to the audit log.
//!
//! Invariant: a change that has begun is reported even if its caller stops waiting. It is in the node's log before the
//! caller gets the result.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Diagnostics;
use crate::Catalog;

/// The audit log retains no more.
const CAPACITY: usize = 1_000;

/// A change that a client or the embedding program has asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditedChange {
    /// When it was requested, in milliseconds since the epoch.
    pub time_ms: u64,
    /// The user.
    pub user: String,
    /// The client's address, or its Erlang node.
    pub client: String,
    /// The request, in the words of its interface.
    pub what: String,
    /// `ok`, `unknown` or an error code.
    pub result: String,
    /// How often it was repeated directly afterwards.
    pub repeats: u64,
}

/// The changes that the audit log has not taken yet.
#[derive(Debug, Default)]
pub struct AuditQueue(Mutex<VecDeque<AuditedChange>>);

impl AuditQueue {
    /// Removes and returns the changes, oldest first.
    pub fn take(&self) -> VecDeque<AuditedChange> {
        std::mem::take(&mut self.0.lock())
    }

    fn push(&self, change: AuditedChange) {
        let mut queue = self.0.lock();
        if let Some(last) = queue.back_mut()
            && change.time_ms.saturating_sub(last.time_ms) < 1_000
            && *last == (AuditedChange { time_ms: last.time_ms, repeats: last.repeats, ..change.clone() })
        {
            last.repeats += 1;
            return;
        }
        let AuditedChange { user, client, what, result, .. } = &change;
        tracing::info!(user, client, what, result, "audit");
        if queue.len() == CAPACITY {
            queue.pop_front();
        }
        queue.push_back(change);
    }
}

/// A change in progress. Dropping it records the result `unknown`.
#[derive(Debug)]
#[must_use]
pub struct PendingAudit {
    diagnostics: Arc<Diagnostics>,
    change: AuditedChange,
}

impl PendingAudit {
    /// Notes the start of a change.
    pub fn begin(catalog: &Catalog, user: &str, client: &str, mut what: String) -> Self {
        what.truncate(what.floor_char_boundary(512));
        let (user, client, result) = (user.to_owned(), client.to_owned(), "unknown".to_owned());
        let change = AuditedChange { time_ms: catalog.now_ms(), user, client, what, result, repeats: 0 };
        Self { diagnostics: catalog.diagnostics.clone(), change }
    }

    /// Records the change with its result.
    pub fn end(mut self, result: &str) {
        result.clone_into(&mut self.change.result);
    }
}

impl Drop for PendingAudit {
    fn drop(&mut self) {
        self.diagnostics.audit.push(std::mem::take(&mut self.change));
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::ManualClock;

    use super::*;

    #[test]
    fn repetitions_share_an_entry_and_an_abandoned_change_has_an_unknown_result() {
        let catalog = Catalog::local(Box::new(ManualClock::at(5)));
        let begin = |what: &str| PendingAudit::begin(&catalog, "ada", "here", what.to_owned());
        (0..3).for_each(|_| begin("FLUSHALL").end("ok"));
        drop(begin("drop_table t"));
        let taken = catalog.diagnostics.audit.take();
        let found = Vec::from_iter(taken.iter().map(|of| (of.what.as_str(), of.result.as_str(), of.repeats)));
        assert_eq!(found, [("FLUSHALL", "ok", 2), ("drop_table t", "unknown", 0)]);
    }
}
