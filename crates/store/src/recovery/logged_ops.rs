//! The log entries that a table must replay, in a compact form.
//!
//! The list stays in memory until all rows are loaded, and a long log has more entries than the table has rows. A node
//! that was nearly full must still start, so each entry is stored as its difference from the previous one.

use std::iter;

use mnemon_disc::log::Location;

use super::LoggedOp;
use crate::event::TableId;

/// An entry's table, clock, segment, start and end.
type Fields = [u64; 5];

/// A list that takes about five bytes per entry.
#[derive(Default)]
pub(super) struct LoggedOps {
    differences: Vec<u8>,
    len: usize,
    last: Fields,
}

/// The values from which the next entry is likely to differ least. It usually starts where this one ends.
fn expected([home, clock, segment, _, end]: Fields) -> Fields {
    [home, clock, segment, end, end]
}

impl LoggedOps {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn push(&mut self, LoggedOp { home, clock, location }: LoggedOp) {
        let (segment, start, end) = location.into_parts();
        let fields = [home.0.into(), clock, segment, start.into(), end.into()];
        let expected = expected(std::mem::replace(&mut self.last, fields));
        let difference: Fields = std::array::from_fn(|at| fields[at].wrapping_sub(expected[at]));
        let mut buffer = [0; 2 * size_of::<Fields>()];
        let bytes = postcard::to_slice(&difference, &mut buffer).expect("a number takes at most ten bytes");
        self.differences.extend_from_slice(bytes);
        self.len += 1;
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = LoggedOp> {
        let (mut rest, mut fields) = (&self.differences[..], Fields::default());
        iter::from_fn(move || {
            let (difference, behind) = postcard::take_from_bytes::<Fields>(rest).ok()?;
            let expected = expected(fields);
            (rest, fields) = (behind, std::array::from_fn(|at| expected[at].wrapping_add(difference[at])));
            let [home, clock, segment, start, end] = fields;
            let location = Location::from_parts(segment, start as u32, end as u32);
            Some(LoggedOp { home: TableId(home as u32), clock, location })
        })
    }

    /// The entries in lists of at most `len`.
    pub(super) fn chunks(&self, len: usize) -> impl Iterator<Item = Vec<LoggedOp>> {
        let mut entries = self.iter();
        iter::from_fn(move || {
            Some(Vec::from_iter(entries.by_ref().take(len))).filter(|chunk| !chunk.is_empty())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_take_a_few_bytes_each_and_read_back() {
        let entry = |number: u32| {
            let start = number % 1_000 * 60;
            (TableId(9 - number / 4_000), u64::from(number), (u64::from(number / 1_000), start, start + 50))
        };
        let mut list = LoggedOps::default();
        for (home, clock, (segment, start, end)) in (0..10_000).map(entry) {
            list.push(LoggedOp { home, clock, location: Location::from_parts(segment, start, end) });
        }
        assert!(list.differences.len() < 6 * list.len());
        let read = list.chunks(7).flatten().map(|op| (op.home, op.clock, op.location.into_parts()));
        assert!(read.eq((0..10_000).map(entry)));
    }
}
