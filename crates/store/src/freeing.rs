//! Frees large values on a background thread, so that deallocation delays neither the client that deleted
//! them nor other clients on its I/O thread.

use std::cell::Cell;
use std::collections::VecDeque;

use parking_lot::Mutex;

/// The number of rows or elements from which a value is freed in the background. Freeing that many takes about
/// a millisecond.
const BACKGROUND_FREE_MIN: usize = 10_000;

/// Once values of this size are waiting, callers free their own, which slows them down to the rate of freeing.
const WAITING_BYTES_MAX: usize = 1 << 30;

thread_local! {
    /// Set while this thread frees queued values, so that nested large values are freed inline.
    static IS_FREEING: Cell<bool> = const { Cell::new(false) };
}

#[cfg(test)]
thread_local! {
    /// The number of values that this thread has passed to the background thread.
    static HANDED_OFF: Cell<usize> = const { Cell::new(0) };
}

/// Whether a value with this many parts should be passed to [`free`] instead of dropped inline.
#[inline]
pub(crate) fn is_large(parts: usize) -> bool {
    parts >= BACKGROUND_FREE_MIN && !IS_FREEING.get()
}

/// Values waiting to be freed. Like the allocator, the queue is process-wide.
static WAITING: Mutex<Waiting> = Mutex::new(Waiting::EMPTY);

struct Waiting {
    /// Each value with its size.
    garbage: VecDeque<(Box<dyn Send>, usize)>,
    bytes: usize,
    /// Whether a thread is draining the queue. It exits when the queue is empty.
    has_thread: bool,
}

impl Waiting {
    const EMPTY: Self = Self { garbage: VecDeque::new(), bytes: 0, has_thread: false };

    /// Queues a value, or returns it if the queue is full.
    fn push(&mut self, garbage: Box<dyn Send>, bytes: usize) -> Option<Box<dyn Send>> {
        if self.bytes >= WAITING_BYTES_MAX {
            return Some(garbage);
        }
        self.bytes += bytes;
        self.garbage.push_back((garbage, bytes));
        None
    }

    fn pop(&mut self) -> Option<Box<dyn Send>> {
        let next = self.garbage.pop_front();
        self.has_thread = next.is_some();
        let (garbage, bytes) = next?;
        self.bytes -= bytes;
        Some(garbage)
    }
}

/// Frees a large value in the background, or inline if the queue is full or no thread can be spawned. Simulated
/// processes also free inline, because they would share the queue.
#[cold]
pub(crate) fn free(garbage: impl Send + 'static, bytes: usize) {
    #[cfg(test)]
    HANDED_OFF.set(HANDED_OFF.get() + 1);
    let mut waiting = WAITING.lock();
    if let Some(garbage) = waiting.push(Box::new(garbage), bytes) {
        drop(waiting);
        return inline(|| drop(garbage));
    }
    if !std::mem::replace(&mut waiting.has_thread, true) {
        drop(waiting);
        if mnemon_platform::is_simulated() || mnemon_platform::thread::spawn("free-rows", free_all).is_err() {
            free_all();
        }
    }
}

fn free_all() {
    inline(|| std::iter::from_fn(next).for_each(drop));
}

/// Frees on this thread whatever `work` drops. That is cheap for a changed copy of a stored collection, because the two
/// share all but the changed paths.
pub(crate) fn inline(work: impl FnOnce()) {
    let before = IS_FREEING.replace(true);
    work();
    IS_FREEING.set(before);
}

fn next() -> Option<Box<dyn Send>> {
    WAITING.lock().pop()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::collection::{Collection, Hash};
    use crate::copy::{TableOptions, TableReplica};
    use crate::kind::Kind;
    use crate::{ManualClock, Op, Overlay, Row, Store, StoreConfig, TableId};

    /// Counts the values that this thread passes to the background thread while `during` runs.
    fn left(during: impl FnOnce()) -> usize {
        let before = HANDED_OFF.get();
        during();
        HANDED_OFF.get() - before
    }

    fn row(fields: usize) -> Row {
        let mut hash = Hash::default();
        for field in 0..fields {
            hash.insert(&field.to_le_bytes(), b"v");
        }
        Row::collection(1, None, b"h", Arc::new(Collection::Hash(hash)))
    }

    #[test]
    fn a_large_hash_is_freed_by_another_thread_once_nobody_has_it() {
        let (large, small) = (row(BACKGROUND_FREE_MIN), row(BACKGROUND_FREE_MIN - 1));
        let other = large.clone();
        assert_eq!(left(|| drop(large)), 0);
        assert_eq!(left(|| drop(other)), 1);
        assert_eq!(left(|| drop(small)), 0);
    }

    #[test]
    fn an_overlay_frees_its_copy_of_a_large_hash_itself() {
        let (stored, table) = (row(2 * BACKGROUND_FREE_MIN), TableId(1));
        let changed = || {
            let mut overlay = Overlay::default();
            overlay.load(table, b"h", Some(stored.clone()));
            let op = Op::FieldIncrement { key: b"h"[..].into(), field: b"n"[..].into(), by: 1 };
            overlay.apply(table, Kind::Set, &op, 1).unwrap();
            overlay
        };
        assert_eq!([left(|| changed().release_rows()), left(|| drop(changed()))], [0, 0]);
    }

    fn fill(store: &Store, copy: &TableReplica, rows: usize) {
        for key in 0..rows {
            let key = key.to_le_bytes();
            store.commit_one(copy, 1, &Op::Increment { key: key[..].into(), by: 1 }).unwrap().1.unwrap();
        }
    }

    #[test]
    fn rows_of_a_large_table_are_freed_by_another_thread() {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        for (rows, left_to_others) in [(BACKGROUND_FREE_MIN, 1), (100, 0)] {
            let copy = store.create(TableId(1), TableOptions::new(Kind::Set)).unwrap();
            fill(&store, &copy, rows);
            let clear = || drop(store.commit_one(&copy, 1, &Op::Clear).unwrap().1.unwrap());
            assert_eq!(left(clear), left_to_others, "{rows} rows cleared");
            assert!(copy.is_empty());
            fill(&store, &copy, rows);
            store.drop_copy(TableId(1)).unwrap();
            assert_eq!(left(|| drop(copy)), left_to_others, "{rows} rows dropped");
        }
    }

    #[test]
    fn a_full_queue_leaves_values_to_their_callers() {
        let mut waiting = Waiting::EMPTY;
        assert!(waiting.push(Box::new(()), 2 * WAITING_BYTES_MAX).is_none());
        assert!(waiting.push(Box::new(()), 1).is_some());
        assert!(waiting.pop().is_some() && waiting.push(Box::new(()), 1).is_none());
    }
}
