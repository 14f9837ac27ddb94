//! Gives each of the largest tables a slot: its own series in the metrics history. All other tables share one
//! more slot.
//!
//! Invariants: there are [`TABLES_MAX`] slots, regardless of the number of tables. A table keeps its slot
//! until a clearly larger table needs it, so two tables of similar size do not keep evicting each other's
//! history.

use std::collections::HashMap;
use std::ops::Range;

use super::sample::TableSize;

/// The number of tables with separate series.
pub(super) const TABLES_MAX: usize = 32;
/// The number of values recorded per table: its size in bytes and its row count.
pub(super) const SERIES_PER_TABLE: usize = 2;
/// The name for all other tables together. It is not a valid table name.
pub(super) const OTHER: &str = "(other)";

/// The table name in each slot.
#[derive(Debug, Default)]
pub(super) struct Slots([Option<String>; TABLES_MAX]);

impl Slots {
    /// The name in each slot. The last slot stands for all other tables.
    pub(super) fn names(&self) -> impl Iterator<Item = Option<&str>> {
        self.0.iter().map(Option::as_deref).chain([Some(OTHER)])
    }

    /// Assigns a slot to a table from a saved history, if one is available.
    pub(super) fn take(&mut self, name: &str) -> Option<usize> {
        if name == OTHER {
            return Some(TABLES_MAX);
        }
        let slot = self.0.iter().position(|known| known.as_deref() == Some(name));
        let slot = slot.or_else(|| self.0.iter().position(Option::is_none))?;
        *self.0.get_mut(slot)? = Some(name.to_owned());
        Some(slot)
    }

    /// Frees the slots of tables that have no values left in the history.
    pub(super) fn free(&mut self, is_known: impl Fn(usize) -> bool) {
        for (slot, name) in self.0.iter_mut().enumerate() {
            if name.is_some() && !is_known(slot) {
                *name = None;
            }
        }
    }

    /// Assigns slots to the largest tables and returns the values of all slots. Calls `vacate` for each slot
    /// that is reassigned to another table. O(n log n) for n tables.
    pub(super) fn values(&mut self, tables: &mut [TableSize], mut vacate: impl FnMut(usize)) -> Vec<f32> {
        tables.sort_unstable_by(|a, b| b.bytes.cmp(&a.bytes).then_with(|| a.name.cmp(&b.name)));
        let all = tables.iter().fold((0, 0), |(bytes, rows), table| (bytes + table.bytes, rows + table.rows));
        let slots: HashMap<&str, usize> =
            self.0.iter().enumerate().filter_map(|(slot, name)| Some((name.as_deref()?, slot))).collect();
        let mut sizes: [Option<(u64, u64)>; TABLES_MAX] = [None; TABLES_MAX];
        let mut newcomers = Vec::new();
        for (rank, table) in tables.iter().enumerate() {
            match slots.get(table.name.as_str()).and_then(|slot| sizes.get_mut(*slot)) {
                Some(size) => *size = Some((table.bytes, table.rows)),
                None if rank < TABLES_MAX && table.bytes > 0 => newcomers.push(table),
                None => {}
            }
        }
        for table in newcomers {
            let weakest = self.0.iter_mut().zip(&mut sizes).enumerate().min_by_key(|(_, (name, size))| {
                // Prefer a free slot, then the slot of a dropped table, then the slot of the smallest table.
                (name.is_some(), size.map(|(bytes, _)| bytes))
            });
            let Some((slot, (name, size))) = weakest else { break };
            if size.is_some_and(|(bytes, _)| table.bytes <= bytes + bytes / 4) {
                break;
            }
            if name.replace(table.name.clone()).is_some() {
                vacate(slot);
            }
            *size = Some((table.bytes, table.rows));
        }
        let shown = sizes.iter().flatten().fold((0, 0), |(bytes, rows), of| (bytes + of.0, rows + of.1));
        let others = Some((all.0 - shown.0, all.1 - shown.1));
        let value = |size: Option<(u64, u64)>| match size {
            Some((bytes, rows)) => [bytes as f32, rows as f32],
            None => [f32::NAN; SERIES_PER_TABLE],
        };
        sizes.into_iter().chain([others]).flat_map(value).collect()
    }
}

/// The index range of a slot's values in a row. `first` is the index at which the per-table values begin.
pub(super) fn range(first: usize, slot: usize) -> Range<usize> {
    let from = first + slot * SERIES_PER_TABLE;
    from..from + SERIES_PER_TABLE
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(name: &str, bytes: u64) -> TableSize {
        TableSize { name: name.to_owned(), bytes, rows: 1 }
    }

    /// Returns the bytes of each named slot, and the number of reassigned slots.
    fn look(slots: &mut Slots, mut tables: Vec<TableSize>) -> (HashMap<String, f32>, usize) {
        let mut vacated = 0;
        let values = slots.values(&mut tables, |_| vacated += 1);
        assert_eq!(values.len(), (TABLES_MAX + 1) * SERIES_PER_TABLE);
        let bytes = values.chunks(SERIES_PER_TABLE).filter_map(|of| of.first().copied());
        let named = slots.names().zip(bytes).filter_map(|(name, bytes)| Some((name?.to_owned(), bytes)));
        (named.collect(), vacated)
    }

    #[test]
    fn only_the_largest_tables_get_their_own_series() {
        let mut slots = Slots::default();
        let tables = || (1..=10_000).map(|number| table(&format!("t{number}"), number));
        let (found, vacated) = look(&mut slots, tables().collect());
        assert_eq!((found.len(), vacated), (TABLES_MAX + 1, 0));
        assert!(found["t10000"] == 10_000.0 && found.contains_key("t9969") && !found.contains_key("t9968"));
        assert_eq!(found[OTHER], (9_968 * 9_969 / 2) as f32);
        // A slightly larger table does not take over a slot, but a clearly larger one does.
        let grown = |to: u64| tables().map(move |of| if of.name == "t1" { table("t1", to) } else { of });
        let (found, vacated) = look(&mut slots, grown(9_999).collect());
        assert!(vacated == 0 && !found.contains_key("t1"));
        let (found, vacated) = look(&mut slots, grown(99_999).collect());
        assert!(vacated == 1 && found["t1"] == 99_999.0 && !found.contains_key("t9969"));
    }

    #[test]
    fn a_table_that_is_gone_keeps_its_place_until_that_is_needed() {
        let mut slots = Slots::default();
        look(&mut slots, vec![table("a", 5), table("b", 9), table("empty", 0)]);
        let (found, _) = look(&mut slots, vec![table("b", 9)]);
        assert!(found["a"].is_nan() && found["b"] == 9.0 && !found.contains_key("empty"));
        let (found, vacated) =
            look(&mut slots, (0..TABLES_MAX as u64).map(|at| table(&format!("t{at}"), 1)).collect());
        assert_eq!((vacated, found.contains_key("a")), (2, false), "the free slots first");
        slots.free(|_| false);
        assert_eq!(slots.names().flatten().collect::<Vec<_>>(), [OTHER]);
    }
}
