//! Which names belong to user tables, and which to partitions.
//!
//! The names `dbN:256` to `dbN:3087` can belong to either, so only the catalog can decide.

use super::{Catalog, database_number, partition_number, table_of_partition};
use crate::schema::{Placement, Schema};

/// No user table is named `dbN:M` with a partition number below this one.
pub(super) const FIRST_SHARED_NUMBER: u32 = 256;

impl Schema {
    /// Whether the name belongs to a database or a partition, so that no user table with this schema can be created.
    #[doc(hidden)]
    #[must_use]
    pub fn has_reserved_name(&self) -> bool {
        database_number(self.name()).is_some()
            || table_of_partition(self.name()).is_some()
            || self.is_reserved_for_partition()
    }

    /// Whether only a partition of a database can have this name and placement.
    pub(super) fn is_reserved_for_partition(&self) -> bool {
        let is_eventual_subset =
            self.is_eventual() && self.partitions().is_none() && *self.placement() != Placement::All;
        partition_number(self.name()).is_some_and(|(_, number)| {
            number < FIRST_SHARED_NUMBER || is_eventual_subset || self.is_database_partition()
        })
    }
}

impl Catalog {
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
        let placeholder = self.places.lock().placeholders.get(name).copied();
        placeholder.is_some_and(|placeholder| self.is_database_partition(placeholder.id))
    }

    /// The sorted names of all user tables, whether local, remote or partitioned. Databases and partitions are
    /// not included.
    #[must_use]
    pub fn table_names(&self) -> Vec<String> {
        let mut names: Vec<String> = self.places.lock().placeholders.keys().cloned().collect();
        names.extend(self.tables.load().keys().cloned());
        names.sort_unstable();
        names.dedup();
        names.retain(|name| database_number(name).is_none() && !self.is_partition(name));
        names
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;
    use crate::error::TableError;

    #[tokio::test]
    async fn a_user_table_may_be_named_like_a_partition_with_a_high_number() {
        let catalog = Catalog::local(Box::new(SystemClock));
        for name in ["db1:256", "db15:1039"] {
            catalog.create(Schema::builder(name).build().unwrap()).await.unwrap();
            assert!(!catalog.is_partition(name), "{name}");
        }
        assert_eq!(catalog.table_names(), ["db15:1039", "db1:256"]);
        assert!(catalog.is_partition("db1:255") && catalog.is_partition("t~3"));
        let refused = catalog.create(Schema::builder("db1:255").build().unwrap()).await;
        assert!(matches!(refused, Err(TableError::TableExists(_))), "{refused:?}");
    }
}
