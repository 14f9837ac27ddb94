//! What a table is and how full it is.

use std::sync::Arc;

use mnemon_table::schema::Schema;
use mnemon_table::{TableError as Error, TableInfo};

use super::Table;
use crate::budget;

impl<T> Table<T> {
    /// The table's name.
    #[must_use]
    pub fn name(&self) -> String {
        self.untyped().name()
    }

    /// The schema in force.
    #[must_use]
    pub fn schema(&self) -> Arc<Schema> {
        Arc::clone(&self.untyped().schema())
    }

    /// How many records there are, those included whose time has passed and that are not deleted yet; in a bag, how
    /// many keys. O(shards).
    ///
    /// Counts the rows of this node: 0 for a table that is partitioned or on other nodes. [`count`](Self::count) asks those.
    #[must_use]
    #[doc(alias = "len")]
    #[doc(alias = "is_empty")]
    pub fn size(&self) -> usize {
        self.untyped().size()
    }

    /// As [`size`](Self::size), wherever the records are. One question to each partition of a table that is partitioned.
    ///
    /// # Errors
    /// [`Error::NoTable`], [`Error::NoQuorum`].
    pub async fn count(&self) -> Result<u64, Error> {
        budget::consume().await;
        self.untyped().count_rows().await
    }

    /// Sizes and counts: records, bytes, records with a time to live, subscribers. O(shards).
    #[must_use]
    pub fn info(&self) -> TableInfo {
        self.untyped().info()
    }
}
