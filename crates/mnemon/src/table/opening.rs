//! Opens an existing table: checks it against the program's definition and applies compatible changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_table::schema::{IndexSpec, Kind, Placement, Schema};
use mnemon_table::{Catalog, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use super::differences::{self, OnDifference, Setting};
use super::migrations::{self, Migration};
use super::new_fields::{DeclaredDefaults, add_fields};
use crate::audit::audited;
use crate::decode_sample::DecodeSample;
use crate::field_info::FieldInfo;
use crate::layout::{Layout, LayoutMismatch, order_of, unknown_attributes};

/// The parts of a definition that matter only if the table exists.
#[derive(Default)]
pub(super) struct OpenOptions {
    /// The table kind, if it was set explicitly.
    pub(super) kind: Option<Kind>,
    /// The other settings that were set explicitly. An existing table may have any value for the rest.
    pub(super) explicit: BTreeSet<Setting>,
    pub(super) on_difference: OnDifference,
    pub(super) removes_undeclared: bool,
    pub(super) migrations: Vec<Migration>,
    pub(super) defaults: DeclaredDefaults,
}

/// Opens the table named by `definition`, and updates its fields, indexes and time to live to match.
///
/// # Errors
/// `BadSchema` for an incompatible difference, and any error from applying a change.
pub(super) async fn open<T>(
    catalog: &Arc<Catalog>,
    definition: &Schema,
    options: &OpenOptions,
    fields: &Arc<[FieldInfo]>,
) -> Result<Table<T>, Error>
where
    T: Serialize + DeserializeOwned + 'static,
{
    let name = definition.name();
    let table = catalog.open(name).await?;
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
    let definition =
        &with_declared_collations(definition, &Layout::new::<T>(definition, fields.clone())?, &schema);
    let mut differences =
        Vec::from_iter(options.explicit.iter().filter_map(|of| of.compare(definition, &schema)));
    options.on_difference.check(&schema, &differences)?;
    if !options.migrations.is_empty() || !schema.migrations().is_empty() && !fields.is_empty() {
        schema = migrations::apply(catalog, definition, &options.migrations).await?;
    }
    match order_of::<T>(&schema) {
        Err(LayoutMismatch::NewFields(fields)) => {
            let added = add_fields::<T>(catalog, &schema, &fields, definition, &options.defaults).await;
            added.map_err(|error| missing_default_error(name, &fields, error))?;
        }
        Err(misfit) => return Err(misfit.into_error(name)),
        // A partition that is down must not keep the program from starting.
        Ok(_) => DecodeSample::anywhere::<T>(&table).await.unwrap_or_default().check(name)?,
    }
    if options.removes_undeclared {
        schema = remove_undeclared(catalog, definition, schema).await?;
    }
    add_indexes(catalog, definition, &schema).await?;
    if definition.is_declared_local()
        && *schema.placement() == Placement::Local
        && !schema.is_declared_local()
    {
        catalog.admin().place_table(name, Placement::Local).await?;
    }
    if let Some(ttl) = definition.ttl_ms().filter(|ttl| schema.ttl_ms() != Some(*ttl)) {
        audited(catalog, "set_ttl", name, catalog.admin().change_table_ttl(name, Some(ttl))).await?;
    }
    if options.on_difference == OnDifference::Apply {
        differences::apply(catalog, (definition, &schema), &std::mem::take(&mut differences)).await?;
    }
    let table = catalog.get(name)?;
    table.refresh_info().await;
    let opened = Table::of(catalog, table, fields.clone())?;
    if opened.schema().migrations() != schema.migrations() {
        return Err(Error::Transforming(name.to_owned()));
    }
    for difference in &differences {
        tracing::warn!(table = name, %difference, "a setting was not applied; see `TableBuilder::on_difference`");
    }
    let is_left = |setting: &Setting| match setting {
        Setting::Ttl => definition.ttl_ms().is_none(),
        _ => !undeclared_unique_indexes(definition, &schema).is_empty(),
    };
    let left = [Setting::Ttl, Setting::Unique]
        .into_iter()
        .filter(|setting| !options.removes_undeclared && is_left(setting));
    for difference in
        left.filter_map(|setting| setting.compare(definition, &schema)).chain(opened.stale_order()?)
    {
        tracing::warn!(table = name, %difference, "the table differs from its definition");
        differences.push(difference);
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

/// Gives a definition the collations of the table to which its fields [defer](FieldInfo::defers_to).
fn with_declared_collations(definition: &Schema, layout: &Layout, table: &Schema) -> Schema {
    definition.with_collations(|place| {
        let stored =
            table.place_of(definition.attributes()[usize::from(place)].name()).map(|at| table.collation(at));
        let declared =
            stored.filter(|stored| layout.field_at(place).is_some_and(|field| field.defers_to(stored)));
        declared.unwrap_or(definition.collation(place)).clone()
    })
}

fn undeclared_unique_indexes(definition: &Schema, table: &Schema) -> Vec<IndexSpec> {
    // An older program cannot declare an index on a field that it does not know.
    let is_known = |index: &IndexSpec| index.attributes().all(|name| definition.place_of(name).is_some());
    table
        .index_specs()
        .into_iter()
        .filter(|index| index.is_unique && !definition.has_index(index) && is_known(index))
        .collect()
}

/// Removes the unique indexes and the time to live that the definition lacks. Returns the schema without those indexes.
async fn remove_undeclared(
    catalog: &Catalog,
    definition: &Schema,
    mut table: Schema,
) -> Result<Schema, Error> {
    for index in undeclared_unique_indexes(definition, &table) {
        match audited(
            catalog,
            "drop_index",
            table.name(),
            catalog.admin().del_table_index(table.name(), &index.name),
        )
        .await
        {
            Ok(()) | Err(Error::NoIndex { .. }) => table = table.alter().unindex(&index.name).build()?,
            Err(error) => return Err(error),
        }
    }
    if definition.ttl_ms().is_none() && table.ttl_ms().is_some() {
        audited(catalog, "set_ttl", table.name(), catalog.admin().change_table_ttl(table.name(), None))
            .await?;
    }
    Ok(table)
}

/// Adds the indexes that the table lacks. An attribute that had no index first gets the collation of its type.
async fn add_indexes(catalog: &Arc<Catalog>, definition: &Schema, table: &Schema) -> Result<(), Error> {
    let stale = |name: &str| {
        let (place, wanted) = (table.place_of(name)?, definition.collation(definition.place_of(name)?));
        let is_stale = !table.is_sorted_by(place) && !table.collation(place).covers(wanted);
        is_stale.then(|| (name.to_owned(), wanted.clone()))
    };
    for index in definition.index_specs().into_iter().filter(|index| !table.has_index(index)) {
        let collations = Vec::from_iter(index.attributes().filter_map(stale));
        if !collations.is_empty() {
            catalog.admin().change_collations(table.name(), &collations).await?;
        }
        match audited(catalog, "add_index", table.name(), catalog.admin().add_index(table.name(), index))
            .await
        {
            Ok(()) | Err(Error::IndexExists { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Gives a schema the collations of the type's fields.
pub(crate) fn collated<T: DeserializeOwned>(
    schema: &Schema,
    fields: &Arc<[FieldInfo]>,
) -> Result<Schema, Error> {
    Ok(Layout::new::<T>(schema, fields.clone())?.collate(schema))
}

/// Gives the attributes of `schema` from position `first` on the collations that they have in a definition.
pub(super) fn with_collations_of(definition: &Schema, schema: &Schema, first: usize) -> Schema {
    schema.with_collations(|place| {
        let defined = definition.place_of(schema.attributes()[usize::from(place)].name());
        defined
            .filter(|_| usize::from(place) >= first)
            .map_or(schema.collation(place), |at| definition.collation(at))
            .clone()
    })
}

/// Creates a table on the nodes selected by its placement.
///
/// # Errors
/// Same as `Admin::create_anywhere`.
pub(super) async fn create(catalog: &Catalog, schema: Schema) -> Result<Arc<mnemon_table::Table>, Error> {
    let name = schema.name().to_owned();
    match audited(catalog, "create", &name, catalog.admin().create_anywhere(schema)).await? {
        Some(table) => Ok(table),
        None => catalog.open(&name).await,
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
