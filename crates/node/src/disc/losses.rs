//! Records of the tables that may have lost data on this node, which raise `data_lost` until an operator acknowledges
//! them. Each is a file with a JSON array of table names.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::path::Path;

use mnemon_disc::{DiscError, volume};
#[cfg(feature = "http")]
use mnemon_http::api::{Alarm, Severity};

/// The number of tables that an alarm names.
#[cfg(feature = "http")]
const MAX_NAMED_TABLES: usize = 20;

/// Why tables have lost data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Crash,
    Repair,
}

impl Cause {
    pub(super) fn file(self) -> &'static str {
        match self {
            Self::Crash => "lost-writes",
            Self::Repair => "repaired-tables",
        }
    }

    /// The recorded tables in the data directory `path`.
    pub(super) fn tables(self, path: &Path) -> BTreeSet<String> {
        read(&path.join(self.file()))
            .and_then(|bytes| serde_json::from_slice(&bytes).ok())
            .unwrap_or_default()
    }

    pub(super) fn write(self, path: &Path, tables: &BTreeSet<String>) -> Result<(), DiscError> {
        let names = serde_json::Value::from_iter(tables.iter().cloned()).to_string();
        volume::write_file(path, self.file(), names.as_bytes())
    }

    /// The subject of the alarm.
    #[cfg(feature = "http")]
    pub(super) fn subject(self) -> &'static str {
        match self {
            Self::Crash => "local",
            Self::Repair => "repair",
        }
    }

    #[cfg(feature = "http")]
    pub(super) fn alarm(self, tables: &BTreeSet<String>) -> Option<Alarm> {
        tables.first()?;
        let named = Vec::from_iter(tables.iter().take(MAX_NAMED_TABLES).map(String::as_str)).join(", ");
        let more = if tables.len() > MAX_NAMED_TABLES { ", …" } else { "" };
        let (severity, what) = match self {
            Self::Crash => (
                Severity::Warning,
                "this node has crashed, and these local tables have lost any writes that were only in RAM or not \
                 yet synced",
            ),
            Self::Repair => {
                (Severity::Critical, "`mnemon repair` has discarded damaged data of these tables")
            }
        };
        Some(Alarm {
            name: "data_lost".to_owned(),
            subject: self.subject().to_owned(),
            severity,
            text: format!("{named}{more}: {what}"),
            cure: "Refill these tables or restore them from a backup, if necessary. Then acknowledge this alarm."
                .to_owned(),
            ..Alarm::default()
        })
    }
}

/// Records that a repair of the data directory `path` is about to discard data of these tables.
pub(crate) fn record_repair(path: &Path, tables: impl Iterator<Item = String>) -> Result<(), DiscError> {
    let mut all = Cause::Repair.tables(path);
    all.extend(tables);
    if all.is_empty() { Ok(()) } else { Cause::Repair.write(path, &all) }
}

/// Reads a small file. `None` if it does not exist; a file that cannot be read counts as empty.
pub(super) fn read(file: &Path) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    match volume::current().read(file).and_then(|mut file| file.read_to_end(&mut bytes)) {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => None,
        _ => Some(bytes),
    }
}
