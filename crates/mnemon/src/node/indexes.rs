//! Adds and drops the indexes of existing tables.

use crate::audit::audited;
use crate::{Error, IndexSpec, Node};

impl Node {
    /// Adds an index while the table stays in use, and returns when the index is ready. O(n log n), on a
    /// blocking thread. For a composite index, join its attributes with `+`.
    ///
    /// # Errors
    /// [`Error::NoTable`], [`Error::IndexExists`], or [`Error::BadSchema`] for an unknown attribute or a
    /// duplicate index.
    pub async fn add_index(&self, table: &str, attribute: &str) -> Result<(), Error> {
        self.0.catalog.catch_up_if_unknown(table).await?;
        audited(&self.0.catalog, "add_index", table, self.0.catalog.admin().add_table_index(table, attribute))
            .await
    }

    /// Like [`add_index`](Self::add_index), for a [unique index](crate::TableBuilder::unique). It replaces a plain
    /// index on the same attributes.
    ///
    /// # Errors
    /// Same as `add_index`, and [`Error::Duplicate`] if two records already have the same values.
    pub async fn add_unique_index(&self, table: &str, attribute: &str) -> Result<(), Error> {
        self.0.catalog.catch_up_if_unknown(table).await?;
        audited(
            &self.0.catalog,
            "add_index",
            table,
            self.0.catalog.admin().add_index(table, IndexSpec::new(attribute, true)),
        )
        .await
    }

    /// Drops an index. Running transactions that use the table are retried.
    ///
    /// # Errors
    /// [`Error::NoTable`], [`Error::NoIndex`].
    pub async fn drop_index(&self, table: &str, attribute: &str) -> Result<(), Error> {
        self.0.catalog.catch_up_if_unknown(table).await?;
        audited(
            &self.0.catalog,
            "drop_index",
            table,
            self.0.catalog.admin().del_table_index(table, attribute),
        )
        .await
    }
}
