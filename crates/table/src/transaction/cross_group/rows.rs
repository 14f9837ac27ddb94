//! Reads stored rows for a coordinator. The replica keeps no state for it.

use std::sync::Arc;

use mnemon_store::{Check, Expiry, Group, Op, Row, StoreError, TableId, When, row_image};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;

use super::readers::await_writers;
use crate::local::LocalTable;
use crate::router::Destination;
use crate::schema::AccessMode;
use crate::table::Table;
use crate::table_version::TableVersion;

/// The size above which it is cheaper to send a command to a collection than to fetch it.
const LARGE_COLLECTION_BYTES: usize = 16 << 10;
/// The same for a string, which most commands need in full.
const LARGE_STRING_BYTES: usize = 1 << 20;
/// The size at which a reply omits its remaining values.
const REPLY_BYTES: usize = 8 << 20;

/// How much of a row is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Extent {
    /// Only its location, because it will be overwritten.
    Location,
    /// Its value, unless that is large and on another node.
    Small,
    /// Its value.
    Whole,
}

impl Extent {
    /// How much of its row a command's write needs.
    #[must_use]
    pub fn of_write(table: &TableVersion, op: &Op<'_>) -> Self {
        let replaces = match op.unnamed() {
            Op::Put { when, over_bytes_only, expiry, .. } => {
                *when == When::Always && !over_bytes_only && *expiry != Expiry::Keep
            }
            Op::PutCollection { expiry, .. } => *expiry != Expiry::Keep,
            Op::Reinsert { .. } => true,
            _ => false,
        };
        if replaces && table.is_database() { Self::Location } else { Self::Whole }
    }
}

/// Keys of one table or partition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct WantedRows {
    pub(super) to: Destination,
    pub(super) keys: Vec<(ByteBuf, Extent)>,
}

/// The identity of a table or partition in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Piece {
    pub(super) table: TableId,
    pub(super) schema_version: u64,
    pub(super) is_read_only: bool,
    digest: u64,
    swapped: u64,
}

impl Piece {
    pub(super) fn of(table: &LocalTable) -> Self {
        // The schema is read last, so it is at least as new as the digest that the commit checks.
        let copy = table.copy();
        let (digest, swapped, schema) = (copy.definition_digest(), copy.swapped(), table.schema());
        Self {
            table: copy.id(),
            digest,
            swapped,
            schema_version: schema.version(),
            is_read_only: schema.access() == AccessMode::ReadOnly,
        }
    }

    pub(super) fn checks<'c>(&self) -> [Check<'c>; 2] {
        let Self { table, digest, swapped, .. } = *self;
        [Check::Definition { table, digest }, Check::Swapped { table, clock: swapped }]
    }
}

/// The identity of a table or partition, and the settings that a write to it depends on.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Target {
    pub(super) piece: Piece,
    /// Distinguishes the table from an earlier one with the same name.
    pub(super) placeholder: Option<TableId>,
    pub(super) ttl_ms: Option<u64>,
}

impl Target {
    pub(super) fn of(table: &Table) -> Result<Self, StoreError> {
        let table = table.first_version().here().ok_or(StoreError::Closed)?;
        let placeholder =
            table.router.catalog().and_then(|catalog| catalog.directory().placeholder_of(table));
        let target = Self { piece: Piece::of(table), placeholder, ttl_ms: table.schema().ttl_ms() };
        // The rows may be outdated already, or have a mixture of two schemas.
        if table.is_write_locked() { Err(StoreError::WriteLocked(table.id())) } else { Ok(target) }
    }
}

/// The reply to a closure's read of one key.
#[derive(Serialize, Deserialize)]
pub(super) struct DatedRow {
    pub(super) target: Target,
    pub(super) row: Found,
    /// A commit clock since which the key has not changed.
    pub(super) changed_at: u64,
    /// The group's commit clock before the read.
    pub(super) clock: u64,
    pub(super) now_ms: u64,
}

impl DatedRow {
    /// Call this after a read barrier.
    pub(super) async fn read(group: &dyn Group, table: &Table, key: &[u8]) -> Result<Self, StoreError> {
        let (store, rows) = (group.store(), table.first_version().here().ok_or(StoreError::Closed)?);
        // The clock comes first, because a commit up to it may depend on a transaction that is prepared to write the key.
        let (clock, shape) = (store.clock(), rows.shape());
        await_writers(store, &[(rows.id(), Some(key))]).await?;
        let (row, last_removal) = store.get_versioned(rows.copy(), key)?;
        // Restored rows are older than the switch that has made them visible.
        let switched_at = rows.since().max(rows.copy().swapped());
        let (target, changed_at) =
            (Target::of(table)?, row.as_ref().map_or(last_removal, Row::version).max(switched_at));
        if shape % 2 == 1 || rows.shape() != shape {
            return Err(StoreError::WriteLocked(rows.id()));
        }
        Ok(Self {
            target,
            row: row.map_or(Found::Absent, Found::Row),
            changed_at,
            clock,
            now_ms: store.now_ms(),
        })
    }
}

/// The reply to [`WantedRows`].
#[derive(Serialize, Deserialize)]
pub(super) struct FoundRows {
    pub(super) piece: Piece,
    /// The group's commit clock before the rows were read.
    pub(super) clock: u64,
    pub(super) rows: Vec<Found>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Found {
    Absent,
    Row(#[serde(serialize_with = "encode_row", deserialize_with = "decode_row")] Row),
    Large {
        version: u64,
        bytes: usize,
    },
    /// The value was not wanted, or did not fit in the reply.
    Omitted,
}

impl FoundRows {
    /// Reads from `tables`, which are the replicas of the wanted destinations.
    pub(super) async fn read(
        group: &dyn Group,
        tables: &[Arc<Table>],
        wanted: &[WantedRows],
    ) -> Result<Vec<Self>, StoreError> {
        group.read().await?;
        let (store, mut bytes, mut found) = (group.store(), 0, Vec::new());
        for (table, WantedRows { keys, .. }) in tables.iter().zip(wanted) {
            let table = table.first_version().here().ok_or(StoreError::Closed)?;
            let rows = Vec::from_iter(keys.iter().map(|(key, _)| (table.id(), Some(key.as_slice()))));
            await_writers(store, &rows).await?;
            let (copy, clock, piece) = (table.copy(), store.clock(), Piece::of(table));
            let mut rows = Vec::with_capacity(keys.len());
            for (key, extent) in keys {
                rows.push(Found::new(store.read(copy, key)?, *extent, &mut bytes));
            }
            // The rows may have a mixture of two schemas.
            if !keys.is_empty() && table.shape() % 2 == 1 {
                return Err(StoreError::WriteLocked(table.id()));
            }
            found.push(Self { piece, clock, rows });
        }
        Ok(found)
    }
}

impl Found {
    /// The version of the row, unless it was omitted.
    pub(super) fn version(&self) -> Option<u64> {
        match self {
            Self::Absent => Some(0),
            Self::Row(row) => Some(row.read_version()),
            Self::Large { version, .. } => Some(*version),
            Self::Omitted => None,
        }
    }

    /// `used` is the size of the reply so far.
    pub(super) fn new(row: Option<Row>, extent: Extent, used: &mut usize) -> Self {
        let Some(row) = row else { return Self::Absent };
        let bytes = row.memory();
        let limit = if row.is_collection() { LARGE_COLLECTION_BYTES } else { LARGE_STRING_BYTES };
        if extent == Extent::Small && bytes > limit {
            return Self::Large { version: row.read_version(), bytes };
        }
        if extent == Extent::Location || *used > 0 && *used + bytes > REPLY_BYTES {
            return Self::Omitted;
        }
        *used += bytes;
        Self::Row(row)
    }
}

fn encode_row<S: Serializer>(row: &Row, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bytes(
        &row_image::encode(row, Vec::with_capacity(row.memory())).map_err(serde::ser::Error::custom)?,
    )
}

fn decode_row<'de, D: Deserializer<'de>>(from: D) -> Result<Row, D::Error> {
    row_image::decode(Deserialize::deserialize(from)?).map_err(serde::de::Error::custom)
}
