//! Partitioned databases. Each partition is a separate table with its own set of nodes.
//!
//! The main group has a placeholder for the database, which describes the partitioning. As in Redis Cluster,
//! each key maps to a hash *slot*, and each partition owns a contiguous range of slots. Any node can
//! therefore locate a key without a request, and partitions move independently.
//!
//! Partitions are created like those of a table (`partitioned_tables.rs`), and are named `dbN:M`.
//!
//! Invariant: all partitions exist before the database becomes partitioned, and the database is empty at that
//! point. Only the node that has reserved the database's successor creates its initial partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_store::Kind;
use serde::{Deserialize, Serialize};

use super::names::FIRST_SHARED_NUMBER;
use super::placeholders::PARTITIONS;
use super::{Catalog, database_number};
use crate::error::TableError;
use crate::schema::{
    Attribute, AttributeType, Consistency, MAX_PARTITIONS, PARTITION, Placement, Schema, SchemaBuilder,
    Storage,
};
use crate::table::Table;

/// The error cause for operations that partitioned tables do not support.
pub(crate) const NOT_IN_PARTITIONS: &str = "the table is partitioned, so it does not support snapshots, `dirty_` \
 operations, or changes to its attributes, storage or copies. To merge its partitions, use \
 `Node::place_table` (command: T.PLACE table COPIES n)";

/// The number of hash slots, as in Redis Cluster.
pub const SLOTS: u16 = 16_384;
/// The maximum number of partitions of one database or table.
pub const PARTITIONS_MAX: u32 = MAX_PARTITIONS;

/// The number in the name of a database's first partition. Names with lower numbers belong to user tables.
const FIRST_NUMBER: u32 = 16;

/// The first byte of an encoded text key. The last byte is zero.
pub(crate) const TEXT_KEY: u8 = 0xD8;

/// The partitioning of a database or table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionLayout {
    /// The number in the first partition's name. Stored layouts of databases may exceed [`FIRST_NUMBER`].
    first: u32,
    /// How many partitions there are.
    pub count: u32,
    /// The target number of replicas per partition.
    pub copies: u16,
    /// Whether the rows are in RAM only.
    pub in_ram: bool,
    /// The consistency of each partition's replicas.
    #[serde(default)]
    pub consistency: Consistency,
}

impl PartitionLayout {
    /// The schema of a database with this layout, or of one of its partitions.
    fn schema(self, name: &str, placement: Placement) -> SchemaBuilder {
        let storage = if self.in_ram { Storage::Ram } else { Storage::Disc };
        let is_marked = partition_number(name).is_some_and(|(_, number)| number >= FIRST_SHARED_NUMBER);
        let schema = keys_and_values(name).of_database(is_marked);
        schema.placement(placement).storage(storage).consistency(self.consistency)
    }
}

impl Schema {
    /// Whether this is the schema of a partition of a database. The name alone does not decide, because
    /// existing user tables may have names of the same form.
    pub(crate) fn is_database_partition(&self) -> bool {
        let is_untyped = |attribute: &Attribute| attribute.attribute_type() == AttributeType::Any;
        let is_placed = match self.placement() {
            Placement::Nodes(_) => true,
            Placement::Count(_) => self.is_eventual() && self.partitions().is_none(),
            _ => false,
        };
        is_placed
            && partition_number(self.name())
                .is_some_and(|(_, number)| number < FIRST_SHARED_NUMBER || self.is_of_database())
            && self.kind() == Kind::Set
            && self.attribute_names() == ["key", "value"]
            && self.attributes().iter().all(is_untyped)
    }
}

fn keys_and_values(name: &str) -> SchemaBuilder {
    Schema::builder(name)
        .attribute("key", AttributeType::Any)
        .attribute("value", AttributeType::Any)
        .kind(Kind::Set)
}

/// A partitioned database or table.
#[derive(Debug, PartialEq, Eq)]
pub struct Partitioned {
    /// The partition count, replica count and storage.
    pub partition_layout: PartitionLayout,
    /// The names of the partitions' tables.
    names: Vec<String>,
    /// Whether this is a database, whose keys are raw bytes.
    is_database: bool,
}

impl Partitioned {
    /// Returns the partitioning of a table, or `None` if it is not partitioned.
    pub(crate) fn of_table(schema: &Schema) -> Option<Self> {
        let Placement::Count(copies) = schema.placement() else { return None };
        let count = schema.partitions()?;
        let (in_ram, consistency) = (schema.storage() == Storage::Ram, schema.consistency());
        let partition_layout = PartitionLayout { first: 0, count, copies: *copies, in_ram, consistency };
        let name = |number| format!("{}{PARTITION}{number}", schema.name());
        Some(Self { partition_layout, names: (0..count).map(name).collect(), is_database: false })
    }

    fn new(database: usize, partition_layout: PartitionLayout) -> Self {
        let names = (partition_layout.first..).take(partition_layout.count as usize);
        let names = names.map(|number| partition_name(database, number)).collect();
        Self { partition_layout, names, is_database: true }
    }

    /// The tables of all partitions, by name.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The partition that a key belongs to.
    #[must_use]
    pub fn of_key(&self, key: &[u8]) -> usize {
        self.of_slot(slot(key))
    }

    /// The partition that a hash slot belongs to.
    #[must_use]
    pub fn of_slot(&self, slot: u16) -> usize {
        usize::from(slot) * self.names.len() / usize::from(SLOTS)
    }

    /// The hash slot of an encoded table key. Text keys honour hash tags, like database keys.
    #[must_use]
    pub fn slot_of_key_bytes(key: &[u8]) -> u16 {
        let text = key.strip_prefix(&[TEXT_KEY]).and_then(|text| text.strip_suffix(&[0]));
        text.map_or_else(|| crc16(key) % SLOTS, slot)
    }

    /// The partition of an encoded table key.
    #[must_use]
    pub fn of_key_bytes(&self, key: &[u8]) -> usize {
        self.of_slot(Self::slot_of_key_bytes(key))
    }

    /// The partition of a row key, in either a database or a table.
    pub(crate) fn of_row(&self, key: &[u8]) -> usize {
        if self.is_database { self.of_key(key) } else { self.of_key_bytes(key) }
    }
}

fn partition_name(database: usize, number: u32) -> String {
    format!("db{database}:{number}")
}

/// Parses the name `dbN:M` of a database's partition into `N` and `M`. `M` is unique only within the
/// database.
#[must_use]
pub fn partition_number(name: &str) -> Option<(usize, u32)> {
    let (database, number) = name.split_once(':')?;
    let database = database_number(database)?;
    let number: u32 = number.parse().ok()?;
    let is_one = (FIRST_NUMBER..FIRST_NUMBER + PARTITIONS_MAX).contains(&number);
    (is_one && partition_name(database, number) == name).then_some((database, number))
}

/// The hash slot of a key. If the first pair of braces encloses a non-empty hash tag, only the tag is hashed,
/// so that related keys share a slot.
#[must_use]
pub fn slot(key: &[u8]) -> u16 {
    let tag = || {
        let open = key.iter().position(|byte| *byte == b'{')?;
        let length = key[open + 1..].iter().position(|byte| *byte == b'}')?;
        (length > 0).then(|| &key[open + 1..open + 1 + length])
    };
    crc16(tag().unwrap_or(key)) % SLOTS
}

/// CRC-16/XMODEM: polynomial 0x1021, initial value 0.
fn crc16(bytes: &[u8]) -> u16 {
    const TABLE: [u16; 256] = {
        let mut table = [0; 256];
        let mut byte = 0;
        while byte < 256 {
            let (mut crc, mut bit) = ((byte as u16) << 8, 0);
            while bit < 8 {
                crc = if crc & 0x8000 > 0 { crc << 1 ^ 0x1021 } else { crc << 1 };
                bit += 1;
            }
            table[byte] = crc;
            byte += 1;
        }
        table
    };
    bytes.iter().fold(0, |crc, byte| crc << 8 ^ TABLE[usize::from((crc >> 8) as u8 ^ byte)])
}

/// The initial placement of partitions. Each uses consecutive nodes of a ring, which keeps the number of
/// distinct node sets small.
pub(super) fn spread(count: u32, copies: u16, nodes: &[String]) -> Vec<Placement> {
    let of = |partition: usize| {
        let copies = (0..usize::from(copies)).map(|copy| nodes[(partition + copy) % nodes.len()].clone());
        Placement::Nodes(copies.collect())
    };
    (0..count as usize).map(of).collect()
}

impl Catalog {
    /// Returns a numbered database's partitioning, if it is partitioned.
    #[must_use]
    #[inline]
    pub fn partitioned(&self, database: usize) -> Option<Arc<Partitioned>> {
        if !self.has_partitions.load(Ordering::Relaxed) {
            return None;
        }
        self.partitioned.load().get(&database).cloned()
    }

    /// All partitioned databases.
    #[must_use]
    pub fn all_partitioned(&self) -> Arc<BTreeMap<usize, Arc<Partitioned>>> {
        self.partitioned.load_full()
    }

    /// Records the partitioning of a table or database whose placeholder was just applied.
    pub(super) fn note_partitions(
        &self,
        schema: &Schema,
        group: u32,
        partition_layout: Option<PartitionLayout>,
    ) {
        if let Some(number) = database_number(schema.name()) {
            self.note_partition_layout(number, partition_layout);
        } else if let Some(of) = Partitioned::of_table(schema).filter(|_| group == PARTITIONS) {
            let of = Arc::new(of);
            self.partitioned_tables.rcu(|all| {
                let mut all = BTreeMap::clone(all);
                all.insert(schema.name().to_owned(), of.clone());
                all
            });
        }
    }

    /// Records a database's partition layout, or that it is no longer partitioned.
    fn note_partition_layout(&self, database: usize, partition_layout: Option<PartitionLayout>) {
        let mut all = BTreeMap::clone(&self.partitioned.load());
        match partition_layout {
            Some(partition_layout) => {
                all.insert(database, Arc::new(Partitioned::new(database, partition_layout)))
            }
            None => all.remove(&database),
        };
        self.has_partitions.store(!all.is_empty(), Ordering::SeqCst);
        self.partitioned.store(Arc::new(all));
    }

    /// The table of a partition, if this node has a copy of it.
    #[must_use]
    pub fn partition_here(&self, name: &str) -> Option<Arc<Table>> {
        let table = self.tables.load().get(name).cloned()?;
        // The local replica may be about to be removed.
        (!self.is_any_leaving() || self.remote_group(name).is_none()).then_some(table)
    }

    /// Partitions a numbered database across the cluster. It must be empty on every node.
    ///
    /// # Errors
    /// `BadSchema` for an invalid `count` or `copies`; `Occupied`; `Unsupported` if the database is already
    /// replicated; `TableExists` if it is already partitioned, or a user table has the name of a partition;
    /// `Transforming` if another request is placing it; `NoQuorum`.
    pub async fn divide_database(
        self: &Arc<Self>,
        name: &str,
        count: u32,
        copies: u16,
        in_ram: bool,
        consistency: Consistency,
    ) -> Result<(), TableError> {
        let bad = |cause: String| TableError::BadSchema(format!("{name}: {cause}"));
        let Some(database) = database_number(name) else {
            return Err(bad(
                "this operation partitions only db0 to db15, while they are empty; to create a partitioned \
             table, use `TableBuilder::partitioned` (command: T.CREATE with PARTITIONS)"
                    .to_owned(),
            ));
        };
        let layout = PartitionLayout { first: FIRST_NUMBER, count, copies, in_ram, consistency };
        let whole = layout.schema(name, Placement::Count(copies)).partitioned(count).build()?;
        let placements = self.placements_of_partitions(&whole)?;
        let names = Partitioned::new(database, layout).names;
        let schemas = names.iter().zip(placements).map(|(name, nodes)| layout.schema(name, nodes).build());
        let schemas = schemas.collect::<Result<Vec<_>, _>>()?;
        // The successor is never opened. Reserving the database's own name instead would block its clients
        // while the partitions are created, and until this node restarts if it is killed.
        let successor = keys_and_values(name).placement(Placement::All).build()?;
        let lock = self.reserve_successor(&successor, PARTITIONS).await?;
        self.check_divisible(database, name)?;
        self.check_partition_names(name, &names)?;
        let done = match self.replace_partitions(name, schemas).await {
            Ok(()) => self.open_database(database, PARTITIONS, Some(layout)).await,
            refused => refused,
        };
        let is_refused = done.as_ref().is_err_and(|cause| !matches!(cause, TableError::OutcomeUnknown(_)));
        if is_refused && lock.is_held() {
            self.drop_partitions(name).await;
        }
        done
    }

    /// Checks that a database is local, and empty on this node.
    fn check_divisible(&self, database: usize, name: &str) -> Result<(), TableError> {
        // Check the reservation first. A request that succeeds publishes its layout before the reservation ends.
        if self.reserved.lock().contains(name) {
            return Err(TableError::Transforming(name.to_owned()));
        }
        if self.partitioned(database).is_some() {
            return Err(TableError::TableExists(name.to_owned()));
        }
        let own = self.database(database);
        if own.is_shared() {
            let cause = "the database is already replicated, explicitly or by the default_copies setting; partition a different database";
            return Err(TableError::Unsupported { table: name.to_owned(), cause });
        }
        if own.size() > 0 {
            let (node, keys) = (self.placer(name)?.own_name(), Some(own.size() as u64));
            return Err(TableError::Occupied { table: name.to_owned(), node, keys });
        }
        Ok(())
    }

    /// Fails if a replicated user table has one of these names, because it would be dropped as a leftover.
    fn check_partition_names(&self, database: &str, names: &[String]) -> Result<(), TableError> {
        for copy in self.main_group(database)?.store().copies() {
            if let Ok(schema) = serde_json::from_slice::<Schema>(&copy.definition())
                && !schema.is_database_partition()
                && names.iter().any(|name| name == schema.name())
            {
                return Err(TableError::TableExists(schema.name().to_owned()));
            }
        }
        Ok(())
    }

    /// Recreates a partition, empty, on the given nodes after all its replicas have lost their rows.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub async fn renew_partition(&self, name: &str, placement: Placement) -> Result<(), TableError> {
        let of_database = partition_number(name).and_then(|(database, _)| self.partitioned(database));
        let schema = match of_database {
            Some(of) => of.partition_layout.schema(name, placement).build()?,
            None => self.schema_of_partition(name, placement)?,
        };
        if !self.abort_moves(name).await? {
            return Ok(());
        }
        match self.drop_name(name).await {
            // `NoTable` means that an earlier attempt already dropped it.
            Ok(()) | Err(TableError::NoTable(_)) => {}
            Err(cause) => return Err(cause),
        }
        self.create_placed(schema).await.map(drop)
    }

    /// Returns the error for using a partitioned table or database as a single table.
    pub(super) fn is_divided(&self, name: &str, group: u32) -> Option<TableError> {
        let cause = match database_number(name) {
            Some(_) => {
                "the database is partitioned, so its partitions and copies cannot be changed and it cannot be used as a table; SELECT it and use key commands such as GET and SET"
            }
            None => NOT_IN_PARTITIONS,
        };
        (group == PARTITIONS).then(|| TableError::Unsupported { table: name.to_owned(), cause })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::placing::new_table;

    #[test]
    fn keys_have_the_slots_that_redis_cluster_gives_them() {
        // The expected values are a Redis server's replies to CLUSTER KEYSLOT.
        for (key, expected) in [("123456789", 12_739), ("foo", 12_182), ("somekey", 11_058), ("", 0)] {
            assert_eq!(slot(key.as_bytes()), expected, "{key}");
        }
        assert_eq!(slot(b"{user1000}.following"), slot(b"user1000"));
        assert_eq!(slot(b"foo{}{bar}"), crc16(b"foo{}{bar}") % SLOTS, "an empty tag is none");
        assert_eq!(slot(b"foo{{bar}}zap"), slot(b"{bar"));
    }

    #[test]
    fn each_key_is_of_one_partition_and_partitions_are_alike() {
        let partition_layout = PartitionLayout {
            first: 16,
            count: 64,
            copies: 2,
            in_ram: false,
            consistency: Consistency::Strong,
        };
        let parts = Partitioned::new(1, partition_layout);
        let mut counts = [0_u32; 64];
        (0..64_000).for_each(|key| counts[parts.of_key(format!("key:{key}").as_bytes())] += 1);
        assert!(counts.iter().all(|count| (800..1_200).contains(count)), "{counts:?}");
        assert_eq!((parts.names()[0].as_str(), parts.names()[63].as_str()), ("db1:16", "db1:79"));
    }

    #[test]
    fn texts_as_keys_of_tables_are_kept_together_by_their_tags() {
        let table = Schema::builder("t").partitioned(64).placement(Placement::Count(2)).build().unwrap();
        let parts = Partitioned::of_table(&table).unwrap();
        let of = |key: &mnemon_term::Term| {
            let mut bytes = Vec::new();
            table.encode_key(key, &mut bytes);
            parts.of_key_bytes(&bytes)
        };
        for key in ["123456789", "foo", "{u1}.cart", ""] {
            assert_eq!(of(&key.into()), parts.of_key(key.as_bytes()), "{key}");
        }
        assert_eq!(of(&"{u1}.cart".into()), of(&"u1".into()));
        let mut counts = [0_u32; 64];
        (0..64_000).for_each(|key| counts[of(&mnemon_term::Term::from(key))] += 1);
        assert!(counts.iter().all(|count| (700..1_300).contains(count)), "{counts:?}");
        assert_eq!((parts.names()[0].as_str(), parts.names()[63].as_str()), ("t~0", "t~63"));
    }

    #[test]
    fn partition_names_are_distinguished_from_other_names() {
        assert_eq!(partition_number("db1:16"), Some((1, 16)));
        assert_eq!(partition_number("db15:1039"), Some((15, 1_039)));
        for other in ["db1", "db1:15", "db1:1040", "db16:20", "db1:016", "db1:+16", "users:16", "db1:16:1"] {
            assert_eq!(partition_number(other), None, "{other}");
        }
    }

    #[test]
    fn a_database_partition_is_recognized_by_its_schema_and_has_no_fixed_table_number() {
        let nodes = || Placement::Nodes(vec!["n1".to_owned()]);
        let layout = PartitionLayout {
            first: 16,
            count: 1_024,
            copies: 1,
            in_ram: true,
            consistency: Consistency::Strong,
        };
        for name in ["db1:16", "db1:1039"] {
            let stored = serde_json::to_string(&layout.schema(name, nodes()).build().unwrap()).unwrap();
            let partition: Schema = serde_json::from_str(&stored).unwrap();
            assert!(partition.is_database_partition(), "{name}");
            assert_eq!(new_table(name, &partition).unwrap().number, None, "{name}");
        }
        let eventual = PartitionLayout { consistency: Consistency::Eventual, ..layout };
        assert!(eventual.schema("db1:300", Placement::Count(2)).build().unwrap().is_database_partition());
        for user_table in [
            keys_and_values("db1:300"),
            keys_and_values("db1:300").placement(nodes()),
            keys_and_values("db1:300").placement(Placement::All),
            keys_and_values("db1:300").placement(Placement::Count(2)),
            keys_and_values("db1:3").placement(nodes()),
            Schema::builder("db1:300").placement(nodes()),
        ] {
            let schema = user_table.build().unwrap();
            assert!(!schema.is_database_partition(), "{schema:?}");
        }
    }

    #[test]
    fn neighbours_share_partitions() {
        let nodes: Vec<String> = (1..=3).map(|node| format!("n{node}")).collect();
        let names = |placement: &Placement| placement.to_string();
        let spread: Vec<String> = spread(4, 2, &nodes).iter().map(names).collect();
        assert_eq!(spread, ["n1,n2", "n2,n3", "n3,n1", "n1,n2"]);
    }
}
