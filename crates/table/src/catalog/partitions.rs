//! Partitioned databases. Each partition is a separate table with its own set of nodes.
//!
//! The main group has a placeholder for the database, which describes the partitioning. As in Redis Cluster,
//! each key maps to a hash *slot*, and each partition owns a contiguous range of slots. Any node can
//! therefore locate a key without a request, and partitions move independently.
//!
//! Invariant: all partitions exist before the database becomes partitioned, and the database is empty at that
//! point.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_store::Kind;
use mnemon_store::group::FIRST_AUTO_TABLE_NUMBER;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::placeholders::{Located, PARTITIONS};
use super::placing::aside;
use super::reservation::ReservedName;
use super::{Catalog, DATABASES, database_number};
use crate::error::TableError;
use crate::schema::{AttributeType, Consistency, PARTITION, Placement, Schema, SchemaBuilder, Storage};
use crate::table::Table;

/// The error cause for operations that partitioned tables do not support.
pub(crate) const NOT_IN_PARTITIONS: &str = "the table is partitioned, so it does not support snapshots, searches in transactions, fetch, `dirty_` \
 operations, or changes to its schema, storage or copies. To merge its partitions, use \
 `Node::place_table` (command: T.PLACE table COPIES n)";

/// The number of hash slots, as in Redis Cluster.
pub const SLOTS: u16 = 16_384;
/// The maximum number of partitions across all databases. It is limited because each partition takes a table
/// number from the range below those of user tables.
pub const PARTITIONS_MAX: u32 = FIRST_AUTO_TABLE_NUMBER - DATABASES as u32;

/// How long to wait while another database is being partitioned.
const TURN_WITHIN: Duration = Duration::from_secs(30);
/// Polling interval for that wait.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The first byte of an encoded text key. The last byte is zero.
const TEXT_KEY: u8 = 0xD8;

/// The partitioning of a database or table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionLayout {
    /// The number of the first partition's table.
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
    /// The schema of a partition of a database.
    fn schema(self, name: &str, placement: Placement) -> Result<Schema, TableError> {
        let storage = if self.in_ram { Storage::Ram } else { Storage::Disc };
        keys_and_values(name).placement(placement).storage(storage).consistency(self.consistency).build()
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
    pub(super) fn of_table(schema: &Schema) -> Option<Self> {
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

/// Parses a partition name into its database number and table number.
#[must_use]
pub fn partition_number(name: &str) -> Option<(usize, u32)> {
    let (database, number) = name.split_once(':')?;
    let database = database_number(database)?;
    let number: u32 = number.parse().ok()?;
    let is_one = (DATABASES as u32..FIRST_AUTO_TABLE_NUMBER).contains(&number);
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

    /// Returns the name and table of the partition with this table number, if this node has a replica.
    #[must_use]
    pub fn partition_of_number(&self, number: usize) -> Option<(String, Arc<Table>)> {
        let all = self.partitioned.load();
        let found = all.values().find_map(|of| {
            let place = u32::try_from(number).ok()?.checked_sub(of.partition_layout.first)?;
            of.names.get(place as usize)
        })?;
        Some((found.clone(), self.partition_here(found)?))
    }

    /// Partitions a numbered database across the cluster. It must be empty on every node.
    ///
    /// # Errors
    /// `BadSchema` for an invalid `count` or `copies`; `Occupied`; `Unsupported` if the database is already
    /// replicated; `NoQuorum`.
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
        let placer = self.placer(name)?;
        let _lock = self.lock_numbers(name).await?;
        if self.partitioned(database).is_some() {
            return Err(TableError::TableExists(name.to_owned()));
        }
        let nodes = placer.all_nodes();
        if copies == 0 || usize::from(copies) > nodes.len() {
            let (has, nodes) = (nodes.len(), nodes.join(", "));
            return Err(bad(format!(
                "the number of copies must be between 1 and the number of nodes; the cluster has {has} nodes: {nodes}"
            )));
        }
        let first = self.free_numbers(database, count).ok_or_else(|| {
            let used: usize = self.partitioned.load().values().map(|of| of.names.len()).sum();
            bad(format!(
                "invalid number of partitions: a database needs at least 1, and all databases together can have at most {PARTITIONS_MAX}, of which {used} are in use"
            ))
        })?;
        let own = self.database(database).clone();
        if own.is_shared() {
            let cause = "the database is already replicated, explicitly or by the default_copies setting; partition a different database";
            return Err(TableError::Unsupported { table: name.to_owned(), cause });
        }
        if own.size() > 0 {
            let (node, keys) = (placer.own_name(), Some(own.size() as u64));
            return Err(TableError::Occupied { table: name.to_owned(), node, keys });
        }
        let partition_layout = PartitionLayout { first, count, copies, in_ram, consistency };
        let parts = Partitioned::new(database, partition_layout);
        for (part, placement) in parts.names().iter().zip(spread(count, copies, &nodes)) {
            let schema = partition_layout.schema(part, placement)?;
            self.create_partition(schema).await?;
        }
        self.open_database(database, PARTITIONS, Some(partition_layout)).await
    }

    /// Takes the cluster-wide lock for assigning partition numbers. The lock is a reserved table name that
    /// never becomes a table.
    async fn lock_numbers(&self, database: &str) -> Result<ReservedName, TableError> {
        let schema = keys_and_values(database).placement(Placement::All).build()?;
        let located = Located::new(&schema, PARTITIONS);
        let until = Instant::now() + TURN_WITHIN;
        loop {
            match self.reserve_place(&aside("-partitions"), &located, false).await {
                Err(TableError::TableExists(_)) if Instant::now() < until => sleep(LOOK_EVERY).await,
                Err(TableError::TableExists(_)) => {
                    let (table, cause) =
                        (database.to_owned(), "another database is being partitioned; retry later");
                    return Err(TableError::Unsupported { table, cause });
                }
                answer => return answer,
            }
        }
    }

    /// Recreates a partition, empty, on the given nodes after all its replicas have lost their rows.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`.
    pub async fn renew_partition(&self, name: &str, placement: Placement) -> Result<(), TableError> {
        let of_database = partition_number(name).and_then(|(database, _)| self.partitioned(database));
        let schema = match of_database {
            Some(of) => of.partition_layout.schema(name, placement)?,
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

    /// Returns the start of the first run of `count` free table numbers. Numbers left by an unfinished
    /// partitioning can be reused only by the same database.
    fn free_numbers(&self, database: usize, count: u32) -> Option<u32> {
        let all = self.partitioned.load();
        let mut taken: BTreeSet<u32> =
            all.values().flat_map(|of| (of.partition_layout.first..).take(of.names.len())).collect();
        let places = self.places.lock();
        let begun = places.placeholders.keys().filter_map(|name| partition_number(name));
        taken.extend(begun.filter(|(of, _)| *of != database).map(|(_, number)| number));
        let last = FIRST_AUTO_TABLE_NUMBER.checked_sub(count).filter(|_| count > 0)?;
        (DATABASES as u32..=last).find(|first| taken.range(*first..first + count).next().is_none())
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
        assert_eq!(partition_number("db15:255"), Some((15, 255)));
        for other in ["db1", "db1:15", "db1:256", "db16:20", "db1:016", "db1:+16", "users:16", "db1:16:1"] {
            assert_eq!(partition_number(other), None, "{other}");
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
