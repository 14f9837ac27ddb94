//! The workloads on single keys. They use strings in a database, and records in other tables.

use std::collections::BTreeSet;

use mnemon_resp::protocol::Reply;
use mnemon_testkit::Random;
use serde_json::{Value, json};

use super::{Pending, TableClient};
use crate::client::{Failure, text};
use crate::history::Action;
use crate::tables::Table;
use crate::timeline;

/// The attributes of every table of records.
pub(crate) const ATTRIBUTES: &str = "id:string,n:int,padding,ticket";
/// The number of registers, and of counters.
pub(super) const KEYS: u64 = 2;

/// The records in a reply.
pub(super) fn records(reply: &Reply) -> impl Iterator<Item = Value> {
    let records = if let Reply::Array(records) = reply { records.as_slice() } else { &[] };
    records.iter().filter_map(text).map(|json| serde_json::from_str(&json).expect("a record is JSON"))
}

/// The number in a string, an integer or a record, or `None` if the reply has no row.
pub(super) fn number_in(reply: &Reply) -> Option<u64> {
    match text(reply) {
        Some(text) => Some(text.parse().unwrap_or_default()),
        None => records(reply).next().map(|record| record["n"].as_u64().unwrap_or_default()),
    }
}

/// The signed number in a string or a record, if the reply has one.
pub(super) fn balance_in(reply: &Reply) -> Option<i64> {
    text(reply).map_or_else(|| records(reply).next()?["n"].as_i64(), |text| text.parse().ok())
}

/// Letters that a checkpoint cannot compress, so that a table can outgrow a small disk.
fn padding(key: &str, bytes: usize) -> String {
    let mut random = Random::from_state(key.bytes().fold(0, |state, byte| state << 8 | u64::from(byte)));
    (0..bytes).map(|_| char::from(b'g' + random.below(20) as u8)).collect()
}

/// Writes a number, or a row of about `bytes`. A table's database must be selected.
pub(super) fn write_command(table: &Table, key: &str, value: u64, bytes: usize) -> String {
    let padding = padding(key, bytes);
    match table.database() {
        Some(_) if bytes > 0 => format!("SET {key} {padding}"),
        Some(_) => format!("SET {key} {value}"),
        None => {
            let record = json!({"id": key, "n": value, "padding": padding, "ticket": key});
            format!("T.WRITE {} {record}", table.name)
        }
    }
}

/// Reads a row. A table's database must be selected.
pub(super) fn read_command(table: &Table, key: &str) -> String {
    match table.database() {
        Some(_) => format!("GET {key}"),
        None => format!("T.READ {} {key}", table.name),
    }
}

/// Selects a table's database, if it is one.
fn select(table: &Table) -> Option<String> {
    table.database().map(|number| format!("SELECT {number}"))
}

impl TableClient {
    async fn set(&mut self, key: &str, value: u64, bytes: usize, ttl_ms: Option<u64>) -> Result<(), Failure> {
        let option = if self.table().database().is_some() { "PX" } else { "TTL" };
        let ttl = ttl_ms.map(|ms| format!(" {option} {ms}")).unwrap_or_default();
        let command = write_command(self.table(), key, value, bytes);
        self.client.call(&(command + &ttl)).await.map(drop)
    }

    /// Reads the number under a key. A row without a number reads as 0.
    pub(crate) async fn get(&mut self, key: &str) -> Result<Option<u64>, Failure> {
        let command = read_command(self.table(), key);
        self.client.call(&command).await.map(|reply| number_in(&reply))
    }

    /// Returns to this client's database after commands on others.
    pub(super) fn reselect(&self) -> Option<String> {
        select(self.table())
    }

    /// Reads rows in one transaction. Each is given by the position of its table and its key.
    pub(super) async fn read_together(&mut self, rows: &[(usize, String)]) -> Result<Vec<Reply>, Failure> {
        let read = |(table, key): &(usize, String)| {
            let table = &self.cluster.tables[*table];
            select(table).into_iter().chain([read_command(table, key)])
        };
        let commands = Vec::from_iter(rows.iter().flat_map(read).chain(self.reselect()));
        let replies = commands.iter().zip(self.client.transaction(&commands).await?);
        Ok(replies.filter(|(command, _)| !command.starts_with("SELECT")).map(|(_, reply)| reply).collect())
    }

    /// Writes a row of about this size under a new key, and returns the key.
    pub(crate) async fn insert(&mut self, bytes: usize) -> Result<String, Failure> {
        let call = self.begin(&format!("row{}", self.cluster.history.new_value()));
        let key = call.key.clone();
        let result = self.set(&key, 0, bytes, None).await;
        self.record(call, result, |()| Action::Insert).map(|()| key)
    }

    /// The keys of all rows that [`insert`](Self::insert) has written and that still exist.
    pub(crate) async fn inserted_keys(&mut self) -> Result<BTreeSet<String>, Failure> {
        let keys: Vec<String> = if self.table().database().is_some() {
            let Reply::Array(keys) = self.client.call("KEYS *").await? else { return Ok(BTreeSet::new()) };
            keys.iter().filter_map(text).collect()
        } else {
            let reply = self.client.call(&format!("T.MATCH {} {{}}", self.table().name)).await?;
            records(&reply).filter_map(|record| Some(record["id"].as_str()?.to_owned())).collect()
        };
        Ok(keys.into_iter().filter(|key| key.contains(":row")).collect())
    }

    pub(super) async fn write_register(&mut self, number: u64) -> Result<(), Failure> {
        let (call, value) = (self.begin(&format!("register{number}")), self.cluster.history.new_value());
        let result = self.set(&call.key, value, 0, None).await;
        self.record(call, result, |()| Action::Write(value))
    }

    pub(super) async fn read_register(&mut self, number: u64) -> Result<Option<u64>, Failure> {
        let call = self.begin(&format!("register{number}"));
        let result = self.get(&call.key).await;
        self.record(call, result, Action::Read)
    }

    pub(super) async fn write_expiring(&mut self) -> Result<(), Failure> {
        let call = self.begin(&format!("expiring{}", self.cluster.history.new_value()));
        let ttl_ms = self.random.pick(&[500, 3_000, 20_000]);
        let result = self.set(&call.key, 0, 0, Some(ttl_ms)).await;
        self.record(call, result, |()| Action::Expire(ttl_ms))
    }

    /// Checks one of the rows with a TTL that were written most recently.
    pub(super) async fn check_expiring(&mut self) -> Result<(), Failure> {
        let (age, table) = (self.random.index(30), self.table());
        let call = {
            let calls = self.cluster.history.calls();
            let written = calls.iter().rev().filter(|call| matches!(call.action, Action::Expire(_)));
            let written = written.filter(|call| call.table == table.name).take(age + 1).last();
            written.map(|written| Pending {
                era: written.era,
                key: written.key.clone(),
                start: timeline::now(),
            })
        };
        let Some(call) = call else { return Ok(()) };
        let result = self.get(&call.key).await.map(|value| value.is_some());
        self.record(call, result, Action::Exists).map(drop)
    }
}
