//! Evicts from a node's databases and partitions, in one order for all of them, while the node is over its memory limit.
//!
//! Invariant: no row is removed while the evictor is locked, so a writer waits only for the choice of victims.

use std::collections::{BTreeMap, BTreeSet};

use mnemon_store::{Busy, NodeRanking, Row, Victims};
use parking_lot::Mutex;

use super::{LocalRef, LocalTable};

/// The maximum number of victims that are chosen together.
const BATCH_ROWS: usize = 64;

#[derive(Default)]
pub(crate) struct Evictor(Mutex<State>);

#[derive(Default)]
struct State {
    /// The replicas of `ranking`, in the same order.
    tables: Vec<LocalRef<'static>>,
    ranking: NodeRanking,
    /// The positions of the tables whose removals may not have been applied yet.
    proposing: BTreeSet<usize>,
}

impl Evictor {
    /// Sets the tables to evict from.
    pub(crate) fn set_tables(&self, tables: Vec<LocalRef<'static>>, victims: Victims) {
        let mut state = self.0.lock();
        state.ranking.set_replicas(tables.iter().map(|table| table.copy().clone()).collect(), victims);
        state.proposing = (0..tables.len()).filter(|at| !tables[*at].answers_at_once()).collect();
        let replaced = std::mem::replace(&mut state.tables, tables);
        // This may free the rows of a dropped table.
        drop(state);
        drop(replaced);
    }

    /// Evicts one batch of rows if the node exceeds the limit that applies to `trigger`. Returns whether another batch
    /// may help.
    pub(crate) fn evict(&self, trigger: &LocalTable) -> bool {
        let mut chosen = Chosen::new();
        let has_more = self.0.lock().choose(trigger, &mut chosen).unwrap_or(true);
        let removed: usize = chosen.values().map(|(table, rows)| table.remove_victims(rows)).sum();
        has_more && (removed > 0 || chosen.is_empty())
    }
}

/// Victims and their tables, by the tables' positions.
type Chosen = BTreeMap<usize, (LocalRef<'static>, Vec<Row>)>;

impl State {
    /// Returns whether more victims are needed than a batch holds.
    fn choose(&mut self, trigger: &LocalTable, chosen: &mut Chosen) -> Result<bool, Busy> {
        let (Self { tables, ranking, proposing }, mut pending) = (self, Some(0));
        proposing.retain(|at| {
            let bytes = tables[*at].pending_removal_bytes();
            pending = pending.zip(bytes).map(|(sum, bytes)| sum + bytes);
            bytes != Some(0)
        });
        let mut excess = trigger.node_excess().saturating_sub(pending.ok_or(Busy)?);
        for _ in 0..BATCH_ROWS {
            let Some((at, row)) = (if excess > 0 { ranking.victim()? } else { None }) else {
                return Ok(false);
            };
            let table = &tables[at];
            if !table.is_locked(&row) {
                excess = excess.saturating_sub(row.memory() as u64);
            }
            proposing.extend((!table.answers_at_once()).then_some(at));
            chosen.entry(at).or_insert_with(|| (table.kept(), Vec::new())).1.push(row);
        }
        Ok(true)
    }
}
