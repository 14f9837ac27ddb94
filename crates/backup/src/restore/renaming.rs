//! Restores one table of a backup under another name, beside the live one.

use std::io::Read;

use mnemon_table::{Catalog, TableError, database_number};
use serde::{Deserialize, Serialize};

use super::homes::Homes;
use super::{Clients, Mode, RestorePlan, Restored, check_caught_up, count_rows, restore_into};
use crate::coverage::table_of_label;
use crate::create::Progress;
use crate::error::BackupError;
use crate::reader::BackupReader;

/// A table of a backup, and the name under which it is restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Renaming {
    /// The table in the backup. In a cluster backup, `node/name` selects the local table of one node.
    pub table: String,
    /// The new table, which must not exist. For a database, another database that is empty.
    pub name: String,
}

impl Renaming {
    pub(crate) async fn restore<R: Read + Send>(
        &self,
        catalog: &Catalog,
        mut open: impl FnMut() -> Result<BackupReader<R>, BackupError>,
        progress: &Progress,
    ) -> Result<Restored, BackupError> {
        let label = self.label_in(&open()?)?;
        // This mode erases nothing even if another client creates the table meanwhile.
        let plan = RestorePlan::only([label.as_str()], Mode::Keep);
        check_caught_up(catalog, &mut open, &plan)?;
        self.check_name(catalog).await?;
        let homes = Homes::renaming(label, self.name.clone());
        let mut restored =
            restore_into((catalog, Some(homes), ""), open, &plan, progress, Clients::Served).await?;
        restored.skipped.clear();
        Ok(restored)
    }

    /// The one entry of the backup that `table` means.
    fn label_in(&self, reader: &BackupReader<impl Read>) -> Result<String, BackupError> {
        let labels = &reader.header().meta.tables;
        if labels.contains(&self.table) {
            return Ok(self.table.clone());
        }
        match &Vec::from_iter(labels.iter().filter(|label| table_of_label(label) == self.table).cloned())[..]
        {
            [] => Err(BackupError::NotInBackup { file: reader.name().to_owned(), table: self.table.clone() }),
            [label] => Ok(label.clone()),
            several => Err(BackupError::Unsupported(format!(
                "several nodes had a table {}; select one of {}",
                self.table,
                several.join(", ")
            ))),
        }
    }

    async fn check_name(&self, catalog: &Catalog) -> Result<(), BackupError> {
        let is_database = |name: &str| database_number(name).is_some();
        let refusal = |cause: &str| BackupError::Misfit { table: self.name.clone(), cause: cause.to_owned() };
        catalog.catch_up_if_unknown(&self.name).await?;
        match (is_database(table_of_label(&self.table)), is_database(&self.name)) {
            (true, true) if count_rows(catalog, &self.name).await == Some(0) => Ok(()),
            (true, _) => Err(refusal("a database can be restored only as another database that is empty")),
            _ if catalog.get(&self.name).is_ok() => Err(TableError::TableExists(self.name.clone()).into()),
            _ => Ok(()),
        }
    }
}
