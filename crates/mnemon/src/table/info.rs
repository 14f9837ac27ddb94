//! Table metadata and size.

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

    /// The current schema.
    #[must_use]
    pub fn schema(&self) -> Arc<Schema> {
        Arc::clone(&self.untyped().schema())
    }

    /// Returns the number of records (keys, in a bag), including expired records that have not been deleted
    /// yet. O(shards).
    ///
    /// Only local rows are counted, so the result is 0 for a partitioned or remote table. Use
    /// [`count`](Self::count) for those.
    #[must_use]
    #[doc(alias = "len")]
    #[doc(alias = "is_empty")]
    pub fn size(&self) -> usize {
        self.untyped().size()
    }

    /// Like [`size`](Self::size), but also counts records on other nodes. Sends one request per partition.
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
