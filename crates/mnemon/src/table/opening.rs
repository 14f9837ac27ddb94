//! Opens an existing table: checks it against the program's definition and applies compatible changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_table::schema::{Kind, Schema};
use mnemon_table::{Catalog, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use super::differences::{self, OnDifference, Setting};
use super::migrations::{self, Migration};
use super::new_fields::add_fields;
use crate::decode_sample::DecodeSample;
use crate::layout::{LayoutMismatch, order_of, unknown_attributes};
use crate::shape::{Shape, shape_of};
use crate::spans;

/// The parts of a definition that matter only if the table exists.
#[derive(Default)]
pub(super) struct OpenOptions {
    /// The table kind, if it was set explicitly.
    pub(super) kind: Option<Kind>,
    /// The other settings that were set explicitly. An existing table may have any value for the rest.
    pub(super) explicit: BTreeSet<Setting>,
    pub(super) on_difference: OnDifference,
    pub(super) migrations: Vec<Migration>,
}

/// Opens the table named by `definition`, and updates its fields, indexes and time to live to match.
///
/// # Errors
/// `BadSchema` for an incompatible difference, and any error from applying a change.
pub(super) async fn open<T>(
    catalog: &Arc<Catalog>,
    definition: &Schema,
    options: &OpenOptions,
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
    if let Some(wanted) = options.kind.filter(|wanted| *wanted != kind) {
        let cause =
            format!("table {name:?} already exists with kind {kind:?}, but kind {wanted:?} was requested");
        return Err(Error::BadSchema(cause));
    }
    let mut schema = Schema::clone(&table.schema());
    let mut differences =
        Vec::from_iter(options.explicit.iter().filter_map(|of| of.compare(definition, &schema)));
    options.on_difference.check(&schema, &differences)?;
    if !options.migrations.is_empty() || !schema.migrations().is_empty() && shape_of::<T>() != Shape::Open {
        schema = migrations::apply(catalog, definition, &options.migrations).await?;
    }
    match order_of::<T>(&schema) {
        Err(LayoutMismatch::NewFields(fields)) => {
            let added = add_fields::<T>(catalog, &schema, &fields, definition).await;
            added.map_err(|error| missing_default_error(name, &fields, error))?;
        }
        Err(misfit) => return Err(misfit.into_error(name)),
        // A partition that is down must not keep the program from starting.
        Ok(_) => DecodeSample::anywhere::<T>(&table).await.unwrap_or_default().check(name)?,
    }
    for index in definition.index_specs().into_iter().filter(|index| !schema.has_index(index)) {
        match catalog.add_index(name, index).await {
            Ok(()) | Err(Error::IndexExists { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    if let Some(ttl) = definition.ttl_ms().filter(|ttl| schema.ttl_ms() != Some(*ttl)) {
        catalog.change_table_ttl(name, Some(ttl)).await?;
    }
    if options.on_difference == OnDifference::Apply {
        differences::apply(catalog, (definition, &schema), &std::mem::take(&mut differences)).await?;
    }
    let table = catalog.table_anywhere(name)?;
    table.refresh_info().await;
    let opened = Table::of(catalog, table)?;
    if opened.schema().migrations() != schema.migrations() {
        return Err(Error::Transforming(name.to_owned()));
    }
    for difference in &differences {
        tracing::warn!(table = name, %difference, "a setting was not applied; see `TableBuilder::on_difference`");
    }
    if let attributes @ [_, ..] = unknown_attributes::<T>(&schema).as_slice() {
        tracing::warn!(
            table = name,
            ?attributes,
            "the Rust type lacks some attributes; their values are kept"
        );
    }
    Ok(Table { differences: differences.into(), ..opened })
}

/// Creates a table on the nodes selected by its placement.
///
/// # Errors
/// Same as [`Catalog::create`].
pub(crate) async fn create(catalog: &Catalog, schema: Schema) -> Result<Arc<mnemon_table::Table>, Error> {
    let name = schema.name().to_owned();
    match spans::slow("create", Some(&name), catalog.create_anywhere(schema)).await? {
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
