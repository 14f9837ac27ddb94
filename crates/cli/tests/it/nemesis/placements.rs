//! The tables of a run: at least one for each placement.

use redis::{Cmd, Connection, Value, cmd};

use super::faults::SMALL_DISC;
use super::nodes::{Nodes, PERMANENT};
use super::requests::Failure;
use crate::cluster::ask;

/// The promise that a table makes to its clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Guarantee {
    Linearizable,
    /// Linearizable, but only through this node.
    Local(usize),
    /// Reads may be stale, and the replicas converge.
    Eventual,
    /// Linearizable, except that the operator clears, drops and restores the table.
    Resettable,
}

pub(super) struct Table {
    pub(super) name: &'static str,
    /// The options of `T.CREATE`, or of `T.PLACE` for a database.
    placement: &'static str,
    pub(super) guarantee: Guarantee,
    /// The types of its registers. The first is also the type of its other keys.
    pub(super) types: &'static [KeyType],
}

pub(super) const TABLES: &[Table] = {
    use Guarantee::{Eventual, Linearizable, Local};
    use KeyType::{List, Record, Script, SortedSet, Stream, Text};
    &[
        table("db0", "COPIES all", Linearizable, &[Text, SortedSet]),
        table("db1", "COPIES n1,n2", Linearizable, &[List, Stream, Script]),
        table("db2", "PARTITIONS 2 COPIES 2", Linearizable, &[List]),
        table("db3", "PARTITIONS 2 COPIES 3 STORAGE ram", Linearizable, &[Text]),
        table("db4", "CONSISTENCY eventual", Eventual, &[Text]),
        table("db5", "PARTITIONS 2 COPIES 2 CONSISTENCY eventual", Eventual, &[Text]),
        table("local", "STORAGE disc COPIES local", Local(SMALL_DISC), &[Record]),
        table("everywhere", "COPIES all", Linearizable, &[Record]),
        table("in_ram", "STORAGE ram COPIES all", Linearizable, &[Record]),
        table("moved", "COPIES n1,n3", Linearizable, &[Record]),
        table("copied", "COPIES n1,n2", Linearizable, &[Record]),
        table("partitioned", "PARTITIONS 2 COPIES 2", Linearizable, &[Record]),
        table("partitioned_ram", "STORAGE ram PARTITIONS 2 COPIES 3", Linearizable, &[Record]),
        table("eventual", "CONSISTENCY eventual", Eventual, &[Record]),
        table("eventual_partitioned", "PARTITIONS 2 COPIES 2 CONSISTENCY eventual", Eventual, &[Record]),
        RESET,
    ]
};

/// The table that the operator clears, drops and restores.
pub(super) const RESET: Table = table("reset", "COPIES all", Guarantee::Resettable, &[KeyType::Record]);

const fn table(
    name: &'static str,
    placement: &'static str,
    guarantee: Guarantee,
    types: &'static [KeyType],
) -> Table {
    Table { name, placement, guarantee, types }
}

impl Table {
    /// The number of the database, unless this is a table of records.
    pub(super) fn database(&self) -> Option<&str> {
        self.name.strip_prefix("db")
    }

    pub(super) fn is_served_by(&self, node: usize) -> bool {
        !matches!(self.guarantee, Guarantee::Local(home) if home != node)
    }

    /// The running nodes through which the table can be used.
    pub(super) fn servers(&self, nodes: &Nodes<'_>) -> Vec<usize> {
        nodes.running().into_iter().filter(|node| self.is_served_by(*node)).collect()
    }

    pub(super) fn key(&'static self, name: String) -> Key {
        Key { table: self, key_type: self.types[0], name }
    }
}

pub(super) fn create_tables(nodes: &Nodes<'_>) {
    for table in TABLES {
        let verb = if table.database().is_some() { "T.PLACE" } else { "T.CREATE" };
        let command = format!("{verb} {} {}", table.name, table.placement);
        let node = (0..PERMANENT).find(|node| table.is_served_by(*node)).expect("some node serves it");
        let created = nodes.endpoint(node).and_then(|endpoint| endpoint.command(&command));
        created.unwrap_or_else(|cause| panic!("{command}: {cause}"));
    }
}

/// The data type in which a key stores a number.
#[derive(Debug, Clone, Copy)]
pub(super) enum KeyType {
    Text,
    List,
    SortedSet,
    Stream,
    /// A set whose only member is replaced by a script.
    Script,
    Record,
}

const ONLY_MEMBER: &str = "redis.call('DEL', KEYS[1]) return redis.call('SADD', KEYS[1], ARGV[1])";

/// A key that stores a number.
pub(super) struct Key {
    pub(super) table: &'static Table,
    pub(super) key_type: KeyType,
    pub(super) name: String,
}

impl Key {
    fn select(&self, client: &mut Connection) -> Result<(), Failure> {
        let selected = self.table.database().map_or(Ok(()), |number| ask(client, &["SELECT", number]));
        selected.map_err(|cause| Failure::NotSent(cause.to_string()))
    }

    pub(super) fn write(&self, client: &mut Connection, value: u64) -> Result<(), Failure> {
        self.select(client)?;
        let (key, number) = (self.name.as_str(), value.to_string());
        let record = serde_json::json!({ "key": key, "val": value }).to_string();
        let words: &[&str] = match self.key_type {
            KeyType::Text => &["SET", key, &number],
            KeyType::List => &["LPUSH", key, &number],
            KeyType::SortedSet => &["ZADD", key, &number, "member"],
            KeyType::Stream => &["XADD", key, "MAXLEN", "9", "*", "value", &number],
            KeyType::Script => &["EVAL", ONLY_MEMBER, "1", key, &number],
            KeyType::Record => &["T.WRITE", self.table.name, &record],
        };
        Ok(ask(client, words)?)
    }

    /// Returns the latest value, or 0 if the key does not exist.
    pub(super) fn read(&self, client: &mut Connection) -> Result<u64, Failure> {
        self.select(client)?;
        Ok(last_number(&self.read_command().query(client)?))
    }

    pub(super) fn read_command(&self) -> Cmd {
        let key = self.name.as_str();
        let (name, arguments): (&str, &[&str]) = match self.key_type {
            KeyType::Text => ("GET", &[key]),
            KeyType::List => ("LINDEX", &[key, "0"]),
            KeyType::SortedSet => ("ZSCORE", &[key, "member"]),
            KeyType::Stream => ("XREVRANGE", &[key, "+", "-", "COUNT", "1"]),
            KeyType::Script => ("SMEMBERS", &[key]),
            KeyType::Record => ("T.READ", &[self.table.name, key]),
        };
        let mut read = cmd(name);
        read.arg(arguments);
        read
    }
}

impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} in {}", self.name, self.table.name)
    }
}

/// The last number in a reply, or 0 if there is none.
pub(super) fn last_number(reply: &Value) -> u64 {
    match reply {
        Value::Array(values) => values.last().map_or(0, last_number),
        Value::BulkString(text) => {
            let value: serde_json::Value = serde_json::from_slice(text).expect("a number or a record");
            value.get("val").unwrap_or(&value).as_u64().expect("a number")
        }
        _ => 0,
    }
}
