//! Adds a type's new fields to the records of a table.
//!
//! Only a replica can rewrite the records, and it may not have the type. A node without a replica therefore
//! evaluates the defaults itself and sends them as constants, like `T.TRANSFORM`.

use std::sync::Arc;

use mnemon_table::schema::{Attribute, AttributeType, Schema, read_as, write_as};
use mnemon_table::{Catalog, Column, Reshape, Table, TableError as Error};
use mnemon_term::{RecordRef, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::bodies;
use crate::layout::order_of;
use crate::node::transform::{read_order, rewrite};

/// The values that the new fields take in a table's records.
enum Defaults {
    /// The table has no record from which a value of the type could be built.
    Unknown,
    /// The same values in every record.
    Constant(Vec<Term>),
    /// A default differs between evaluations, as a random ID does.
    Varying,
}

/// Appends `fields` of `T`, with their defaults, to the records of the table whose schema is `old`.
///
/// # Errors
/// `Term` if a record is not a `T`; `Transforming` if the table has changed and the caller must retry; `NoCopy`
/// if this node has no replica and a default is not constant.
pub(super) async fn add_fields<T>(
    catalog: &Arc<Catalog>,
    old: &Schema,
    fields: &[&'static str],
) -> Result<(), Error>
where
    T: Serialize + DeserializeOwned + 'static,
{
    let (name, schema) = (old.name(), extended(old, fields)?);
    let no_copy = match rewrite::<T, T, _>(catalog, old.clone(), schema.clone(), |record| record).await {
        Err(no_copy @ Error::NoCopy { .. }) => no_copy,
        done => return done,
    };
    let table = catalog.table_anywhere(name)?;
    let defaults = scan_defaults::<T>(&table, old, &schema).await;
    if !has_schema(catalog, old).await? {
        // Another schema change may have ended the scan, or the scan may have read its records.
        return Err(Error::Transforming(name.to_owned()));
    }
    let values = match defaults? {
        Defaults::Constant(values) => values,
        // The replica then rejects every record as too short, so the change succeeds only if the table is
        // still empty.
        Defaults::Unknown => Vec::new(),
        Defaults::Varying => return Err(no_copy),
    };
    let needs_empty_table = values.is_empty();
    let kept = (0..=u16::MAX).take(old.arity()).map(Column::Old);
    let reshape = Reshape(kept.chain(values.into_iter().map(Column::Constant)).collect());
    match catalog.reshape_table(old.clone(), schema, reshape).await {
        Err(Error::BadRecord { .. }) if needs_empty_table => {
            return Err(Error::Transforming(name.to_owned()));
        }
        reshaped => reshaped?,
    };
    if has_schema(catalog, old).await? {
        // The replica that has replied has not applied the change yet.
        return Err(Error::Transforming(name.to_owned()));
    }
    Ok(())
}

/// Whether `schema` is still the schema of its table.
async fn has_schema(catalog: &Catalog, schema: &Schema) -> Result<bool, Error> {
    let table = catalog.open_anywhere(schema.name()).await?;
    let version = table.schema().version();
    Ok(version == schema.version())
}

/// Returns `old` with an attribute appended for each of `fields`.
fn extended(old: &Schema, fields: &[&'static str]) -> Result<Schema, Error> {
    let new = fields.iter().map(|name| Attribute::new(*name, AttributeType::Any));
    let attributes = old.attributes().iter().cloned().chain(new);
    let names = old.field_names().into_iter().chain(fields.iter().copied());
    old.alter().attributes(attributes).fields(names).build()
}

/// Reads every record as a `T`, and returns the values of the attributes that `schema` adds to `old`.
///
/// # Errors
/// `Term` if a record is not a `T`, and the errors of the scan.
async fn scan_defaults<T>(table: &Table, old: &Schema, schema: &Schema) -> Result<Defaults, Error>
where
    T: Serialize + DeserializeOwned,
{
    let read_in = read_order::<T>(old)?;
    let write_in = order_of::<T>(schema).map_err(|misfit| misfit.into_error(old.name()))?;
    let evaluate = |body: &[u8]| -> Result<Vec<Term>, Error> {
        let value = read_as::<T>(RecordRef::trusted(body), read_in.as_deref())?;
        let record = write_as(&value, write_in.as_deref())?;
        let terms = record.as_ref().to_terms()?;
        Ok(terms.into_iter().skip(old.arity()).collect())
    };
    let mut defaults = Defaults::Unknown;
    let mut add = |body: &[u8]| -> Result<(), Error> {
        if matches!(defaults, Defaults::Unknown) {
            // The first record is evaluated twice, because it may be the only one.
            defaults = Defaults::Constant(evaluate(body)?);
        }
        let values = evaluate(body)?;
        if matches!(&defaults, Defaults::Constant(first) if *first != values) {
            defaults = Defaults::Varying;
        }
        Ok(())
    };
    let mut decoded: Result<(), Error> = Ok(());
    let scan = table.visit_snapshot(|page| {
        if decoded.is_ok() {
            decoded = page.iter().flat_map(bodies).try_for_each(&mut add);
        }
    });
    scan.await?;
    decoded.map(|()| defaults)
}
