//! Builds a schema from the defaults or from an existing schema.

use mnemon_store::{Durability, Kind};

use crate::TableError;
use crate::history::HistorySetting;
use crate::schema::definition::{Definition, PARTITION, check_new_name};
use crate::schema::record_type::RecordTypeCell;
use crate::schema::{
    AccessMode, Attribute, AttributeType, Consistency, IndexSpec, Placement, Schema, Storage,
};

/// Builds a [`Schema`]; everything is checked by [`build`](Self::build).
#[derive(Clone, Debug)]
#[must_use = "a builder does nothing until it is built"]
pub struct SchemaBuilder {
    definition: Definition,
    indexes: Vec<IndexSpec>,
    /// Whether the storage was set explicitly.
    has_storage: bool,
    /// Whether the placement is the node's default.
    has_default_placement: bool,
    /// Whether the table already exists, so that its name needs no validation.
    is_existing_table: bool,
}

impl SchemaBuilder {
    pub(crate) fn new(name: String) -> Self {
        let definition = Definition {
            name,
            kind: Kind::Set,
            attributes: Vec::new(),
            indexes: Vec::new(),
            indexed_positions: Vec::new(),
            access: AccessMode::default(),
            storage: Storage::default(),
            durability: Durability::default(),
            placement: Placement::default(),
            ttl_ms: None,
            max_entries: None,
            max_bytes: None,
            version: 1,
            load_order: 0,
            fields: Vec::new(),
            consistency: Consistency::default(),
            partitions: 0,
            of_database: false,
            defaults: Vec::new(),
            migrations: Vec::new(),
            annotation: None,
            reshaped_by: None,
            collations: Vec::new(),
            lock_epoch: None,
            is_protected: false,
            is_declared_local: false,
            definition_history: None,
            history_setting: None,
            lacks_placement: false,
            record_type: RecordTypeCell::default(),
        };
        Self {
            definition,
            indexes: Vec::new(),
            has_storage: false,
            has_default_placement: false,
            is_existing_table: false,
        }
    }

    pub(crate) fn from_definition(definition: &Definition) -> Self {
        let indexes = definition.indexes.iter().map(|id| IndexSpec::of(definition, id)).collect();
        let version = definition.version.saturating_add(1);
        let definition = Definition { version, ..definition.clone() };
        Self { definition, indexes, has_storage: true, has_default_placement: false, is_existing_table: true }
    }

    /// Marks a partition of a database whose name a user table could also have.
    pub(crate) fn of_database(mut self, is_marked: bool) -> Self {
        self.definition.of_database = is_marked;
        self
    }

    /// Sets the table kind. Default: `set`.
    pub fn kind(mut self, kind: Kind) -> Self {
        self.definition.kind = kind;
        self
    }

    /// Adds an attribute. The first one is the key. If none are added, they are `key` and `val`.
    pub fn attribute(mut self, name: impl Into<String>, takes: AttributeType) -> Self {
        self.definition.attributes.push(Attribute::new(name, takes));
        self.definition.defaults.clear();
        self
    }

    /// Replaces all attributes. Indexes and collations are kept by attribute name, and the key keeps its collation.
    pub fn attributes(mut self, attributes: impl IntoIterator<Item = Attribute>) -> Self {
        let old = std::mem::replace(&mut self.definition.attributes, attributes.into_iter().collect());
        let collation = |(place, new): (usize, &Attribute)| {
            let origin = if place == 0 { Some(0) } else { old.iter().position(|of| of.name() == new.name()) };
            origin.and_then(|origin| self.definition.collations.get(origin)).cloned().unwrap_or_default()
        };
        self.definition.collations = self.definition.attributes.iter().enumerate().map(collation).collect();
        self.definition.fields.clear();
        self.definition.defaults.clear();
        self.definition.record_type = RecordTypeCell::default();
        self
    }

    /// Sets the Rust field name of each attribute. Call this after setting the attributes.
    pub fn fields(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.definition.fields = names.into_iter().map(Into::into).collect();
        self
    }

    /// Records that a named migration was applied.
    pub fn migration(mut self, name: impl Into<String>) -> Self {
        self.definition.migrations.push(name.into());
        self
    }

    pub(crate) fn lock_epoch(mut self, epoch: Option<u64>) -> Self {
        self.definition.lock_epoch = epoch;
        self
    }

    /// See [`Schema::is_protected`]. Programs use `Node::set_protected`, which checks the cluster's format level.
    #[doc(hidden)]
    pub fn protected(mut self, is_protected: bool) -> Self {
        self.definition.is_protected = is_protected;
        self
    }

    /// Programs use `Node::set_history`, which checks the cluster's format level.
    pub(crate) fn history(mut self, setting: Option<HistorySetting>) -> Self {
        self.definition.history_setting = setting;
        self
    }

    /// Stores a text with the table; see [`Schema::annotation`].
    pub fn annotation(mut self, text: impl Into<String>) -> Self {
        self.definition.annotation = Some(text.into());
        self
    }

    /// Adds an index on an attribute, or on several that are joined with `+`.
    pub fn index(self, name: impl Into<String>) -> Self {
        self.index_spec(IndexSpec::new(name, false))
    }

    /// Like [`index`](Self::index), but no two records may have the same values.
    pub fn unique(self, name: impl Into<String>) -> Self {
        self.index_spec(IndexSpec::new(name, true))
    }

    /// Adds an index.
    pub fn index_spec(mut self, spec: IndexSpec) -> Self {
        self.indexes.push(spec);
        self
    }

    /// Removes the index of this name, if there is one.
    pub fn unindex(self, name: &str) -> Self {
        self.retain_indexes(|index| index.name != name)
    }

    /// Removes the indexes for which `keep` returns `false`.
    pub fn retain_indexes(mut self, keep: impl FnMut(&IndexSpec) -> bool) -> Self {
        self.indexes.retain(keep);
        self
    }

    /// Sets the access mode. Default: writable.
    pub fn access(mut self, access: AccessMode) -> Self {
        self.definition.access = access;
        self
    }

    /// Sets the storage. Default: RAM, or RAM and disk for a replicated table with strong consistency.
    pub fn storage(mut self, storage: Storage) -> Self {
        self.definition.storage = storage;
        self.has_storage = true;
        self
    }

    /// Sets the storage to use unless one is set explicitly.
    pub(crate) fn default_storage(mut self, storage: Storage) -> Self {
        self.definition.storage = storage;
        self
    }

    /// Sets when commits on a disk table are synced. Default: before they are acknowledged.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.definition.durability = durability;
        self
    }

    /// Selects whether replicas agree on each write (the default) or accept writes independently. `Eventual`
    /// defaults to all nodes and RAM storage.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.definition.consistency = consistency;
        self
    }

    /// Sets which nodes store the rows. Default: only this node, or the cluster's default for a builder from
    /// [`Catalog::schema`](crate::Catalog::schema).
    pub fn placement(mut self, placement: Placement) -> Self {
        self.definition.is_declared_local |= std::mem::take(&mut self.has_default_placement);
        self.definition.lacks_placement = false;
        self.definition.placement = placement;
        self
    }

    /// Sets the placement to use unless one is set explicitly. `None` if it is not known yet.
    pub(crate) fn default_placement(mut self, placement: Option<Placement>) -> Self {
        self.definition.lacks_placement = placement.is_none();
        self.definition.placement = placement.unwrap_or_default();
        Self { has_default_placement: true, ..self }
    }

    /// Records that a local table is meant to be local.
    pub(crate) fn declared_local(mut self) -> Self {
        self.definition.is_declared_local = true;
        self
    }

    /// Sets the time to live of a row, measured from its last write. With `None`, the default, rows do not
    /// expire.
    pub fn ttl_ms(mut self, ttl_ms: impl Into<Option<u64>>) -> Self {
        self.definition.ttl_ms = ttl_ms.into();
        self
    }

    /// Limits the number of rows. In a bag this limits keys, since the records of a key are stored and
    /// evicted together.
    pub fn max_entries(mut self, max_entries: impl Into<Option<u64>>) -> Self {
        self.definition.max_entries = max_entries.into();
        self
    }

    /// Limits the memory used by the rows, in bytes.
    pub fn max_bytes(mut self, max_bytes: impl Into<Option<u64>>) -> Self {
        self.definition.max_bytes = max_bytes.into();
        self
    }

    /// Sets the load priority at startup, like Mnesia's `load_order`. Higher values load first, and among
    /// equal values the smallest table does. Default: 0.
    pub fn load_order(mut self, load_order: i32) -> Self {
        self.definition.load_order = load_order;
        self
    }

    /// Sets the number of partitions. The placement gives the number of replicas of each.
    pub fn partitioned(mut self, partitions: u32) -> Self {
        // Map 0 to an out-of-range value, so that `build` rejects it.
        self.definition.partitions = if partitions == 0 { u32::MAX } else { partitions };
        self
    }

    /// Sets the table's name.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.definition.name = name.into();
        self
    }

    /// Removes the partitioning.
    #[doc(hidden)]
    pub fn unpartitioned(mut self) -> Self {
        self.definition.partitions = 0;
        self
    }

    pub(crate) fn of_partition(mut self, number: u32) -> Self {
        let count = u64::from(self.definition.partitions.max(1));
        let share = |bound: u64| bound.div_ceil(count);
        let definition = &mut self.definition;
        definition.name = format!("{}{PARTITION}{number}", definition.name);
        definition.max_entries = definition.max_entries.map(share);
        definition.max_bytes = definition.max_bytes.map(share);
        definition.partitions = 0;
        self
    }

    /// Sets the schema version. Default: 1, or the previous version plus one after [`Schema::alter`].
    pub fn version(mut self, version: u64) -> Self {
        self.definition.version = version;
        self
    }

    /// Validates and returns the schema.
    ///
    /// # Errors
    /// `BadSchema` if a name has characters other than `A-Z a-z 0-9 _ . -` (table names also allow `:`),
    /// begins with `-` or is longer than 255 bytes; if there are more than
    /// [`MAX_ARITY`](mnemon_term::MAX_ARITY) attributes or duplicate names; if an index is on the key, on an
    /// unknown attribute or duplicated; if a bag or an eventual table has a unique index; or if a
    /// limit is 0.
    pub fn build(self) -> Result<Schema, TableError> {
        let Self { mut definition, indexes, has_storage, has_default_placement, is_existing_table } = self;
        if !is_existing_table {
            check_new_name(&definition.name)?;
        }
        if definition.consistency == Consistency::Eventual {
            if has_default_placement || definition.placement == Placement::Local {
                (definition.placement, definition.lacks_placement) = (Placement::All, false);
            }
            if !has_storage {
                definition.storage = Storage::Ram;
            }
        } else if definition.placement != Placement::Local && !has_storage && !has_default_placement {
            definition.storage = Storage::Disc;
        }
        if definition.attributes.is_empty() {
            definition.attributes =
                ["key", "val"].map(|name| Attribute::new(name, AttributeType::Any)).into();
        }
        definition.indexes =
            indexes.iter().map(|spec| spec.resolve(&definition)).collect::<Result<_, _>>()?;
        Schema::try_from(definition)
    }
}
