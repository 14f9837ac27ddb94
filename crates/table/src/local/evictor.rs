//! Evicts from a node's databases and partitions, in one order for all of them, while the node is over its memory limit.
//!
//! No row is removed while the evictor is locked, so a writer waits only for the choice of victims.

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
    /// The bytes that the node must evict after a write to this table. A leader starts earlier, so that followers with
    /// the same limit rarely choose victims too.
    #[inline]
    pub(crate) fn excess(table: &LocalTable) -> u64 {
        match table.copy().node_excess(true) {
            excess if excess == 0 || !table.answers_at_once() && table.replica().deletes_expired() => excess,
            _ => table.copy().node_excess(false),
        }
    }

    /// Whether removals take effect now. They do not if the table is fenced or has no quorum.
    pub(crate) fn can_evict_from(table: &LocalTable) -> bool {
        !table.copy().is_write_locked() && !table.stored.removals.are_stalled(table.store().monotonic_ms())
    }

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
        let removed: usize = chosen.values().map(|(table, rows)| remove(table, rows)).sum();
        has_more && (removed > 0 || chosen.is_empty())
    }
}

/// Returns how many of the rows were removed, or proposed for removal.
fn remove(table: &LocalTable, rows: &[Row]) -> usize {
    if table.replica().answers_at_once() {
        rows.iter().filter(|row| table.evict_now(row)).count()
    } else {
        table.stored.removals.propose_victims(table, rows)
    }
}

/// Victims and their tables, by the tables' positions.
type Chosen = BTreeMap<usize, (LocalRef<'static>, Vec<Row>)>;

impl State {
    /// Returns whether more victims are needed than a batch holds.
    fn choose(&mut self, trigger: &LocalTable, chosen: &mut Chosen) -> Result<bool, Busy> {
        let (Self { tables, ranking, proposing }, mut pending) = (self, Some(0));
        proposing.retain(|at| {
            let bytes = tables[*at].stored.removals.pending_bytes(&tables[*at]);
            pending = pending.zip(bytes).map(|(sum, bytes)| sum + bytes);
            bytes != Some(0)
        });
        let mut excess = Evictor::excess(trigger).saturating_sub(pending.ok_or(Busy)?);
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
