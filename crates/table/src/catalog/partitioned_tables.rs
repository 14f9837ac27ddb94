//! Lookups and checks for partitioned tables. Requests for a whole table go through `crate::partitioned`.

use std::sync::Arc;

use mnemon_store::TableId;

use super::partitions::parent_of;
use super::{Catalog, Partitioned};
use crate::error::TableError;
use crate::schema::{Consistency, Schema, partition_of};

/// Returns the parent table's name, given the name of a partition.
#[must_use]
pub fn table_of_partition(name: &str) -> Option<&str> {
    partition_of(name).map(|(table, _)| table)
}

/// The error cause for writing or altering a partition directly.
const PART: &str = "it is a partition; use the table or database that it belongs to";

/// Rejects a partition name where a whole table is required. Writing or altering a partition directly could
/// misplace or lose records.
///
/// # Errors
/// `Unsupported` if `name` is a partition of a table.
pub fn check_whole(name: &str) -> Result<(), TableError> {
    match partition_of(name) {
        Some(_) => Err(TableError::Unsupported { table: name.to_owned(), cause: PART }),
        None => Ok(()),
    }
}

impl Catalog {
    /// Returns a table's partitioning, if it is partitioned.
    #[must_use]
    pub fn partitioned_table(&self, name: &str) -> Option<Arc<Partitioned>> {
        self.partitioned_tables.load().get(name).cloned()
    }

    /// The names of all partitioned tables.
    #[must_use]
    pub fn partitioned_tables(&self) -> Vec<String> {
        self.partitioned_tables.load().keys().cloned().collect()
    }

    /// All partitioned tables and databases, with their names.
    #[must_use]
    pub fn everything_partitioned(&self) -> Vec<(String, Arc<Partitioned>)> {
        let databases = self.all_partitioned();
        let databases = databases.iter().map(|(number, of)| (format!("db{number}"), of.clone()));
        let tables = self.partitioned_tables.load();
        databases.chain(tables.iter().map(|(name, of)| (name.clone(), of.clone()))).collect()
    }

    /// Describes the effect of one node failure on a partitioned table or database. `None` if it stays
    /// available.
    #[must_use]
    pub fn risk_of(&self, of: &Partitioned) -> Option<&'static str> {
        let layout = of.partition_layout;
        let nodes = self.placer("").map_or(1, |placer| placer.all_nodes().len());
        match layout.copies {
            1 if layout.in_ram => Some("one copy: if a node fails, the keys stored on it are lost"),
            1 => Some("one copy: while a node is down, the keys stored on it are unavailable"),
            _ if nodes == 2 && layout.consistency == Consistency::Strong => {
                Some("two nodes: losing one stops writes")
            }
            _ => None,
        }
    }

    /// Like `check_whole`, but also rejects database partitions. User tables with similar names
    /// are accepted.
    pub(super) fn check_placeable(&self, name: &str) -> Result<(), TableError> {
        if self.is_partition(name) {
            return Err(TableError::Unsupported { table: name.to_owned(), cause: PART });
        }
        Ok(())
    }

    /// Whether this placeholder has the schema of a database's partition.
    pub(super) fn is_database_partition(&self, placeholder: TableId) -> bool {
        let Ok(main) = self.main_group("") else { return false };
        let definition = main.store().copy(placeholder).map(|copy| copy.definition()).unwrap_or_default();
        serde_json::from_slice(&definition).is_ok_and(|schema: Schema| schema.is_database_partition())
    }

    /// Whether this is a partition that the current layout of its table does not include.
    pub(crate) fn is_outside_layout(&self, name: &str) -> bool {
        let is_outside =
            |(table, number)| self.partitions_of(table).is_none_or(|of| of.index_of(number).is_none());
        parent_of(name).is_some_and(is_outside) && self.is_partition(name)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::{Durability, SystemClock};

    use super::*;
    use crate::catalog::CopyChange;
    use crate::schema::{AccessMode, Placement, Storage, parse_attributes};

    #[test]
    fn a_partition_is_outside_the_layout_unless_its_table_lists_it() {
        let catalog = Catalog::local(Box::new(SystemClock));
        let schema = Schema::builder("t").placement(Placement::Count(1)).partitioned(2).build().unwrap();
        catalog.note_partitions("t", Partitioned::of_table(&schema));
        let outside =
            ["t", "t~1", "db1:300", "t~2", "u~0", "db1:16"].map(|name| catalog.is_outside_layout(name));
        assert_eq!(outside, [false, false, false, true, true, true]);
    }

    #[tokio::test]
    async fn a_partition_is_not_dropped_altered_or_moved_by_itself() {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        let whole =
            Schema::builder("t").attributes(parse_attributes("id,v").unwrap()).index("v").build().unwrap();
        catalog.create(whole.partition(3, Placement::Local).unwrap()).await.unwrap();
        let ram = (Storage::Ram, Durability::default());
        let answers = [
            catalog.drop_table("t~3").await,
            catalog.add_table_index("t~3", "id").await,
            catalog.del_table_index("t~3", "v").await,
            catalog.change_table_ttl("t~3", Some(1)).await,
            catalog.change_table_access_mode("t~3", AccessMode::ReadOnly).await,
            catalog.change_table_storage("t~3", ram.0, ram.1).await,
            catalog.place_table("t~3", Placement::All).await,
            catalog.change_copies("t~3", CopyChange::Add("n2".to_owned())).await,
        ];
        for (place, answer) in answers.into_iter().enumerate() {
            assert!(
                matches!(answer, Err(TableError::Unsupported { cause: PART, .. })),
                "{place}: {answer:?}"
            );
        }
        assert_eq!(catalog.table("t~3").unwrap().schema().indexes(), [1]);
    }
}
