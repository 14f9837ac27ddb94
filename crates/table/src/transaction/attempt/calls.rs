//! An attempt in which a leader runs several [calls](mnemon_store::call). It is never validated, so it reads at exactly
//! the time of its entry.

use mnemon_store::call::{Leader, Unapplied};
use mnemon_store::{Op, TableId, TableOp};

use super::Attempt;
use super::commands::{Commands, Time};

/// The point in an attempt at which a call begins.
#[derive(Clone, Copy, Debug, Default)]
pub struct CallStart {
    entries: usize,
    ops: usize,
}

impl Attempt<'_> {
    /// Starts an attempt for the leader's next entry.
    #[must_use]
    pub fn on_leader(leader: &dyn Leader) -> Self {
        let mut commands = Commands::at(Time::OfEntry(leader.time_ms()));
        commands.unapplied = leader.unapplied().cloned();
        Self { commands, ..Self::default() }
    }

    /// For each operation, its row after the last call.
    #[must_use]
    pub fn final_rows(&self) -> Vec<Unapplied> {
        let row = |TableOp { table, op }: &TableOp<'_>| {
            let row = self.overlay.written(self.overlay.get(*table, op.key()?)?)?;
            Some(Unapplied::Row(row.cloned()))
        };
        // The overlay lacks the writes that precede a discarded call, unless a later call has used their keys.
        self.ops.iter().map(|op| row(op).unwrap_or(Unapplied::Unknown)).collect()
    }

    /// Call this before each call.
    #[must_use]
    pub fn call_start(&self) -> CallStart {
        CallStart { entries: self.overlay.entries().len(), ops: self.ops.len() }
    }

    /// The keys that a call is the first to use. Returns `None` if it has used another table, or a table as a whole.
    #[must_use]
    pub fn new_keys(&self, start: CallStart, table: TableId) -> Option<impl Iterator<Item = &[u8]>> {
        let entries = &self.overlay.entries()[start.entries..];
        let is_confined = self.replica.whole_tables().next().is_none()
            && entries.iter().all(|entry| entry.table == table)
            && self.ops[start.ops..].iter().all(|op| op.table == table && op.op.key().is_some());
        is_confined.then(|| entries.iter().map(|entry| entry.key()))
    }

    /// The size of the whole values that a call writes. Unlike its other writes, they can be larger than its request.
    #[must_use]
    pub fn value_bytes(&self, start: CallStart) -> usize {
        let bytes = |write: &TableOp<'_>| match write.op.unnamed() {
            Op::Put { body, .. } => body.len(),
            Op::PutCollection { collection, .. } => collection.memory(),
            _ => 0,
        };
        self.ops[start.ops..].iter().map(bytes).sum()
    }

    /// Discards the reads and writes of a call. The earlier writes are applied again if a later call uses their keys.
    #[must_use]
    pub fn without_call(mut self, start: CallStart, leader: &dyn Leader) -> Self {
        self.ops.truncate(start.ops);
        Self { ops: self.ops, ..Self::on_leader(leader) }
    }
}
