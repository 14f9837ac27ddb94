//! Records the local tables that a crash may have cost acknowledged writes, until an operator acknowledges the loss.
//!
//! While the node runs, a marker file holds the ID of the machine's boot. A marker that is found at startup shows a
//! crash, which empties the RAM tables. If it is from another boot, unsynced writes may be lost too.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;

use mnemon_disc::volume;
#[cfg(feature = "http")]
use mnemon_http::api::{Alarm, Severity};
use mnemon_store::Durability;
use mnemon_table::Catalog;
use mnemon_table::schema::{Placement, Schema};
use parking_lot::Mutex;

const MARKER_FILE: &str = "running";
/// The names of the tables, as a JSON array.
const LOSSES_FILE: &str = "lost-writes";
/// The subject of the alarm.
#[cfg(feature = "http")]
const SUBJECT: &str = "local";
/// The number of tables that the alarm names.
#[cfg(feature = "http")]
const MAX_NAMED_TABLES: usize = 20;

/// The crashes of a data directory.
pub(crate) struct Crashes {
    files: Arc<dyn mnemon_disc::Disc>,
    #[cfg_attr(not(feature = "http"), expect(dead_code, reason = "alarms need the feature"))]
    tables: Mutex<BTreeSet<String>>,
}

impl Crashes {
    /// Records the loss that the end of the previous run has caused, and marks the node as running. Blocks.
    pub(super) fn begin_run(path: &Path, files: Arc<dyn mnemon_disc::Disc>, catalog: &Catalog) -> Self {
        let boot = volume::current().boot_id();
        let recorded = read(&path.join(LOSSES_FILE)).and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let mut tables: BTreeSet<String> = recorded.unwrap_or_default();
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
            saved = volume::write_file(path, LOSSES_FILE, names.as_bytes());
        }
        let marker = boot.unwrap_or_default();
        if let Err(cause) = saved.and_then(|()| volume::write_file(path, MARKER_FILE, marker.as_bytes())) {
            tracing::warn!(%cause, "cannot mark this node as running; if it crashes, no alarm may report lost writes");
        }
        Self { files, tables: Mutex::new(tables) }
    }

    /// Removes the marker, after the log has been synced. Blocks.
    pub(super) fn end_run(&self) {
        // A marker that remains only causes a needless alarm.
        let _ = self.files.remove(MARKER_FILE);
    }

    #[cfg(feature = "http")]
    pub(crate) fn alarm(&self) -> Option<Alarm> {
        let tables = self.tables.lock();
        tables.first()?;
        let named = Vec::from_iter(tables.iter().take(MAX_NAMED_TABLES).map(String::as_str)).join(", ");
        let more = if tables.len() > MAX_NAMED_TABLES { ", …" } else { "" };
        Some(Alarm {
            name: "data_lost".to_owned(),
            subject: SUBJECT.to_owned(),
            severity: Severity::Warning,
            text: format!(
                "{named}{more}: this node has crashed, and these local tables have lost any writes that were \
                 only in RAM or not yet synced"
            ),
            cure: "Refill these tables or restore them from a backup, if necessary. Then acknowledge this alarm."
                .to_owned(),
            ..Alarm::default()
        })
    }

    /// Deletes the record behind the alarm with this subject, and returns whether there was one. Blocks.
    #[cfg(feature = "http")]
    pub(crate) fn acknowledge(&self, subject: &str) -> bool {
        let was_recorded = subject == SUBJECT && !std::mem::take(&mut *self.tables.lock()).is_empty();
        if was_recorded && let Err(cause) = self.files.remove(LOSSES_FILE) {
            tracing::warn!(%cause, "cannot remove the file {LOSSES_FILE}; its alarm may return after a restart");
        }
        was_recorded
    }
}

fn loses_writes(schema: &Schema, has_rebooted: bool) -> bool {
    let is_unsynced = has_rebooted && schema.durability() != Durability::Commit;
    *schema.placement() == Placement::Local && (!schema.storage().is_on_disc() || is_unsynced)
}

/// Reads a small file. `None` if it does not exist; a file that cannot be read counts as empty.
fn read(file: &Path) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    match volume::current().read(file).and_then(|mut file| file.read_to_end(&mut bytes)) {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => None,
        _ => Some(bytes),
    }
}
