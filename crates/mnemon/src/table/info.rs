//! Table metadata and size.

use std::pin::pin;
use std::sync::Arc;

use mnemon_table::schema::Schema;
use mnemon_table::{TableError as Error, TableInfo};

use super::{Difference, Table};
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

    /// The settings of the definition that the table did not have when
    /// [`Node::open_or_create`](crate::Node::open_or_create) returned this handle.
    #[must_use]
    pub fn differences(&self) -> &[Difference] {
        &self.differences
    }

    /// Returns the number of records (keys, in a bag), including expired records that have not been deleted
    /// yet. O(shards).
    ///
    /// For a partitioned or remote table, the result is cached and may omit recent writes, as described for
    /// [`info`](Self::info). It is at least 1 until it includes the records that this node has written. Use
    /// [`count`](Self::count) for the exact number.
    #[must_use]
    #[doc(alias = "len")]
    #[doc(alias = "is_empty")]
    pub fn size(&self) -> usize {
        self.untyped().recent_size()
    }

    /// Like [`size`](Self::size), but never cached. It counts one state of all partitions of a strong table, and briefly
    /// locks them if they change during the count.
    ///
    /// # Errors
    /// [`Error::NoTable`], [`Error::NoQuorum`].
    pub async fn count(&self) -> Result<u64, Error> {
        budget::consume().await;
        let work = pin!(async move { self.untyped().exact_count().await });
        self.traced("count", work).await
    }

    /// Sizes and counts: records, bytes, records with a time to live, subscribers. O(shards).
    ///
    /// This method never waits for other nodes. For a partitioned or remote table, it returns cached values
    /// for the whole table:
    ///
    /// - While the program holds a handle, they are refreshed about once per second, with one request per
    ///   partition. They may therefore omit the writes of the last second, including the caller's own.
    /// - While the table or one of its partitions is unreachable, they do not change.
    /// - [`Node::open_or_create`](crate::Node::open_or_create) waits up to a second for current values.
    ///   [`Node::table`](crate::Node::table) does not wait, so until the first refresh its handle returns the
    ///   values last seen on this node, or zeros.
    ///
    /// Use [`current_info`](Self::current_info) for exact values.
    #[must_use]
    pub fn info(&self) -> TableInfo {
        self.untyped().recent_info()
    }

    /// Like [`info`](Self::info), but never cached. Sends one request per partition, and updates the values
    /// that `info` and [`size`](Self::size) return.
    ///
    /// # Errors
    /// [`Error::NoTable`], [`Error::NoQuorum`], [`Error::Loading`].
    pub async fn current_info(&self) -> Result<TableInfo, Error> {
        budget::consume().await;
        let work = pin!(async move { self.untyped().current_info().await });
        self.traced("current_info", work).await
    }
}
