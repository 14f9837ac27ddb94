//! Reports of hot, contended and large keys.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::Row;
use mnemon_term::{TermRef, json};
use tokio::time::Instant;

use crate::catalog::Catalog;
use crate::directory::{partition_number, table_of_partition};
use crate::local::LocalTable;
use crate::local::view::{CurrentView, Span, View as _, Walk};
use crate::object::objects;
use crate::table::Table;

/// Longer keys are truncated.
pub(super) const BYTES_MAX: usize = 256;
/// A key with fewer samples is probably no more popular than any other.
const HOT_SAMPLES_MIN: u64 = 3;

/// A key with a measurement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyReport {
    /// The whole table or database.
    pub table: String,
    /// The key as text.
    pub key: String,
    /// A number of commands, conflicts or bytes.
    pub amount: u64,
}

/// The result of a search for large rows.
#[derive(Debug, Default)]
pub struct BigKeys {
    /// The largest rows of each table.
    pub keys: Vec<KeyReport>,
    /// The number of rows examined.
    pub scanned: u64,
    /// The number of rows that there was no time for, or that could not be read.
    pub skipped: u64,
}

/// A key for display. Bytes are escaped unless they are UTF-8, and other terms are written as JSON.
#[must_use]
pub fn key_text(key: TermRef<'_>) -> String {
    let TermRef::Binary(bytes) = key else {
        let mut text = Vec::new();
        json::write(key, &mut text);
        return key_text(TermRef::Binary(&text));
    };
    let text = match std::str::from_utf8(bytes) {
        Ok(text) => text[..text.floor_char_boundary(BYTES_MAX)].to_owned(),
        Err(_) => bytes[..bytes.len().min(BYTES_MAX)].escape_ascii().to_string(),
    };
    if bytes.len() > BYTES_MAX { text + "…" } else { text }
}

impl LocalTable {
    /// Encoded keys cannot be decoded, so the key of a record is taken from its row.
    fn report_key(&self, key: Option<&[u8]>, row: Option<&Row>, amount: u64) -> KeyReport {
        let key = match key {
            None => "(a search or the schema)".to_owned(),
            Some(key) if self.is_database() => key_text(TermRef::Binary(key)),
            Some(_) => {
                let first = row.and_then(|row| objects(row).into_iter().next());
                first
                    .and_then(|first| first.record().key().map(key_text))
                    .unwrap_or_else(|| "(not in memory)".to_owned())
            }
        };
        let name = self.name();
        let table = match partition_number(&name).filter(|_| self.is_database()) {
            Some((database, _)) => format!("db{database}"),
            None => table_of_partition(&name).unwrap_or(&name).to_owned(),
        };
        KeyReport { table, key, amount }
    }

    fn find_big_keys(&self, limit: usize, until: Instant, found: &mut BigKeys) {
        let (mut largest, mut scanned) = (Vec::<Row>::new(), 0_u64);
        let walked = CurrentView(self.store()).walk(self, &Span::all(), &mut |row| {
            if largest.len() < limit || largest.last().is_some_and(|last| last.memory() < row.memory()) {
                largest.insert(largest.partition_point(|other| other.memory() >= row.memory()), row.clone());
                largest.truncate(limit);
            }
            scanned += 1;
            if scanned.is_multiple_of(256) && Instant::now() >= until { Walk::Stop } else { Walk::On }
        });
        found.scanned += scanned;
        if walked.is_err() || Instant::now() >= until {
            found.skipped += (self.size() as u64).saturating_sub(scanned);
        }
        found.keys.extend(
            largest.iter().map(|row| self.report_key(Some(row.key()), Some(row), row.memory() as u64)),
        );
    }
}

impl Catalog {
    /// The keys that this node's Redis clients have used most in the last minute, with estimated command counts.
    #[must_use]
    pub fn hot_keys(&self, limit: usize) -> Vec<KeyReport> {
        let top = self.diagnostics.hot_keys.top(limit, HOT_SAMPLES_MIN).into_iter();
        top.map(|((table, key), amount)| KeyReport { table, key, amount }).collect()
    }

    /// The keys of this node's replicas with the most conflicts in the last minute.
    #[must_use]
    pub fn contended_keys(&self, limit: usize) -> Vec<KeyReport> {
        let (top, tables) = (self.diagnostics.conflicts.top(limit, 1), self.replicas_here());
        let report = |((id, key), count): ((_, Option<Box<[u8]>>), _)| {
            let table = tables.iter().find(|table| table.id() == id)?.here()?;
            let row = key.as_ref().and_then(|key| table.copy().read_including_expired(key).ok()?);
            Some(table.report_key(key.as_deref(), row.as_ref(), count))
        };
        top.into_iter().filter_map(report).collect()
    }

    /// Scans this node's replicas for the `limit` largest rows of each. Blocks for up to about `within`.
    #[must_use]
    pub fn big_keys(&self, limit: usize, within: Duration) -> BigKeys {
        let (handles, until, mut found) = (self.replicas_here(), Instant::now() + within, BigKeys::default());
        let mut tables = Vec::from_iter(handles.iter().filter_map(|table| table.here()));
        // Small tables leave the rest of their share of the time to the large ones.
        tables.sort_by_cached_key(|table| std::cmp::Reverse(table.size()));
        while let Some(table) = tables.pop() {
            let now = Instant::now();
            table.find_big_keys(limit, now + (until - now) / (tables.len() as u32 + 1), &mut found);
        }
        found
    }

    /// This node's tables, replicas and partitions, including the partitions of databases.
    #[must_use]
    pub fn replicas_here(&self) -> Vec<Arc<Table>> {
        let mut tables = self.directory().tables_here();
        for of in self.directory().all_partitioned().values() {
            tables.extend(of.names().iter().filter_map(|name| self.directory().partition_here(name)));
        }
        tables.sort_by_cached_key(|table| table.name());
        tables.dedup_by_key(|table| table.name());
        tables
    }
}
