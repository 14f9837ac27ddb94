//! The stored and transmitted form of names and locations.
//!
//! The main group has a *placeholder* for each table that is stored elsewhere: an empty table that holds the name, and
//! whose definition identifies the data group. The partitions of a table are named `NAME~M`, and those of a database
//! `dbN:M`. The names `dbN:256` to `dbN:3087` can also belong to user tables, so only the directory can decide.

use std::collections::BTreeSet;
use std::sync::Arc;

use mnemon_store::{GroupId, GroupSlot, GuardedChange, IndexId, NewTable, Store, TableId};
use serde::{Deserialize, Serialize};

use super::eventual::PartitionReplica;
use super::local_group::DATABASES;
use super::partitions::PartitionLayout;
use crate::error::TableError;
use crate::schema::{PARTITION_NUMBERS, Placement, Schema, partition_of};

/// The pseudo-group of a partitioned table or database. Its partitions have their own groups.
pub(crate) const PARTITIONS: GroupId = GroupId(u32::MAX);
/// The suffix of a replacement table's temporary name.
pub(crate) const ASIDE: char = '~';
/// The number in the name of a database's first partition. Names with lower numbers belong to user tables.
pub(super) const FIRST_NUMBER: u32 = 16;
/// No user table is named `dbN:M` with a partition number below this one.
pub(crate) const FIRST_SHARED_NUMBER: u32 = 256;
/// The error cause for writing or altering a partition directly.
pub(super) const PART: &str = "it is a partition; use the table or database that it belongs to";

/// The names of the numbered databases.
pub(crate) const DATABASE_NAMES: [&str; DATABASES] = [
    "db0", "db1", "db2", "db3", "db4", "db5", "db6", "db7", "db8", "db9", "db10", "db11", "db12", "db13",
    "db14", "db15",
];

/// A placeholder's definition: the schema that the table was created with, plus its location.
#[derive(Serialize, Deserialize)]
pub(crate) struct Located<S> {
    #[serde(flatten)]
    pub(crate) schema: S,
    /// The group that holds the rows, or 0 if this is not a placeholder.
    #[serde(default)]
    pub(crate) group: GroupId,
    /// The layout of a partitioned table or database. In older data directories, only databases have it. Serialized
    /// under its original name.
    #[serde(rename = "division", default, skip_serializing_if = "Option::is_none")]
    pub(crate) partition_layout: Option<PartitionLayout>,
    /// The replicas of an eventual partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) replicas: Vec<PartitionReplica>,
    /// For a table in a data group, the placeholder that it was created for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) placeholder: Option<TableId>,
}

impl<S: Serialize> Located<S> {
    pub(crate) fn new(schema: S, group: GroupId) -> Self {
        Self { schema, group, partition_layout: None, replicas: Vec::new(), placeholder: None }
    }

    pub(crate) fn to_bytes(&self) -> Result<Vec<u8>, TableError> {
        serde_json::to_vec(self).map_err(|cause| TableError::BadSchema(cause.to_string()))
    }
}

/// A table's stored definition, as this node's replica had it at one moment.
pub(crate) struct StoredDefinition {
    table: TableId,
    bytes: Arc<Vec<u8>>,
    located: Located<Schema>,
}

impl StoredDefinition {
    pub(crate) fn parse(table: TableId, bytes: Arc<Vec<u8>>) -> Result<Self, TableError> {
        let located =
            serde_json::from_slice(&bytes).map_err(|cause| TableError::BadSchema(cause.to_string()))?;
        Ok(Self { table, bytes, located })
    }

    pub(crate) fn schema(&self) -> &Schema {
        &self.located.schema
    }

    /// For a table in a data group, the placeholder that it was created for.
    pub(crate) fn placeholder(&self) -> Option<TableId> {
        self.located.placeholder
    }

    /// The change that replaces the schema and sets the stored indexes, unless the definition has changed since.
    pub(crate) fn replace(self, schema: Schema, indexes: Vec<IndexId>) -> Result<GuardedChange, TableError> {
        let definition = Located { schema, ..self.located }.to_bytes()?;
        Ok(GuardedChange::Redefine {
            table: self.table,
            expected: Vec::clone(&self.bytes),
            definition,
            indexes,
        })
    }
}

/// Serializes a schema into the definition that the store persists for recovery.
pub(crate) fn definition(schema: &Schema) -> Result<Vec<u8>, TableError> {
    serde_json::to_vec(schema).map_err(|cause| TableError::BadSchema(cause.to_string()))
}

/// Describes a table for a group to create. A database has the same table number in every group.
pub(crate) fn new_table(schema: &Schema) -> Result<NewTable, TableError> {
    Ok(NewTable {
        name: schema.name().to_owned(),
        number: database_number(schema.name()).map(|number| number as u32),
        version: schema.version(),
        spec: schema.copy_spec(),
        indexes: schema.index_ids().to_vec(),
        definition: definition(schema)?,
    })
}

/// Like `new_table`. The rows of a table in a data group name the placeholder that they are created for.
pub(crate) fn new_rows(schema: &Schema, placeholder: Option<TableId>) -> Result<NewTable, TableError> {
    let mut new = new_table(schema)?;
    if placeholder.is_some() {
        new.definition = Located { placeholder, ..Located::new(schema, GroupId::MAIN) }.to_bytes()?;
    }
    Ok(new)
}

/// The temporary name under which the replacement of a table is loaded. It is not a valid table name.
pub(crate) fn aside(name: &str) -> String {
    format!("{name}{ASIDE}")
}

/// Finds an open or reserved table by the name in its definition.
pub(crate) fn table_named(store: &Store, name: &str) -> Option<TableId> {
    tables_named(store, name).next()
}

/// Like `table_named`, but returns both a table and its reserved replacement.
pub(crate) fn tables_named(store: &Store, name: &str) -> impl Iterator<Item = TableId> {
    store.copies().into_iter().filter_map(move |copy| {
        let schema = serde_json::from_slice::<Schema>(&copy.definition()).ok()?;
        (schema.name() == name).then(|| copy.id())
    })
}

/// The groups and names that the main group refers to, through open or reserved placeholders.
pub(crate) fn claims(
    main: &Store,
    except: Option<TableId>,
) -> Result<BTreeSet<(GroupId, String)>, TableError> {
    let mut claims = BTreeSet::new();
    for copy in main.copies().iter().filter(|copy| Some(copy.id()) != except) {
        let definition = copy.definition();
        // A placeholder without a definition is being created right now, so it has no rows yet.
        if !definition.is_empty() {
            let located = serde_json::from_slice::<Located<Schema>>(&definition);
            let Located { schema, group, .. } =
                located.map_err(|cause| TableError::BadSchema(cause.to_string()))?;
            claims.insert((group, schema.name().to_owned()));
        }
    }
    Ok(claims)
}

/// Derives a partition's group number from the ID of its placeholder. The number never collides with that of
/// a Raft group. The partition's table is numbered like other eventually consistent tables.
pub(crate) fn group_of_placeholder(placeholder: TableId) -> GroupId {
    GroupId(placeholder.number() * GroupSlot::COUNT + GroupId::EVENTUAL.0)
}

/// The index in `databases` for a table ID. A database has the same table number in every store.
pub(super) fn database_index(table: TableId) -> usize {
    table.number() as usize
}

/// Whether this is the ID of one of `db0`…`db15`, as opposed to a partition or a user table.
pub(crate) fn is_numbered(table: TableId) -> bool {
    database_index(table) < DATABASES
}

/// Parses the number from `db0`…`db15`. These names are reserved.
#[must_use]
pub fn database_number(name: &str) -> Option<usize> {
    let number = name.strip_prefix("db")?;
    let canonical = number == "0" || !number.starts_with('0');
    number.parse().ok().filter(|number| canonical && *number < DATABASES)
}

pub(super) fn partition_name(database: usize, number: u32) -> String {
    format!("db{database}:{number}")
}

/// Parses the name `dbN:M` of a database's partition into `N` and `M`. `M` is unique only within the
/// database.
#[must_use]
pub fn partition_number(name: &str) -> Option<(usize, u32)> {
    let (database, number) = name.split_once(':')?;
    let database = database_number(database)?;
    let number: u32 = number.parse().ok()?;
    let is_one = (FIRST_NUMBER..FIRST_NUMBER + PARTITION_NUMBERS).contains(&number);
    (is_one && partition_name(database, number) == name).then_some((database, number))
}

/// Splits the name of a partition into that of its table or database, and its number.
pub(crate) fn parent_of(name: &str) -> Option<(&str, u32)> {
    partition_of(name).or_else(|| Some((name.split_once(':')?.0, partition_number(name)?.1)))
}

/// Returns the parent table's name, given the name of a partition.
#[must_use]
pub fn table_of_partition(name: &str) -> Option<&str> {
    partition_of(name).map(|(table, _)| table)
}

/// Rejects a partition name where a whole table is required. Writing or altering a partition directly could
/// misplace or lose records.
///
/// # Errors
/// `Unsupported` if `name` is a partition of a table.
pub fn check_whole(name: &str) -> Result<(), TableError> {
    match partition_of(name) {
        Some(_) => Err(TableError::Unsupported { table: name.to_owned(), cause: PART }),
        None => Ok(()),
    }
}

impl Schema {
    /// Whether the name belongs to a database or a partition, so that no user table with this schema can be created.
    #[doc(hidden)]
    #[must_use]
    pub fn has_reserved_name(&self) -> bool {
        database_number(self.name()).is_some()
            || table_of_partition(self.name()).is_some()
            || self.is_reserved_for_partition()
    }

    /// Whether only a partition of a database can have this name and placement.
    pub(crate) fn is_reserved_for_partition(&self) -> bool {
        let is_eventual_subset =
            self.is_eventual() && self.partitions().is_none() && *self.placement() != Placement::All;
        partition_number(self.name()).is_some_and(|(_, number)| {
            number < FIRST_SHARED_NUMBER || is_eventual_subset || self.is_database_partition()
        })
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_json_text;

    use super::*;

    #[test]
    fn the_main_group_reads_the_location_of_a_placeholder() {
        let definition = Located::new(Schema::builder("t").build().unwrap(), GroupId(7)).to_bytes().unwrap();
        let garbage = mnemon_control::Garbage::of(TableId(1), &definition, true).unwrap();
        assert_eq!((garbage.group, garbage.name.as_str()), (GroupId(7), "t"));
    }

    #[test]
    fn the_encoding_is_pinned() {
        include_str!("../../tests/formats/placeholders.jsonl")
            .lines()
            .for_each(pin_json_text::<Located<Schema>>);
    }
}
