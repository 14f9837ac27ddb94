//! The tables that an import creates: one for each table of the backup, with fragments merged.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use base64::Engine as _;
use mnemon_mnesia::Definition;
use mnemon_table::database_number;
use mnemon_table::schema::{Attribute, AttributeType, Placement, Schema, SchemaBuilder, Storage};
use mnemon_term::Term;

use crate::error::CliError;
use crate::output::{printable, table};

/// The import plan for a backup.
#[derive(Debug)]
pub(super) struct Plan {
    /// All tables of the backup.
    pub(super) definitions: Vec<Definition>,
    /// For each definition, the index of its destination in `tables`. Fragments share a destination.
    pub(super) destinations: Vec<Option<usize>>,
    pub(super) tables: Vec<TablePlan>,
}

/// A table to create.
#[derive(Debug)]
pub(super) struct TablePlan {
    /// The table's name in Mnesia.
    pub(super) source: String,
    pub(super) schema: Schema,
    pub(super) is_read_only: bool,
    pub(super) has_ram_copies: bool,
    /// The properties that Mnemon does not support.
    pub(super) unsupported: Vec<String>,
    /// The number of records of this table in the backup.
    pub(super) records: u64,
    /// The number of deletions for this table in the backup. Mnesia adds them for keys written during the
    /// backup.
    pub(super) deletions: u64,
    /// The records that Mnemon does not support, grouped by reason.
    pub(super) unsupported_records: BTreeMap<String, Unsupported>,
}

/// Records that are unsupported for one reason.
#[derive(Debug, Default)]
pub(super) struct Unsupported {
    pub(super) count: u64,
    /// The position of the first such record in the backup file.
    pub(super) first: u64,
}

fn refused<T>(cause: String) -> Result<T, CliError> {
    Err(CliError::Refused(cause))
}

impl Plan {
    /// Plans the import of the tables in `chosen`, or of all tables by default. `renamed` gives tables new names.
    /// `nodes` maps Erlang nodes to Mnemon nodes.
    ///
    /// # Errors
    /// `Refused` if a name is not in the backup or is not a valid table name in Mnemon.
    pub(super) fn new(
        definitions: Vec<Definition>,
        chosen: Option<&[String]>,
        renamed: &[(String, String)],
        nodes: &[(String, String)],
    ) -> Result<Self, CliError> {
        let place_of = |name: &str| definitions.iter().position(|definition| definition.name == name);
        let wanted = chosen.into_iter().flatten().chain(renamed.iter().map(|(table, _)| table));
        if let Some(absent) = wanted.into_iter().find(|name| place_of(name).is_none()) {
            let names: Vec<&str> = definitions.iter().map(|definition| definition.name.as_str()).collect();
            return refused(format!("Mnesia has no table {absent:?}; its tables are {}", names.join(", ")));
        }
        let known = BTreeSet::from_iter(
            definitions.iter().flat_map(|of| &of.replicas).map(|(node, _)| node.as_str()),
        );
        if let Some((absent, _)) = nodes.iter().find(|(node, _)| !known.contains(node.as_str())) {
            let known = Vec::from_iter(known).join(", ");
            return refused(format!("Mnesia has no table on node {absent:?}; its nodes are {known}"));
        }
        if BTreeSet::from_iter(nodes.iter().map(|(_, to)| to)).len() < nodes.len() {
            return refused("each --map-node must name a different Mnemon node".to_owned());
        }
        // A fragment of a Mnesia table is merged into its base table, if the backup contains the base table.
        let whole_of = |place: usize, definition: &Definition| {
            definition.base.as_deref().and_then(place_of).unwrap_or(place)
        };
        let wholes: Vec<usize> =
            definitions.iter().enumerate().map(|(place, definition)| whole_of(place, definition)).collect();
        let is_fragment = |name: &&String| {
            place_of(name).is_some_and(|place| wholes.get(place).is_some_and(|whole| *whole != place))
        };
        if let Some(fragment) = chosen.into_iter().flatten().find(is_fragment) {
            return refused(format!(
                "{fragment} is a fragment of another table; name its base table in --tables instead"
            ));
        }
        let mut planned = BTreeMap::new();
        let mut tables: Vec<TablePlan> = Vec::new();
        for (place, definition) in definitions.iter().enumerate() {
            let is_chosen = chosen.is_none_or(|chosen| chosen.contains(&definition.name));
            if wholes.get(place) != Some(&place) || !is_chosen {
                continue;
            }
            let next = TablePlan::new(definition, renamed, placement(definition, nodes)?)?;
            if let Some(other) = tables.iter().find(|table| table.schema.name() == next.schema.name()) {
                let (one, two) = (&other.source, &next.source);
                return refused(format!(
                    "the tables {one} and {two} would have the same name; rename one with --rename"
                ));
            }
            planned.insert(place, tables.len());
            tables.push(next);
        }
        let destinations = wholes.iter().map(|whole| planned.get(whole).copied()).collect();
        Ok(Self { definitions, destinations, tables })
    }
}

/// The Mnemon nodes of a table. Without a mapping it is `Local`, which leaves the choice to the node.
fn placement(definition: &Definition, nodes: &[(String, String)]) -> Result<Placement, CliError> {
    if nodes.is_empty() {
        return Ok(Placement::Local);
    }
    let replica = |(source, storage): &(String, Storage)| match nodes.iter().find(|(from, _)| from == source)
    {
        Some((_, node)) => Ok((node.clone(), *storage)),
        None => {
            refused(format!("table {} is also on {source}; add --map-node {source}=NODE", definition.name))
        }
    };
    definition.replicas.iter().map(replica).collect::<Result<_, _>>().map(Placement::Mixed)
}

/// The record name and the user properties, in the form that the Erlang module `mnemon` reads.
fn annotation(definition: &Definition) -> Result<Option<String>, CliError> {
    let mut encoded = Vec::new();
    mnemon_etf::encode(Term::Map(definition.properties.clone()).view(), &mut encoded)
        .or_else(|cause| refused(format!("cannot store the properties of {}: {cause}", definition.name)))?;
    Ok((!definition.properties.is_empty()).then(|| base64::prelude::BASE64_STANDARD.encode(encoded)))
}

impl TablePlan {
    fn new(
        definition: &Definition,
        renamed: &[(String, String)],
        placement: Placement,
    ) -> Result<Self, CliError> {
        let source = &definition.name;
        let name = renamed.iter().find(|(table, _)| table == source).map_or(source, |(_, name)| name);
        if database_number(name).is_some() {
            return refused(format!(
                "the name {name} is reserved for a numbered database; pass --rename {source}=NAME"
            ));
        }
        let attributes = definition.attributes.iter().map(|name| Attribute::new(name, AttributeType::Any));
        let schema = Schema::builder(name)
            .kind(definition.kind)
            .attributes(attributes)
            .storage(definition.storage)
            .placement(placement)
            .load_order(definition.load_order);
        let schema = annotation(definition)?.into_iter().fold(schema, SchemaBuilder::annotation);
        let schema = definition.indexes.iter().fold(schema, |schema, name| schema.index(name)).build();
        let schema = schema.or_else(|cause| {
            refused(format!("cannot create table {source:?}: {cause}; use --rename to choose another name"))
        })?;
        Ok(Self {
            source: source.clone(),
            schema,
            is_read_only: definition.is_read_only,
            has_ram_copies: definition.has_ram_copies,
            unsupported: definition.unsupported.clone(),
            records: 0,
            deletions: 0,
            unsupported_records: BTreeMap::new(),
        })
    }

    /// A warning for a `ram_copies` table, whose backup may hold only its last dump to disk and not its current
    /// records. The backup file does not show which is the case.
    pub(super) fn dump_warning(&self) -> Option<String> {
        let is_empty = self.records == 0 && self.unsupported_records.is_empty();
        let problem = if is_empty { "has no records of" } else { "may have outdated records of" };
        self.has_ram_copies.then(|| {
            format!(
                "the backup {problem} {}: for a ram_copies table, Mnesia backs up only the last dump (mnesia:dump_tables/1), \
                 unless the checkpoint has {{ram_overrides_dump, true}}; --mnesia-node copies the current records",
                self.source
            )
        })
    }

    /// The command that creates the table.
    pub(super) fn create_command(&self) -> Vec<String> {
        let (schema, attributes) = (&self.schema, self.schema.attribute_names().join(","));
        let indexes = self.indexes();
        let (storage, order) = (schema.storage().to_string(), schema.load_order().to_string());
        let mut words = vec!["T.CREATE", schema.name(), "KIND", schema.kind().as_str(), "ATTRS", &attributes];
        let named = schema.placement().to_string();
        if *schema.placement() != Placement::Local {
            words.extend(["COPIES", &named]);
        }
        if !matches!(schema.placement(), Placement::Mixed(_)) {
            words.extend(["STORAGE", &storage]);
        }
        words.extend(schema.annotation().into_iter().flat_map(|text| ["ANNOTATION", text]));
        words.extend(["LOADORDER", &order]);
        if !indexes.is_empty() {
            words.extend(["INDEX", &indexes]);
        }
        words.into_iter().map(str::to_owned).collect()
    }

    fn indexes(&self) -> String {
        let names = self.schema.attribute_names();
        let indexed = self.schema.indexes().iter().filter_map(|place| names.get(usize::from(*place)));
        indexed.copied().collect::<Vec<_>>().join(",")
    }
}

impl fmt::Display for Plan {
    /// Lists the tables, followed by their unsupported content.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let header = ["in mnesia", "table", "kind", "storage", "attributes", "indexes", "records"];
        let rows = self.tables.iter().map(|planned| {
            let schema = &planned.schema;
            let indexes = Some(planned.indexes()).filter(|indexes| !indexes.is_empty());
            vec![
                planned.source.clone(),
                schema.name().to_owned(),
                schema.kind().as_str().to_owned(),
                match schema.placement() {
                    mixed @ Placement::Mixed(_) => mixed.to_string(),
                    named @ Placement::Nodes(_) => format!("{} on {named}", schema.storage()),
                    _ => schema.storage().to_string(),
                },
                schema.attribute_names().join(","),
                indexes.unwrap_or_else(|| "-".to_owned()),
                planned.records.to_string(),
            ]
        });
        f.write_str(&table(&header, rows))?;
        let unsupported = self.tables.iter().flat_map(|planned| {
            let records =
                planned.unsupported_records.iter().map(|(cause, Unsupported { count, first })| match count {
                    1 => format!("record {first} has {cause}"),
                    _ => format!("{count} records have {cause}, the first is record {first}"),
                });
            planned
                .unsupported
                .iter()
                .cloned()
                .chain(records)
                .map(|message| format!("{}: {message}", planned.source))
        });
        let unsupported: Vec<String> = unsupported.collect();
        if !unsupported.is_empty() {
            f.write_str("\nunsupported:\n")?;
        }
        unsupported.iter().try_for_each(|message| writeln!(f, "  {}", printable(message)))
    }
}
