//! Finds duplicates among the rows that a migration writes to different partitions. It needs memory for each row.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher as _, RandomState};

use mnemon_store::IndexId;
use smallvec::SmallVec;

use crate::error::TableError;
use crate::router::row_stream::RowChange;
use crate::schema::Schema;

/// A 128-bit hash of a key or of index values.
type Digest = [u64; 2];

pub(in crate::admin) struct Duplicates {
    schema: Schema,
    hashers: [RandomState; 2],
    /// The values and the expiry of each row.
    rows: HashMap<(IndexId, Digest), (Digest, u64)>,
    /// The expiries of the rows that have each value.
    holders: HashMap<(IndexId, Digest), SmallVec<u64, 1>>,
    /// The values that have had several holders.
    contested: BTreeSet<(IndexId, Digest)>,
}

impl Duplicates {
    pub(in crate::admin) fn new(schema: Schema) -> Self {
        let (hashers, rows, holders, contested) = Default::default();
        Self { schema, hashers, rows, holders, contested }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.schema.clone());
    }

    pub(super) fn record(&mut self, change: &RowChange) {
        for index in self.schema.unique_indexes() {
            let digest = |bytes: &[u8]| self.hashers.each_ref().map(|hasher| hasher.hash_one(bytes));
            let key = (index.clone(), digest(change.key()));
            if let Some((value, expiry)) = self.rows.remove(&key)
                && let Some(holders) = self.holders.get_mut(&(index.clone(), value))
                && let Some(position) = holders.iter().position(|of| *of == expiry)
            {
                holders.swap_remove(position);
            }
            if let RowChange::Put(row) = change
                && let Some(value) = index.occupied_values(row).as_deref().map(digest)
            {
                let (holders, expiry) = (
                    self.holders.entry((index.clone(), value)).or_default(),
                    row.expires_at().unwrap_or(u64::MAX),
                );
                holders.push(expiry);
                self.contested.extend((holders.len() > 1).then_some((index.clone(), value)));
                self.rows.insert(key, (value, expiry));
            }
        }
    }

    /// Fails if two rows that are live at this time have the same values.
    pub(super) fn check(&self, now_ms: u64) -> Result<(), TableError> {
        let is_shared =
            |value: &&_| self.holders[*value].iter().filter(|expiry| **expiry > now_ms).count() > 1;
        self.contested
            .iter()
            .find(is_shared)
            .map_or(Ok(()), |(index, _)| Err(self.schema.duplicate_error(index)))
    }
}
