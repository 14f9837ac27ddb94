//! Changes the protection or the history of a database, the only parts of its schema that can change.
//!
//! The setting is stored with the rows, so that it moves with them, and in the database's placeholder, where every node
//! reads it. Partitioned and eventual databases have no single log, so only their placeholder has it.

use mnemon_store::{GroupId, SchemaJob, StoreError};

use super::settings::SettingsChange;
use crate::admin::Admin;
use crate::directory::PARTITIONS;
use crate::error::TableError;
use crate::schema::Schema;
use crate::table_version::TableVersion;

/// # Errors
/// `NoCopy` if the database has one log, and this node has no replica; `Transforming` if it is being moved.
pub(super) async fn set(admin: &Admin, name: &str, change: SettingsChange<'_>) -> Result<(), TableError> {
    let _changing = admin.changing.lock().await;
    let moving = || TableError::Transforming(name.to_owned());
    let marked = |schema: &Schema| change(schema)?.alter().version(schema.version()).build();
    let group = admin.directory().group_of(name);
    if !matches!(group, Some(PARTITIONS | GroupId::EVENTUAL)) {
        let table: &TableVersion = &*admin.directory().replica(name)?;
        table.check_exists()?;
        if table.is_given_up() {
            return Err(moving());
        }
        if !table.id().is_shared() {
            let schema = marked(&table.schema())?.alter().version(table.next_schema_version()).build()?;
            return admin.install(table, schema).await;
        }
        admin.redefine(table, &SchemaJob::default(), &marked).await?;
    }
    let main = admin.groups().main(name)?;
    main.read().await?;
    let stored = admin.directory().placeholder_definition(name);
    if let Some(stored) = stored {
        let schema = marked(stored.schema())?;
        main.change_guarded(stored.replace(schema, Vec::new())?).await.map_err(|refused| match refused {
            StoreError::Conflict { .. } | StoreError::WriteLocked(_) | StoreError::NoTable(_) => moving(),
            other => other.into(),
        })?;
    }
    admin.groups().wait_for_nodes().await;
    Ok(())
}
