//! Adds a type's new fields to the records of a table.
//!
//! The defaults are evaluated here and stored in the schema, for the records that older programs insert. The
//! replicas of an eventual table, which may not have the type, also use them to extend their own records.

use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_table::query::Query;
use mnemon_table::schema::{Attribute, AttributeType, Schema};
use mnemon_table::{Catalog, Column, Reshape, TableError as Error};
use mnemon_term::{Record, RecordRef, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::opening::with_collations_of;
use crate::audit::audited;
use crate::field_info::fields_of;
use crate::layout::Layout;
use crate::shape::sample_with_fields;

/// The year of the Unix epoch. The current time, in any unit or format, contains a larger number.
const EPOCH_YEAR: u32 = 1970;

/// Whether the default of a field is constant, for the fields for which the program has declared that.
pub(super) type DeclaredDefaults = BTreeMap<String, bool>;

/// Appends `fields` of `T`, with their defaults, to the records of the table whose schema is `old`.
///
/// # Errors
/// `Term` if a record is not a `T`; `Transforming` if the table has changed and the caller must retry;
/// `Unsupported` if the table is eventual and a default is not constant; `BadSchema` if a default needs a declaration.
pub(super) async fn add_fields<T>(
    catalog: &Arc<Catalog>,
    old: &Schema,
    fields: &[&'static str],
    definition: &Schema,
    declared: &DeclaredDefaults,
) -> Result<(), Error>
where
    T: Serialize + DeserializeOwned + 'static,
{
    let schema = with_collations_of(definition, &extended(old, fields, definition)?, old.arity());
    let defaults = constant_defaults::<T>(catalog, old, &schema, declared).await;
    let schema = match &defaults {
        Ok(defaults) => schema.with_defaults(
            old,
            &Vec::from_iter(defaults.iter().map(|of| of.clone().unwrap_or(Term::nil()))),
        )?,
        // A field has no default, which only an empty table allows. Older programs must not insert records without it.
        Err(Error::Term(_)) if sample_with_fields::<T>(&schema.field_names()).is_some() => {
            schema.alter().attributes(schema.attributes().to_vec()).fields(schema.field_names()).build()?
        }
        // The type rejects all samples, so its defaults are unknown.
        Err(Error::Term(_)) => schema,
        Err(error) => return Err(error.clone()),
    };
    let (arity, (source, target)) = (old.arity(), layouts::<T>(old, &schema)?);
    let append = move |record: RecordRef<'_>| {
        let extended = target.write(&source.read::<T>(record, None)?)?;
        // The existing attributes may have fields that `T` does not know, so they are copied unchanged.
        Ok(Record::new(record.iter().chain(extended.as_ref().iter().skip(arity)))?)
    };
    let refusal = match audited(
        catalog,
        "add_fields",
        old.name(),
        catalog.admin().transform_from(old.clone(), schema.clone(), append),
    )
    .await
    {
        Err(refusal @ Error::Unsupported { .. }) => refusal,
        done => return done.map(drop),
    };
    let defaults: Option<Vec<_>> =
        defaults?.into_iter().map(|default| default.map(Column::Constant)).collect();
    let defaults = defaults.ok_or(refusal)?;
    let reshape = Reshape((0..=u16::MAX).take(old.arity()).map(Column::Old).chain(defaults).collect());
    audited(catalog, "add_fields", old.name(), catalog.admin().reshape_table(old.clone(), schema, reshape))
        .await
        .map(drop)
}

fn layouts<T: DeserializeOwned>(old: &Schema, new: &Schema) -> Result<(Layout, Layout), Error> {
    Ok((Layout::for_reading::<T>(old)?, Layout::new::<T>(new, fields_of::<T>(&[]))?))
}

/// Returns `old` with an attribute appended for each of `fields`. Their defaults are nil.
fn extended(old: &Schema, fields: &[&'static str], definition: &Schema) -> Result<Schema, Error> {
    let defined =
        |name: &str| definition.attributes().iter().find(|attribute| attribute.name() == name).cloned();
    let new =
        fields.iter().map(|name| defined(name).unwrap_or_else(|| Attribute::new(*name, AttributeType::Any)));
    let attributes = old.attributes().iter().cloned().chain(new);
    let names = old.field_names().into_iter().chain(fields.iter().copied());
    old.alter()
        .attributes(attributes)
        .fields(names)
        .build()?
        .with_defaults(old, &vec![Term::nil(); fields.len()])
}

/// Evaluates the defaults of the attributes that `schema` adds to `old`, on a stored record if there is one.
/// A default is `None` if it varies. Equal evaluations do not prove the opposite, because a clock may not have advanced.
async fn constant_defaults<T>(
    catalog: &Catalog,
    old: &Schema,
    schema: &Schema,
    declared: &DeclaredDefaults,
) -> Result<Vec<Option<Term>>, Error>
where
    T: Serialize + DeserializeOwned,
{
    let (name, (source, target)) = (old.name(), layouts::<T>(old, schema)?);
    let stored = catalog.get(name)?.select(&Query::all().limit(1)).await?.pop();
    let evaluate = || {
        let value: T = match &stored {
            Some(stored) if stored.record().arity() != old.arity() => {
                return Err(Error::Transforming(name.to_owned()));
            }
            Some(stored) => source.read(stored.record(), None)?,
            None => sample_with_fields(&old.field_names()).ok_or_else(|| {
                mnemon_term::Error::Shape(
                    "the table is empty, and the type rejects a sample of its old fields".to_owned(),
                )
            })?,
        };
        Ok(target.write(&value)?.as_ref().to_terms()?.split_off(old.arity()))
    };
    let classify = |((first, second), field): ((Term, Term), &str)| match declared.get(field) {
        Some(false) => Ok(None),
        None if first == second && may_be_time(&first) => Err(Error::BadSchema(format!(
            "cannot add the field {field:?} to table {name:?}: its default {first:?} may depend on the time, and older \
             programs would insert it from now on; add `.constant_default({field:?})` or `.varying_default({field:?})` \
             to the definition"
        ))),
        _ => Ok((first == second).then_some(first)),
    };
    evaluate()?
        .into_iter()
        .zip(evaluate()?)
        .zip(schema.field_names().split_off(old.arity()))
        .map(classify)
        .collect()
}

fn may_be_time(term: &Term) -> bool {
    let is_large = |number: f64| number.abs() > f64::from(EPOCH_YEAR);
    match term {
        Term::Int(number) => number.unsigned_abs() > u64::from(EPOCH_YEAR),
        Term::Float(number) => is_large(number.get()),
        Term::Atom(_) => term.view().is_integer(),
        Term::Binary(_) => term.as_str().is_none_or(|text| {
            text.split(|letter: char| !letter.is_ascii_digit())
                .any(|digits| digits.parse().is_ok_and(is_large))
        }),
        Term::Tuple(parts) | Term::List(parts) => parts.iter().any(may_be_time),
        Term::Map(entries) => entries.iter().flat_map(<[_; 2]>::from).any(may_be_time),
    }
}
