//! The definition of a new table, and the check that a type fits one.

use std::future::IntoFuture;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::Durability;
use mnemon_table::schema::{
    AccessMode, Consistency, Kind, Placement, Schema, SchemaBuilder, Storage, parse_attributes,
};
use mnemon_table::{Catalog, TableError as Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::opening::{Wanted, create, open};
use super::{Table, to_ms};
use crate::layout::{fits, with_fields};
use crate::shape::{Shape, field_places, shape_of};

/// Between two looks whether a table that is being transformed can be opened.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Defines a table; awaiting it creates the table. Made by [`Node::create_table`](crate::Node::create_table) and
/// [`Node::open_or_create`](crate::Node::open_or_create), which also opens one that exists.
///
/// Without further words it is a `set` without bounds, whose attributes are named like the fields of `T`. It is kept as the node
/// keeps tables by default: on disc as well as in RAM if there is a [data directory](crate::NodeBuilder::data).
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
/// // A tuple has no field names, so it is told.
/// let edges = node
///     .create_table::<(u32, u32, f64)>("edges")
///     .attributes("from:int, to:int, weight:float")
///     .kind(Kind::Bag)
///     .await?;
/// edges.write(&(1, 2, 0.5)).await?;
/// # Ok(()) }
/// ```
#[must_use = "a definition does nothing until it is awaited"]
pub struct TableBuilder<T> {
    catalog: Arc<Catalog>,
    name: String,
    schema: Result<SchemaBuilder, Error>,
    named: bool,
    /// Whether a table that exists is opened.
    opens: bool,
    /// What the definition says of these; a table that exists keeps what is not said.
    kind: Option<Kind>,
    ttl: Option<Duration>,
    records: PhantomData<fn(T) -> T>,
}

impl<T> TableBuilder<T> {
    pub(crate) fn new(catalog: Arc<Catalog>, name: String) -> Self {
        let schema = Ok(catalog.schema(name.clone()));
        Self {
            catalog,
            name,
            schema,
            named: false,
            opens: false,
            kind: None,
            ttl: None,
            records: PhantomData,
        }
    }

    pub(crate) fn or_open(self) -> Self {
        Self { opens: true, ..self }
    }

    fn with(mut self, change: impl FnOnce(SchemaBuilder) -> SchemaBuilder) -> Self {
        self.schema = self.schema.map(change);
        self
    }

    /// How records are kept: [`Kind::Set`] (the default), [`Kind::OrderedSet`] for ranges, [`Kind::Bag`] for several
    /// records under a key.
    pub fn kind(mut self, kind: Kind) -> Self {
        self.kind = Some(kind);
        self.with(|schema| schema.kind(kind))
    }

    /// Names the attributes, the key first, in place of the field names of `T`: `id, name` or with types
    /// `id:int, name:string`, by which records of other writers are checked. A type with `#[serde(alias)]` needs this,
    /// because serde counts its aliases as fields.
    pub fn attributes(mut self, attributes: &str) -> Self {
        self.named = true;
        self.schema = self.schema.and_then(|schema| Ok(schema.attributes(parse_attributes(attributes)?)));
        self
    }

    /// Keeps an index on this attribute, for [`Table::index_read`] and for queries. Each costs about as much memory
    /// as its values and keys, and a second lock a write.
    pub fn index(self, attribute: &str) -> Self {
        self.with(|schema| schema.index(attribute))
    }

    /// How long a record lives after it was written, unless its write says otherwise. Counted in milliseconds.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = Some(ttl);
        self.with(|schema| schema.ttl_ms(to_ms(ttl)))
    }

    /// Most records the table holds, in a bag most keys; beyond, records that are read seldom are evicted.
    pub fn max_entries(self, entries: u64) -> Self {
        self.with(|schema| schema.max_entries(entries))
    }

    /// Most bytes the records take; beyond, records that are read seldom are evicted.
    pub fn max_bytes(self, bytes: u64) -> Self {
        self.with(|schema| schema.max_bytes(bytes))
    }

    /// Keeps the table in RAM alone, also where there is a data directory: after a restart of the node it is there and empty.
    pub fn ram(self) -> Self {
        self.with(|schema| schema.storage(Storage::Ram).durability(Durability::default()))
    }

    /// Keeps the table on disc as well as in RAM, each commit synced as `durability` says. The node needs a data directory.
    pub fn disc(self, durability: Durability) -> Self {
        self.with(|schema| schema.storage(Storage::Disc).durability(durability))
    }

    /// Keeps the table on disc only, so that it may exceed the memory, each commit synced as `durability` says. A record that is
    /// not in the cache of the disc's blocks ([`Builder::disc_cache_bytes`](crate::NodeBuilder::disc_cache_bytes)) is read from the
    /// disc, on the thread that asks. Such a table has no bounds. The node needs a data directory.
    pub fn disc_only(self, durability: Durability) -> Self {
        self.with(|schema| schema.storage(Storage::DiscOnly).durability(durability))
    }

    /// Which nodes of the cluster have the table: this one alone ([`Placement::Local`], the default), all ([`Placement::All`]), or some
    /// ([`Placement::Count`], [`Placement::Nodes`]). Every program may call the same [`open_or_create`](crate::Node::open_or_create):
    /// the first one makes the table, the others open it. Commits on a table of several nodes are answered when most of them have synced
    /// them; it is kept on disc as well as in RAM.
    ///
    /// Of a table that some nodes have, the others have no rows: single operations go to a node that has them. Transactions, snapshots,
    /// subscriptions, `fetch` and the `dirty_` forms need the rows here, and answer [`Error::NoCopy`] with the names of such nodes.
    pub fn copies(self, placement: Placement) -> Self {
        self.with(|schema| schema.placement(placement))
    }

    /// Divides the table into so many partitions, 1 to 1,024, for one that is larger than the memory of a machine. Each partition is on as many
    /// nodes as [`copies`](Self::copies) says, by [`Placement::Count`]; they spread over the nodes, and move when nodes come and go. 64 are
    /// enough for a dozen nodes.
    ///
    /// Every node reads, writes, counts, searches and follows all of it. Texts with the same `{tag}` are keys of one partition, and a transaction
    /// reads and writes records of one partition by their keys, else it answers [`Error::CrossPartition`]. Snapshots, `fetch`, the `dirty_` forms
    /// and changes of the schema answer [`Error::Unsupported`]. [`Node::partition_table`](crate::Node::partition_table) divides a table that has
    /// records. Bounds are shared: each partition has
    /// its part of [`max_entries`](Self::max_entries) and [`max_bytes`](Self::max_bytes).
    pub fn partitioned(self, partitions: u32) -> Self {
        self.with(|schema| schema.partitioned(partitions))
    }

    /// Whether the nodes agree on each write, as they do by default, or each writes by itself at any time. With [`Consistency::Eventual`] all
    /// nodes have the table, or some have each of its [partitions](Self::partitioned), in RAM, and it takes writes whatever the network does. Nothing can rely on what was read: transactions that read
    /// it, `insert_new` and changes of its schema are refused.
    pub fn consistency(self, consistency: Consistency) -> Self {
        self.with(|schema| schema.consistency(consistency))
    }

    /// When the table is loaded at the start of a node, Mnesia's `load_order`: those with a higher one first; 0 by default.
    pub fn load_order(self, load_order: i32) -> Self {
        self.with(|schema| schema.load_order(load_order))
    }

    /// Whether the table may be written; [`Node::set_access`](crate::Node::set_access) changes it later.
    pub fn access(self, access: AccessMode) -> Self {
        self.with(|schema| schema.access(access))
    }
}

impl<T: Serialize + DeserializeOwned> TableBuilder<T> {
    /// The schema that this defines.
    ///
    /// # Errors
    /// [`Error::BadSchema`] when `T` is no record or has no field names and none were given, when it has another
    /// number of fields than there are attributes, and for what [`SchemaBuilder::build`] refuses.
    pub fn schema(self) -> Result<Schema, Error> {
        let mut schema = self.schema?;
        if !self.named {
            schema = match shape_of::<T>() {
                Shape::Struct(fields) if has_aliases::<T>(fields) => {
                    // A table that exists has names.
                    let Some(table) = self.catalog.table_anywhere(&self.name).ok().filter(|_| self.opens)
                    else {
                        let cause = "the type has fields with aliases, and serde does not tell the names apart; name the \
                                     attributes with `attributes(\"id, name\")`";
                        return Err(Error::BadSchema(format!("table {:?}: {cause}", self.name)));
                    };
                    schema.attributes(table.schema().attributes().iter().cloned())
                }
                Shape::Struct(fields) => schema.attributes(parse_attributes(&fields.join(","))?),
                // The attributes are `key` and `val` then.
                Shape::Tuple(2) => schema,
                Shape::Tuple(_) | Shape::Open => {
                    let cause =
                        "the type has no field names; name the attributes with `attributes(\"id, name\")`";
                    return Err(Error::BadSchema(format!("table {:?}: {cause}", self.name)));
                }
                Shape::Other(_) => schema,
            };
        }
        let schema = schema.build()?;
        fits::<T>(&schema)?;
        with_fields::<T>(schema)
    }
}

/// Whether a struct lists more names than it has fields.
fn has_aliases<T: DeserializeOwned>(listed: &'static [&'static str]) -> bool {
    field_places::<T>(listed).last() != Some(&(listed.len() - 1))
}

impl<T: Serialize + DeserializeOwned + 'static> IntoFuture for TableBuilder<T> {
    type Output = Result<Table<T>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Creates the table.
    ///
    /// # Errors
    /// [`Error::TableExists`]; those of [`schema`](TableBuilder::schema).
    fn into_future(self) -> Self::IntoFuture {
        let catalog = self.catalog.clone();
        let wanted = Wanted { kind: self.kind, ttl: self.ttl };
        let opens = self.opens;
        let schema = self.schema();
        Box::pin(async move {
            let schema = schema?;
            let name = schema.name().to_owned();
            loop {
                if opens && catalog.table_anywhere(&name).is_ok() {
                    match open::<T>(&catalog, &schema, wanted).await {
                        // Another node gives it the new shape that this one wants.
                        Err(Error::Transforming(_)) => tokio::time::sleep(LOOK_EVERY).await,
                        opened => return opened,
                    }
                    continue;
                }
                match create(&catalog, schema.clone()).await {
                    // Somebody else was faster, here or on another node, whose table is still to open.
                    Err(Error::TableExists(_)) if opens => {
                        catalog.wait_for_reserved(&name).await;
                        if matches!(catalog.table_anywhere(&name), Err(Error::Loading { .. })) {
                            // This node gets a copy just now.
                            tokio::time::sleep(LOOK_EVERY).await;
                        }
                    }
                    created => return Table::created(created?),
                }
            }
        })
    }
}

impl<T> std::fmt::Debug for TableBuilder<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TableBuilder").field("schema", &self.schema).finish_non_exhaustive()
    }
}
