//! The rows and tables that a commit or a transaction must lock.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::TableIds;
use crate::commit::{Check, Commit, TableOp};
use crate::event::TableId;

/// A lock on a row or a table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Claim {
    /// The table.
    pub table: TableId,
    /// The row's key, or `None` for the whole table.
    pub key: Option<ByteBuf>,
    /// Whether the lock is for writing. Locks for reading can be shared.
    pub is_exclusive: bool,
    /// Whether `key` holds the values of a unique index. Such a claim excludes others on these values, but no readers.
    pub is_value: bool,
}

impl Claim {
    /// Copies the key.
    #[must_use]
    pub fn new(table: TableId, key: Option<&[u8]>, is_exclusive: bool) -> Self {
        Self { table, key: key.map(ByteBuf::from), is_exclusive, is_value: false }
    }

    /// The row's key, or `None` for the whole table.
    #[must_use]
    pub fn key(&self) -> Option<&[u8]> {
        self.key.as_ref().map(|key| key.as_slice())
    }
}

/// A sorted set of claims.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims(Vec<Claim>);

impl Claims {
    /// The claims of a commit. A scan claims its whole table, regardless of its range.
    #[must_use]
    pub fn of(commit: &Commit<'_>) -> Self {
        let reads = commit
            .checks
            .iter()
            .filter(|check| matches!(check, Check::Key { .. } | Check::Scan { .. } | Check::Locked { .. }));
        let reads = reads.map(|check| Claim::new(check.table(), check.key(), false));
        let ops = commit.ops.iter().map(|TableOp { table, op }| Claim::new(*table, op.key(), !op.is_read()));
        let swapped = commit.ops.iter().filter_map(|op| Some(Claim::new(op.op.other_table()?, None, true)));
        let values = commit.checks.iter().flat_map(|check| {
            let values = if let Check::Unused { values, .. } = check { values.as_slice() } else { &[] };
            values
                .iter()
                .map(|value| Claim { is_value: true, ..Claim::new(check.table(), Some(value), false) })
        });
        let switched = commit
            .successors()
            .flat_map(|(table, replaces)| replaces.map(|old| old.table).into_iter().chain([table]));
        let switched = switched.map(|table| Claim::new(table, None, true));
        reads.chain(ops).chain(swapped).chain(values).chain(switched).collect()
    }

    /// The claims, by table and key.
    pub fn iter(&self) -> impl Iterator<Item = &Claim> {
        self.0.iter()
    }

    /// The tables, each once.
    #[must_use]
    pub fn tables(&self) -> TableIds {
        self.0.chunk_by(|one, other| one.table == other.table).map(|claims| claims[0].table).collect()
    }

    /// Whether a claim covers the whole table.
    #[must_use]
    pub fn has_table(&self, table: TableId) -> bool {
        self.0.binary_search_by(|claim| (claim.table, claim.key()).cmp(&(table, None))).is_ok()
    }

    /// Whether an exclusive claim covers this row or, without a key, any row of the table.
    #[must_use]
    pub fn writes(&self, table: TableId, key: Option<&[u8]>) -> bool {
        let has = |key| {
            let wanted = (table, key, true);
            self.0
                .binary_search_by(|claim| (claim.table, claim.key(), claim.is_exclusive).cmp(&wanted))
                .is_ok()
        };
        match key {
            Some(_) => has(key) || has(None),
            None => self.iter().any(|claim| claim.table == table && claim.is_exclusive),
        }
    }
}

impl FromIterator<Claim> for Claims {
    fn from_iter<I: IntoIterator<Item = Claim>>(claims: I) -> Self {
        let mut claims = Vec::from_iter(claims);
        claims.sort_unstable();
        claims.dedup_by(|next, kept| {
            let is_same_row = next.table == kept.table && next.key == kept.key;
            kept.is_exclusive |= is_same_row && next.is_exclusive;
            kept.is_value |= is_same_row && next.is_value;
            is_same_row
        });
        Self(claims)
    }
}
