//! The layouts of partitioned tables and databases. Each partition is a separate table with its own set of nodes.
//!
//! The main group has a placeholder for the whole table, which describes the layout. As in Redis Cluster,
//! each key maps to a hash *slot*, and each partition owns a contiguous range of slots. Any node can
//! therefore locate a key without a request, and partitions move independently.

use mnemon_store::{Kind, TableId};
use serde::{Deserialize, Serialize};

use super::encoding::{FIRST_NUMBER, FIRST_SHARED_NUMBER, database_number, partition_name, partition_number};
use crate::error::TableError;
use crate::schema::{
    Attribute, AttributeType, Consistency, MAX_PARTITIONS, PARTITION, Placement, Schema, SchemaBuilder,
    Storage,
};
use crate::table::Table;

/// The error cause for operations that partitioned tables do not support.
pub(crate) const NOT_IN_PARTITIONS: &str = "the table is partitioned, so it does not support snapshots or `dirty_` \
 operations. To merge its partitions, use \
 `Node::place_table` (command: T.PLACE table COPIES n)";

/// The number of hash slots, as in Redis Cluster.
pub const SLOTS: u16 = 16_384;
/// The maximum number of partitions of one database or table.
pub const PARTITIONS_MAX: u32 = MAX_PARTITIONS;

/// The first byte of an encoded text key. The last byte is zero.
pub(crate) const TEXT_KEY: u8 = 0xD8;

/// The partitioning of a database or table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionLayout {
    /// The number in the first partition's name.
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
    /// The layout that a schema describes, if it is partitioned. It reuses no partition name of `old`.
    pub(crate) fn of(schema: &Schema, old: Option<Self>) -> Option<Self> {
        let Placement::Count(copies) = *schema.placement() else { return None };
        let count = schema.partitions()?;
        let lowest = if database_number(schema.name()).is_some() { FIRST_NUMBER } else { 0 };
        let first = old.filter(|old| lowest + count > old.first).map_or(lowest, |old| old.first + old.count);
        let (in_ram, consistency) = (schema.storage() == Storage::Ram, schema.consistency());
        Some(Self { first, count, copies, in_ram, consistency })
    }

    /// The schema of a database with this layout, or of one of its partitions.
    pub(crate) fn schema(self, name: &str, placement: Placement) -> SchemaBuilder {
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
    /// The ID of the whole table's placeholder, which differs for each of its layouts.
    pub(crate) epoch: TableId,
}

impl Partitioned {
    #[cfg(test)]
    pub(crate) fn of_table(schema: &Schema) -> Option<Self> {
        Some(Self::new(schema.name(), PartitionLayout::of(schema, None)?, TableId(0)))
    }

    pub(crate) fn new(table: &str, partition_layout: PartitionLayout, epoch: TableId) -> Self {
        let database = database_number(table);
        let name = |number| match database {
            Some(database) => partition_name(database, number),
            None => format!("{table}{PARTITION}{number}"),
        };
        let names = (partition_layout.first..).take(partition_layout.count as usize).map(name).collect();
        Self { partition_layout, names, is_database: database.is_some(), epoch }
    }

    /// The position of the partition with this number, if the layout has it.
    pub(crate) fn index_of(&self, number: u32) -> Option<usize> {
        let PartitionLayout { first, count, .. } = self.partition_layout;
        number.checked_sub(first).filter(|index| *index < count).map(|index| index as usize)
    }

    /// The schema of the partition at `index`, given that of the whole table.
    pub(crate) fn schema(
        &self,
        whole: &Schema,
        index: usize,
        placement: Placement,
    ) -> Result<Schema, TableError> {
        if self.is_database {
            return self.partition_layout.schema(&self.names[index], placement).build();
        }
        whole.partition(self.partition_layout.first + index as u32, placement)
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
pub(crate) fn spread(count: u32, copies: u16, nodes: &[String]) -> Vec<Placement> {
    let of = |partition: usize| {
        let copies = (0..usize::from(copies)).map(|copy| nodes[(partition + copy) % nodes.len()].clone());
        Placement::Nodes(copies.collect())
    };
    (0..count as usize).map(of).collect()
}

impl Table {
    /// Returns `schema` with this handle's layout. The schema of a partitioned database does not describe its layout.
    ///
    /// # Errors
    /// `BadSchema`, which does not occur for an existing layout.
    pub fn with_layout(&self, schema: &Schema) -> Result<Schema, TableError> {
        let partitions = database_number(schema.name()).and(self.first_version().partitions());
        let Some(layout) = partitions.map(|of| of.partition_layout) else { return Ok(schema.clone()) };
        layout.schema(schema.name(), Placement::Count(layout.copies)).partitioned(layout.count).build()
    }
}

impl Partitioned {
    /// Whether the partitions are served only under a lease.
    #[inline]
    #[must_use]
    pub fn needs_lease(&self) -> bool {
        let layout = &self.partition_layout;
        layout.copies == 1 && layout.in_ram && layout.consistency != Consistency::Eventual
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::encoding::parent_of;
    use crate::directory::new_table;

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
        let parts = Partitioned::new("db1", partition_layout, TableId(0));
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
        for other in ["db1", "db1:15", "db1:3088", "db16:20", "db1:016", "db1:+16", "users:16", "db1:16:1"] {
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
            assert_eq!(new_table(&partition).unwrap().number, None, "{name}");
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
    fn consecutive_layouts_have_distinct_and_valid_names() {
        for table in ["t", "db1"] {
            let mut old: Option<Partitioned> = None;
            for count in [4, 4, 3, 1_024, 1_023, 1_023, 1_024, 1_024, 1_024, 1] {
                let schema = Schema::builder(table).placement(Placement::Count(1)).partitioned(count);
                let layout =
                    PartitionLayout::of(&schema.build().unwrap(), old.as_ref().map(|of| of.partition_layout));
                let new = Partitioned::new(table, layout.unwrap(), TableId(0));
                for (index, name) in new.names().iter().enumerate() {
                    let (parent, number) = parent_of(name).unwrap();
                    assert_eq!((parent, new.index_of(number)), (table, Some(index)));
                    assert_eq!(old.as_ref().and_then(|old| old.index_of(number)), None, "{name}");
                }
                old = Some(new);
            }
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
