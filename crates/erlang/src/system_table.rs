//! The tables in which the nodes keep state for Erlang clients. They are created on first use, on all nodes.

use std::sync::Arc;

use mnemon_table::schema::Placement;
use mnemon_table::{Catalog, Table, TableError};

/// A table with a key and one value. Erlang clients do not see it in the list of tables.
#[derive(Clone, Copy)]
pub(crate) struct SystemTable(&'static str);

impl SystemTable {
    /// Its keys stand for what has no rows to lock. At format level 18, it stores all explicit locks.
    pub(crate) const LOCKS: Self = Self("mnemon.erlang_locks");
    /// The application nodes that have a schema.
    pub(crate) const NODES: Self = Self("mnemon.erlang_nodes");

    pub(crate) fn has_name(name: &str) -> bool {
        [Self::LOCKS.0, Self::NODES.0].contains(&name)
    }

    /// Whether this node knows the table.
    pub(crate) fn exists(self, catalog: &Catalog) -> bool {
        catalog.get(self.0).is_ok()
    }

    /// The table, unless it has never been used.
    pub(crate) async fn find(self, catalog: &Catalog) -> Result<Option<Arc<Table>>, TableError> {
        match catalog.open(self.0).await {
            Err(TableError::NoTable(_)) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Opens the table. Creates it if necessary, and replicates it if this node has since formed a cluster.
    pub(crate) async fn open(self, catalog: &Catalog) -> Result<Arc<Table>, TableError> {
        let is_clustered = catalog.router().member_name().is_some();
        match catalog.get(self.0) {
            Ok(_) if is_clustered && !catalog.directory().is_replicated(self.0) => {
                Box::pin(catalog.admin().place_table(self.0, Placement::All)).await?;
            }
            Err(TableError::NoTable(_)) => {
                let schema = catalog.schema(self.0);
                let schema = if is_clustered { schema.placement(Placement::All) } else { schema };
                match catalog.admin().create_anywhere(schema.build()?).await {
                    Ok(_) | Err(TableError::TableExists(_)) => {}
                    Err(cause) => return Err(cause),
                }
            }
            found => return found,
        }
        catalog.get(self.0)
    }
}
