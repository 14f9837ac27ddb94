//! The tables in which the nodes keep their own state. [`Catalog::system_table`] creates them on first use.

use std::sync::Arc;

use crate::catalog::Catalog;
use crate::error::TableError;
use crate::table::Table;

/// A table with a key and one value. Erlang clients do not see it in the list of tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SystemTable(&'static str);

impl SystemTable {
    /// Its keys stand for what has no rows to lock. At format level 18, it stores all explicit locks.
    pub const LOCKS: Self = Self("mnemon.erlang_locks");
    /// The Erlang application nodes that have a schema.
    pub const NODES: Self = Self("mnemon.erlang_nodes");
    /// The positions of named consumers.
    pub const CONSUMERS: Self = Self("mnemon.consumers");
    /// The same for consumers with local effects. It is the only one that is not on all nodes.
    pub const LOCAL_CONSUMERS: Self = Self("mnemon.local_consumers");

    /// Whether a name is that of a system table.
    #[must_use]
    pub fn has_name(name: &str) -> bool {
        [Self::LOCKS, Self::NODES, Self::CONSUMERS, Self::LOCAL_CONSUMERS].iter().any(|table| table.0 == name)
    }

    /// The table's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.0
    }

    /// The table, if this node knows it.
    #[must_use]
    pub fn get(self, catalog: &Catalog) -> Option<Arc<Table>> {
        catalog.get(self.0).ok()
    }

    /// The table, unless it has never been used.
    ///
    /// # Errors
    /// `NoQuorum`.
    pub async fn find(self, catalog: &Catalog) -> Result<Option<Arc<Table>>, TableError> {
        match catalog.open(self.0).await {
            Err(TableError::NoTable(_)) => Ok(None),
            found => found.map(Some),
        }
    }
}
