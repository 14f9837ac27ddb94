//! Predicts the unique values that a commit gives a row.
//!
//! The row's group chooses the time of the commit. If one operation sets an expiry that has passed by then, the next
//! finds no row and may write another value. The prediction therefore covers every time.

use std::collections::BTreeSet;

use mnemon_store::{Expiry, IndexId, Kind, Op, Overlay, Row, TableId, When};

/// The operations of a commit on one row.
pub(super) struct RowChange<'c> {
    pub(super) partition: TableId,
    /// The stored row. The commit conflicts if it has changed or expired.
    pub(super) before: Option<Row>,
    kind: Kind,
    key: &'c [u8],
    ops: Vec<&'c Op<'c>>,
}

impl<'c> RowChange<'c> {
    pub(super) fn new(partition: TableId, kind: Kind, key: &'c [u8], before: Option<Row>) -> Self {
        Self { partition, before, kind, key, ops: Vec::new() }
    }

    /// Adds an operation on the row, or a clear of its partition.
    pub(super) fn push(&mut self, op: &'c Op<'c>) {
        if matches!(op, Op::Clear | Op::Put { when: When::Always, expiry: Expiry::Never | Expiry::At(_), .. })
        {
            self.ops.clear();
        }
        self.ops.push(op);
    }

    /// The values that the row may have in an index after the commit.
    pub(super) fn possible_values(&self, index: &IndexId) -> BTreeSet<Vec<u8>> {
        let (mut values, mut next_ms) = (BTreeSet::new(), Some(0));
        while let Some(time_ms) = next_ms {
            let (row, until_ms) = self.result_at(time_ms);
            values.extend(row.and_then(|row| index.occupied_values(&row)));
            next_ms = until_ms.filter(|at_ms| self.before.as_ref().is_none_or(|row| !row.is_expired(*at_ms)));
        }
        values
    }

    /// The row after a commit at `time_ms`, and the first later time at which an operation finds its row expired.
    fn result_at(&self, time_ms: u64) -> (Option<Row>, Option<u64>) {
        let (mut rows, mut until_ms) = (Overlay::default(), None::<u64>);
        rows.load(self.partition, self.key, self.before.clone());
        for &op in &self.ops {
            let expires_at = rows.row(self.partition, self.key).flatten().and_then(Row::expires_at);
            until_ms = until_ms.into_iter().chain(expires_at).min();
            if matches!(op, Op::Clear) {
                rows.clear(self.partition);
            } else {
                // The commit reports any error.
                drop(rows.apply(self.partition, self.kind, op, time_ms));
            }
        }
        (rows.row(self.partition, self.key).flatten().cloned(), until_ms)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::ExpireWhen;
    use mnemon_term::{Record, TermRef};

    use super::*;

    const KEY: &[u8] = b"k";

    fn body(value: i64) -> Vec<u8> {
        Record::new([TermRef::Int(0), TermRef::Int(value)]).unwrap().into_bytes()
    }

    fn row(value: i64, expires_at: Option<u64>) -> Row {
        Row::bytes(1, expires_at, KEY, &body(value))
    }

    fn insert(value: i64, expiry: Expiry) -> Op<'static> {
        Op::Put {
            key: KEY.into(),
            body: body(value).into(),
            expiry,
            when: When::Absent,
            over_bytes_only: false,
        }
    }

    #[track_caller]
    fn check(before: Option<Row>, ops: &[Op<'static>], values: &[i64]) {
        let (index, mut change) = (IndexId::on(1), RowChange::new(TableId(1), Kind::Set, KEY, before));
        for op in ops {
            change.push(op);
        }
        let expected = values.iter().map(|value| index.occupied_values(&row(*value, None)).unwrap());
        assert_eq!(change.possible_values(&index), BTreeSet::from_iter(expected));
    }

    #[test]
    fn the_prediction_covers_expiries_that_pass_before_the_commit() {
        let last = || insert(3, Expiry::Never);
        check(None, &[insert(1, Expiry::At(10)), insert(2, Expiry::At(20)), last()], &[1, 2, 3]);
        check(None, &[insert(1, Expiry::At(20)), insert(2, Expiry::At(10)), last()], &[1, 3]);
        let expire = Op::ExpireAt { key: KEY.into(), at_ms: Some(10), when: ExpireWhen::Always };
        check(Some(row(1, None)), &[expire, last()], &[1, 3]);
        check(Some(row(1, Some(10))), &[last()], &[1]);
        check(Some(row(1, None)), &[Op::Clear, last()], &[3]);
        check(None, &[last(), Op::Clear], &[]);
    }
}
