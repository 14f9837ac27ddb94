//! Named migrations. A table's schema lists the applied ones, so a name is recorded atomically with the converted
//! records, and is part of backups.

use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::BoxFuture;
use mnemon_table::schema::Schema;
use mnemon_table::{Catalog, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::opening::with_collations_of;
use crate::node::transform::{reshaped, rewrite};

type Convert =
    dyn Fn(Arc<Catalog>, Schema, Option<&Schema>) -> BoxFuture<'static, Result<(), Error>> + Send + Sync;

pub(super) struct Migration {
    pub(super) name: String,
    /// Converts the table that has this schema. Fails with `Transforming` if the schema has changed.
    convert: Box<Convert>,
}

impl Migration {
    pub(super) fn new<Old, New>(
        name: String,
        change: impl Fn(Old) -> Result<New, String> + Send + 'static,
    ) -> Self
    where
        Old: DeserializeOwned + 'static,
        New: Serialize + DeserializeOwned + 'static,
    {
        // The mutex exists only to make the closure `Sync`.
        let (change, recorded) = (Arc::new(Mutex::new(change)), name.clone());
        let convert = move |catalog, old: Schema, definition: Option<&Schema>| -> BoxFuture<'static, _> {
            let (change, schema) = (change.clone(), migrated::<New>(&old, &recorded, definition));
            let change = move |old| (change.lock().unwrap_or_else(PoisonError::into_inner))(old);
            Box::pin(async move { rewrite::<Old, New, _>(&catalog, old, schema?, change).await })
        };
        Self { name, convert: Box::new(convert) }
    }
}

/// The schema after a migration. It has the old indexes, and the unique indexes and collations of `definition`, unless it
/// lacks their attributes.
fn migrated<New: DeserializeOwned>(
    old: &Schema,
    name: &str,
    definition: Option<&Schema>,
) -> Result<Schema, Error> {
    let new = reshaped::<New>(&old.alter().retain_indexes(|_| false).build()?)?;
    let new = definition.map_or_else(|| new.clone(), |definition| with_collations_of(definition, &new, 1));
    let kept = old
        .index_specs()
        .into_iter()
        .chain(definition.into_iter().flat_map(Schema::index_specs).filter(|index| index.is_unique))
        .filter(|of| of.attributes().all(|name| new.place_of(name).is_some()));
    kept.fold(new.alter(), |schema, index| schema.unindex(&index.name).index_spec(index))
        .migration(name)
        .build()
}

/// Applies the migrations that a table lacks, and returns its schema afterwards.
pub(super) async fn apply(
    catalog: &Arc<Catalog>,
    definition: &Schema,
    listed: &[Migration],
) -> Result<Schema, Error> {
    let table = definition.name();
    loop {
        let schema = Schema::clone(&catalog.open(table).await?.schema());
        let Some((next, later)) = pending(&schema, listed)?.split_first() else { return Ok(schema) };
        // The last one also builds the unique indexes, so that a renamed field is never without its constraint.
        (next.convert)(catalog.clone(), schema, later.is_empty().then_some(definition)).await?;
        tracing::info!(table, migration = next.name, "migration applied");
    }
}

/// The listed migrations that follow the table's latest one. A program may omit the oldest ones.
fn pending<'m>(schema: &Schema, listed: &'m [Migration]) -> Result<&'m [Migration], Error> {
    let (table, applied) = (schema.name(), schema.migrations());
    let Some(latest) = applied.last() else { return Ok(listed) };
    let Some(at) = listed.iter().position(|migration| migration.name == *latest) else {
        return Err(Error::BadSchema(format!(
            "table {table:?} has the migration {latest:?}, which this program does not list; run a newer version of \
             the program, or restore a backup from before the migration"
        )));
    };
    let (done, pending) = listed.split_at(at + 1);
    let is_in_order =
        done.iter().rev().zip(applied.iter().rev()).all(|(listed, applied)| listed.name == *applied);
    if !is_in_order || pending.iter().any(|migration| applied.contains(&migration.name)) {
        return Err(Error::BadSchema(format!(
            "table {table:?} has the migrations {applied:?}; list them in this order, and add new ones at the end"
        )));
    }
    Ok(pending)
}
