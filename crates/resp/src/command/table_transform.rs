//! `T.TRANSFORM`: converts all records of a table to a new schema.

use mnemon_table::schema::{IndexSpec, Schema, SchemaBuilder, parse_attributes};
use mnemon_table::{Column, Reshape, TableError};
use mnemon_term::{Term, json};

use crate::answer::Answer;
use crate::command::argument::{arg, is};
use crate::command::plan::Context;
use crate::command::record;
use crate::command::table_schema::SchemaFuture;
use crate::error_reply;
use crate::protocol::{Args, Reply};

const USAGE: &str = "'; usage: T.TRANSFORM table ATTRS name[:type],... [INDEX name,...] [RENAME old:new,...] \
                     [DROP name,...] [DEFAULTS json-object]";

/// The parsed options.
#[derive(Default)]
struct TransformOptions<'a> {
    attributes: Option<&'a [u8]>,
    indexes: Option<&'a [u8]>,
    renames: Option<&'a [u8]>,
    drops: Option<&'a [u8]>,
    defaults: Option<&'a [u8]>,
}

/// `T.TRANSFORM table ATTRS name[:type],... [INDEX name,...] [RENAME old:new,...] [DROP name,...]
/// [DEFAULTS json-object]`: each attribute takes its values from the old attribute of the same name, or from the one
/// it was renamed from. A new attribute gets its default, or nil. Values are discarded only if `DROP` names their
/// attribute. Indexes on surviving attributes are kept unless `INDEX` lists the new set. Returns the number of records.
pub(super) fn transform(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let name = String::from_utf8_lossy(arg(args, 1));
    let table = match context.catalog.directory().partitioned_table(&name) {
        Some(_) => context
            .catalog
            .directory()
            .check_table(&name)
            .and_then(|()| context.catalog.get(&name))
            .map_err(|error| error_reply::from_table_error(&error))?,
        None => record::table(context, arg(args, 1))?,
    };
    if table.is_database() {
        let cause = "the schema of the databases db0…db15 is fixed; create a separate table instead";
        return Err(error_reply::from_table_error(&TableError::Unsupported { table: table.name(), cause }));
    }
    let wanted = options(args)?;
    let source = Schema::clone(&table.schema());
    let schema = schema(&source, &wanted).map_err(|error| error_reply::from_table_error(&error))?;
    let reshape = reshape(&source, &schema, &wanted)?;
    check_discarded(&source, &reshape, &wanted).map_err(|error| error_reply::from_table_error(&error))?;
    let catalog = context.catalog.clone();
    Ok(Box::pin(async move {
        match catalog.admin().reshape_table(source, schema, reshape).await {
            Ok(count) => Reply::Int(i64::try_from(count).unwrap_or(i64::MAX)).into(),
            Err(error) => error_reply::from_table_error(&error),
        }
    }))
}

fn options(args: Args<'_>) -> Result<TransformOptions<'_>, Answer> {
    let mut wanted = TransformOptions::default();
    let mut place = 2;
    if args.len() <= place {
        return Err(error_reply::with_quoted_input(
            "ERR no options were given for table '",
            arg(args, 1),
            USAGE,
        ));
    }
    while let Some(option) = args.get(place) {
        let value = args.get(place + 1);
        let slot = match () {
            () if is("ATTRS", option) => &mut wanted.attributes,
            () if is("INDEX", option) => &mut wanted.indexes,
            () if is("RENAME", option) => &mut wanted.renames,
            () if is("DROP", option) => &mut wanted.drops,
            () if is("DEFAULTS", option) => &mut wanted.defaults,
            () => return Err(error_reply::with_quoted_input("ERR unknown option '", option, USAGE)),
        };
        if value.is_none() {
            return Err(error_reply::with_quoted_input("ERR incomplete option '", option, USAGE));
        }
        if slot.is_some() {
            return Err(error_reply::duplicate_option(option));
        }
        *slot = value;
        place += 2;
    }
    Ok(wanted)
}

fn names(list: &[u8]) -> Vec<String> {
    String::from_utf8_lossy(list).split(',').map(|name| name.trim().to_owned()).collect()
}

/// The table's schema with the new attributes and indexes.
fn schema(old: &Schema, wanted: &TransformOptions<'_>) -> Result<Schema, TableError> {
    let attributes = match wanted.attributes {
        Some(attributes) => parse_attributes(&String::from_utf8_lossy(attributes))?,
        None => {
            let dropped = wanted.drops.map(names).unwrap_or_default();
            let kept = old.attributes().iter().filter(|of| dropped.iter().all(|name| name != of.name()));
            kept.cloned().collect()
        }
    };
    let stays = |name: &str| attributes.iter().any(|attribute| attribute.name() == name);
    let renames = wanted.renames.map(names).unwrap_or_default();
    let renamed = |old: &str| {
        let mut pairs = renames.iter().filter_map(|pair| pair.split_once(':'));
        pairs.find(|(from, _)| from.trim() == old).map_or(old, |(_, to)| to.trim()).to_owned()
    };
    // A unique index is a constraint, so it follows renamed attributes and `INDEX` does not replace it.
    let (mut unique, plain): (Vec<_>, _) = old.index_specs().into_iter().partition(|index| index.is_unique);
    for index in &mut unique {
        index.name = Vec::from_iter(index.attributes().map(renamed)).join("+");
    }
    unique.retain(|index| index.attributes().all(stays));
    let mut plain: Vec<IndexSpec> = match wanted.indexes {
        Some(list) => names(list).into_iter().map(|name| IndexSpec::new(name, false)).collect(),
        None => plain.into_iter().filter(|index| index.attributes().all(stays)).collect(),
    };
    plain.retain(|index| !index.name.is_empty() && unique.iter().all(|unique| unique.name != index.name));
    let builder = old.alter().retain_indexes(|_| false).attributes(attributes);
    plain.into_iter().chain(unique).fold(builder, SchemaBuilder::index_spec).build()
}

/// Checks that `DROP` names exactly the attributes whose values would be discarded.
fn check_discarded(old: &Schema, reshape: &Reshape, wanted: &TransformOptions<'_>) -> Result<(), TableError> {
    let dropped = wanted.drops.map(names).unwrap_or_default();
    let mut unnamed = Vec::new();
    for (place, name) in (0..).zip(old.attribute_names()) {
        match (reshape.keeps(place), dropped.iter().any(|dropped| dropped == name)) {
            (true, true) => return Err(TableError::BadSchema(format!("{name} is both renamed and dropped"))),
            (false, false) => unnamed.push(name),
            _ => {}
        }
    }
    if unnamed.is_empty() {
        return Ok(());
    }
    let (table, names) = (old.name(), unnamed.join(","));
    Err(TableError::BadSchema(format!(
        "table {table:?} would lose the values of {names}; keep them with ATTRS or RENAME, or discard them with DROP {names}"
    )))
}

/// Maps each new attribute to its source.
fn reshape(old: &Schema, new: &Schema, wanted: &TransformOptions<'_>) -> Result<Reshape, Answer> {
    let mut reshape = Reshape::by_name(old, new);
    let unknown = |name: &str, what: &str| {
        error_reply::with_quoted_input(
            "BADSCHEMA ",
            name.as_bytes(),
            &format!(" is not an attribute of the {what} schema"),
        )
    };
    for name in wanted.drops.map(names).unwrap_or_default() {
        old.place_of(&name).ok_or_else(|| unknown(&name, "old"))?;
        if let Some(place) = new.place_of(&name) {
            reshape.0[usize::from(place)] = Column::Constant(Term::nil());
        }
    }
    for rename in wanted.renames.map(names).unwrap_or_default() {
        let Some((from, to)) = rename.split_once(':') else {
            return Err(error_reply::with_quoted_input(
                "ERR RENAME expects attribute names in the form old:new, but \
                 got '",
                rename.as_bytes(),
                "'",
            ));
        };
        let from = old.place_of(from).ok_or_else(|| unknown(from, "old"))?;
        let to = new.place_of(to).ok_or_else(|| unknown(to, "new"))?;
        reshape.0[usize::from(to)] = Column::Old(from);
    }
    let Some(defaults) = wanted.defaults else { return Ok(reshape) };
    let Ok(Term::Map(defaults)) = json::parse(defaults) else {
        return Err(Answer::error("ERR DEFAULTS takes a JSON object of attribute names and values"));
    };
    for (name, value) in defaults {
        let name = name.as_str().unwrap_or_default();
        let place = new.place_of(name).ok_or_else(|| unknown(name, "new"))?;
        let column = &mut reshape.0[usize::from(place)];
        if matches!(column, Column::Constant(_)) {
            *column = Column::Constant(value);
        }
    }
    Ok(reshape)
}
