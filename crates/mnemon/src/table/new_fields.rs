//! Adds a type's new fields to the records of a table.
//!
//! The replicas of an eventual table extend their own records, and may not have the type. Its defaults are
//! therefore evaluated here and sent as constants, like those of `T.TRANSFORM`. A node without a replica does the
//! same during an upgrade.

use std::sync::Arc;

use mnemon_table::query::Query;
use mnemon_table::schema::{Attribute, AttributeType, Schema, read_as, write_as};
use mnemon_table::{Catalog, Column, Reshape, TableError as Error};
use mnemon_term::Term;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::layout::order_of;
use crate::node::transform::{read_order, rewrite};
use crate::shape::sample_with_fields;

/// Appends `fields` of `T`, with their defaults, to the records of the table whose schema is `old`.
///
/// # Errors
/// `Term` if a record is not a `T`; `Transforming` if the table has changed and the caller must retry;
/// `Unsupported` if the table is eventual and a default is not constant.
pub(super) async fn add_fields<T>(
    catalog: &Arc<Catalog>,
    old: &Schema,
    fields: &[&'static str],
) -> Result<(), Error>
where
    T: Serialize + DeserializeOwned + 'static,
{
    let schema = extended(old, fields)?;
    let refusal = match rewrite::<T, T, _>(catalog, old.clone(), schema.clone(), |record| record).await {
        Err(refusal @ (Error::Unsupported { .. } | Error::NeedsUpgrade { .. })) => refusal,
        done => return done,
    };
    let defaults = constant_defaults::<T>(catalog, old, &schema)
        .await?
        .ok_or(refusal)?
        .into_iter()
        .map(Column::Constant);
    let reshape = Reshape((0..=u16::MAX).take(old.arity()).map(Column::Old).chain(defaults).collect());
    catalog.reshape_table(old.clone(), schema, reshape).await.map(drop)
}

/// Returns `old` with an attribute appended for each of `fields`.
fn extended(old: &Schema, fields: &[&'static str]) -> Result<Schema, Error> {
    let new = fields.iter().map(|name| Attribute::new(*name, AttributeType::Any));
    let attributes = old.attributes().iter().cloned().chain(new);
    let names = old.field_names().into_iter().chain(fields.iter().copied());
    old.alter().attributes(attributes).fields(names).build()
}

/// Evaluates the defaults of the attributes that `schema` adds to `old`, on a stored record if there is one.
/// Returns `None` if two evaluations differ.
async fn constant_defaults<T>(
    catalog: &Catalog,
    old: &Schema,
    schema: &Schema,
) -> Result<Option<Vec<Term>>, Error>
where
    T: Serialize + DeserializeOwned,
{
    let (name, read_in) = (old.name(), read_order::<T>(old)?);
    let write_in = order_of::<T>(schema).map_err(|misfit| misfit.into_error(name))?;
    let stored = catalog.table_anywhere(name)?.select(&Query::all().limit(1)).await?.pop();
    let evaluate = || {
        let value: T = match &stored {
            Some(stored) if stored.record().arity() != old.arity() => {
                return Err(Error::Transforming(name.to_owned()));
            }
            Some(stored) => read_as(stored.record(), read_in.as_deref())?,
            None => sample_with_fields(&old.field_names()).ok_or_else(|| {
                mnemon_term::Error::Shape(
                    "the table is empty, and the type rejects a sample of its old fields".to_owned(),
                )
            })?,
        };
        Ok(write_as(&value, write_in.as_deref())?.as_ref().to_terms()?.split_off(old.arity()))
    };
    let defaults = evaluate()?;
    Ok((defaults == evaluate()?).then_some(defaults))
}
