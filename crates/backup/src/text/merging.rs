//! Imports records that keep some attributes of the stored record with their key.
//!
//! Invariant: in a strong table, each record is read and written in one transaction, so no concurrent write is lost.

use std::collections::HashSet;

use futures_util::future::join_all;
use mnemon_store::Expiry;
use mnemon_table::{Catalog, Object, Prepared, Table, TableError};
use mnemon_term::{Record, Term, TermRef};

use super::TextRecord;
use crate::error::BackupError;

/// How many records are merged at the same time.
const CONCURRENT_RECORDS: usize = 128;

/// Writes a batch in order. Returns the number of records that existed.
pub(super) async fn write(
    catalog: &Catalog,
    table: &Table,
    epoch: u64,
    mut batch: &[TextRecord],
) -> Result<u64, BackupError> {
    let mut replaced = 0;
    while !batch.is_empty() {
        let (mut keys, mut merging) = (HashSet::new(), Vec::new());
        for found in batch.iter().take(CONCURRENT_RECORDS) {
            let key = found.record.as_ref().to_terms().map_err(TableError::from)?.swap_remove(0);
            if !keys.insert(table.key_bytes(&key)) {
                break;
            }
            merging.push(Merge { table, epoch, found, key }.run(catalog));
        }
        let (running, rest) = batch.split_at(merging.len());
        for (found, existed) in running.iter().zip(join_all(merging).await) {
            replaced += u64::from(existed.map_err(|cause| match cause {
                TableError::BadRecord { .. } => {
                    BackupError::Line { line: found.line, cause: cause.to_string() }
                }
                other => other.into(),
            })?);
        }
        batch = rest;
    }
    Ok(replaced)
}

struct Merge<'m> {
    table: &'m Table,
    epoch: u64,
    found: &'m TextRecord,
    key: Term,
}

/// The merged record, and its time to live. `None` stands for the table's.
type Merged = (Prepared<Record>, Option<u64>);

impl Merge<'_> {
    /// Returns whether the record existed.
    async fn run(self, catalog: &Catalog) -> Result<bool, TableError> {
        let (this, table, key) = (&self, self.table, &self.key);
        let (existed, ttl_ms) = if table.schema().is_eventual() {
            let stored = table.read(key).await?;
            let (record, ttl_ms) = this.merged(stored.as_ref()).await?;
            table.write_if(record.as_ref(), ttl_ms, mnemon_store::When::Always).await?;
            (stored.is_some(), ttl_ms)
        } else {
            let merge = move |tx: mnemon_table::Transaction| async move {
                tx.ignore_locks();
                let stored = tx.read(table, key).await?;
                let (record, ttl_ms) = this.merged(stored.as_ref()).await?;
                tx.write_with_ttl(table, record.as_ref(), ttl_ms).await?;
                Ok::<_, TableError>((stored.is_some(), ttl_ms))
            };
            catalog.transaction(merge).await?
        };
        // These writes cannot opt out of the table's time to live.
        let is_permanent = ttl_ms.is_none() && (existed || self.found.expiry.is_some());
        if is_permanent && table.schema().ttl_ms().is_some() {
            table.expire_key(key.clone(), None).await?;
        }
        Ok(existed)
    }

    async fn merged(&self, stored: Option<&Object>) -> Result<Merged, TableError> {
        let Self { table, epoch, found, key } = self;
        let mut terms: Vec<TermRef<'_>> = found.record.as_ref().iter().collect();
        for (place, term) in stored.iter().flat_map(|stored| stored.record().iter().enumerate()) {
            if let Some(slot) = terms.get_mut(place).filter(|_| found.kept.contains(&place)) {
                *slot = term;
            }
        }
        let record = table.schema().admit(Record::new(terms)?)?;
        let ttl_ms = match found.expiry {
            Some(Expiry::At(at_ms)) => Some(at_ms.saturating_sub(table.now_ms())),
            None if stored.is_some() => table.time_to_live_ms(key.clone()).await?,
            _ => None,
        };
        Ok((Prepared::new(*epoch, record), ttl_ms))
    }
}
