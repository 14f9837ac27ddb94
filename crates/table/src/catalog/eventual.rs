//! Tables that every node of a cluster writes by itself, whatever the network does.
//!
//! The group of all nodes has their names and schemas, as placeholders. Each node has a copy of the rows in a group of its own, which makes
//! them equal to those of the others.

use std::sync::Arc;

use mnemon_store::group::EVENTUAL_GROUP;
use mnemon_store::{Group, NewTable, StoreError, TableId};

use super::placeholders::Located;
use super::placing::new_table;
use super::{Catalog, database_number};
use crate::error::TableError;
use crate::schema::{Consistency, Placement, Schema, Storage};
use crate::table::Table;

/// The table of a placeholder, with a number that it has on all nodes.
pub(super) fn numbered(placeholder: TableId, schema: &Schema) -> Result<NewTable, TableError> {
    let mut new = new_table(schema.name(), schema)?;
    new.number.get_or_insert(placeholder.number());
    Ok(new)
}

impl Catalog {
    /// Takes in this node's copy of all such tables. To be called after the group of all nodes has been taken in, and before its engine begins.
    pub fn add_eventual(&self, group: Arc<dyn Group>) {
        // There is one.
        let _ = self.eventual.set(group.clone());
        self.add_group(group);
    }

    /// Makes a table that every node writes by itself.
    pub(super) async fn create_eventual(&self, schema: Schema) -> Result<Arc<Table>, TableError> {
        let changing = self.changing.lock().await;
        let name = schema.name().to_owned();
        if self.tables.load().contains_key(&name) || database_number(&name).is_some() {
            return Err(TableError::TableExists(name));
        }
        let located = Located::new(&schema, EVENTUAL_GROUP);
        self.reserve_place(&name, &located, false).await?.open(None).await?;
        drop(changing);
        self.tell_all().await;
        self.table(&name)
    }

    /// Lets every node write a numbered database by itself. It must have no keys on any node.
    ///
    /// # Errors
    /// `BadSchema` for other names; `Occupied`; `Unsupported` for a database that several nodes have already; `NoQuorum`.
    pub async fn share_database(&self, name: &str) -> Result<(), TableError> {
        let Some(database) = database_number(name) else {
            let cause = "only db0 to db15 are changed so; make other tables with CONSISTENCY eventual";
            return Err(TableError::BadSchema(format!("{name}: {cause}")));
        };
        self.open_database(database, EVENTUAL_GROUP, None).await
    }

    /// Makes this node's copy of a table whose placeholder has opened, unless it is there.
    pub(super) fn open_eventual(&self, placeholder: TableId, schema: &Schema) {
        let Some(group) = self.eventual.get() else { return };
        let made = match numbered(placeholder, schema) {
            Ok(new) => group.reserve_table(new).ready(),
            Err(cause) => {
                tracing::error!(table = schema.name(), %cause, "a table of the cluster cannot be made here");
                return;
            }
        };
        match made.map(|made| made.and_then(|id| group.store().copy(id))) {
            Some(Ok(copy)) => self.take_in(group.store(), copy, schema.clone()),
            Some(Err(StoreError::Exists(_))) | None => {}
            Some(Err(cause)) => {
                tracing::error!(table = schema.name(), %cause, "a table of the cluster cannot be made here");
            }
        }
    }
}

impl Schema {
    /// Whether every node writes the table by itself.
    #[must_use]
    pub fn is_eventual(&self) -> bool {
        self.consistency() == Consistency::Eventual
    }

    /// What such a table has to be like.
    pub(super) fn eventual(&self) -> Result<Self, TableError> {
        let schema = self.alter().version(self.version()).placement(Placement::All).storage(Storage::Ram);
        schema.consistency(Consistency::Eventual).build()
    }
}
