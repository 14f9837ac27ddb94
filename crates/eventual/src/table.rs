//! One table: its rows in the store, and when each of their parts was written.
//!
//! What must stay true: who changes a row holds the lock of its key's shard here, from before the commit until the change is noted. So rows and
//! timestamps are in step, and a shard's list of changes has all whose timestamps are older than the moment at which it is taken.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use mnemon_store::{Row, TableReplica};
use parking_lot::{Mutex, MutexGuard};

use crate::change::value_of;
use crate::conflicts::LostWrites;
use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::{KeyHash, KeyTimestamps, KnownKeys, Parts, hash_of};

pub(crate) const SHARDS: usize = 64;

/// Elements of a key; `None`: all.
pub(crate) type Names = Option<Arc<[Box<[u8]>]>>;

/// Something that was written here and that the other nodes do not know.
#[derive(Clone, Debug)]
pub(crate) struct LocalWrite {
    /// The number of the table.
    pub(crate) table: u32,
    /// `None`: the table was cleared.
    pub(crate) key: Option<Arc<[u8]>>,
    pub(crate) timestamp: HybridTimestamp,
    pub(crate) names: Names,
}

/// A key that is gone, or has elements that are: its timestamps are kept until all nodes know that.
#[derive(Debug)]
pub(crate) struct Tombstone {
    pub(crate) key: Arc<[u8]>,
    /// Before all nodes know what was written by then, nothing of it may be forgotten.
    timestamp: HybridTimestamp,
    /// The elements.
    names: BTreeSet<Box<[u8]>>,
}

#[derive(Default)]
pub(crate) struct Shard {
    pub(crate) known: KnownKeys,
    pub(crate) news: Vec<LocalWrite>,
    /// By hash, so that those who ask for them can go on after any of them.
    pub(crate) gone: BTreeMap<KeyHash, Tombstone>,
}

/// A table.
pub(crate) struct Table {
    pub(crate) copy: Arc<TableReplica>,
    shards: Box<[Mutex<Shard>]>,
    seed: u64,
    /// The timestamp up to which all rows were deleted at once.
    cleared: AtomicU64,
    /// Whether any shard may have news.
    has_news: AtomicBool,
    pub(crate) lost: Mutex<LostWrites>,
}

/// A key whose shard is locked.
pub(crate) struct Locked<'t> {
    pub(crate) table: &'t Table,
    pub(crate) key: &'t [u8],
    hash: KeyHash,
    pub(crate) shard: &'t mut Shard,
}

impl Table {
    pub(crate) fn new(copy: Arc<TableReplica>) -> Self {
        let seed = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0);
        let shards = (0..SHARDS).map(|_| Mutex::default()).collect();
        let (cleared, has_news) = (AtomicU64::new(0), AtomicBool::new(false));
        Self { copy, shards, seed, cleared, has_news, lost: Mutex::default() }
    }

    /// The number that the table has on all nodes.
    pub(crate) fn number(&self) -> u32 {
        self.copy.id().number()
    }

    fn hash(&self, key: &[u8]) -> KeyHash {
        hash_of(key, self.seed)
    }

    /// The shard of a key.
    pub(crate) fn shard_of(&self, key: &[u8]) -> usize {
        (self.hash(key) >> 64) as usize % SHARDS
    }

    pub(crate) fn lock(&self, number: usize) -> MutexGuard<'_, Shard> {
        self.shards[number].lock()
    }

    /// All rows were deleted that were written before this.
    pub(crate) fn cleared(&self) -> HybridTimestamp {
        HybridTimestamp::from_bits(self.cleared.load(Ordering::SeqCst))
    }

    pub(crate) fn clear_before(&self, timestamp: HybridTimestamp) {
        self.cleared.fetch_max(timestamp.bits(), Ordering::SeqCst);
    }

    /// To be called before the timestamp of a write is taken: who takes the news after a later timestamp sees that there are some. Tells whether there
    /// were none before.
    pub(crate) fn expect_news(&self) -> bool {
        !self.has_news.load(Ordering::SeqCst) && !self.has_news.swap(true, Ordering::SeqCst)
    }

    pub(crate) fn take_news(&self, into: &mut Vec<LocalWrite>) {
        if self.has_news.swap(false, Ordering::SeqCst) {
            // Their memory goes with them: after many writes at once it would stay large.
            self.shards.iter().for_each(|shard| into.extend(take(&mut shard.lock().news)));
        }
    }

    /// Forgets what all nodes know to be gone.
    pub(crate) fn forget_gone(&self, known_to_all: HybridTimestamp) {
        for shard in &self.shards {
            let Shard { known, gone, .. } = &mut *shard.lock();
            gone.retain(|hash, gone| {
                gone.timestamp > known_to_all || self.is_needed(known, *hash, gone, known_to_all)
            });
        }
    }

    /// Forgets what all nodes know of a key. Whether something is left that was written later.
    fn is_needed(
        &self,
        known: &mut KnownKeys,
        hash: KeyHash,
        gone: &mut Tombstone,
        known_to_all: HybridTimestamp,
    ) -> bool {
        let row = self.copy.standing(&gone.key);
        let mut left = None;
        let latest = match known.get_mut(&hash) {
            None => return false,
            Some(KeyTimestamps::Whole(timestamp)) => {
                gone.names.clear();
                *timestamp
            }
            Some(KeyTimestamps::Parts(parts)) => {
                gone.names.retain(|name| {
                    let written = parts.elements.get(name).filter(|_| value_of(row.as_ref(), name).is_none());
                    let Some(timestamp) = written.copied() else { return false };
                    if timestamp <= known_to_all {
                        parts.elements.remove(name);
                        return false;
                    }
                    left = Some(left.map_or(timestamp, |left: HybridTimestamp| left.min(timestamp)));
                    true
                });
                parts.latest()
            }
        };
        if row.is_none() {
            if latest <= known_to_all {
                known.remove(&hash);
                return false;
            }
            left = Some(left.map_or(latest, |left| left.min(latest)));
        }
        left.into_iter().for_each(|left| gone.timestamp = left);
        left.is_some()
    }

    pub(crate) fn has_gone(&self) -> bool {
        self.shards.iter().any(|shard| !shard.lock().gone.is_empty())
    }
}

impl<'t> Locked<'t> {
    /// `shard`: that of the key.
    pub(crate) fn new(table: &'t Table, key: &'t [u8], shard: &'t mut Shard) -> Self {
        Self { table, key, hash: table.hash(key), shard }
    }

    pub(crate) fn row(&self) -> Option<Row> {
        self.table.copy.standing(self.key)
    }

    pub(crate) fn known(&self) -> Option<&KeyTimestamps> {
        self.shard.known.get(&self.hash)
    }

    /// Takes out what is known, to be changed and [put back](Self::keep).
    pub(crate) fn take(&mut self, row: Option<&Row>) -> Box<Parts> {
        let mut parts =
            self.shard.known.remove(&self.hash).map(KeyTimestamps::into_parts).unwrap_or_default();
        if let Some(row) = row {
            parts.expires_at = row.expires_at();
        }
        parts
    }

    /// `is_there`: the key has a row.
    pub(crate) fn keep(&mut self, parts: Box<Parts>, is_there: bool) {
        self.shard.known.insert(self.hash, parts.known(is_there));
    }

    pub(crate) fn keep_whole(&mut self, timestamp: HybridTimestamp) {
        self.shard.known.insert(self.hash, KeyTimestamps::Whole(timestamp));
    }

    /// The key or these elements are gone, which is kept in mind until all nodes know it.
    pub(crate) fn add_tombstone(&mut self, timestamp: HybridTimestamp, names: Names) {
        let new = || Tombstone { key: self.key.into(), timestamp, names: BTreeSet::new() };
        let gone = self.shard.gone.entry(self.hash).or_insert_with(new);
        gone.timestamp = gone.timestamp.min(timestamp);
        gone.names.extend(names.iter().flat_map(|names| names.iter().cloned()));
    }

    /// The other nodes are to know what was written here at this time.
    pub(crate) fn tell(&mut self, timestamp: HybridTimestamp, names: Names) {
        let news = LocalWrite { table: self.table.number(), key: Some(self.key.into()), timestamp, names };
        self.shard.news.push(news);
    }
}
