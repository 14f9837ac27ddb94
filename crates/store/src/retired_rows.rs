//! Frees the rows of a moved replica in short steps.
//!
//! The steps should run on the thread that applied the commits. With mimalloc, a block that another thread frees is
//! queued for the thread that allocated it, which then reclaims the whole queue within one allocation. That pause
//! grows with the number of rows.

use crate::freeing;

/// About a thousand small rows.
const STEP_BYTES: usize = 128 << 10;

/// Frees one row or entry per item, and yields its approximate size in bytes.
pub(crate) type Drain = Box<dyn Iterator<Item = usize> + Send>;

/// Rows that are no longer readable, but not yet freed. Dropping this frees all remaining ones.
#[derive(Default)]
pub struct RetiredRows(Vec<Drain>);

impl RetiredRows {
    /// Adds the parts of a replica with this many rows. A small replica is freed at once.
    pub(crate) fn add(&mut self, rows: usize, parts: Vec<Drain>) {
        if freeing::is_large(rows) {
            self.0.extend(parts);
        }
    }

    /// Frees a bounded number of rows, without I/O. Returns `false` once none are left.
    pub fn free_some(&mut self) -> bool {
        let mut freed = 0;
        while freed < STEP_BYTES {
            let Some(part) = self.0.last_mut() else { return false };
            match part.next() {
                Some(bytes) => freed += bytes,
                None => drop(self.0.pop()),
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::TableOptions;
    use crate::kind::Kind;
    use crate::{ManualClock, Op, Store, StoreConfig, TableId};

    /// Retires a replica, and returns the number of steps that free its rows.
    fn steps(kind: Kind, rows: u64) -> usize {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        let copy = store.create(TableId(1), TableOptions::new(kind)).unwrap();
        for key in (0..rows).map(u64::to_be_bytes) {
            store.commit_one(&copy, 1, &Op::Increment { key: key[..].into(), by: 1 }).unwrap().1.unwrap();
        }
        let mut retired = RetiredRows::default();
        copy.retire(&mut retired);
        assert!(copy.is_gone() && copy.is_empty());
        std::iter::from_fn(|| retired.free_some().then_some(())).count()
    }

    #[test]
    fn a_large_replica_is_freed_in_bounded_steps() {
        for kind in [Kind::Set, Kind::OrderedSet] {
            assert_eq!(steps(kind, 5_000), 0, "{kind:?}");
            assert!(steps(kind, 40_000) >= 10, "{kind:?}");
        }
    }
}
