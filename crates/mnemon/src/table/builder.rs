//! The table builder, which also checks that the Rust type matches the schema.

use std::convert::Infallible;
use std::fmt::Display;
use std::future::IntoFuture;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::Durability;
use mnemon_table::schema::{
    AccessMode, Attribute, Consistency, IndexSpec, Kind, Placement, Schema, SchemaBuilder, Storage,
    parse_attributes,
};
use mnemon_table::{Catalog, TableError as Error};
use mnemon_term::{Collation, Notes, to_record_with_notes};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::differences::{OnDifference, Setting};
use super::migrations::Migration;
use super::opening::{OpenOptions, collated, create, open};
use super::{Table, to_ms};
use crate::derive_support::DeclaredField;
use crate::field_info::fields_of;
use crate::layout::{fits, place_of_field, unknown_attributes, with_fields};
use crate::node::transform::attributes_of;
use crate::shape::{Shape, names_of, sample_with_fields, shape_of};
use crate::spans;
use crate::table_wait::TableWait;
use crate::typed_record::DeclaredIndex;

/// Pause between attempts to open a table that is being created or transformed.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Defines a table. Await the builder to create it. Returned by
/// [`Node::create_table`](crate::Node::create_table) and by
/// [`Node::open_or_create`](crate::Node::open_or_create), which also opens an existing table.
///
/// The default is an unbounded `set` whose attributes are named after the fields of `T`. It uses the node's
/// default storage: RAM, plus disk if there is a [data directory](crate::NodeBuilder::data).
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
/// use mnemon::{Kind, Node};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Serialize, Deserialize)]
/// # struct Session { token: String, user: u32 }
///
/// let node = Node::builder().start().await?;
/// let sessions = node
///     .create_table::<Session>("sessions")
///     .index("user")
///     .ttl(Duration::from_secs(3_600))
///     .max_entries(100_000)
///     .await?;
/// assert_eq!(sessions.schema().attribute_names(), ["token", "user"]);
///
/// // A tuple has no field names, so name the attributes explicitly.
/// let edges = node
///     .create_table::<(u32, u32, f64)>("edges")
///     .attributes("from:int, to:int, weight:float")
///     .kind(Kind::Bag)
///     .await?;
/// edges.write(&(1, 2, 0.5)).await?;
/// # Ok(()) }
/// ```
#[must_use = "a table builder does nothing until it is awaited"]
pub struct TableBuilder<T> {
    catalog: Arc<Catalog>,
    name: String,
    schema: Result<SchemaBuilder, Error>,
    /// Whether to open the table if it already exists.
    opens: bool,
    options: OpenOptions,
    /// The indexes that the record type declares.
    declared_indexes: &'static [DeclaredIndex],
    declared_fields: &'static [DeclaredField],
    /// Replaces the collation of the key's type.
    key_collation: Option<Collation>,
    /// Whether settings that the node cannot provide are ignored.
    is_for_development: bool,
    records: PhantomData<fn(T) -> T>,
}

impl<T> TableBuilder<T> {
    pub(crate) fn new(catalog: Arc<Catalog>, name: String, is_for_development: bool) -> Self {
        let schema = Ok(catalog.schema(name.clone()));
        Self {
            catalog,
            name,
            schema,
            opens: false,
            options: OpenOptions::default(),
            declared_indexes: &[],
            declared_fields: &[],
            key_collation: None,
            is_for_development,
            records: PhantomData,
        }
    }

    pub(crate) fn or_open(self) -> Self {
        Self { opens: true, ..self }
    }

    pub(crate) fn with_declarations(
        self,
        declared_indexes: &'static [DeclaredIndex],
        declared_fields: &'static [DeclaredField],
    ) -> Self {
        Self { declared_indexes, declared_fields, ..self }
    }

    pub(crate) fn key_collation(self, collation: Collation) -> Self {
        Self { key_collation: Some(collation), ..self }
    }

    fn with(mut self, change: impl FnOnce(SchemaBuilder) -> SchemaBuilder) -> Self {
        self.schema = self.schema.map(change);
        self
    }

    fn set(mut self, setting: Setting, change: impl FnOnce(SchemaBuilder) -> SchemaBuilder) -> Self {
        let needs_cluster = matches!(setting, Setting::Copies | Setting::Partitions | Setting::Consistency);
        let lacks_disc = setting == Setting::Storage && !self.catalog.has_place_for(Storage::Disc);
        if self.is_for_development && (needs_cluster || lacks_disc) {
            return self;
        }
        self.options.explicit.insert(setting);
        self.with(change)
    }

    /// Selects how [`open_or_create`](crate::Node::open_or_create) handles a [`Setting`] in which the existing table
    /// differs from this definition. Omitted settings other than the bounds and the time to live are not compared.
    /// Default: [`OnDifference::Strengthen`].
    pub fn on_difference(mut self, handling: OnDifference) -> Self {
        self.options.on_difference = handling;
        self
    }

    /// Removes the bounds, the time to live and the unique indexes that an existing table has from earlier definitions,
    /// unless this one has them. Without this, a new definition that omits a bound or the time to live fails to open, and
    /// a unique index is listed in [`Table::differences`]. Records keep the expiry that they have until their next write.
    ///
    /// A program that still declares a unique index adds it again when it starts.
    pub fn remove_undeclared(mut self) -> Self {
        self.options.removes_undeclared = true;
        self
    }

    /// Keeps the bounds and the time to live that this definition omits, instead of failing. For the tables that Mnemon
    /// defines itself, whose users cannot change the definition.
    #[doc(hidden)]
    pub fn keep_undeclared(mut self) -> Self {
        self.options.keeps_undeclared = true;
        self
    }

    /// Declares that the default of a field never changes. When the field is added to an existing table, its default is
    /// stored for the records that older programs insert. `field` is the name that serde uses.
    ///
    /// Adding a field fails without this or [`varying_default`](Self::varying_default) if its default contains a number
    /// above 1970, because it may then be the current time.
    pub fn constant_default(mut self, field: impl Into<String>) -> Self {
        self.options.defaults.insert(field.into(), true);
        self
    }

    /// Declares that the default of a field depends on the time, the node or the like, so it must not be stored in advance.
    /// Older programs insert `nil` instead; see `docs/how-to/deploying.md` in the repository.
    pub fn varying_default(mut self, field: impl Into<String>) -> Self {
        self.options.defaults.insert(field.into(), false);
        self
    }

    /// Adds a named migration, which converts every record of an existing table. List migrations oldest first.
    /// [`open_or_create`](crate::Node::open_or_create) applies the missing migrations, each atomically and once
    /// per cluster. A new table counts as having them all.
    ///
    /// A program that does not list the table's latest migration can no longer use the table. Indexes on removed
    /// fields are dropped. Otherwise this works like [`transform_table`](crate::Node::transform_table), so `change`
    /// must keep the key and may be called several times for one record.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = mnemon::Node::builder().start().await?;
    /// type Price = (String, u64);
    ///
    /// node.open_or_create::<Price>("prices").await?.write(&("nuts".into(), 7)).await?;
    /// for _restart in 0..2 {
    ///     let to_cents = |(article, euros): Price| (article, euros * 100);
    ///     let prices = node.open_or_create::<Price>("prices").migration("cents", to_cents).await?;
    ///     assert_eq!(prices.read("nuts").await?, Some(("nuts".into(), 700)));
    /// }
    /// # Ok(()) }
    /// ```
    pub fn migration<Old, New>(self, name: &str, change: impl Fn(Old) -> New + Send + 'static) -> Self
    where
        Old: DeserializeOwned + 'static,
        New: Serialize + DeserializeOwned + 'static,
    {
        self.try_migration(name, move |old| Ok::<_, Infallible>(change(old)))
    }

    /// Like [`migration`](Self::migration), for a conversion that can fail. Opening then fails with [`Error::BadRecord`],
    /// which has the record's key and the error's text, and this migration changes nothing.
    pub fn try_migration<Old, New, E: Display>(
        mut self,
        name: &str,
        change: impl Fn(Old) -> Result<New, E> + Send + 'static,
    ) -> Self
    where
        Old: DeserializeOwned + 'static,
        New: Serialize + DeserializeOwned + 'static,
    {
        let context = format!("the migration {name:?} has failed");
        let change = move |old| change(old).map_err(|cause| format!("{context}: {cause}"));
        if self.options.migrations.iter().any(|earlier| earlier.name == name) {
            let cause = format!("table {:?}: two migrations have the name {name:?}", self.name);
            self.schema = Err(Error::BadSchema(cause));
        }
        self.options.migrations.push(Migration::new(name.to_owned(), change));
        self.with(|schema| schema.migration(name))
    }

    /// Sets the table kind: [`Kind::Set`] (the default), [`Kind::OrderedSet`] for range queries, or
    /// [`Kind::Bag`] for multiple records per key.
    pub fn kind(mut self, kind: Kind) -> Self {
        self.options.kind = Some(kind);
        self.with(|schema| schema.kind(kind))
    }

    /// Names the attributes explicitly, key first, instead of using the field names of `T`: `id, name`, or
    /// `id:int, name:string` to also type-check records from other writers.
    pub fn attributes(mut self, attributes: &str) -> Self {
        self.options.explicit.insert(Setting::Attributes);
        self.schema = self.schema.and_then(|schema| Ok(schema.attributes(parse_attributes(attributes)?)));
        self
    }

    /// Adds an index on this attribute for [queries](Table::find). Each index uses about as much
    /// memory as its values and keys, and takes an additional lock per write.
    ///
    /// For a composite index, join up to six attributes with `+`, as in `"city+age"`. It serves queries with
    /// equalities on its first attributes, and optionally a range on the next one.
    pub fn index(self, attribute: &str) -> Self {
        self.with(|schema| schema.index(attribute))
    }

    /// Like [`index`](Self::index), but a write or transaction that would give two records the same values fails
    /// with [`Error::Duplicate`]. Records with `None` in one of the attributes are exempt. Bags and eventual tables
    /// cannot have a unique index. On a partitioned table, a write that takes a new value involves all partitions.
    pub fn unique(self, attribute: &str) -> Self {
        self.with(|schema| schema.unique(attribute))
    }

    /// Sets the default time to live of a record, measured from its last write, with millisecond resolution.
    pub fn ttl(self, ttl: Duration) -> Self {
        self.with(|schema| schema.ttl_ms(to_ms(ttl)))
    }

    /// Limits the number of records (keys, in a bag). Above the limit, rarely read records are evicted.
    pub fn max_entries(self, entries: u64) -> Self {
        self.set(Setting::MaxEntries, |schema| schema.max_entries(entries))
    }

    /// Limits the total size of the records. Above the limit, rarely read records are evicted.
    pub fn max_bytes(self, bytes: u64) -> Self {
        self.set(Setting::MaxBytes, |schema| schema.max_bytes(bytes))
    }

    /// Stores records in RAM only, even if the node has a data directory. After a restart the table exists
    /// but is empty.
    pub fn ram(self) -> Self {
        self.set(Setting::Storage, |schema| schema.storage(Storage::Ram).durability(Durability::default()))
    }

    /// Stores the table in RAM and on disk, syncing commits according to `durability`. Requires a data
    /// directory.
    pub fn disc(self, durability: Durability) -> Self {
        self.set(Setting::Storage, |schema| schema.storage(Storage::Disc).durability(durability))
    }

    /// Stores the table on disk only, so it can be larger than memory, syncing commits according to
    /// `durability`. A record that is not in the block cache
    /// ([`Builder::disc_cache_bytes`](crate::NodeBuilder::disc_cache_bytes)) is read from disk on the calling
    /// thread. Size limits are not supported. Requires a data directory.
    pub fn disc_only(self, durability: Durability) -> Self {
        self.set(Setting::Storage, |schema| schema.storage(Storage::DiscOnly).durability(durability))
    }

    /// Selects the nodes that store the table: all ([`Placement::All`], the usual default in a cluster), a subset
    /// ([`Placement::Count`], [`Placement::Nodes`]), or only this one ([`Placement::Local`]). Every node can make
    /// the same [`open_or_create`](crate::Node::open_or_create) call: the first creates the table and the
    /// rest open it. By default a replicated table is stored in RAM and on disk, and a commit returns once a
    /// quorum has synced it.
    ///
    /// A node without a replica forwards operations to a node that has one. The `dirty_` methods need a local
    /// replica. Without one they return [`Error::NoCopy`], which lists the nodes that have one.
    pub fn copies(self, placement: Placement) -> Self {
        self.set(Setting::Copies, |schema| schema.placement(placement))
    }

    /// Splits the table into 1 to 1,024 partitions, so it can be larger than one machine's memory. Set the
    /// number of replicas per partition with [`copies`](Self::copies) and [`Placement::Count`]. Partitions
    /// are spread across the nodes and rebalanced as nodes join and leave. 64 partitions are enough for a
    /// dozen nodes.
    ///
    /// Any node can read, write, count, query and subscribe to the whole table. String keys with the same
    /// `{tag}` belong to the same partition. Transactions may use any partitions of a strong table, and are
    /// fastest within one. Snapshots of several partitions and the `dirty_` methods fail with
    /// [`Error::Unsupported`]. [`max_entries`](Self::max_entries) and
    /// [`max_bytes`](Self::max_bytes) are divided among the partitions. To partition an existing table, use
    /// [`Node::partition_table`](crate::Node::partition_table).
    pub fn partitioned(self, partitions: u32) -> Self {
        self.set(Setting::Partitions, |schema| schema.partitioned(partitions))
    }

    /// Selects whether replicas agree on each write (the default) or accept writes independently. With
    /// [`Consistency::Eventual`], the table is stored in RAM, either on all nodes or on a subset per
    /// [partition](Self::partitioned), and stays writable during network failures. Reads may be stale, so
    /// transactions that read the table, `insert_new` and transformations are rejected.
    pub fn consistency(self, consistency: Consistency) -> Self {
        self.set(Setting::Consistency, |schema| schema.consistency(consistency))
    }

    /// Sets the load priority at startup, like Mnesia's `load_order`. Higher values load first. Default: 0.
    pub fn load_order(self, load_order: i32) -> Self {
        self.set(Setting::LoadOrder, |schema| schema.load_order(load_order))
    }

    /// Whether the table may be written; [`Node::set_access`](crate::Node::set_access) changes it later.
    pub fn access(self, access: AccessMode) -> Self {
        self.set(Setting::Access, |schema| schema.access(access))
    }
}

impl<T: Serialize + DeserializeOwned> TableBuilder<T> {
    /// Builds the schema without creating the table.
    ///
    /// # Errors
    /// [`Error::BadSchema`] if `T` is not a record type, if it has no field names and no attributes were
    /// given, if the numbers of fields and attributes differ, or if [`SchemaBuilder::build`] rejects the
    /// schema.
    pub fn schema(self) -> Result<Schema, Error> {
        self.definition()
    }

    fn definition(&self) -> Result<Schema, Error> {
        let mut schema = self.schema.clone()?;
        if !self.options.explicit.contains(&Setting::Attributes) {
            schema = match shape_of::<T>() {
                Shape::Struct(listed) if names_of::<T>().len() < listed.len() => {
                    schema.attributes(self.attributes_with_aliases()?)
                }
                Shape::Struct(fields) => schema.attributes(parse_attributes(&fields.join(","))?),
                // A pair uses the default attributes `key` and `val`.
                Shape::Tuple(2) => schema,
                Shape::Tuple(_) | Shape::Open => {
                    let cause =
                        "the Rust type has no field names; list them, as in `attributes(\"id, name\")`";
                    return Err(Error::BadSchema(format!("table {:?}: {cause}", self.name)));
                }
                Shape::Other(_) => schema,
            };
        }
        let schema = schema.build()?;
        fits::<T>(&schema)?;
        self.declared_indexes.iter().try_fold(with_fields::<T>(schema)?, |schema, declared| {
            let (fields, names) = (names_of::<T>(), schema.attribute_names());
            let place =
                |index: usize| place_of_field(&schema, index, fields.get(index).copied().unwrap_or_default());
            let attributes =
                declared.fields.iter().map(|index| place(*index).map(|place| names[usize::from(place)]));
            let index =
                IndexSpec::new(attributes.collect::<Result<Vec<_>, _>>()?.join("+"), declared.is_unique);
            if schema.has_index(&index) {
                return Ok(schema);
            }
            schema.alter().unindex(&index.name).index_spec(index).build()
        })
    }

    /// Serde does not say which of a field's names is an alias. An existing table, the derive or a serialized sample does.
    fn attributes_with_aliases(&self) -> Result<Vec<Attribute>, Error> {
        if let Some(table) = self.catalog.get(&self.name).ok().filter(|_| self.opens) {
            let present = table.schema();
            let is_same = fits::<T>(&present).is_ok() && unknown_attributes::<T>(&present).is_empty();
            return Ok(if is_same { present.attributes().to_vec() } else { attributes_of::<T>(&present) });
        }
        let (fields, mut notes) = (names_of::<T>(), Notes { names: Some(Vec::new()), ..Notes::default() });
        let sample = sample_with_fields::<T>(&Vec::from_iter(fields.iter().map(|names| names[0])));
        let sampled =
            sample.and_then(|sample| to_record_with_notes(&sample, &mut notes).ok()).and(notes.names);
        let is_name = |name: &&str| self.declared_fields.iter().all(|field| !field.aliases.contains(name));
        let declared =
            (!self.declared_fields.is_empty()).then(|| fields.concat().into_iter().filter(is_name).collect());
        let Some(written) = declared.or(sampled) else {
            let choices = Vec::from_iter(fields.iter().map(|names| names.join("|"))).join(", ");
            return Err(Error::BadSchema(format!(
                "table {:?}: cannot tell the names of the fields from their aliases; add `.attributes({choices:?})` \
                 with one name for each field",
                self.name
            )));
        };
        let name =
            |names: &&[&'static str]| *names.iter().find(|name| written.contains(name)).unwrap_or(&names[0]);
        parse_attributes(&Vec::from_iter(fields.iter().map(name)).join(","))
    }
}

impl<T: Serialize + DeserializeOwned + 'static> IntoFuture for TableBuilder<T> {
    type Output = Result<Table<T>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Creates the table.
    ///
    /// # Errors
    /// [`Error::TableExists`], and the errors of [`schema`](TableBuilder::schema).
    fn into_future(self) -> Self::IntoFuture {
        let (schema, Self { catalog, opens, options, declared_fields, key_collation, .. }) =
            (self.definition(), self);
        Box::pin(async move {
            let mut fields = fields_of::<T>(declared_fields);
            if let (Some(collation), Some([key, ..])) = (key_collation, Arc::get_mut(&mut fields)) {
                key.typing.comparison = collation.into();
            }
            let schema = collated::<T>(&schema?, &fields)?;
            let name = schema.name().to_owned();
            let mut wait = TableWait::new(&name);
            loop {
                let opens = opens && !catalog.directory().is_partition(&name);
                // Wait for an arriving replica, because the program may use `dirty_` reads next.
                if opens && catalog.directory().check_arrived(&name).is_ok() && catalog.get(&name).is_ok() {
                    match spans::slow("open", Some(&name), open::<T>(&catalog, &schema, &options, &fields))
                        .await
                    {
                        // Another node is applying the same schema change.
                        Err(Error::Transforming(_)) => {}
                        opened => return opened,
                    }
                } else {
                    match create(&catalog, &schema, &options).await {
                        // Another caller, here or on another node, has created the table or is still creating it.
                        Err(Error::TableExists(_) | Error::Transforming(_))
                            if opens && !schema.has_reserved_name() => {}
                        Err(Error::Loading { .. }) if opens && catalog.get(&name).is_ok() => {}
                        created => return Table::created(&catalog, created?, fields),
                    }
                }
                wait.check(&catalog)?;
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        })
    }
}

impl<T> std::fmt::Debug for TableBuilder<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TableBuilder").field("schema", &self.schema).finish_non_exhaustive()
    }
}
