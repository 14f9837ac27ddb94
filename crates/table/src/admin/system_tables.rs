//! Creates and replicates the [`SystemTable`]s.

use std::sync::Arc;

use crate::catalog::Catalog;
use crate::error::TableError;
use crate::schema::Placement;
use crate::system_table::SystemTable;
use crate::table::Table;

impl Catalog {
    /// Opens a system table. Creates it if necessary, and replicates it if this node has since formed a cluster.
    ///
    /// # Errors
    /// `NoQuorum`, `DiscFull`.
    pub async fn system_table(&self, table: SystemTable) -> Result<Arc<Table>, TableError> {
        let (name, is_local) = (table.name(), table == SystemTable::LOCAL_CONSUMERS);
        let is_clustered = self.router().member_name().is_some() && !is_local;
        match self.get(name) {
            Ok(_) if is_clustered && !self.directory().is_replicated(name) => {
                Box::pin(self.admin().place_table(name, Placement::All)).await?;
            }
            Err(TableError::NoTable(_)) => {
                let schema = match self.schema(name) {
                    schema if is_local => schema.placement(Placement::Local),
                    schema if is_clustered => schema.placement(Placement::All),
                    schema => schema,
                };
                match self.admin().create_anywhere(schema.build()?).await {
                    Ok(_) | Err(TableError::TableExists(_)) => {}
                    Err(cause) => return Err(cause),
                }
            }
            found => return found,
        }
        self.get(name)
    }
}
