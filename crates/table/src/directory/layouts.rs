//! Which tables are partitioned, and which names belong to their partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_store::{GroupId, TableId};

use super::encoding::{
    DATABASE_NAMES, FIRST_SHARED_NUMBER, PART, PARTITIONS, database_number, parent_of, partition_number,
    table_of_partition,
};
use super::partitions::{NOT_IN_PARTITIONS, Partitioned};
use super::{Directory, Entry};
use crate::error::TableError;
use crate::schema::{Consistency, Schema};
use crate::table::Table;

impl Directory {
    /// The partitioning of a table or database, if it is partitioned.
    #[must_use]
    pub fn partitions_of(&self, name: &str) -> Option<Arc<Partitioned>> {
        self.entries.get(name)?.partitions.clone()
    }

    /// Like [`partitions_of`](Self::partitions_of), but `None` for a database.
    #[must_use]
    pub fn partitioned_table(&self, name: &str) -> Option<Arc<Partitioned>> {
        self.partitions_of(name).filter(|_| database_number(name).is_none())
    }

    /// The partitioned databases, by their numbers.
    #[must_use]
    pub fn all_partitioned(&self) -> BTreeMap<usize, Arc<Partitioned>> {
        (0..)
            .zip(DATABASE_NAMES)
            .filter_map(|(number, name)| Some((number, self.partitions_of(name)?)))
            .collect()
    }

    /// The partitioned databases by number, and then the partitioned tables by name.
    #[must_use]
    pub fn everything_partitioned(&self) -> Vec<(String, Arc<Partitioned>)> {
        let layout = |(name, entry): (&String, &Entry)| entry.partitions.clone().map(|of| (name.clone(), of));
        let mut all = Vec::from_iter(self.entries.iter().filter_map(layout));
        all.sort_by_cached_key(|(name, _)| (database_number(name).unwrap_or(usize::MAX), name.clone()));
        all
    }

    /// The table of a partition, if this node serves a replica of it.
    #[must_use]
    pub fn partition_here(&self, name: &str) -> Option<Arc<Table>> {
        self.user_replica(name)
            .filter(|_| self.leaving.is_empty() || self.remote_group(name).is_none())
            .cloned()
    }

    /// Refuses a partitioned database, for callers that would treat its keys as those of a table.
    ///
    /// # Errors
    /// `Unsupported`.
    pub fn check_table(&self, name: &str) -> Result<(), TableError> {
        let group = database_number(name).and_then(|_| self.group_of(name));
        group.and_then(|group| self.is_divided(name, group)).map_or(Ok(()), Err)
    }

    /// Returns the error for using a partitioned table or database as a single table.
    pub(crate) fn is_divided(&self, name: &str, group: GroupId) -> Option<TableError> {
        let cause = match database_number(name) {
            Some(_) => {
                "the database is partitioned, so it cannot be used as a table; SELECT it and use key commands such as GET and SET"
            }
            None => NOT_IN_PARTITIONS,
        };
        (group == PARTITIONS).then(|| TableError::Unsupported { table: name.to_owned(), cause })
    }

    /// Whether this name belongs to a partition of a table or database, including a leftover one.
    #[must_use]
    pub fn is_partition(&self, name: &str) -> bool {
        let Some((_, number)) = partition_number(name) else { return table_of_partition(name).is_some() };
        if number < FIRST_SHARED_NUMBER {
            return true;
        }
        if let Some(table) = self.handle_here(name) {
            return table.is_database();
        }
        let placeholder = self.placeholder(name);
        placeholder.is_some_and(|placeholder| self.is_database_partition(placeholder.id))
    }

    /// Whether this placeholder has the schema of a database's partition.
    pub(crate) fn is_database_partition(&self, placeholder: TableId) -> bool {
        let Ok(main) = self.groups.main("") else { return false };
        let definition = main.store().copy(placeholder).map(|copy| copy.definition()).unwrap_or_default();
        serde_json::from_slice(&definition).is_ok_and(|schema: Schema| schema.is_database_partition())
    }

    /// Like `check_whole`, but also rejects database partitions. User tables with similar names
    /// are accepted.
    pub(crate) fn check_placeable(&self, name: &str) -> Result<(), TableError> {
        if self.is_partition(name) {
            return Err(TableError::Unsupported { table: name.to_owned(), cause: PART });
        }
        Ok(())
    }

    /// Whether this is a partition that the current layout of its table does not include.
    pub(crate) fn is_outside_layout(&self, name: &str) -> bool {
        let is_outside =
            |(table, number)| self.partitions_of(table).is_none_or(|of| of.index_of(number).is_none());
        parent_of(name).is_some_and(is_outside) && self.is_partition(name)
    }

    /// Describes the effect of one node failure on a partitioned table or database. `None` if it stays
    /// available.
    #[must_use]
    pub fn risk_of(&self, of: &Partitioned) -> Option<&'static str> {
        let layout = of.partition_layout;
        let nodes = self.router.require_cluster("").map_or(1, |cluster| cluster.all_nodes().len());
        match layout.copies {
            1 if layout.in_ram => Some("one copy: if a node fails, the keys stored on it are lost"),
            1 => Some("one copy: while a node is down, the keys stored on it are unavailable"),
            _ if nodes == 2 && layout.consistency == Consistency::Strong => {
                Some("two nodes: losing one stops writes")
            }
            _ => None,
        }
    }

    /// The name of the table or database whose current layout includes this partition.
    #[must_use]
    pub fn whole_of<'n>(&self, partition: &'n str) -> Option<&'n str> {
        let (table, number) = parent_of(partition)?;
        self.partitions_of(table)?.index_of(number).map(|_| table)
    }

    /// The group of each partition that is reserved or open, but is not part of its table's current layout.
    #[must_use]
    pub fn groups_of_staged_partitions(&self) -> Vec<GroupId> {
        let is_staged = |name: &str| parent_of(name).is_some() && self.whole_of(name).is_none();
        let claims = self.group_claims().unwrap_or_default().into_iter();
        claims.filter(|(_, name)| is_staged(name)).map(|(group, _)| group).collect()
    }

    /// The names and placeholders of the partitions that no layout includes.
    pub(crate) fn partitions_outside_layouts(&self) -> Vec<(String, TableId)> {
        let outside = self.placeholders().filter(|(name, _)| self.is_outside_layout(name));
        outside.map(|(name, of)| (name.clone(), of.id)).collect()
    }
}
