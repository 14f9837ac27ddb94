//! Read hints: the keys that were read from bounded replicated tables, collected for the other replicas.
//!
//! A replica that evicts a row deletes it on all nodes, so it must count the reads of all nodes. The stores of a
//! catalog share one buffer of hints, which the node takes in batches and sends.
//!
//! Invariants:
//! - A read never waits for the buffer. Its hint is dropped if the buffer is full or locked.
//! - Only a read creates a hint. Writes, replication and received hints do not, so an idle node has none.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::copy::TableReplica;
use crate::event::TableId;
use crate::row::Row;
use crate::store::Store;

/// The size at which a batch stops accepting keys.
const BATCH_BYTES: usize = 128 * 1024;
/// Longer keys get no hints, because a few of them would fill a batch.
const KEY_BYTES_MAX: u16 = 16 * 1024;

/// The keys that were read from one table. Each is preceded by its length as a little-endian `u16`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ReadKeys(#[serde(with = "serde_bytes")] Vec<u8>);

impl ReadKeys {
    /// Iterates over the keys. Stops at a truncated key.
    fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || {
            let (len, tail) = rest.split_first_chunk::<2>()?;
            let (key, tail) = tail.split_at_checked(usize::from(u16::from_le_bytes(*len)))?;
            rest = tail;
            Some(key)
        })
    }
}

/// A batch of read hints, by table.
pub type ReadHints = BTreeMap<TableId, ReadKeys>;

/// The hints that have not been taken yet.
#[derive(Default)]
pub(crate) struct HintBuffer {
    /// The number of batches taken, wrapping around.
    taken: AtomicU16,
    is_full: AtomicBool,
    batch: Mutex<Batch>,
}

#[derive(Default)]
struct Batch {
    hints: ReadHints,
    bytes: usize,
    /// The task that waits for the first hint.
    waker: Option<Waker>,
}

impl HintBuffer {
    /// Adds the row's key, unless the batch has it already. Repeated reads of a row write no shared memory.
    #[inline(never)]
    fn add(&self, table: TableId, row: &Row) {
        // The high bit distinguishes every batch number from the 0 of a new row.
        let number = self.taken.load(Ordering::Relaxed) | 0x8000;
        if row.hint_batch() == number || self.is_full.load(Ordering::Relaxed) {
            return;
        }
        let key = row.key();
        let Ok(len @ 0..=KEY_BYTES_MAX) = u16::try_from(key.len()) else { return };
        let Some(mut batch) = self.batch.try_lock().filter(|batch| batch.bytes < BATCH_BYTES) else { return };
        row.set_hint_batch(number);
        let keys = &mut batch.hints.entry(table).or_default().0;
        keys.extend_from_slice(&len.to_le_bytes());
        keys.extend_from_slice(key);
        batch.bytes += size_of::<u16>() + key.len();
        if batch.bytes >= BATCH_BYTES {
            self.is_full.store(true, Ordering::Relaxed);
        }
        let waker = batch.waker.take();
        drop(batch);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl TableReplica {
    /// Records a read for the eviction policy of every replica. Scans skip this, or they would mark every row
    /// as hot.
    #[inline]
    pub fn record_access(&self, row: &Row) {
        if self.is_bounded() {
            row.record_read();
            if let Some(buffer) = &self.read_hints {
                buffer.add(self.id(), row);
            }
        }
    }

    /// Records another replica's reads for the eviction policy. Ignores keys that have no row.
    pub fn record_remote_reads(&self, keys: &ReadKeys) {
        if self.is_bounded() {
            keys.iter().filter_map(|key| self.get_including_expired(key)).for_each(|row| row.record_read());
        }
    }
}

impl Store {
    /// Takes the read hints of all stores of the catalog, or returns `Pending` until there is one. Only the
    /// last caller is woken.
    pub fn poll_read_hints(&self, context: &mut Context<'_>) -> Poll<ReadHints> {
        let buffer = &self.counters.read_hints;
        let mut batch = buffer.batch.lock();
        if batch.hints.is_empty() {
            batch.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        buffer.taken.fetch_add(1, Ordering::Relaxed);
        buffer.is_full.store(false, Ordering::Relaxed);
        Poll::Ready(std::mem::take(&mut *batch).hints)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::group_id::GroupId;
    use crate::{Expiry, Kind, ManualClock, Op, StoreConfig, TableOptions, When};

    const SHARED: TableId = TableId::of_group(GroupId(1), 300);

    fn replica(table: TableId, max_entries: Option<u64>) -> (Store, Arc<TableReplica>) {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        let copy = store.create(table, TableOptions { max_entries, ..TableOptions::new(Kind::Set) }).unwrap();
        (store, copy)
    }

    fn write(store: &Store, copy: &TableReplica, key: &[u8]) {
        let put = Op::Put {
            key: key.into(),
            body: b"body"[..].into(),
            expiry: Expiry::Never,
            when: When::Always,
            over_bytes_only: false,
        };
        assert!(store.commit_one(copy, 1, &put).unwrap().1.is_ok());
    }

    fn take(store: &Store) -> Option<ReadKeys> {
        match store.poll_read_hints(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(hints) => hints.into_values().next(),
            Poll::Pending => None,
        }
    }

    #[test]
    fn a_read_on_one_replica_protects_the_row_on_another() {
        let [(reader, read), (evictor, evicted)] = [(); 2].map(|()| replica(SHARED, Some(2)));
        for key in [b"a", b"b", b"c"] {
            write(&reader, &read, key);
            write(&evictor, &evicted, key);
        }
        assert!(reader.get(&read, b"a").is_some());
        evicted.record_remote_reads(&take(&reader).unwrap());
        assert_eq!(evicted.victim(b"c").unwrap().key(), b"b");
        assert!(take(&evictor).is_none(), "a received hint must not be sent on");
    }

    #[test]
    fn only_reads_of_bounded_replicated_tables_create_hints() {
        for (table, bound, is_hinted) in
            [(SHARED, Some(9), true), (SHARED, None, false), (TableId(20), Some(9), false)]
        {
            let (store, copy) = replica(table, bound);
            write(&store, &copy, b"a");
            write(&store, &copy, b"a");
            assert!(copy.get_including_expired(b"a").is_some());
            assert!(take(&store).is_none());
            assert!(store.get(&copy, b"a").is_some());
            assert_eq!(take(&store).is_some(), is_hinted);
            assert!(take(&store).is_none());
        }
    }

    #[test]
    fn a_batch_has_each_key_once_and_a_bounded_size() {
        let (store, copy) = replica(SHARED, Some(1_000));
        let keys: Vec<[u8; 1022]> = (0..=u8::MAX).map(|byte| [byte; 1022]).collect();
        for key in &keys {
            write(&store, &copy, key);
        }
        for _batch in 0..2 {
            for key in keys.iter().flat_map(|key| [key, key]) {
                assert!(store.get(&copy, key).is_some());
            }
            let expected = keys[..BATCH_BYTES / 1024].iter().map(|key| &key[..]);
            assert!(take(&store).unwrap().iter().eq(expected));
        }
    }

    #[test]
    fn a_truncated_key_is_ignored() {
        assert_eq!(ReadKeys(vec![1, 0, b'a', 9, 0, b'b']).iter().collect::<Vec<_>>(), [b"a"]);
    }
}
