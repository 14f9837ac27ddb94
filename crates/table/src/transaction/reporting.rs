//! Reports attempts to the node's [diagnostics](crate::diagnostics).

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::{Attempt, Transaction};
use crate::catalog::Catalog;
use crate::diagnostics::TraceEvent;
use crate::error::TableError;

impl Attempt {
    /// Counts the conflict that a read has found. Sessions report their own conflicts, because they know the key.
    #[cold]
    pub(super) fn report_conflict(&self, catalog: &Catalog) {
        if let Some((table, key)) = self.conflicted_on.as_ref().filter(|_| self.remote.is_none()) {
            catalog.diagnostics.record_conflict(*table, key.as_deref());
        }
    }
}

impl Transaction {
    /// Traces an attempt that has ended. `has_succeeded` refers to its closure.
    #[cold]
    pub(super) fn trace(
        &self,
        catalog: &Catalog,
        began: Instant,
        is_done: &Result<bool, TableError>,
        has_succeeded: bool,
    ) {
        let attempt = self.0.attempt.lock();
        let local = attempt
            .schemas
            .iter()
            .filter_map(|noted| Some(catalog.directory().table_with_id(noted.table)?.name()));
        let remote =
            attempt.remote.iter().flat_map(|remote| &remote.locks).map(|row| row.to.table().to_owned());
        let tables = Vec::from_iter(local.chain(remote).collect::<BTreeSet<_>>());
        drop(attempt);
        let kind = if self.0.read_only { "read-only transaction" } else { "transaction" };
        catalog.diagnostics.tracer.record(TraceEvent {
            time_ms: catalog.now_ms(),
            took_us: began.elapsed().as_micros() as u64,
            client: String::new(),
            text: format!("{kind} on {}", tables.join(", ")),
            tables,
            is_script: false,
            outcome: match is_done {
                Ok(false) => "conflict",
                Ok(true) if has_succeeded => "ok",
                _ => "error",
            },
        });
    }
}
