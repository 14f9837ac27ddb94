//! Adds attributes to the records of a table. Each replica does so when its node learns of the change.
//!
//! Invariant: all records of a replica have its current shape. Shorter records from other replicas get the same
//! defaults as the local ones, and keep their timestamps, so the result does not depend on when a replica was
//! extended. A message with a longer record is refused, and is sent again.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_store::{Cause, Commit, Expiry, Op, RecordShape, Row, Scan, StoreError, TableOp, When};
use mnemon_term::RecordRef;

use crate::change::Change;
use crate::eventual_replica::EventualReplica;
use crate::key_timestamps::{CounterLocation, KeyTimestamps};
use crate::table::{Shard, Table};

fn arity(record: &[u8]) -> usize {
    RecordRef::trusted(record).arity()
}

fn extended(shape: &RecordShape, record: Box<[u8]>) -> Box<[u8]> {
    shape.extend(&record).map_or(record, Vec::into_boxed_slice)
}

/// These methods need the lock of a shard, which keeps the shape from changing.
impl Table {
    /// Whether a value has the current shape. A database accepts any value.
    pub(crate) fn fits(&self, value: &[u8]) -> bool {
        self.shape.as_ref().is_none_or(|shape| shape.load().arity == arity(value))
    }

    /// Refuses a local write that was prepared for another shape.
    pub(crate) fn check_shape(&self, op: &Op<'_>) -> Result<(), StoreError> {
        match op {
            Op::Put { body, .. }
            | Op::DeleteObject { body, .. }
            | Op::Counter { initial: Some(body), .. }
            | Op::BoundedCounter { initial: Some(body), .. }
                if !self.fits(body) =>
            {
                Err(StoreError::WriteLocked(self.copy.id()))
            }
            _ => Ok(()),
        }
    }

    /// Converts a change to the current shape. Returns `None` if it has attributes that this replica lacks.
    pub(crate) fn adapt<'c>(&self, change: &'c Change<'c>) -> Option<Cow<'c, Change<'c>>> {
        let Some(shape) = self.shape.as_ref().map(|shape| shape.load()) else {
            return Some(Cow::Borrowed(change));
        };
        let whole = change.whole.iter().filter_map(|whole| whole.body.as_deref());
        let objects = change.elements.iter().map(|object| &*object.name);
        let mut arities =
            whole.chain(objects).chain(change.initial.iter().map(|initial| &*initial.body)).map(arity);
        let is_unknown = |(place, _): &(_, _)| matches!(place, CounterLocation::Attribute(at) if usize::from(*at) >= shape.arity);
        if arities.clone().any(|arity| arity > shape.arity) || change.shares.iter().any(is_unknown) {
            return None;
        }
        if arities.all(|arity| arity == shape.arity) {
            return Some(Cow::Borrowed(change));
        }
        let mut change = change.clone();
        let whole = change.whole.iter_mut().filter_map(|whole| whole.body.as_mut());
        for record in whole.chain(change.elements.iter_mut().map(|object| &mut object.name)) {
            if let Some(longer) = shape.extend(record) {
                *record = longer.into();
            }
        }
        if let Some(initial) = change.initial.as_mut().map(Cow::to_mut) {
            initial.body = extended(&shape, std::mem::take(&mut initial.body));
        }
        Some(Cow::Owned(change))
    }

    /// Converts the element names of a queued write. In a bag, these are records.
    pub(crate) fn adapt_names(&self, names: &Arc<[Box<[u8]>]>) -> Arc<[Box<[u8]>]> {
        match self.shape.as_ref().filter(|_| !names.iter().all(|name| self.fits(name))) {
            Some(shape) => names.iter().map(|name| extended(&shape.load(), name.clone())).collect(),
            None => names.clone(),
        }
    }
}

impl EventualReplica {
    /// See [`Group::extend_records`](mnemon_store::Group::extend_records).
    pub(crate) fn extend_table(&self, table: &Table, shape: RecordShape, begin: &dyn Fn()) {
        let mut shards: Vec<_> = (0..table.shard_count()).map(|number| table.lock(number)).collect();
        // A replica is write-locked once it has been removed. It hands over its last writes in their old shape.
        let Some(current) =
            table.shape.as_ref().filter(|of| of.load().arity < shape.arity && !table.copy.is_write_locked())
        else {
            return;
        };
        begin();
        let mut scan = Scan::all();
        while let Ok(Some(page)) = scan.next_page(&self.store, &table.copy, None) {
            let ops = page
                .rows
                .iter()
                .flat_map(|row| rewrite(row, &shape))
                .map(|op| TableOp { table: table.copy.id(), op });
            // This fails only if the table was dropped, or the replica removed.
            drop(self.store.commit(&Commit {
                time_ms: self.store.now_ms(),
                ops: ops.collect(),
                ..Commit::default()
            }));
        }
        shards.iter_mut().for_each(|shard| extend_metadata(shard, &shape));
        current.store(Arc::new(shape));
    }
}

/// The operations that extend the records of a row.
fn rewrite<'r>(row: &'r Row, shape: &RecordShape) -> Vec<Op<'r>> {
    let put = |record: &'r [u8]| Op::Put {
        key: row.key().into(),
        body: shape.extend(record).map_or(record.into(), Into::into),
        expiry: row.expires_at().map_or(Expiry::Never, Expiry::At),
        when: When::Always,
        over_bytes_only: false,
    };
    if !row.is_collection() {
        return vec![put(row.body())];
    }
    let delete = Op::Delete { key: row.key().into(), cause: Cause::Delete, version: 0 };
    [delete].into_iter().chain(row.records().map(put)).collect()
}

/// Extends the records in a shard's timestamps and tombstones.
fn extend_metadata(shard: &mut Shard, shape: &RecordShape) {
    for known in shard.known.values_mut() {
        let KeyTimestamps::Parts(parts) = known else { continue };
        let objects = std::mem::take(&mut parts.elements).into_iter();
        parts.elements = objects.map(|(object, written)| (extended(shape, object), written)).collect();
        if let Some(initial) = &mut parts.initial {
            initial.body = extended(shape, std::mem::take(&mut initial.body));
        }
    }
    for tombstone in shard.gone.values_mut() {
        tombstone.names =
            std::mem::take(&mut tombstone.names).into_iter().map(|name| extended(shape, name)).collect();
    }
}
