//! Reports the attempts of closures to the node's [diagnostics](crate::diagnostics).

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::{State, Transaction};
use crate::catalog::Catalog;
use crate::diagnostics::TraceEvent;
use crate::transaction::{Again, Rejection, Stop};

impl State {
    /// Counts the conflict that a read on this node's replica has found.
    #[cold]
    pub(super) fn report_conflict(&self, catalog: &Catalog) {
        if let Some(Again::Conflict(Some((table, key)))) = &self.attempt.again {
            catalog.diagnostics.record_conflict(*table, key.as_deref());
        }
    }

    /// The names of the tables that the attempt has used, or has conflicted on.
    pub(super) fn tables(&self, catalog: &Catalog) -> BTreeSet<String> {
        let changed =
            if let Some(Again::Conflict(Some((table, _)))) = self.attempt.again { Some(table) } else { None };
        let here = self.attempt.replica.schemas.iter().map(|noted| noted.table).chain(changed);
        let names = here.filter_map(|table| Some(catalog.directory().table_with_id(table)?.name()));
        names.chain(self.remote_tables.iter().cloned()).collect()
    }
}

impl Transaction {
    /// Traces an attempt that has ended. `has_succeeded` refers to its closure.
    #[cold]
    pub(super) fn trace(
        &self,
        catalog: &Catalog,
        began: Instant,
        ended: &Result<(), Rejection>,
        has_succeeded: bool,
    ) {
        let tables = Vec::from_iter(self.0.state.lock().tables(catalog));
        let kind = if self.0.options.read_only { "read-only transaction" } else { "transaction" };
        catalog.diagnostics.tracer.record(TraceEvent {
            time_ms: catalog.now_ms(),
            took_us: began.elapsed().as_micros() as u64,
            client: String::new(),
            text: format!("{kind} on {}", tables.join(", ")),
            tables,
            is_script: false,
            outcome: match ended.as_ref().map_err(Rejection::stop) {
                Err(Stop::Again(_)) => "conflict",
                Ok(()) if has_succeeded => "ok",
                _ => "error",
            },
        });
    }
}
