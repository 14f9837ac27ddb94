//! A table's validated schema: its record layout and storage settings.
//!
//! Invariant: every [`Schema`] has passed validation, whether it was built, altered or read from a log, and
//! is immutable. This module does not apply schema changes, build indexes or store rows.

mod attribute;
mod builder;
mod check;
mod choice;
mod collations;
mod defaults;
mod definition;
mod history;
mod indexes;
mod placement;
mod record_type;
mod reshape;
mod settings;

pub use attribute::{Attribute, AttributeType, parse_attributes};
pub use builder::SchemaBuilder;
pub use choice::{AccessMode, Consistency, Storage, durability_text, parse_durability};
pub use history::{DefinitionHistory, SettingValue};
pub use indexes::IndexSpec;
pub use mnemon_store::Kind;
pub use placement::Placement;
pub use record_type::{FieldType, RecordType};
pub use reshape::{Column, Reshape};

pub(crate) use check::shortened;
pub(crate) use history::Configuration;

use mnemon_store::{Durability, TableOptions};
use mnemon_term::{Collation, RecordRef, TermRef, key};
use serde::{Deserialize, Serialize};

use crate::TableError;
use crate::history::HistorySetting;
use definition::Definition;
pub(crate) use definition::{MAX_PARTITIONS, PARTITION, PARTITION_NUMBERS, partition_of};

/// The schema of one table.
///
/// The first attribute is the key. A schema is serialized with `serde` for logs, and validated again when it
/// is deserialized.
///
/// ```
/// use mnemon_table::schema::{AttributeType, Kind, Schema};
/// use mnemon_term::{Record, Term};
///
/// let users = Schema::builder("users")
///     .kind(Kind::OrderedSet)
///     .attribute("id", AttributeType::Int)
///     .attribute("name", AttributeType::String)
///     .attribute("age", AttributeType::Int)
///     .index("age")
///     .build()?;
/// assert_eq!(users.place_of("age"), Some(2));
///
/// let ada = Record::new(&[Term::from(1), Term::from("Ada"), Term::nil()])?;
/// users.check(ada.as_ref())?;
/// let wrong = Record::new(&[Term::from(2), Term::from("Bob"), Term::from("old")])?;
/// assert!(users.check(wrong.as_ref()).is_err());
/// # Ok::<(), mnemon_table::TableError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Definition", into = "Definition")]
pub struct Schema(Definition);

impl Schema {
    /// The [annotation](Self::annotation) of a table of locks. A restore leaves such a table unchanged.
    pub const LOCKS_ANNOTATION: &str = "mnemon.locks";

    /// Returns a builder for a new table's schema. The default is a local, unbounded, writable `set` in RAM
    /// with the attributes `key` and `val`.
    pub fn builder(name: impl Into<String>) -> SchemaBuilder {
        SchemaBuilder::new(name.into())
    }

    /// Returns a builder that starts from this schema, with the version incremented.
    pub fn alter(&self) -> SchemaBuilder {
        SchemaBuilder::from_definition(&self.0)
    }

    /// The table's name.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// The table kind.
    pub fn kind(&self) -> Kind {
        self.0.kind
    }

    /// The attributes in order; never empty, the first one is the key.
    pub fn attributes(&self) -> &[Attribute] {
        &self.0.attributes
    }

    /// The attribute names in order, as the JSON functions of `mnemon_term` expect them. Allocates.
    pub fn attribute_names(&self) -> Vec<&str> {
        self.0.attributes.iter().map(Attribute::name).collect()
    }

    /// The Rust field name of each attribute. Allocates.
    pub fn field_names(&self) -> Vec<&str> {
        if self.knows_fields() {
            return self.0.fields.iter().map(String::as_str).collect();
        }
        self.attribute_names()
    }

    pub(crate) fn is_reshaped_by(&self, id: u64) -> bool {
        self.0.reshaped_by == Some(id)
    }

    pub(crate) fn set_reshaped_by(&mut self, id: u64) {
        self.0.reshaped_by = Some(id);
    }

    /// Returns this schema as an unpartitioned local table.
    pub(crate) fn unpartitioned(&self) -> Result<Self, TableError> {
        self.alter().version(self.version()).unpartitioned().placement(Placement::Local).build()
    }

    /// Whether the table was created for a Rust type, whose fields are [`field_names`](Self::field_names).
    pub fn knows_fields(&self) -> bool {
        self.0.fields.len() == self.arity()
    }

    /// How many attributes a record has.
    pub fn arity(&self) -> usize {
        self.0.attributes.len()
    }

    /// Whether the table may be written.
    pub fn access(&self) -> AccessMode {
        self.0.access
    }

    /// Where rows are stored. It is `Disc` if the replicas differ.
    pub fn storage(&self) -> Storage {
        self.0.storage
    }

    /// Whether any replica is disk-only.
    pub fn has_disc_only_replica(&self) -> bool {
        self.0.has_disc_only_replica()
    }

    /// The text that a client has stored with the table. Mnemon does not interpret it.
    pub fn annotation(&self) -> Option<&str> {
        self.0.annotation.as_deref()
    }

    /// Set while Erlang clients use explicit locks on the table. Their transactions then check for such locks.
    #[must_use]
    pub fn lock_epoch(&self) -> Option<u64> {
        self.0.lock_epoch
    }

    /// Whether the table refuses to be dropped, cleared or restored.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        self.0.is_protected
    }

    pub(crate) fn history(&self) -> Option<HistorySetting> {
        self.0.history_setting
    }

    /// When commits are synced, if the table is kept on disk.
    pub fn durability(&self) -> Durability {
        self.0.durability
    }

    /// Which nodes hold rows.
    pub fn placement(&self) -> &Placement {
        &self.0.placement
    }

    /// The consistency model of the table's replicas.
    pub fn consistency(&self) -> Consistency {
        self.0.consistency
    }

    /// The number of partitions, if the table is partitioned.
    pub fn partitions(&self) -> Option<u32> {
        Some(self.0.partitions).filter(|count| *count > 0)
    }

    /// Whether the schema was built with [`SchemaBuilder::of_database`].
    pub(crate) fn is_of_database(&self) -> bool {
        self.0.of_database
    }

    /// Returns the schema of one partition, with the given placement and its share of the size limits.
    pub(crate) fn partition(&self, number: u32, placement: Placement) -> Result<Self, TableError> {
        self.alter().version(self.version()).of_partition(number).placement(placement).build()
    }

    /// Whether the table belongs in the main replication group, which spans all nodes and stores its tables
    /// on disk.
    pub(crate) fn belongs_to_main_group(&self) -> bool {
        *self.placement() == Placement::All && self.storage() == Storage::Disc
    }

    /// Whether [`Placement::Local`] was requested for the table. A table that is local by default may hold data that
    /// its users take for shared.
    pub fn is_declared_local(&self) -> bool {
        self.0.is_declared_local
    }

    /// Whether the schema was built before the node knew the default placement that it needs.
    pub(crate) fn lacks_placement(&self) -> bool {
        self.0.lacks_placement
    }

    /// The default time to live of a row, measured from its last write.
    pub fn ttl_ms(&self) -> Option<u64> {
        self.0.ttl_ms
    }

    /// The maximum number of rows (keys, in a bag).
    pub fn max_entries(&self) -> Option<u64> {
        self.0.max_entries
    }

    /// The maximum memory used by the rows, in bytes.
    pub fn max_bytes(&self) -> Option<u64> {
        self.0.max_bytes
    }

    /// The load priority at startup. Higher values load first.
    pub fn load_order(&self) -> i32 {
        self.0.load_order
    }

    /// The schema version, which starts at 1 and increases with each change.
    pub fn version(&self) -> u64 {
        self.0.version
    }

    /// The names of the migrations that were applied, oldest first.
    pub fn migrations(&self) -> &[String] {
        &self.0.migrations
    }

    /// Whether a record has the same meaning and the same key bytes under both schemas.
    pub fn has_records_of(&self, other: &Self) -> bool {
        self.attributes() == other.attributes()
            && self.migrations() == other.migrations()
            && self.collation(0) == other.collation(0)
    }

    /// Like [`has_records_of`](Self::has_records_of), and each attribute also belongs to the same Rust field.
    pub fn has_fields_of(&self, other: &Self) -> bool {
        std::ptr::eq(self, other) || self.has_records_of(other) && self.field_names() == other.field_names()
    }

    /// The position of the named attribute. O(attributes).
    pub fn place_of(&self, name: &str) -> Option<u16> {
        let place = self.0.attributes.iter().position(|attribute| attribute.name() == name)?;
        u16::try_from(place).ok()
    }

    /// The options that the store needs for this table.
    pub fn copy_spec(&self) -> TableOptions {
        // Replicated tables are logged by their group instead, which also decides which replicas are disk-only.
        let is_logged_here = self.0.placement == Placement::Local && self.0.storage.is_on_disc();
        TableOptions {
            max_entries: self.0.max_entries,
            max_bytes: self.0.max_bytes,
            disc: is_logged_here.then_some(self.0.durability),
            disc_only: is_logged_here && self.0.storage == Storage::DiscOnly,
            ..TableOptions::new(self.0.kind)
        }
    }

    /// Appends the encoding of a key of this table. O(size of the key).
    pub fn encode_key<'t>(&self, key: impl Into<TermRef<'t>>, out: &mut Vec<u8>) {
        match self.collation(0) {
            Collation::Plain => key::encode(key, self.0.kind.keying(), out),
            collation => collation.encode(key.into(), out),
        }
    }

    /// Appends the encoded key of a record. Appends nothing if the record's bytes are malformed, which
    /// [`check`](Self::check) would reject.
    pub fn key_of(&self, record: RecordRef<'_>, out: &mut Vec<u8>) {
        if let Some(key) = record.key() {
            self.encode_key(key, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users() -> Schema {
        Schema::builder("users")
            .attribute("id", AttributeType::Int)
            .attribute("name", AttributeType::String)
            .attribute("age", AttributeType::Any)
            .index("age")
            .index("name")
            .ttl_ms(5)
            .max_entries(7)
            .build()
            .unwrap()
    }

    #[test]
    fn defaults_are_those_of_mnesia() {
        let schema = Schema::builder("t").build().unwrap();
        assert_eq!(schema.attribute_names(), ["key", "val"]);
        assert_eq!(schema.kind(), Kind::Set);
        assert_eq!(schema.access(), AccessMode::ReadWrite);
        assert_eq!((schema.storage(), schema.placement()), (Storage::Ram, &Placement::Local));
        assert_eq!((schema.version(), schema.ttl_ms(), schema.max_bytes()), (1, None, None));
        assert_eq!(schema.copy_spec(), TableOptions::new(Kind::Set));
    }

    #[test]
    fn attribute_positions_are_found_by_name() {
        let users = users();
        assert_eq!(users.indexes(), [1, 2]);
        assert_eq!((users.place_of("id"), users.place_of("age")), (Some(0), Some(2)));
        assert_eq!(users.place_of("nick"), None);
        assert_eq!(users.copy_spec().max_entries, Some(7));
    }

    #[test]
    fn key_encoding_depends_on_the_table_kind() {
        let (int, float) = (TermRef::Int(1), TermRef::Float(1.0));
        let bytes = |kind, key: TermRef<'_>| {
            let mut bytes = Vec::new();
            Schema::builder("t").kind(kind).build().unwrap().encode_key(key, &mut bytes);
            bytes
        };
        assert_eq!(bytes(Kind::OrderedSet, int), bytes(Kind::OrderedSet, float));
        assert_ne!(bytes(Kind::Set, int), bytes(Kind::Set, float));
        assert_ne!(bytes(Kind::Bag, int), bytes(Kind::Bag, float));
    }

    #[test]
    fn altering_a_schema_increments_its_version() {
        let users = users();
        let next = users.alter().unindex("age").ttl_ms(None).access(AccessMode::ReadOnly).build().unwrap();
        assert_eq!((next.version(), next.indexes(), next.ttl_ms()), (2, &[1][..], None));
        assert_eq!(next.attributes(), users.attributes());
        assert_eq!(next.access(), AccessMode::ReadOnly);
    }

    #[test]
    fn a_deserialized_schema_is_validated() {
        let text = serde_json::to_string(&users()).unwrap();
        assert_eq!(serde_json::from_str::<Schema>(&text).unwrap(), users());
        for (from, to) in [("\"users\"", "\"\""), ("[1,2]", "[0]"), ("[1,2]", "[2,2]"), ("[1,2]", "[9]")] {
            assert!(text.contains(from));
            let broken = serde_json::from_str::<Schema>(&text.replace(from, to));
            assert!(broken.is_err(), "{to}");
        }
    }

    #[test]
    fn a_schema_from_before_there_was_a_load_order_is_read() {
        let schema = Schema::builder("t").load_order(-3).build().unwrap();
        let text = serde_json::to_string(&schema).unwrap();
        assert_eq!(serde_json::from_str::<Schema>(&text).unwrap().load_order(), -3);
        let older = text.replace(",\"load_order\":-3", "");
        assert_ne!(older, text);
        assert_eq!(serde_json::from_str::<Schema>(&older).unwrap().load_order(), 0);
    }
}
