//! `transform_table`. The node cannot run an Erlang function, so the client sends its result for each record.

use std::collections::HashMap;

use mnemon_table::TableError;
use mnemon_table::schema::{Attribute, IndexSpec, Schema, SchemaBuilder};
use mnemon_term::{Record, RecordRef, Term};
use tokio::runtime::Handle;

use crate::answer::{Answer, ErrorReply};
use crate::conversation::Partner;
use crate::read::parse_name;
use crate::tables::Tables;

/// Handles `{transform_begin, Table, Id, Attributes, Annotation}`. The client responds to each batch with the new values
/// of at least its first record, and receives the rest again. Records that change meanwhile are sent again too.
pub(super) async fn begin(
    tables: &Tables,
    table: &Term,
    id: &Term,
    attributes: &Term,
    annotation: &Term,
) -> Result<Answer, ErrorReply> {
    let (source, schema) = schemas(tables, table, attributes, annotation)?;
    let (catalog, name, runtime) = (tables.catalog.clone(), source.name().to_owned(), Handle::current());
    let transform = async move |partner| {
        let change = move |old: &[RecordRef<'_>]| {
            let refused =
                |refusal: ErrorReply| TableError::BadRecord { table: name.clone(), cause: refusal.text };
            runtime.block_on(ask_client(&partner, &name, old)).map_err(refused)
        };
        catalog.admin().transform_in_batches(source, schema, Box::new(change)).await?;
        Ok(())
    };
    tables.conversations.begin(id, transform).await
}

async fn ask_client(
    partner: &Partner,
    table: &str,
    old: &[RecordRef<'_>],
) -> Result<Vec<Record>, ErrorReply> {
    let mut new = Vec::with_capacity(old.len());
    while new.len() < old.len() {
        let malformed =
            || ErrorReply::request("the response must list the new values of one or more of the records");
        let (sent, Term::List(results)) = partner.exchange(table, &old[new.len()..]).await? else {
            return Err(malformed());
        };
        (1..=sent).contains(&results.len()).then_some(()).ok_or_else(malformed)?;
        for result in &results {
            let Term::List(values) = result else { return Err(malformed()) };
            new.push(Record::new(values).map_err(TableError::from)?);
        }
    }
    Ok(new)
}

/// Handles `{transform_table, Table, Attributes, Annotation, Pairs}`. Fails with `conflict`, and changes nothing, if the
/// table has a record that is not in `pairs`.
pub(super) async fn run(
    tables: &Tables,
    table: &Term,
    attributes: &Term,
    annotation: &Term,
    pairs: &[Term],
) -> Result<(), ErrorReply> {
    let (source, schema) = schemas(tables, table, attributes, annotation)?;
    let records = pairs.iter().map(parse_pair).collect::<Result<HashMap<_, _>, _>>()?;
    let change = move |old: RecordRef<'_>| records.get(old.as_bytes()).cloned().ok_or(TableError::Conflict);
    tables.catalog.admin().transform_from(source, schema, change).await?;
    Ok(())
}

/// The table's current schema and its next one. Fails with `conflict` if `annotation` is `{Old, New}`, and the table's is
/// not `Old`. A transformation reveals data, so it also requires read permission.
fn schemas(
    tables: &Tables,
    table: &Term,
    attributes: &Term,
    annotation: &Term,
) -> Result<(Schema, Schema), ErrorReply> {
    tables.writable_name(table)?;
    let source = Schema::clone(&tables.readable(table)?.schema());
    tables.check_memory()?;
    let annotation = match annotation {
        Term::Tuple(parts) if let [old, new] = &**parts => {
            let is_unchanged = parse_name(old, "an annotation")? == source.annotation().unwrap_or_default();
            is_unchanged.then_some(new).ok_or(TableError::Conflict)?
        }
        new => new,
    };
    let builder = with_attributes(&source, super::attributes(attributes)?);
    let schema = builder.annotation(parse_name(annotation, "an annotation")?).build()?;
    Ok((source, schema))
}

/// Replaces the attributes. As in Mnesia, indexes keep their positions.
fn with_attributes(source: &Schema, attributes: Vec<Attribute>) -> SchemaBuilder {
    let rename = |old: &str| {
        let new = source.place_of(old).and_then(|place| attributes.get(usize::from(place)));
        new.map_or(old, Attribute::name).to_owned()
    };
    let mut builder = source.alter().retain_indexes(|_| false);
    for index in source.index_specs() {
        let names: Vec<String> = index.attributes().map(rename).collect();
        builder = builder.index_spec(IndexSpec::new(names.join("+"), index.is_unique));
    }
    builder.attributes(attributes)
}

/// Parses `{OldValues, NewValues}` into the encoded old record and the new record.
fn parse_pair(pair: &Term) -> Result<(Vec<u8>, Record), ErrorReply> {
    let malformed =
        || ErrorReply::request("a transformed record must be {OldValues, NewValues}, with two lists");
    let Term::Tuple(parts) = pair else { return Err(malformed()) };
    let [Term::List(old), Term::List(new)] = &**parts else { return Err(malformed()) };
    Ok((
        Record::new(old).map_err(TableError::from)?.into_bytes(),
        Record::new(new).map_err(TableError::from)?,
    ))
}
