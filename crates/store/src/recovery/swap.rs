//! Replay of table swaps.
//!
//! Invariants: a checkpoint reflects a swap in both tables or in neither (see `committing/swap.rs`). Later
//! log entries therefore follow the rows: entries before the swap refer to them by the old table, and entries
//! after it by the new one. Tables that were swapped since their checkpoints are recovered together. If one
//! cannot be read, all are marked as damaged.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use mnemon_disc::DiscError;

use super::Replay;
use crate::checkpoint::failed;
use crate::commit::TableOp;
use crate::error::StoreError;
use crate::event::TableId;
use crate::op::Op;
use crate::store::Store;

/// Two tables.
type Pair = (TableId, TableId);

/// The tables that were swapped since their checkpoints.
#[derive(Default)]
pub(super) struct SwappedTables {
    /// The swaps in log order.
    pairs: Vec<Pair>,
    /// For each table, all tables connected to it by swaps, including itself.
    groups: HashMap<TableId, BTreeSet<TableId>>,
    /// Tables whose rows are lost, each with the table that used to hold those rows.
    lost: BTreeMap<TableId, TableId>,
}

impl SwappedTables {
    fn note(&mut self, (one, other): Pair) {
        self.pairs.push((one, other));
        let groups = [one, other].map(|table| self.groups.remove(&table).unwrap_or_default());
        let mut all: BTreeSet<TableId> = groups.into_iter().flatten().collect();
        all.extend([one, other]);
        for table in &all {
            self.groups.insert(*table, all.clone());
        }
    }

    /// Removes a cleared table from its set of swapped tables, because its rows no longer depend on theirs.
    pub(super) fn leave(&mut self, table: TableId) {
        self.lost.remove(&table);
        for other in self.groups.remove(&table).unwrap_or_default() {
            if let Some(group) = self.groups.get_mut(&other) {
                group.remove(&table);
            }
        }
    }

    /// Returns the tables that must be recovered together with `table`.
    pub(super) fn with(&self, table: TableId) -> Vec<TableId> {
        self.groups.get(&table).into_iter().flatten().copied().collect()
    }

    /// Returns the tables whose rows are lost, with the cause.
    pub(super) fn lost(&self) -> impl Iterator<Item = (TableId, DiscError)> {
        self.lost.iter().map(|(table, with)| (*table, gone(*with)))
    }
}

impl Replay {
    /// Swaps the replay state of two tables, unless their checkpoints already include the swap.
    pub(super) fn swap_rows(&mut self, pair: Pair, holding: &[TableId]) {
        let (one, other) = pair;
        match (holding.contains(&one), holding.contains(&other)) {
            (true, true) => {}
            (false, false) => {
                swap(&mut self.checkpoints, pair);
                swap(&mut self.broken, pair);
                swap(&mut self.logged, pair);
                swap(&mut self.cleared, pair);
                swap(&mut self.carried, pair);
                self.swapped.note(pair);
            }
            // Only one table's checkpoint includes the swap. This happens if the pair was damaged and that
            // table was then cleared and written.
            (true, false) => self.lose(other, one),
            (false, true) => self.lose(one, other),
        }
    }

    fn lose(&mut self, table: TableId, with: TableId) {
        self.swapped.lost.insert(table, with);
        self.broken.insert(table, failed(gone(with)));
    }
}

/// The error for a table whose rows were in an old checkpoint of `with`, which was cleared and checkpointed
/// again after the swap. Only the local databases `db0`…`db15` can be swapped, and their table ID is the
/// database number.
fn gone(with: TableId) -> DiscError {
    let file = format!("an earlier checkpoint of db{}", with.0);
    DiscError::Missing {
        file,
        what: "it held this table's rows before the two tables were swapped".to_owned(),
    }
}

fn swap<T>(of: &mut HashMap<TableId, T>, (one, other): Pair) {
    let (first, second) = (of.remove(&one), of.remove(&other));
    of.extend(first.map(|first| (other, first)));
    of.extend(second.map(|second| (one, second)));
}

/// Returns the pairs of tables that a commit swaps.
pub(super) fn pairs(ops: &[TableOp<'_>]) -> Vec<Pair> {
    let pair = |op: &TableOp<'_>| match op.op {
        Op::Swap { with } if with != op.table => Some((op.table, with)),
        _ => None,
    };
    ops.iter().filter_map(pair).collect()
}

/// Returns the table that holds the rows of `home` after a swap.
pub(super) fn moved((one, other): Pair, home: TableId) -> TableId {
    if home == one {
        other
    } else if home == other {
        one
    } else {
        home
    }
}

/// The error for a table that was swapped with a damaged one.
pub(super) fn damaged_with(table: TableId, cause: &StoreError) -> StoreError {
    let cause = match cause {
        StoreError::Disc(cause) | StoreError::Encoding(cause) => cause.clone(),
        other => other.to_string(),
    };
    StoreError::Disc(format!("the database was swapped with db{}, which cannot be read: {cause}", table.0))
}

impl Store {
    /// Applies the logged swaps to the salvaged checkpoint rows.
    pub(super) fn swap_salvaged(&self, replay: &Replay) -> Result<(), StoreError> {
        for (one, other) in &replay.swapped.pairs {
            let (one, other) = (self.copy(*one)?, self.copy(*other)?);
            for (here, there) in one.shards.iter().zip(&other.shards) {
                let (mut here, mut there) = (here.write(), there.write());
                here.swap_rows(&mut there, replay.clock);
                one.invalidate_totals();
                other.invalidate_totals();
            }
        }
        Ok(())
    }
}
