//! Locks a typed handle out of its table after a migration, which may have changed the meaning of the records.

use std::sync::Arc;

use mnemon_table::schema::Schema;
use mnemon_table::{Catalog, Table, TableError as Error, TypeFaults};

#[derive(Clone, Debug)]
pub(crate) struct MigrationGuard {
    /// The number of the table's migrations when the handle was created. `None` for an untyped handle.
    migrations: Option<usize>,
    faults: Arc<TypeFaults>,
    /// The alarm for a lockout ends when all clones of the handle are gone.
    alive: Arc<()>,
}

impl MigrationGuard {
    pub(crate) fn new(catalog: &Catalog, schema: &Schema, is_typed: bool) -> Self {
        let (migrations, faults) =
            (is_typed.then_some(schema.migrations().len()), catalog.type_faults().clone());
        let alive = migrations.map(|count| faults.opened(schema.name(), count)).unwrap_or_default();
        Self { migrations, faults, alive }
    }

    fn allows(&self, schema: &Schema) -> bool {
        self.migrations.is_none_or(|count| count == schema.migrations().len())
    }

    /// Refuses a schema of the table that has other migrations.
    pub(crate) fn check_schema(&self, table: &Table, schema: &Schema) -> Result<(), Error> {
        if self.allows(schema) {
            return Ok(());
        }
        // `schema` may be that of an old event, or of a migration that is going to fail.
        if let Some(count) = self.migrations.filter(|_| !self.allows(&table.schema())) {
            self.faults.used(schema.name(), count, &self.alive);
        }
        Err(Error::BadSchema(format!(
            "table {:?} was migrated or restored after this program opened it; open it again with its migrations",
            schema.name()
        )))
    }

    /// Call this after a search, which may have tested migrated records without returning any.
    pub(crate) fn check(&self, table: &Table) -> Result<(), Error> {
        let is_being_migrated = table.shape() % 2 == 1 && !self.allows(&table.schema_of(u64::MAX));
        self.check_schema(table, &table.schema())?;
        if is_being_migrated { Err(Error::Transforming(table.name())) } else { Ok(()) }
    }
}
