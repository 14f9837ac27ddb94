//! The commits that write stored rows again. Each has a bounded size, so that it does not hold up its group.

use mnemon_store::op::Bytes;
use mnemon_store::{Cause, Expiry, Limits, Op, Row, When};

/// The bytes that an operation takes besides its key and value, at most.
const OP_OVERHEAD: usize = 32;

/// The operations of the next commit.
pub(in crate::admin) struct Batch<'r> {
    ops: Vec<Op<'r>>,
    bytes: usize,
    max_ops: usize,
    max_bytes: usize,
}

impl<'r> Batch<'r> {
    pub(in crate::admin) fn new(max_ops: usize, limits: &Limits) -> Self {
        Self { ops: Vec::new(), bytes: 0, max_ops, max_bytes: limits.piece_bytes() }
    }

    pub(in crate::admin) fn push(&mut self, op: Op<'r>) {
        let value_bytes = match &op {
            Op::Put { body, .. } => body.len(),
            Op::PutCollection { collection, .. } => collection.memory(),
            _ => 0,
        };
        self.bytes += OP_OVERHEAD + op.key().map_or(0, <[u8]>::len) + value_bytes;
        self.ops.push(op);
    }

    /// Takes the operations if they fill a commit.
    pub(in crate::admin) fn take_if_full(&mut self) -> Option<Vec<Op<'r>>> {
        if self.ops.len() >= self.max_ops || self.bytes >= self.max_bytes { self.take() } else { None }
    }

    /// Takes the operations if there are any.
    pub(in crate::admin) fn take(&mut self) -> Option<Vec<Op<'r>>> {
        self.bytes = 0;
        Some(std::mem::take(&mut self.ops)).filter(|ops| !ops.is_empty())
    }
}

/// The operation that replaces the row with this key.
pub(in crate::admin) fn put(row: &Row) -> Op<'_> {
    match row.to_collection() {
        Some(collection) => Op::PutCollection { key: row.key().into(), collection, expiry: expiry_of(row) },
        None => put_body(row, row.body()),
    }
}

/// The operations that add the records of a bag's row to those under its key, or `None` for any other row.
pub(in crate::admin) fn add_to_bag(row: &Row) -> Option<Box<dyn Iterator<Item = Op<'_>> + Send + '_>> {
    Some(Box::new(row.as_bag()?.iter().map(|body| put_body(row, body))))
}

pub(in crate::admin) fn delete(key: &[u8]) -> Op<'_> {
    Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 }
}

pub(super) fn put_body<'r>(row: &'r Row, body: impl Into<Bytes<'r>>) -> Op<'r> {
    let (key, expiry) = (row.key().into(), expiry_of(row));
    Op::Put { key, body: body.into(), expiry, when: When::Always, over_bytes_only: false }
}

fn expiry_of(row: &Row) -> Expiry {
    row.expires_at().map_or(Expiry::Never, Expiry::At)
}
