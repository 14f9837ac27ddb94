//! Records the local tables that a crash may have cost acknowledged writes, until an operator acknowledges the loss.
//!
//! While the node runs, a marker file holds the ID of the machine's boot. A marker that is found at startup shows a
//! crash, which empties the RAM tables. If it is from another boot, unsynced writes may be lost too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use mnemon_disc::volume;
#[cfg(feature = "http")]
use mnemon_http::api::Alarm;
use mnemon_store::Durability;
use mnemon_table::Catalog;
use mnemon_table::schema::{Placement, Schema};
use parking_lot::Mutex;

use super::losses::{Cause, read};

const MARKER_FILE: &str = "running";

/// The crashes of a data directory, and its unacknowledged losses.
pub(crate) struct Crashes {
    files: Arc<dyn mnemon_disc::Disc>,
    #[cfg_attr(not(feature = "http"), expect(dead_code, reason = "alarms need the feature"))]
    losses: Mutex<BTreeMap<Cause, BTreeSet<String>>>,
}

impl Crashes {
    /// Records the loss that the end of the previous run has caused, and marks the node as running. Blocks.
    pub(super) fn begin_run(path: &Path, files: Arc<dyn mnemon_disc::Disc>, catalog: &Catalog) -> Self {
        let boot = volume::current().boot_id();
        let mut tables = Cause::Crash.tables(path);
        let known = tables.len();
        if let Some(marker) = read(&path.join(MARKER_FILE)) {
            let has_rebooted = boot.as_ref().is_none_or(|boot| boot.as_bytes() != marker);
            let all = catalog.directory().tables();
            let affected = all.iter().filter(|table| loses_writes(&table.schema(), has_rebooted));
            tables.extend(affected.map(|table| table.name()));
        }
        let mut saved = Ok(());
        if tables.len() > known {
            let names = serde_json::Value::from_iter(tables.iter().cloned()).to_string();
            tracing::warn!(
                tables = names,
                "the node has crashed; these tables may have lost acknowledged writes"
            );
            saved = Cause::Crash.write(path, &tables);
        }
        let marker = boot.unwrap_or_default();
        if let Err(cause) = saved.and_then(|()| volume::write_file(path, MARKER_FILE, marker.as_bytes())) {
            tracing::warn!(%cause, "cannot mark this node as running; if it crashes, no alarm may report lost writes");
        }
        let losses = [(Cause::Crash, tables), (Cause::Repair, Cause::Repair.tables(path))];
        Self { files, losses: Mutex::new(losses.into()) }
    }

    /// Removes the marker, after the log has been synced. Blocks.
    pub(super) fn end_run(&self) {
        // A marker that remains only causes a needless alarm.
        let _ = self.files.remove(MARKER_FILE);
    }

    #[cfg(feature = "http")]
    pub(crate) fn alarms(&self) -> Vec<Alarm> {
        self.losses.lock().iter().filter_map(|(cause, tables)| cause.alarm(tables)).collect()
    }

    /// Deletes the record behind the alarm with this subject, and returns whether there was one. Blocks.
    #[cfg(feature = "http")]
    pub(crate) fn acknowledge(&self, subject: &str) -> bool {
        let is_meant =
            |cause: &Cause, tables: &mut BTreeSet<String>| cause.subject() == subject && !tables.is_empty();
        let Some(file) = self.losses.lock().extract_if(.., is_meant).next().map(|(cause, _)| cause.file())
        else {
            return false;
        };
        if let Err(cause) = self.files.remove(file) {
            tracing::warn!(%cause, "cannot remove the file {file}; its alarm may return after a restart");
        }
        true
    }
}

fn loses_writes(schema: &Schema, has_rebooted: bool) -> bool {
    let is_unsynced = has_rebooted && schema.durability() != Durability::Commit;
    *schema.placement() == Placement::Local && (!schema.storage().is_on_disc() || is_unsynced)
}
