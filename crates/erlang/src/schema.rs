//! Schema requests: creating, listing, describing and dropping tables.

mod alteration;
mod transformation;

use std::time::Duration;

use mnemon_table::schema::{
    AccessMode, Attribute, AttributeType, Kind, SchemaBuilder, Storage, parse_durability,
};
use mnemon_table::{Catalog, TableError};
use mnemon_term::Term;

use crate::answer::{Answer, ErrorReply};
use crate::copies::Copies;
use crate::read::parse_name;
use crate::reason::Reason;
use crate::tables::Tables;
use mnemon_table::SystemTable;

/// Executes a schema request. Returns `None` if the request is not one.
///
/// # Errors
/// The error reply for the caller.
pub(crate) async fn request(
    tables: &Tables,
    verb: &str,
    args: &[Term],
) -> Result<Option<Answer>, ErrorReply> {
    let catalog = &tables.catalog;
    match (verb, args) {
        ("tables", []) => return Ok(Some(Answer::value(&names(tables)))),
        ("system_info", []) => return system_info(tables).map(Some),
        ("create_table", [name]) => create(tables, name, &Term::list([])).await?,
        ("create_table", [name, options]) => create(tables, name, options).await?,
        ("delete_table", [name]) => catalog.admin().drop_table(&tables.writable_name(name)?).await?,
        ("delete_table", [name, annotation]) => {
            let (name, annotation) = (tables.writable_name(name)?, parse_name(annotation, "an annotation")?);
            catalog.admin().drop_table_if(&name, Some(&annotation)).await?;
        }
        ("add_table_index", [name, attribute]) => {
            let (name, attribute) = (tables.writable_name(name)?, parse_name(attribute, "an attribute")?);
            catalog.admin().add_table_index(&name, &attribute).await?;
        }
        ("del_table_index", [name, attribute]) => {
            let (name, attribute) = (tables.writable_name(name)?, parse_name(attribute, "an attribute")?);
            catalog.admin().del_table_index(&name, &attribute).await?;
        }
        ("wait_for_tables", [Term::List(names), timeout_ms]) => {
            let names: Vec<String> =
                names.iter().map(|name| tables.accessible_name(name)).collect::<Result<_, _>>()?;
            catalog
                .wait_for_tables(&names, Duration::from_millis(parse_unsigned(timeout_ms, "a timeout")?))
                .await?;
        }
        _ => return alteration::request(tables, verb, args).await,
    }
    Ok(Some(Answer::ok()))
}

/// The tables that Erlang nodes may use, whether local or remote.
fn names(tables: &Tables) -> Term {
    let mut names = tables.catalog.directory().table_names();
    names.retain(|name| tables.has_any_access(name) && !SystemTable::has_name(name));
    Term::list(names.into_iter().filter_map(|name| Term::try_atom(name).ok()))
}

/// This node's name, the members of its cluster, the default placement and the connected Erlang nodes. Without a
/// cluster, the name is `nil`.
fn system_info(tables: &Tables) -> Result<Answer, ErrorReply> {
    tables.check_may_call()?;
    let list = |names: Vec<String>| Term::list(names.into_iter().map(Term::from));
    let default_copies = tables.catalog.default_copies().get().as_ref().map(ToString::to_string);
    Ok(Answer::value(&Term::map([
        (Term::atom("name"), Term::from(tables.catalog.router().member_name())),
        (Term::atom("default_copies"), Term::from(default_copies)),
        (Term::atom("nodes"), list(tables.catalog.router().member_names())),
        (Term::atom("connected"), list(tables.connected.names())),
        (Term::atom("running"), list(tables.catalog.router().reachable_members())),
    ])))
}

async fn create(tables: &Tables, name: &Term, options: &Term) -> Result<(), ErrorReply> {
    let name = tables.writable_name(name)?;
    tables.check_memory()?;
    let builder = with_options(tables.catalog.schema(name), options)?;
    tables.catalog.admin().create_anywhere(builder.build()?).await?;
    Ok(())
}

fn with_options(mut builder: SchemaBuilder, options: &Term) -> Result<SchemaBuilder, ErrorReply> {
    let mut copies = Copies::default();
    for (option, value) in parse_options(options)? {
        match option.as_str() {
            "ram_copies" => copies.add_nodes(&option_value_text(value)?, Some(Storage::Ram))?,
            "disc_copies" => copies.add_nodes(&option_value_text(value)?, Some(Storage::Disc))?,
            "disc_only_copies" => copies.add_nodes(&option_value_text(value)?, Some(Storage::DiscOnly))?,
            "copies" => copies.add_nodes(&option_value_text(value)?, None)?,
            "storage" => copies.add_storage(option_value_text(value)?.parse()?),
            _ => builder = with_option(builder, &option, value)?,
        }
    }
    copies.apply(builder)
}

/// Converts the value of an option to the syntax of `T.CREATE`.
fn option_value_text(value: &Term) -> Result<String, ErrorReply> {
    match value {
        Term::Int(number) => Ok(number.to_string()),
        Term::List(names) => {
            let names = names.iter().map(|name| parse_name(name, "a node")).collect::<Result<Vec<_>, _>>()?;
            Ok(names.join(","))
        }
        word => parse_name(word, "an option value"),
    }
}

/// The options in a list of pairs or a map.
fn parse_options(options: &Term) -> Result<Vec<(String, &Term)>, ErrorReply> {
    let refused = || ErrorReply::request("options must be a list of {Name, Value} or a map");
    match options {
        Term::Map(pairs) => {
            pairs.iter().map(|(name, value)| Ok((parse_name(name, "an option")?, value))).collect()
        }
        Term::List(pairs) => {
            let pair = |pair: &'_ Term| match pair {
                Term::Tuple(parts) if parts.len() == 2 => Ok(()),
                _ => Err(refused()),
            };
            pairs.iter().try_for_each(pair)?;
            let parts = pairs.iter().filter_map(|pair| match pair {
                Term::Tuple(parts) => parts.first().zip(parts.get(1)),
                _ => None,
            });
            parts.map(|(name, value)| Ok((parse_name(name, "an option")?, value))).collect()
        }
        _ => Err(refused()),
    }
}

const OPTIONS: &str = "type, attributes, index, unique, access_mode, load_order, ram_copies, disc_copies, disc_only_copies, copies, storage, durability, \
                       consistency, ttl_ms, max_entries, max_bytes, partitions, annotation";

fn with_option(builder: SchemaBuilder, option: &str, value: &Term) -> Result<SchemaBuilder, ErrorReply> {
    let word = || option_value_text(value);
    let bound = || parse_unsigned(value, option).map(Some);
    Ok(match option {
        "type" => builder.kind(kind(&word()?)?),
        "attributes" => builder.attributes(attributes(value)?),
        "index" | "unique" => {
            let Term::List(names) = value else {
                return Err(ErrorReply::new(
                    Reason::BadSchema,
                    format!("the {option} option must be a list of attributes"),
                ));
            };
            let names = names.iter().map(|name| parse_name(name, "an attribute"));
            let add = if option == "index" { SchemaBuilder::index } else { SchemaBuilder::unique };
            names.collect::<Result<Vec<_>, _>>()?.into_iter().fold(builder, add)
        }
        "access_mode" => builder.access(word()?.parse::<AccessMode>()?),
        "load_order" => builder.load_order(parse_load_order(value)?),
        "annotation" => builder.annotation(parse_name(value, "an annotation")?),
        "durability" => builder.durability(parse_durability(&word()?)?),
        "consistency" => builder.consistency(word()?.parse()?),
        "partitions" => builder.partitioned(parse_partitions(value)?),
        "ttl_ms" => builder.ttl_ms(bound()?),
        "max_entries" => builder.max_entries(bound()?),
        "max_bytes" => builder.max_bytes(bound()?),
        _ => {
            let text = format!("unknown table option {option}; the options are {OPTIONS}");
            return Err(ErrorReply::new(Reason::BadSchema, text));
        }
    })
}

fn parse_load_order(value: &Term) -> Result<i32, ErrorReply> {
    let order = value.as_int().and_then(|order| i32::try_from(order).ok());
    order.ok_or_else(|| ErrorReply::new(Reason::BadSchema, "the load_order option must be an integer"))
}

fn parse_partitions(value: &Term) -> Result<u32, ErrorReply> {
    // The schema refuses a number that is too large.
    Ok(u32::try_from(parse_unsigned(value, "partitions")?).unwrap_or(u32::MAX))
}

fn kind(word: &str) -> Result<Kind, ErrorReply> {
    let found = Kind::ALL.into_iter().find(|kind| kind.as_str() == word);
    found.ok_or_else(|| {
        ErrorReply::new(
            Reason::BadSchema,
            format!("unknown table type {word:?}; expected set, ordered_set or bag"),
        )
    })
}

/// Attributes are names, or pairs of a name and a type.
fn attributes(value: &Term) -> Result<Vec<Attribute>, ErrorReply> {
    let Term::List(attributes) = value else {
        return Err(ErrorReply::new(
            Reason::BadSchema,
            "the attributes option must be a list of names or {Name, Type} pairs",
        ));
    };
    let attribute = |attribute: &Term| match attribute {
        Term::Tuple(parts) => match &**parts {
            [name, takes] => {
                let takes: AttributeType = parse_name(takes, "a type")?.parse()?;
                Ok(Attribute::new(parse_name(name, "an attribute")?, takes))
            }
            _ => Err(ErrorReply::new(Reason::BadSchema, "a typed attribute must be {Name, Type}")),
        },
        name => Ok(Attribute::new(parse_name(name, "an attribute")?, AttributeType::Any)),
    };
    attributes.iter().map(attribute).collect()
}

fn parse_unsigned(term: &Term, what: &str) -> Result<u64, ErrorReply> {
    let number = term.as_int().and_then(|number| u64::try_from(number).ok());
    number
        .ok_or_else(|| ErrorReply::request(format!("{what} must be a non-negative integer, not {term:.64?}")))
}

/// The equivalent of `mnesia:table_info`, as a map. It reflects all acknowledged schema changes, and the sizes cover the
/// whole table.
///
/// # Errors
/// `NoTable`, `NoQuorum`.
pub(crate) async fn describe(catalog: &Catalog, name: &str) -> Result<Term, TableError> {
    let table = catalog.open(name).await?;
    // Unlike `info_anywhere`, this waits for the transactions that are being applied.
    let size = table.count_rows().await?;
    let (info, bag_records) = (table.info_anywhere().await?, table.count_bag_records().await?);
    if table.is_remote() {
        catalog.admin().refresh_schema(name).await;
    }
    let schema = table.schema();
    let atoms = |names: Vec<&str>| Term::list(names.into_iter().filter_map(|name| Term::try_atom(name).ok()));
    let word = |word: String| Term::try_atom(word).unwrap_or(Term::nil());
    let number = |number: usize| Term::Int(i64::try_from(number).unwrap_or(i64::MAX));
    let indexes = schema.index_specs();
    let replica =
        |node: Option<String>, storage: Storage| Term::tuple([Term::from(node), word(storage.to_string())]);
    let replicas = match catalog.directory().replicas_of_table(name) {
        Ok(replicas) => Term::list(replicas.into_iter().map(|(node, storage)| replica(Some(node), storage))),
        // Any node can have a partition.
        Err(_) if catalog.directory().is_replicated(name) => Term::list(
            catalog.router().member_names().into_iter().map(|node| replica(Some(node), schema.storage())),
        ),
        Err(_) => Term::list([replica(catalog.router().member_name(), schema.storage())]),
    };
    let facts = [
        ("replicas", replicas),
        ("annotation", Term::from(schema.annotation().unwrap_or_default())),
        ("type", Term::atom(schema.kind().as_str())),
        ("attributes", atoms(schema.attribute_names())),
        ("index", atoms(indexes.iter().map(|index| &*index.name).collect())),
        ("access_mode", word(schema.access().to_string())),
        ("storage", word(schema.storage().to_string())),
        ("copies", Term::from(catalog.directory().current_placement(&schema).to_string().as_str())),
        ("protected", Term::from(mnemon_table::is_protected(&table))),
        ("load_order", Term::Int(schema.load_order().into())),
        ("partitions", Term::Int(schema.partitions().unwrap_or(0).into())),
        ("schema_version", Term::Int(schema.version().cast_signed())),
        ("size", Term::Int(size.cast_signed())),
        ("bag_records", Term::from(bag_records.map(u64::cast_signed))),
        ("memory_bytes", number(info.memory_bytes)),
    ];
    Ok(Term::map(facts.map(|(name, fact)| (Term::atom(name), fact))))
}

#[cfg(test)]
mod tests {
    use mnemon_table::schema::Schema;

    use super::*;

    /// The storage and placement that the options result in, or the reason for which they are refused.
    fn copies(options: &[(&'static str, Term)]) -> Result<String, &'static str> {
        let pairs = options.iter().map(|(name, value)| Term::tuple([Term::atom(name), value.clone()]));
        let builder =
            with_options(Schema::builder("t"), &Term::list(pairs)).map_err(|error| error.reason.atom())?;
        let schema = builder.build().unwrap();
        Ok(format!("{} on {}", schema.storage(), schema.placement()))
    }

    fn nodes(names: &[&'static str]) -> Term {
        Term::list(names.iter().copied().map(Term::atom))
    }

    #[test]
    fn each_node_gets_the_storage_of_its_list() {
        let (ram, disc, disc_only) = ("ram_copies", "disc_copies", "disc_only_copies");
        let (n1, n2) = (|| nodes(&["n1"]), || nodes(&["n2"]));
        let table = [
            ([(disc, n1()), (ram, n2())], "disc on n1:disc,n2:ram"),
            ([(ram, n1()), (disc, n2())], "disc on n1:ram,n2:disc"),
            ([(disc_only, n1()), (ram, n2())], "disc on n1:disc_only,n2:ram"),
            ([(disc, n1()), (ram, nodes(&["n1", "n2"]))], "disc on n1:disc,n2:ram"),
            ([(disc, n1()), ("storage", Term::atom("ram"))], "disc on n1"),
            ([(disc, n1()), ("copies", n2())], "disc on n1,n2"),
            ([(ram, n1()), (ram, n2())], "ram on n1,n2"),
            ([(ram, n1()), (disc, nodes(&[]))], "ram on n1"),
            ([("storage", Term::atom("ram")), ("copies", Term::atom("all"))], "ram on all"),
        ];
        for (options, expected) in table {
            assert_eq!(copies(&options).as_deref(), Ok(expected), "{options:?}");
        }
    }

    #[test]
    fn copies_that_conflict_or_name_no_node_are_refused() {
        assert_eq!(
            copies(&[("disc_copies", nodes(&["n1"])), ("ram_copies", Term::Int(2))]),
            Err("bad_schema")
        );
        assert_eq!(copies(&[("disc_copies", nodes(&[]))]), Err("bad_schema"));
    }
}
