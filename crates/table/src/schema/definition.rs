//! The fields of a schema and their validation rules.

use mnemon_store::{Durability, IndexId, Kind};
use mnemon_term::{Collation, MAX_ARITY};
use serde::{Deserialize, Serialize};

use crate::history::HistorySetting;
use crate::schema::record_type::RecordTypeCell;
use crate::schema::{AccessMode, Attribute, Consistency, DefinitionHistory, Placement, Schema, Storage};
use crate::{TableError, partition_number};

/// Longest name of a table or attribute, in bytes.
const MAX_NAME: usize = 255;
/// Separates a table name from a partition number. Not allowed in user-supplied table names.
pub(crate) const PARTITION: char = '~';
/// Maximum number of partitions per table.
pub(crate) const MAX_PARTITIONS: u32 = 1_024;
/// How many numbers the partitions of a table can have. A new layout always fits before or after the old one.
pub(crate) const PARTITION_NUMBERS: u32 = 3 * MAX_PARTITIONS;

/// The unvalidated fields of a schema. They are serialized to logs in this order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) attributes: Vec<Attribute>,
    pub(crate) indexes: Vec<IndexId>,
    /// Derived from `indexes`.
    #[serde(skip)]
    pub(crate) indexed_positions: Vec<u16>,
    pub(crate) access: AccessMode,
    pub(crate) storage: Storage,
    #[serde(default)]
    pub(crate) durability: Durability,
    pub(crate) placement: Placement,
    pub(crate) ttl_ms: Option<u64>,
    pub(crate) max_entries: Option<u64>,
    pub(crate) max_bytes: Option<u64>,
    pub(crate) version: u64,
    #[serde(default)]
    pub(crate) load_order: i32,
    /// The field names of the Rust type that the table was created for, or empty if there was none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) fields: Vec<String>,
    #[serde(default, skip_serializing_if = "Consistency::is_strong")]
    pub(crate) consistency: Consistency,
    /// The number of partitions, or 0 if the table is not partitioned.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) partitions: u32,
    /// Marks a partition of a database whose name a user table could also have.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) of_database: bool,
    /// The defaults of the attributes that were appended since the last transformation, as an encoded record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) defaults: Vec<u8>,
    /// The names of the migrations that were applied, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) migrations: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) annotation: Option<String>,
    /// The random ID of the last job that reshaped the table in its own group: see `admin/migration/reshaping.rs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) reshaped_by: Option<u64>,
    /// The collations of the first attributes. The remaining ones are plain.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) collations: Vec<Collation>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lock_epoch: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_protected: bool,
    /// Whether the table is local on request, and not merely by default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_declared_local: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) definition_history: Option<Box<DefinitionHistory>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) history_setting: Option<HistorySetting>,
    /// Whether the placement stands in for a default that the node did not know yet. No table has such a schema.
    #[serde(skip)]
    pub(crate) lacks_placement: bool,
    #[serde(skip)]
    pub(crate) record_type: RecordTypeCell,
}

impl Definition {
    pub(super) fn has_disc_only_replica(&self) -> bool {
        self.storage == Storage::DiscOnly
            || self.placement.storages().iter().any(|(_, of)| *of == Storage::DiscOnly)
    }
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl TryFrom<Definition> for Schema {
    type Error = TableError;

    fn try_from(mut definition: Definition) -> Result<Self, TableError> {
        check_table_name(&definition.name)?;
        check_attributes(&definition)?;
        super::collations::normalise(&mut definition);
        super::indexes::normalise(&mut definition)?;
        normalise_storages(&mut definition)?;
        definition.is_declared_local &= definition.placement == Placement::Local;
        check_bounds(&definition)?;
        check_placement(&definition)?;
        check_partitions(&definition)?;
        Ok(Self(definition))
    }
}

pub(super) fn bad(definition: &Definition, cause: impl std::fmt::Display) -> TableError {
    TableError::BadSchema(format!("table {:?}: {cause}", definition.name))
}

/// Parses a partition name into its table name and partition number.
pub(crate) fn partition_of(name: &str) -> Option<(&str, u32)> {
    let (table, number) = name.split_once(PARTITION)?;
    Some((table, number.parse().ok().filter(|number| *number < PARTITION_NUMBERS)?))
}

/// Validates a user-supplied table name.
pub(crate) fn check_new_name(name: &str) -> Result<(), TableError> {
    if is_name(name, b"_.:-") { Ok(()) } else { Err(bad_name(name)) }
}

fn check_table_name(name: &str) -> Result<(), TableError> {
    check_new_name(partition_of(name).map_or(name, |(table, _)| table))
}

fn bad_name(name: &str) -> TableError {
    let name: String = name.chars().take(64).collect();
    TableError::BadSchema(format!(
        "{name:?} is not a valid table name; use 1 to {MAX_NAME} characters from A-Z a-z 0-9 _ . : - and do not begin with -"
    ))
}

fn is_name(name: &str, signs: &[u8]) -> bool {
    (1..=MAX_NAME).contains(&name.len())
        && !name.starts_with('-')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte))
}

fn check_attributes(definition: &Definition) -> Result<(), TableError> {
    let attributes = &definition.attributes;
    if !(1..=MAX_ARITY).contains(&attributes.len()) {
        let count = attributes.len();
        let cause = format!("{count} attributes were given, but a table must have 1 to {MAX_ARITY}");
        return Err(bad(definition, cause));
    }
    for (place, attribute) in attributes.iter().enumerate() {
        let name = attribute.name();
        // A colon would make `name:type` ambiguous.
        if !is_name(name, b"_.-") {
            let name: String = name.chars().take(64).collect();
            let cause = format!(
                "{name:?} is not a valid attribute name; use 1 to {MAX_NAME} characters from A-Z a-z 0-9 _ . - and do not begin with -"
            );
            return Err(bad(definition, cause));
        }
        if attributes.iter().take(place).any(|earlier| earlier.name() == name) {
            return Err(bad(definition, format!("attribute {name:?} is given twice; give it once")));
        }
    }
    Ok(())
}

/// Sorts a list of storages by node, or replaces it with the table's storage if they are all the same.
fn normalise_storages(definition: &mut Definition) -> Result<(), TableError> {
    let Placement::Mixed(mut replicas) = definition.placement.clone() else { return Ok(()) };
    let names = replicas.iter().map(|(name, _)| name.clone()).collect();
    replicas.sort_by(|one, other| one.0.cmp(&other.0));
    let are_distinct = replicas.windows(2).all(|pair| pair[0].0 != pair[1].0);
    let Some(&(_, first)) = replicas.first().filter(|(name, _)| are_distinct && !name.is_empty()) else {
        return Err(bad(definition, "copies must name at least one node, and each node only once"));
    };
    (definition.placement, definition.storage) = if replicas.iter().all(|(_, storage)| *storage == first) {
        (Placement::Nodes(names), first)
    } else {
        (Placement::Mixed(replicas), Storage::Disc)
    };
    Ok(())
}

fn check_bounds(definition: &Definition) -> Result<(), TableError> {
    let bounds = [
        ("ttl_ms", definition.ttl_ms),
        ("max_entries", definition.max_entries),
        ("max_bytes", definition.max_bytes),
    ];
    let evicting = bounds[1..].iter().find(|(_, bound)| bound.is_some());
    if let Some((name, _)) = evicting.filter(|_| definition.has_disc_only_replica()) {
        let cause = "disk-only rows are not evicted; remove the limit, set a ttl_ms, or use storage disc";
        return Err(bad(definition, format!("cannot use {name} with storage disc_only: {cause}")));
    }
    for (name, bound) in bounds {
        if bound == Some(0) {
            return Err(bad(
                definition,
                format!("{name} is 0; omit it for no limit, or set it to at least 1"),
            ));
        }
    }
    Ok(())
}

/// Validates placement against storage and consistency. A commit on a strong replicated table is acknowledged
/// once a quorum has it in RAM, and also on disk if the table is stored there.
fn check_placement(definition: &Definition) -> Result<(), TableError> {
    if definition.consistency == Consistency::Eventual {
        if definition.storage != Storage::Ram {
            return Err(bad(
                definition,
                "tables with consistency eventual are kept in ram; omit the storage setting",
            ));
        }
        if definition.placement != Placement::All
            && definition.partitions == 0
            && partition_of(&definition.name).is_none()
            && partition_number(&definition.name).is_none()
        {
            let cause = "a table with consistency eventual must be on all nodes, or partitioned; omit copies, or add partitions";
            return Err(bad(definition, cause));
        }
    }
    Ok(())
}

/// Validates the partition count, and that the placement is a number of replicas.
fn check_partitions(definition: &Definition) -> Result<(), TableError> {
    let refused = match (definition.partitions, &definition.placement) {
        (0, _) => return Ok(()),
        (count, _) if count > MAX_PARTITIONS => format!("a table can have 1 to {MAX_PARTITIONS} partitions"),
        (_, Placement::Count(_)) => return Ok(()),
        (_, other) => {
            format!(
                "copies {other} is not valid for a partitioned table; give a number of copies per partition"
            )
        }
    };
    Err(bad(definition, refused))
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::{pin_json, pin_postcard};

    use super::*;
    use crate::schema::{AttributeType, SchemaBuilder};

    fn refusal(builder: SchemaBuilder) -> String {
        builder.build().unwrap_err().to_string()
    }

    fn of(attributes: &[&str]) -> SchemaBuilder {
        let attributes = attributes.iter().map(|name| Attribute::new(*name, AttributeType::Any));
        Schema::builder("t").attributes(attributes)
    }

    #[test]
    fn table_names_allow_only_certain_characters() {
        for name in ["a", "shop.users:v-2_x", "0", ":", &"n".repeat(255)] {
            assert!(Schema::builder(name).build().is_ok(), "{name}");
        }
        for name in ["", "-a", "a b", "a/b", "é", "a\n", "a~", "a~1", &"n".repeat(256)] {
            assert!(refusal(Schema::builder(name)).contains("is not a valid table name"), "{name}");
        }
    }

    #[test]
    fn attribute_names_allow_only_certain_characters() {
        assert!(of(&["a-b.c_D9"]).build().is_ok());
        for name in ["", "-a", "a:b", "$1", "a b", &"n".repeat(256)] {
            assert!(refusal(of(&["id", name])).contains("is not a valid attribute name"), "{name}");
        }
    }

    #[test]
    fn attributes_are_unique_and_limited_in_number() {
        assert!(refusal(of(&["a", "b", "a"])).contains("\"a\" is given twice"));
        let names: Vec<String> = (0..=MAX_ARITY).map(|at| format!("a{at}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        assert!(of(&names[..MAX_ARITY]).build().is_ok());
        assert!(refusal(of(&names)).contains("256 attributes"));
    }

    #[test]
    fn key_duplicate_and_unknown_indexes_are_rejected() {
        assert!(of(&["id", "age"]).index("age").build().is_ok());
        assert!(refusal(of(&["id", "age"]).index("id")).contains("is the key"));
        assert!(refusal(of(&["id", "age"]).index("age").index("age")).contains("two indexes"));
        let unknown = refusal(of(&["id", "age"]).index("name"));
        assert!(unknown.contains("\"name\"") && unknown.contains("id, age"), "{unknown}");
    }

    #[test]
    fn uniqueness_is_refused_where_it_cannot_be_enforced() {
        let unique = || of(&["id", "a", "b"]).unique("a+b");
        assert!(unique().index("b+a").index("a").placement(Placement::Count(2)).build().is_ok());
        assert!(refusal(unique().kind(Kind::Bag)).contains("a bag"));
        assert!(refusal(unique().consistency(Consistency::Eventual)).contains("eventual"));
        assert!(unique().placement(Placement::Count(2)).partitioned(4).build().is_ok());
        for (name, cause) in
            [("a+b", "two indexes"), ("a+a", "twice"), ("a+id", "is the key"), ("a+", "not an")]
        {
            assert!(refusal(unique().index(name)).contains(cause), "{name}");
        }
    }

    #[test]
    fn disc_only_tables_reject_size_limits() {
        let on_disc = || of(&["id"]).storage(Storage::DiscOnly);
        assert!(on_disc().ttl_ms(1).build().is_ok());
        assert!(refusal(on_disc().max_entries(1)).contains("max_entries with storage disc_only"));
        assert!(refusal(on_disc().max_bytes(1)).contains("not evicted"));
    }

    #[test]
    fn a_disc_only_replica_rules_out_size_limits() {
        let bounded = |copies: &str| of(&["id"]).max_entries(1).placement(copies.parse().unwrap());
        assert!(bounded("n1:disc,n2:ram").build().is_ok());
        assert!(refusal(bounded("n1:disc,n2:disc_only")).contains("not evicted"));
    }

    #[test]
    fn each_partition_has_a_number_of_copies() {
        let divided = |partitions| of(&["id"]).partitioned(partitions);
        let schema = divided(64).placement(Placement::Count(3)).build().unwrap();
        assert_eq!((schema.partitions(), schema.storage()), (Some(64), Storage::Disc));
        assert!(refusal(divided(64)).contains("number of copies"));
        assert!(refusal(divided(64).placement(Placement::All)).contains("copies all"));
        assert!(refusal(divided(1_025).placement(Placement::Count(1))).contains("1 to 1024"));
        let eventual = || divided(2).placement(Placement::Count(2)).consistency(Consistency::Eventual);
        assert_eq!(eventual().build().unwrap().storage(), Storage::Ram);
        assert!(refusal(eventual().storage(Storage::Disc)).contains("ram"));
        assert!(refusal(divided(0)).contains("1 to 1024"));
    }

    #[test]
    fn a_partition_has_the_shape_of_its_table_and_its_share_of_the_bounds() {
        let table = of(&["id", "age"]).index("age").max_entries(100).max_bytes(5).ttl_ms(9);
        let table = table.partitioned(64).placement(Placement::Count(2)).build().unwrap();
        let nodes = Placement::Nodes(vec!["n1".to_owned(), "n2".to_owned()]);
        let partition = table.partition(7, nodes.clone()).unwrap();
        assert_eq!((partition.name(), partition.placement(), partition.partitions()), ("t~7", &nodes, None));
        assert_eq!(
            (partition.max_entries(), partition.max_bytes(), partition.ttl_ms()),
            (Some(2), Some(1), Some(9))
        );
        assert_eq!((partition.attributes(), partition.indexes()), (table.attributes(), table.indexes()));
        let kept = serde_json::to_string(&partition).unwrap();
        assert_eq!(serde_json::from_str::<Schema>(&kept).unwrap(), partition);
        assert_eq!(partition.alter().build().unwrap().name(), "t~7");
    }

    #[test]
    fn bounds_are_positive() {
        assert!(refusal(of(&["id"]).ttl_ms(0)).contains("ttl_ms"));
        assert!(refusal(of(&["id"]).max_entries(0)).contains("max_entries"));
        assert!(refusal(of(&["id"]).max_bytes(0)).contains("max_bytes"));
        assert!(of(&["id"]).kind(Kind::Bag).max_entries(1).max_bytes(1).ttl_ms(1).build().is_ok());
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_json::<Definition>("definition");
        pin_postcard::<Collation>("collation");
    }
}
