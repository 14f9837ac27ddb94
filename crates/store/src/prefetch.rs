//! Prefetches rows into the CPU cache.
//!
//! An uncached row costs two cache misses: one for the hash bucket that points to it and one for the row. A
//! caller that knows several keys in advance, such as a front end that has read a pipeline of commands, can
//! overlap all of these misses.

use smallvec::SmallVec;

use crate::collection::Collection;
use crate::copy::TableReplica;
use crate::event::TableId;
use crate::hash_rows::HashRows;
use crate::kind::Kind;
use crate::row::Row;
use crate::rows::{HashedKey, Rows};
use crate::store::Store;

/// Maximum number of keys per prefetch, small enough that the first rows are still cached when they are used.
pub(crate) const KEYS_MAX: usize = 32;
/// The minimum row count for prefetching. A smaller table is likely to be in the CPU cache already.
pub(crate) const ROWS_MIN: usize = 8 * 1024;
/// Bytes of a cache line.
pub(crate) const CACHE_LINE: usize = 64;

impl TableReplica {
    /// Whether [`prefetch`](Self::prefetch) is likely to help: the table is hashed, in memory, and larger
    /// than the CPU cache. This is an O(1) estimate.
    #[must_use]
    pub fn exceeds_cpu_cache(&self) -> bool {
        self.is_hashed_in_memory()
            && self.shards[0].read().len().saturating_mul(self.shard_count()) >= ROWS_MIN
    }

    fn is_hashed_in_memory(&self) -> bool {
        self.spec().kind != Kind::OrderedSet && !self.is_disc_only()
    }

    /// Prefetches the rows of up to 32 keys that will be read or written soon. The only effect is faster
    /// lookups, if the table [outgrows the caches](Self::exceeds_cpu_cache). O(keys).
    ///
    /// ```
    /// use mnemon_store::{Kind, Store, StoreConfig, SystemClock, TableId, TableOptions};
    ///
    /// let store = Store::new(StoreConfig::new(Box::new(SystemClock)));
    /// let copy = store.create(TableId(1), TableOptions::new(Kind::Set))?;
    /// let keys = [&b"one"[..], b"two"];
    /// copy.prefetch(keys);
    /// let rows = keys.map(|key| store.get(&copy, key));
    /// assert!(rows.iter().all(Option::is_none));
    /// # Ok::<(), mnemon_store::StoreError>(())
    /// ```
    pub fn prefetch<'k>(&self, keys: impl IntoIterator<Item = &'k [u8]>) {
        let places = keys.into_iter().take(KEYS_MAX).map(|key| self.at(key));
        let mut places: SmallVec<HashedKey<'_>, KEYS_MAX> = places.collect();
        places.dedup_by_key(|at| at.hash);
        // Prefetch all hash buckets first, so that they are cached when the row addresses are read from them.
        self.fetch(&places, HashRows::chunk_address);
        self.fetch(&places, HashRows::row_address);
    }

    /// Prefetches up to 32 fields or members of one row, if it is a large hash, set or sorted set. O(fields).
    ///
    /// ```
    /// # use mnemon_store::{Kind, Store, StoreConfig, SystemClock, TableId, TableOptions};
    /// # let store = Store::new(StoreConfig::new(Box::new(SystemClock)));
    /// # let copy = store.create(TableId(1), TableOptions::new(Kind::Set))?;
    /// copy.prefetch_fields(b"hash", [&b"one"[..], b"two"]);
    /// # Ok::<(), mnemon_store::StoreError>(())
    /// ```
    pub fn prefetch_fields<'f>(&self, key: &[u8], fields: impl IntoIterator<Item = &'f [u8]>) {
        let at = self.at(key);
        let shard = self.shard(at).read();
        let collection = shard.get(at).and_then(Row::unpacked);
        let hash = match collection.map(|collection| &**collection) {
            Some(Collection::Hash(hash)) => Some(hash),
            Some(Collection::Set(set)) => set.as_fields(),
            Some(Collection::SortedSet(set)) => set.as_fields(),
            _ => None,
        };
        if let Some(hash) = hash.filter(|hash| hash.len() >= ROWS_MIN) {
            hash.prefetch(fields.into_iter());
        }
    }

    fn fetch(&self, places: &[HashedKey<'_>], address: impl Fn(&HashRows, u64) -> *const u8) {
        for at in places {
            self.shard(*at).read().rows.rows.prefetch_at(at.hash, &address);
        }
    }
}

impl Row {
    /// Starts loading the header, and the key and value if they are short, into the CPU cache.
    #[inline]
    pub fn prefetch(&self) {
        prefetch_line(self.address());
        prefetch_line(self.address().wrapping_add(CACHE_LINE - 1));
    }
}

impl Rows {
    /// Prefetches the hash bucket or the row of a hash.
    #[inline]
    pub(crate) fn prefetch_at(&self, hash: u64, address: impl Fn(&HashRows, u64) -> *const u8) {
        if let Self::Hashed(rows) = self {
            let address = address(rows, hash);
            prefetch_line(address);
            // The next cache line holds the rest of the row's key, or the bucket's overflow.
            prefetch_line(address.wrapping_add(CACHE_LINE));
        }
    }

    /// Prefetches the hash bucket of a key.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, at: HashedKey<'_>) {
        if let Self::Hashed(rows) = self {
            prefetch_line(rows.chunk_address(at.hash));
        }
    }
}

impl Store {
    /// Like [`TableReplica::prefetch`], for keys of several tables of any size. Many small tables together
    /// can outgrow the CPU cache. Unknown tables are ignored.
    pub fn prefetch<'k>(&self, keys: impl IntoIterator<Item = (TableId, &'k [u8])>) {
        let tables = self.tables();
        TableReplica::prefetch_across(
            keys.into_iter().filter_map(|(table, key)| Some((&**tables.get(&table)?, key))),
        );
    }
}

impl TableReplica {
    /// Like [`Store::prefetch`], for tables of any stores.
    pub fn prefetch_across<'t, 'k>(keys: impl IntoIterator<Item = (&'t Self, &'k [u8])>) {
        let mut places: SmallVec<(&Self, HashedKey<'_>), KEYS_MAX> = SmallVec::new();
        for (copy, key) in keys.into_iter().take(KEYS_MAX).filter(|(copy, _)| copy.is_hashed_in_memory()) {
            let at = copy.at(key);
            // The shards of many tables are not cached either.
            prefetch_slice(std::slice::from_ref(copy.shard(at)));
            places.push((copy, at));
        }
        for (copy, at) in &places {
            copy.fetch(&[*at], HashRows::chunk_address);
        }
        for (copy, at) in &places {
            copy.fetch(&[*at], HashRows::row_address);
        }
    }
}

/// Prefetches a slice that is about to be searched, so that its cache lines load in parallel.
#[inline]
pub(crate) fn prefetch_slice<T>(slice: &[T]) {
    let start = slice.as_ptr().cast::<u8>();
    (0..size_of_val(slice)).step_by(CACHE_LINE).for_each(|offset| prefetch_line(start.wrapping_add(offset)));
}

/// Prefetches the cache line at `address`, which need not be valid.
#[inline]
pub(crate) fn prefetch_line(address: *const u8) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    #[expect(
        unsafe_code,
        reason = "saves a fifth of a pipelined command's time on a large table; no safe API exists yet"
    )]
    // SAFETY: the instruction has no observable effect and cannot fault for any address. It is part of SSE,
    // which every x86-64 processor supports.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
    #[cfg(not(all(target_arch = "x86_64", not(miri))))]
    let _ = address;
}
