//! The interface to sorted on-disk rows, for tables that may be larger than memory.
//!
//! A tree holds the keys of one table in byte order. It is written in atomic batches that are durable when
//! [`RowTree::ingest`] returns, so the owner of the log knows which entries it can purge. Each tree has a
//! generation, and clearing a table starts a new generation.

mod block;
mod contents;
mod linking;
mod lsm;
mod merging;
mod salvage;
mod walk;

use std::fmt::Debug;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::error::DiscError;

pub use lsm::LsmTrees;

/// The subdirectory that holds the trees of a node or of a replica.
pub const ROWS_DIRECTORY: &str = "rows";

/// Maximum length of a key in a tree.
pub const MAX_ROW_KEY_BYTES: usize = u16::MAX as usize;

/// A key and its new value, or `None` to delete the key.
pub type RowChange = (Vec<u8>, Option<Vec<u8>>);

/// A key range and a scan direction.
#[derive(Clone, Copy, Debug)]
pub struct RowSpan<'a> {
    /// The lower bound.
    pub from: Bound<&'a [u8]>,
    /// The upper bound.
    pub to: Bound<&'a [u8]>,
    /// Whether to scan in descending order.
    pub reverse: bool,
}

impl<'a> RowSpan<'a> {
    /// Whether the span can contain no key, for example because `from` is above `to`. `BTreeMap::range`
    /// panics on such bounds.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        match (self.from, self.to) {
            (Bound::Included(from), Bound::Included(to)) => from > to,
            (Bound::Included(from) | Bound::Excluded(from), Bound::Excluded(to))
            | (Bound::Excluded(from), Bound::Included(to)) => from >= to,
            _ => false,
        }
    }

    /// Returns an equivalent span whose bounds are truncated to the maximum key length. A key equal to a
    /// truncated bound sorts before the original bound, so a truncated lower bound is exclusive and a
    /// truncated upper bound is inclusive.
    fn clamp_to_key_limit(self) -> Self {
        let cut = |bound: Bound<&'a [u8]>| match bound {
            Bound::Included(key) | Bound::Excluded(key) if key.len() > MAX_ROW_KEY_BYTES => {
                key.get(..MAX_ROW_KEY_BYTES)
            }
            _ => None,
        };
        Self {
            from: cut(self.from).map_or(self.from, Bound::Excluded),
            to: cut(self.to).map_or(self.to, Bound::Included),
            reverse: self.reverse,
        }
    }

    /// Whether the span contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        let above = match self.from {
            Bound::Included(from) => key >= from,
            Bound::Excluded(from) => key > from,
            Bound::Unbounded => true,
        };
        let below = match self.to {
            Bound::Included(to) => key <= to,
            Bound::Excluded(to) => key < to,
            Bound::Unbounded => true,
        };
        above && below
    }
}

/// Counts of a tree's entries on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Entries {
    /// Values and tombstones, including those shadowed by newer entries.
    pub all: u64,
    /// Tombstones. Each marks a deleted key until compaction drops it along with the entries it shadows.
    pub tombstones: u64,
}

/// The callback of [`RowTree::walk_all`]. It receives a key and its value, or `None` for a deleted key, and
/// returns `false` to stop the scan.
pub type VisitKey<'v> = dyn FnMut(&[u8], Option<&[u8]>) -> bool + 'v;

/// Sorted keys and values on disk. All methods may be called from several threads, and readers see only whole
/// batches.
pub trait RowTree: Debug + Send + Sync + 'static {
    /// Returns the value of a key. Returns `None` for a key that is too long.
    ///
    /// # Errors
    /// `Corrupt`, `Io`.
    fn get(&self, key: &[u8]) -> Result<Option<Box<[u8]>>, DiscError>;

    /// Visits keys and values in order until `visit` returns `false`.
    ///
    /// # Errors
    /// `Corrupt`, `Io`. Entries visited before the error are valid.
    fn walk(&self, span: RowSpan<'_>, visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), DiscError> {
        self.walk_all(span, &mut |key, value| value.is_none_or(|value| visit(key, value)))
    }

    /// Like `walk`, but also visits deleted keys, as `None`, while their tombstones exist. Skipping a
    /// tombstone costs as much as reading a value.
    ///
    /// # Errors
    /// Same as [`RowTree::walk`].
    fn walk_all(&self, span: RowSpan<'_>, visit: &mut VisitKey<'_>) -> Result<(), DiscError>;

    /// Writes a batch of changes, which must be in ascending key order. Blocks until all of them are durable.
    ///
    /// # Errors
    /// `Io` (including a full disk), or `TooLarge` for an overlong key. None of the changes is then applied.
    fn ingest(&self, changes: &mut dyn Iterator<Item = RowChange>) -> Result<(), DiscError>;

    /// Drops overwritten and deleted entries until no compaction is due or `ended` is set. Blocks the caller,
    /// but not readers or writers.
    ///
    /// # Errors
    /// `Corrupt`, `Io`. The rows are unchanged.
    fn compact(&self, ended: &Arc<AtomicBool>) -> Result<(), DiscError>;

    /// Returns the number of batches that compaction has not yet merged. Every scan reads from all of them.
    fn backlog(&self) -> u32;

    /// Returns the size on disk in bytes.
    fn bytes(&self) -> u64;

    /// Returns the entry counts on disk.
    fn entries(&self) -> Entries;
}

/// The trees of a node, by table and generation.
pub trait RowTrees: Debug + Send + Sync + 'static {
    /// Creates an empty tree, replacing any tree with the same table and generation.
    ///
    /// # Errors
    /// `Io`.
    fn create(&self, table: u64, generation: u64) -> Result<Arc<dyn RowTree>, DiscError>;

    /// Opens an existing tree.
    ///
    /// # Errors
    /// `Corrupt`, `Missing`, `Io`.
    fn open(&self, table: u64, generation: u64) -> Result<Arc<dyn RowTree>, DiscError>;

    /// Durably copies generation `from` of a table to the unused generation `to`, without rewriting its rows. Later
    /// changes to either tree do not affect the other.
    ///
    /// # Errors
    /// `Corrupt`, `Missing`, `Io`.
    fn copy(&self, table: u64, from: u64, to: u64) -> Result<(), DiscError>;

    /// Returns the trees in another directory, with the same block cache. `None` if there is no cache to share.
    fn beside(&self, _directory: &Path) -> Option<Arc<dyn RowTrees>> {
        None
    }

    /// Visits the intact keys and values of a tree in order, even if the tree cannot be opened. Never returns
    /// a damaged value, or one that was later overwritten or deleted.
    ///
    /// # Errors
    /// Fails if nothing can be recovered. Entries visited before the error are valid.
    fn salvage(
        &self,
        table: u64,
        generation: u64,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), DiscError> {
        let all = RowSpan { from: Bound::Unbounded, to: Bound::Unbounded, reverse: false };
        self.open(table, generation)?.walk(all, &mut |key, value| {
            visit(key, value);
            true
        })
    }

    /// Removes all trees except `kept` (pairs of table and generation). A tree that is still open remains
    /// available to its readers. If `kept` has a newer generation of the same table, the open tree is removed
    /// when its last reader drops it. Otherwise it stays until a later call.
    ///
    /// # Errors
    /// `Io`.
    fn retain(&self, kept: &[(u64, u64)]) -> Result<(), DiscError>;
}
