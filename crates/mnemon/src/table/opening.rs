//! Opens an existing table: checks it against the program's definition and applies compatible changes.

use std::sync::Arc;
use std::time::Duration;

use mnemon_table::schema::{Kind, Schema};
use mnemon_table::{Catalog, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::new_fields::add_fields;
use super::{Table, to_ms};
use crate::decode_sample::DecodeSample;
use crate::layout::{LayoutMismatch, order_of};

/// The requested table settings, other than attributes and indexes.
#[derive(Clone, Copy)]
pub(super) struct RequestedSettings {
    pub(super) kind: Option<Kind>,
    pub(super) ttl: Option<Duration>,
}

/// Opens the table named by `definition`, and updates its fields, indexes and time to live to match.
///
/// # Errors
/// `BadSchema` for an incompatible difference, and any error from applying a change.
pub(super) async fn open<T>(
    catalog: &Arc<Catalog>,
    definition: &Schema,
    wanted: RequestedSettings,
) -> Result<Table<T>, Error>
where
    T: Serialize + DeserializeOwned + 'static,
{
    let name = definition.name();
    let table = catalog.open_anywhere(name).await?;
    if table.is_database() {
        return Err(Error::TableExists(name.to_owned()));
    }
    let kind = table.kind();
    if let Some(wanted) = wanted.kind.filter(|wanted| *wanted != kind) {
        let cause =
            format!("table {name:?} already exists with kind {kind:?}, but kind {wanted:?} was requested");
        return Err(Error::BadSchema(cause));
    }
    let schema = Schema::clone(&table.schema());
    match order_of::<T>(&schema) {
        Err(LayoutMismatch::NewFields(fields)) => {
            let added = add_fields::<T>(catalog, &schema, &fields).await;
            added.map_err(|error| missing_default_error(name, &fields, error))?;
        }
        Err(misfit) => return Err(misfit.into_error(name)),
        Ok(_) => DecodeSample::of::<T>(&table).check(name)?,
    }
    for place in definition.indexes() {
        let Some(attribute) = definition.attributes().get(usize::from(*place)) else { continue };
        if table.is_remote()
            && schema.place_of(attribute.name()).is_some_and(|place| schema.indexes().contains(&place))
        {
            continue;
        }
        match catalog.add_table_index(name, attribute.name()).await {
            Ok(()) | Err(Error::IndexExists { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    if let Some(ttl) = wanted.ttl.map(to_ms).filter(|ttl| schema.ttl_ms() != Some(*ttl)) {
        catalog.change_table_ttl(name, Some(ttl)).await?;
    }
    let table = catalog.table_anywhere(name)?;
    table.refresh_info().await;
    Table::of(table)
}

/// Creates a table on the nodes selected by its placement.
///
/// # Errors
/// Same as [`Catalog::create`].
pub(crate) async fn create(catalog: &Catalog, schema: Schema) -> Result<Arc<mnemon_table::Table>, Error> {
    let name = schema.name().to_owned();
    match catalog.create_anywhere(schema).await? {
        Some(table) => Ok(table),
        None => catalog.open_anywhere(&name).await,
    }
}

/// Adds advice to the error for a record that could not be extended with the new fields.
fn missing_default_error(table: &str, fields: &[&str], error: Error) -> Error {
    match error {
        Error::Term(_) | Error::BadRecord { .. } => Error::BadSchema(format!(
            "cannot add the new fields {} to the records of table {table:?}: {error}; each new field \
             needs a default (`#[serde(default)]`), or rewrite the records with `transform_table`",
            fields.join(", ")
        )),
        other => other,
    }
}
