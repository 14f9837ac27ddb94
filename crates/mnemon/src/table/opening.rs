//! Opens an existing table: checks it against the program's definition and applies compatible changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_table::schema::{DefinitionHistory, IndexSpec, Kind, Placement, Schema};
use mnemon_table::{Catalog, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use super::differences::{Difference, LIMITS, OnDifference, Setting};
use super::migrations::{self, Migration};
use super::new_fields::{DeclaredDefaults, add_fields};
use super::reconciling::{Plan, first_schema, reconcile};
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
    pub(super) keeps_undeclared: bool,
    pub(super) migrations: Vec<Migration>,
    pub(super) defaults: DeclaredDefaults,
}

impl OpenOptions {
    /// The settings that are compared with those of an existing table.
    pub(super) fn compared(&self) -> impl Iterator<Item = Setting> {
        self.explicit.iter().copied().filter(|setting| !LIMITS.contains(setting)).chain(LIMITS)
    }
}

/// Opens the table named by `definition`, and updates its fields, indexes and settings to match.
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
    // The history knows a definition in the form that the program has given it.
    let stated = definition;
    let definition =
        &with_declared_collations(definition, &Layout::new::<T>(definition, fields.clone())?, &schema);
    Plan::checked(catalog, stated, options, &schema).await?;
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
        schema = remove_unique_indexes(catalog, definition, schema).await?;
    }
    add_indexes(catalog, definition, &schema).await?;
    if definition.is_declared_local()
        && *schema.placement() == Placement::Local
        && !schema.is_declared_local()
    {
        catalog.admin().place_table(name, Placement::Local).await?;
    }
    let Plan { is_earlier, mut differences, .. } = reconcile(catalog, stated, options).await?;
    if options.on_difference != OnDifference::Warn {
        let table = Table::<T>::of(catalog, catalog.open(name).await?, fields.clone())?;
        table.rebuild_ambiguous_key(is_earlier).await?;
    }
    let table = catalog.open(name).await?;
    table.refresh_info().await;
    let opened = Table::of(catalog, table, fields.clone())?;
    if opened.schema().migrations() != schema.migrations() {
        return Err(Error::Transforming(name.to_owned()));
    }
    differences.extend(unique_difference(definition, &schema));
    differences.extend(opened.stale_order()?);
    for difference in &differences {
        tracing::warn!(table = name, %difference, "the table differs from its definition");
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

fn unique_difference(definition: &Schema, table: &Schema) -> Option<Difference> {
    let (history, undeclared) = (DefinitionHistory::of(table), undeclared_unique_indexes(definition, table));
    let difference = Setting::Unique.compare(definition, table).filter(|_| !undeclared.is_empty())?;
    let is_set_by_operator = !undeclared.iter().any(|index| history.has_unique_index(&index.name));
    Some(Difference { is_set_by_operator, ..difference })
}

/// Removes the unique indexes that only earlier definitions have declared. Returns the schema without them.
async fn remove_unique_indexes(
    catalog: &Catalog,
    definition: &Schema,
    mut table: Schema,
) -> Result<Schema, Error> {
    let (history, mut indexes) =
        (DefinitionHistory::of(&table), undeclared_unique_indexes(definition, &table));
    indexes.retain(|index| history.has_unique_index(&index.name));
    for index in indexes {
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
pub(super) async fn create(
    catalog: &Catalog,
    definition: &Schema,
    options: &OpenOptions,
) -> Result<Arc<mnemon_table::Table>, Error> {
    let (name, schema) = (definition.name().to_owned(), first_schema(catalog, definition, options).await);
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
