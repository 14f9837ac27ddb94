//! Named migrations. A table's schema lists the applied ones, so a name is recorded atomically with the converted
//! records, and is part of backups.

use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::BoxFuture;
use mnemon_table::schema::Schema;
use mnemon_table::{Catalog, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::node::transform::{reshaped, rewrite};

type Convert = dyn Fn(Arc<Catalog>, Schema) -> BoxFuture<'static, Result<(), Error>> + Send + Sync;

pub(super) struct Migration {
    pub(super) name: String,
    /// Converts the table that has this schema. Fails with `Transforming` if the schema has changed.
    convert: Box<Convert>,
}

impl Migration {
    pub(super) fn new<Old, New>(name: String, change: impl Fn(Old) -> New + Send + 'static) -> Self
    where
        Old: DeserializeOwned + 'static,
        New: Serialize + DeserializeOwned + 'static,
    {
        // The mutex exists only to make the closure `Sync`.
        let (change, recorded) = (Arc::new(Mutex::new(change)), name.clone());
        let convert = move |catalog, old: Schema| -> BoxFuture<'static, _> {
            let (change, schema) = (change.clone(), migrated::<New>(&old, &recorded));
            let change = move |old| (change.lock().unwrap_or_else(PoisonError::into_inner))(old);
            Box::pin(async move { rewrite::<Old, New, _>(&catalog, old, schema?, change).await })
        };
        Self { name, convert: Box::new(convert) }
    }
}

/// The schema after a migration. It lacks the indexes of removed attributes.
fn migrated<New: DeserializeOwned>(old: &Schema, name: &str) -> Result<Schema, Error> {
    let indexed = || old.indexes().iter().map(|place| old.attributes()[usize::from(*place)].name());
    let new = reshaped::<New>(&indexed().fold(old.alter(), |schema, index| schema.unindex(index)).build()?)?;
    let kept = indexed().filter(|index| new.place_of(index).is_some());
    kept.fold(new.alter(), |schema, index| schema.index(index)).migration(name).build()
}

/// Applies the migrations that a table lacks, and returns its schema afterwards.
pub(super) async fn apply(
    catalog: &Arc<Catalog>,
    table: &str,
    listed: &[Migration],
) -> Result<Schema, Error> {
    loop {
        let schema = Schema::clone(&catalog.open_anywhere(table).await?.schema());
        let Some(next) = pending(&schema, listed)?.first() else { return Ok(schema) };
        (next.convert)(catalog.clone(), schema).await?;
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
