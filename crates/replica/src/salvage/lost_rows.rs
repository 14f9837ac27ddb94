//! Adapts logged commits to tables that have lost rows.
//!
//! The log does not record whether a commit has succeeded, and a check of a lost row cannot be repeated. Such a check
//! is assumed to have passed, as most do. A wrong guess shifts the commit clock, which changes the outcome of later
//! checks. Every table that is written under a check from then on therefore counts as affected.

use std::collections::BTreeSet;

use mnemon_store::two_phase::Step;
use mnemon_store::{Check, Commit, Op, Salvaged, Store, StoreError, TableId};

use crate::entry::{Body, DecodedBody};

/// The tables that have lost data, or may have.
pub(super) struct LostRows {
    /// The tables that lack rows of the snapshot.
    incomplete: BTreeSet<TableId>,
    /// The tables on which a commit may have had another outcome than before.
    uncertain: BTreeSet<TableId>,
    /// Whether any commit has used an incomplete table.
    may_have_diverged: bool,
}

impl LostRows {
    pub(super) fn new(found: &Salvaged) -> Self {
        let damaged = found.tables.iter().filter(|table| !table.damage.is_empty());
        let incomplete = damaged.map(|table| table.table.table).collect();
        Self { incomplete, uncertain: BTreeSet::new(), may_have_diverged: false }
    }

    pub(super) fn affects(&self, table: TableId) -> bool {
        self.incomplete.contains(&table) || self.uncertain.contains(&table)
    }

    /// Removes the checks that the lost rows would make fail.
    pub(super) fn adapt(&mut self, store: &Store, body: &mut DecodedBody<'_>) -> Result<(), StoreError> {
        match body {
            DecodedBody::Write(write, _) => self.may_have_diverged |= self.incomplete.contains(&write.table),
            DecodedBody::Other(Body::Commit(commit) | Body::Fill(commit) | Body::Effects(commit)) => {
                self.adapt_commit(store, commit)
            }
            DecodedBody::Other(Body::Transaction(
                Step::Prepare { commit, .. } | Step::Decide { commit, .. },
            )) => {
                let mut decoded = Commit::decode(commit)?;
                self.adapt_commit(store, &mut decoded);
                *commit = decoded.encode()?.into();
            }
            DecodedBody::Other(_) => {}
        }
        Ok(())
    }

    fn adapt_commit(&mut self, store: &Store, commit: &mut Commit<'_>) {
        for op in &commit.ops {
            if let Op::Swap { with } = op.op
                && [op.table, with].iter().any(|table| self.incomplete.contains(table))
            {
                self.incomplete.extend([op.table, with]);
            }
        }
        self.may_have_diverged |= commit.tables().iter().any(|table| self.incomplete.contains(table));
        let reads_rows = |check: &Check<'_>| {
            matches!(check, Check::Key { .. } | Check::Scan { .. } | Check::Unused { .. })
        };
        if self.may_have_diverged && commit.checks.iter().any(reads_rows) {
            self.uncertain.extend(commit.ops.iter().filter(|op| !op.op.is_read()).map(|op| op.table));
        }
        let is_absent =
            |table, key: &[u8]| store.copy(table).is_ok_and(|copy| copy.get_including_expired(key).is_none());
        commit.checks.retain(|check| match check {
            _ if !self.incomplete.contains(&check.table()) => true,
            Check::Key { table, key, .. } => !is_absent(*table, key),
            Check::Scan { .. } => false,
            _ => true,
        });
    }
}
