//! Which tables of a backup are restored, and how.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Read;
use std::str::FromStr;

use mnemon_table::Catalog;
use serde::{Deserialize, Serialize};

use crate::coverage::table_of_label;
use crate::error::BackupError;
use crate::reader::BackupReader;

/// The names of the selected partitions of each table that is restored only in part.
pub(super) type Partitions = BTreeMap<String, Vec<String>>;

/// How a table is restored, as in `mnesia:restore`. Every mode except `skip` creates a missing table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Replaces the rows with those of the backup. The schema, handles and subscriptions are kept.
    #[default]
    Clear,
    /// Keeps existing rows unless the backup has the same key. A bag keeps its records and gains those of the backup.
    Keep,
    /// Recreates the table with the schema and rows of the backup, which invalidates handles and
    /// subscriptions. For `db0`…`db15`, partitioned and eventual tables, and tables on other nodes, this acts
    /// as `clear`.
    Recreate,
    /// Leaves the table unchanged.
    Skip,
}

impl Mode {
    const NAMES: [(Self, &'static str); 4] =
        [(Self::Clear, "clear"), (Self::Keep, "keep"), (Self::Recreate, "recreate"), (Self::Skip, "skip")];
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(Self::NAMES.iter().find(|(mode, _)| mode == self).map_or("clear", |(_, name)| name))
    }
}

impl FromStr for Mode {
    type Err = BackupError;

    /// # Errors
    /// `Unsupported` for any word that `Display` does not produce.
    fn from_str(text: &str) -> Result<Self, BackupError> {
        let found = Self::NAMES.iter().find(|(_, name)| *name == text).map(|(mode, _)| *mode);
        found.ok_or_else(|| {
            BackupError::Unsupported(format!(
                "unknown restore mode {text:?}; use clear, keep, recreate or skip"
            ))
        })
    }
}

/// The restore mode of each table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RestorePlan {
    /// The mode of tables that are not listed in `tables`.
    pub default: Mode,
    /// The modes of individual tables. The name of a partition selects only its keys. In a cluster backup,
    /// `node/name` selects one node's local table, and `name` those of all nodes.
    pub tables: BTreeMap<String, Mode>,
}

impl RestorePlan {
    /// Restores all tables with this mode.
    #[must_use]
    pub fn all(mode: Mode) -> Self {
        Self { default: mode, tables: BTreeMap::new() }
    }

    /// Restores these tables with this mode, and skips the rest.
    #[must_use]
    pub fn only(tables: impl IntoIterator<Item = impl Into<String>>, mode: Mode) -> Self {
        let tables = tables.into_iter().map(|name| (name.into(), mode)).collect();
        Self { default: Mode::Skip, tables }
    }

    /// Overrides the mode of one table.
    #[must_use]
    pub fn with(mut self, table: impl Into<String>, mode: Mode) -> Self {
        self.tables.insert(table.into(), mode);
        self
    }

    /// Replaces the names of partitions with those of their tables, unless the backup lists the partitions as tables
    /// of their own. Also returns the partitions of each such table.
    pub(super) fn resolve_partitions(
        &self,
        catalog: &Catalog,
        in_backup: &[String],
    ) -> Result<(Self, Partitions), BackupError> {
        let (mut plan, mut partitions) = (self.clone(), Partitions::new());
        for (name, mode) in self.tables.iter().filter(|(name, _)| !in_backup.contains(name)) {
            let Some(table) = catalog.directory().whole_of(name) else { continue };
            plan.tables.remove(name);
            let has_other_mode =
                plan.tables.insert(table.to_owned(), *mode).is_some_and(|other| other != *mode);
            if has_other_mode || self.mode_of(table) != Mode::Skip {
                return Err(BackupError::Unsupported(format!(
                    "to restore partition {name:?}, select only partitions of {table:?}, all with the same mode"
                )));
            }
            partitions.entry(table.to_owned()).or_default().push(name.clone());
        }
        Ok((plan, partitions))
    }

    /// Fails if the plan names a table that the backup lacks.
    pub(super) fn check_names(&self, reader: &BackupReader<impl Read>) -> Result<(), BackupError> {
        let labels = &reader.header().meta.tables;
        let is_absent =
            |name: &&String| labels.iter().all(|label| label != *name && table_of_label(label) != *name);
        self.tables.keys().find(is_absent).map_or(Ok(()), |table| {
            Err(BackupError::NotInBackup { file: reader.name().to_owned(), table: table.clone() })
        })
    }

    pub(super) fn mode_of(&self, label: &str) -> Mode {
        self.tables
            .get(label)
            .or_else(|| self.tables.get(table_of_label(label)))
            .copied()
            .unwrap_or(self.default)
    }
}
