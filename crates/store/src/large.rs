//! Keeps the copying of large values outside the locks of in-memory tables. Their rows are built before a
//! commit takes its locks, and the replaced rows are freed after it releases them, so readers of other rows
//! in the shard do not wait for megabytes to be copied. A string that a reader holds is still copied under the
//! lock when a part of it changes.

use crate::kind::Kind;
use crate::op::{Expiry, Op, When};
use crate::row::Row;

/// The size in bytes from which a value is large. Copying or freeing a smaller one takes a few microseconds.
const LARGE: usize = 64 << 10;
/// The most bytes that a commit may hold in prebuilt rows, and also in replaced rows that await freeing. This
/// memory does not count against any limit.
const HELD_BYTES_MAX: usize = 64 << 20;

/// Rows that a commit has built and not yet written, and rows it has replaced.
#[derive(Debug, Default)]
pub(crate) struct LargeRows {
    /// Prebuilt rows, each with the address of the bytes it was built from. Matching by address keeps an
    /// operation from taking the row that was built for an earlier, failed operation.
    built: Vec<(usize, Row)>,
    replaced: Vec<Row>,
    built_bytes: usize,
    replaced_bytes: usize,
}

impl LargeRows {
    /// Prebuilds rows for the large values that will probably be written unchanged. Returns `None` if
    /// there are none.
    #[inline]
    pub(crate) fn build<'o>(ops: impl Iterator<Item = (Kind, &'o Op<'o>)>) -> Option<Box<Self>> {
        let mut large = None;
        for (kind, op) in ops {
            if let Op::Put { key, body, expiry, when: When::Always | When::KeepsFields, .. } = op.unnamed()
                && body.len() >= LARGE
                && kind != Kind::Bag
            {
                let large: &mut Box<Self> = large.get_or_insert_default();
                large.build_row(key, body, *expiry);
            }
        }
        large
    }

    fn build_row(&mut self, key: &[u8], body: &[u8], expiry: Expiry) {
        let expires_at = match expiry {
            Expiry::Never => None,
            Expiry::At(at_ms) => Some(at_ms),
            // The expiry depends on the current row.
            Expiry::Keep => return,
        };
        if self.built_bytes + body.len() > HELD_BYTES_MAX && !self.built.is_empty() {
            return;
        }
        self.built_bytes += body.len();
        self.built.push((address(body), Row::bytes(0, expires_at, key, body)));
    }

    /// Takes the row that was prebuilt from these bytes for this key, and sets its version.
    fn take(&mut self, version: u64, expires_at: Option<u64>, key: &[u8], body: &[u8]) -> Option<Row> {
        let place = self.built.iter().position(|(from, row)| {
            *from == address(body)
                && row.key() == key
                && row.expires_at() == expires_at
                && row.body().len() == body.len()
        })?;
        Some(self.built.swap_remove(place).1.restamped(version, expires_at))
    }
}

/// Takes the prebuilt row for a value, if there is one.
pub(crate) fn built(
    large: &mut Option<Box<LargeRows>>,
    version: u64,
    expires_at: Option<u64>,
    key: &[u8],
    body: &[u8],
) -> Option<Row> {
    large.as_mut()?.take(version, expires_at, key, body)
}

/// Frees a replaced row, either now or after the commit's locks are released.
pub(crate) fn free(large: &mut Option<Box<LargeRows>>, row: Row) {
    let bytes = row.memory();
    if bytes >= LARGE {
        let large = large.get_or_insert_default();
        if large.replaced_bytes + bytes <= HELD_BYTES_MAX || large.replaced.is_empty() {
            large.replaced_bytes += bytes;
            large.replaced.push(row);
        }
    }
}

fn address(body: &[u8]) -> usize {
    body.as_ptr().addr()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(body: &[u8], expiry: Expiry, when: When) -> Op<'_> {
        Op::Put { key: b"k".into(), body: body.into(), expiry, when, over_bytes_only: false }
    }

    fn build(kind: Kind, op: &Op<'_>) -> Option<Box<LargeRows>> {
        LargeRows::build(std::iter::once((kind, op)))
    }

    #[test]
    fn unconditional_large_puts_are_prebuilt_once() {
        let body = vec![7; LARGE];
        for (expiry, expires_at) in [(Expiry::Never, None), (Expiry::At(9), Some(9))] {
            let mut large = build(Kind::Set, &put(&body, expiry, When::Always));
            let address = large.as_ref().unwrap().built[0].1.body().as_ptr();
            assert!(built(&mut large, 5, Some(77), b"k", &body).is_none(), "another expiry");
            assert!(built(&mut large, 5, expires_at, b"l", &body).is_none(), "another key");
            assert!(built(&mut large, 5, expires_at, b"k", &body.clone()).is_none(), "another value");
            let row = built(&mut large, 5, expires_at, b"k", &body).unwrap();
            assert_eq!((row.body().as_ptr(), row.version(), row.expires_at()), (address, 5, expires_at));
            assert!(built(&mut large, 6, expires_at, b"k", &body).is_none(), "it is written");
        }
    }

    #[test]
    fn conditional_and_small_puts_are_not_prebuilt() {
        let body = vec![7; LARGE];
        assert!(build(Kind::Bag, &put(&body, Expiry::Never, When::Always)).is_none());
        assert!(build(Kind::Set, &put(&body, Expiry::Never, When::Absent)).is_none());
        assert!(build(Kind::Set, &put(&body[1..], Expiry::Never, When::Always)).is_none());
        assert!(build(Kind::Set, &put(&body, Expiry::Keep, When::Always)).unwrap().built.is_empty());
    }

    #[test]
    fn prebuilt_and_replaced_bytes_are_bounded() {
        let body = vec![7; HELD_BYTES_MAX / 3];
        let op = put(&body, Expiry::Never, When::Always);
        let mut large = LargeRows::build([&op; 5].into_iter().map(|op| (Kind::Set, op)));
        assert_eq!(large.as_ref().unwrap().built.len(), 3);
        (0..5).for_each(|_| free(&mut large, Row::bytes(1, None, b"k", &body)));
        assert_eq!(large.unwrap().replaced.len(), 2);
    }
}
