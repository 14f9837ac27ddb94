//! The main group's record of data that was or may have been lost, which lasts until an operator acknowledges it.
//!
//! Invariant: a loss is recorded before the affected tables serve again, so no crash can hide it.

use std::collections::{BTreeMap, BTreeSet};

use mnemon_store::StoreError;
use serde::{Deserialize, Serialize};

use crate::entry::Body;
use crate::raft_replica::RaftReplica;

/// The number of table names that one record keeps.
const MAX_TABLES: usize = 20;

/// Why data was lost. It is part of the log format: append new variants at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LossCause {
    /// The only copy was in RAM, and its node has stopped.
    Cache,
    /// A node with eventual tables has stopped before the others had confirmed its writes.
    Unconfirmed,
    /// All copies were in RAM, and all their nodes have stopped.
    Memory,
    /// A group has continued from a replica that may lack acknowledged writes.
    Rollback,
    /// The main group was recovered, which affects all replicated tables.
    Recovery,
}

/// All unacknowledged losses with one cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// The log index of the first of them.
    pub id: u64,
    /// The first few of the affected tables.
    pub tables: BTreeSet<String>,
    /// Whether further tables are affected.
    pub has_more_tables: bool,
}

/// Only append variants.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LossChange {
    Record(LossCause, BTreeSet<String>),
    /// Deletes the loss with this ID.
    Acknowledge(u64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Losses(BTreeMap<LossCause, Loss>);

impl Losses {
    pub(crate) fn apply(&mut self, index: u64, change: LossChange) {
        match change {
            LossChange::Record(cause, tables) => {
                let loss = self.0.entry(cause).or_insert_with(|| Loss { id: index, ..Loss::default() });
                for table in tables {
                    if loss.tables.len() < MAX_TABLES {
                        loss.tables.insert(table);
                    } else {
                        loss.has_more_tables |= !loss.tables.contains(&table);
                    }
                }
            }
            LossChange::Acknowledge(id) => self.0.retain(|_, loss| loss.id != id),
        }
    }
}

impl RaftReplica {
    /// The losses that no operator has acknowledged. Only the main group has this state.
    #[must_use]
    pub fn losses(&self) -> BTreeMap<LossCause, Loss> {
        self.shared.losses.borrow().0.clone()
    }

    /// Records that tables have lost data, or may have.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub async fn record_loss(&self, cause: LossCause, tables: BTreeSet<String>) -> Result<(), StoreError> {
        self.propose_and_wait(&Body::Loss(LossChange::Record(cause, tables))).await
    }

    /// Deletes the record of a loss.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub async fn acknowledge_loss(&self, id: u64) -> Result<(), StoreError> {
        self.propose_and_wait(&Body::Loss(LossChange::Acknowledge(id))).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(losses: &mut Losses, index: u64, tables: std::ops::Range<usize>) {
        losses.apply(index, LossChange::Record(LossCause::Memory, tables.map(|n| format!("t{n}")).collect()));
    }

    #[test]
    fn losses_with_one_cause_share_a_bounded_record() {
        let mut losses = Losses::default();
        record(&mut losses, 7, 0..MAX_TABLES);
        record(&mut losses, 8, 0..1);
        assert!(!losses.0[&LossCause::Memory].has_more_tables);
        record(&mut losses, 9, 0..1_000);
        let loss = &losses.0[&LossCause::Memory];
        assert_eq!((loss.id, loss.tables.len(), loss.has_more_tables), (7, MAX_TABLES, true));
    }

    #[test]
    fn the_encoding_is_pinned() {
        mnemon_testkit::formats::pin_postcard::<Losses>("losses");
    }

    #[test]
    fn a_repeated_acknowledgement_does_not_delete_a_later_loss() {
        let mut losses = Losses::default();
        record(&mut losses, 7, 0..1);
        losses.apply(8, LossChange::Acknowledge(7));
        record(&mut losses, 9, 1..2);
        losses.apply(10, LossChange::Acknowledge(7));
        assert_eq!(Vec::from_iter(&losses.0[&LossCause::Memory].tables), ["t1"]);
    }
}
