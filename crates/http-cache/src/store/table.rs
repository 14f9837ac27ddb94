//! Table-backed stores: the table options for each kind, and zero-copy reads of the body.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use mnemon::{Consistency, Durability, Node, Object, Placement, Table, TableBuilder, Term};

use crate::error::FetchError;
use crate::store::{AnswerStore, Kept, StoreFuture, StoreKind, failed};

/// The number of partitions of a partitioned store. Enough to spread the data over a dozen nodes.
const PARTITIONS: u32 = 64;

/// Applies the storage and placement options of a store kind.
pub(crate) fn with_placement<T>(table: TableBuilder<T>, kind: StoreKind) -> TableBuilder<T> {
    match kind {
        StoreKind::Disc => table.copies(Placement::Local).disc(Durability::Commit),
        StoreKind::Replicated => table.copies(Placement::All).ram(),
        StoreKind::ReplicatedDisc => table.copies(Placement::All).disc(Durability::Commit),
        StoreKind::Eventual => table.consistency(Consistency::Eventual),
        StoreKind::Partitioned => table.partitioned(PARTITIONS).copies(Placement::Count(1)).ram(),
        StoreKind::Local | StoreKind::Process => table.copies(Placement::Local).ram(),
    }
}

/// Opens the table. The first node to open it creates it.
pub(crate) async fn open_table(
    node: &Node,
    name: &str,
    kind: StoreKind,
    max_bytes: u64,
) -> Result<Table<Kept>, FetchError> {
    let table = node.open_or_create::<Kept>(name).max_bytes(max_bytes).keep_undeclared();
    with_placement(table, kind).await.map_err(failed)
}

/// Keeps the bytes of a record alive while any slice refers to them.
struct Owner(Object);

impl AsRef<[u8]> for Owner {
    fn as_ref(&self) -> &[u8] {
        self.0.record().as_bytes()
    }
}

/// Decodes a record without copying its policy or body. Returns `None` unless its attributes are the fields
/// of [`Kept`] in declaration order.
fn decode_zero_copy(object: Object) -> Option<Kept> {
    let record = object.record();
    let start = record.as_bytes().as_ptr().addr();
    let place = |part: &[u8]| -> Range<usize> {
        let from = part.as_ptr().addr() - start;
        from..from + part.len()
    };
    let url = record.get(0)?.as_str()?.to_owned();
    let policy = place(record.get(1)?.as_bytes()?);
    let status = u16::try_from(record.get(2)?.as_int()?).ok()?;
    let fresh_until_ms = u64::try_from(record.get(3)?.as_int()?).ok()?;
    let body = place(record.get(4)?.as_bytes()?);
    let all = Bytes::from_owner(Owner(object));
    Some(Kept { url, policy: all.slice(policy), status, fresh_until_ms, body: all.slice(body) })
}

impl AnswerStore for Table<Kept> {
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>> {
        Box::pin(async move {
            let Some(object) = self.untyped().read(&Term::from(url)).await.map_err(failed)? else {
                return Ok(None);
            };
            match decode_zero_copy(object) {
                Some(kept) => Ok(Some(kept)),
                // The table's attributes are in a different order, so fall back to decoding by name.
                None => Table::read(self, url).await.map_err(failed),
            }
        })
    }

    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()> {
        Box::pin(async move { self.write_with_ttl(kept, ttl).await.map_err(failed) })
    }

    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()> {
        Box::pin(async move { self.delete(url).await.map(drop).map_err(failed) })
    }

    fn clear(&self) -> StoreFuture<'_, ()> {
        Box::pin(async move { Table::clear(self).await.map(drop).map_err(failed) })
    }
}
