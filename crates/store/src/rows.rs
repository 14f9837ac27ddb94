//! One interface over all row maps: hashed, ordered by key, ordered by an index's composite key, and
//! disk-only.
//!
//! Every row has a *position*, a byte string that defines the scan order of its map. For hashed rows it is
//! the big-endian hash followed by the key. For ordered rows it is the key, and for an index it is the
//! attribute followed by the primary key. Cursors, before-images and range checks all use positions.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use mnemon_disc::DiscError;
/// A range of positions and a scan direction.
pub(crate) use mnemon_disc::rows::RowSpan as Span;
use smallvec::SmallVec;

use crate::disc_only::{DiscLayer, DiscOnlyRows, ReadAhead};
use crate::hash_rows::{HashRows, Hasher};
use crate::retired_rows::Drain;
use crate::row::Row;
use crate::segment::SEGMENT_ROWS;

/// Maximum number of rows that a scan visits per lock acquisition.
pub(crate) const PAGE_ROWS: usize = 256;
const HASH_LEN: usize = 8;
/// Separates the hash from the key, so that a bare hash sorts before every row with that hash.
const KEY_MARK: u8 = 1;

/// A byte string that determines a row's place in the scan order of its map.
pub(crate) type Position = SmallVec<u8, 40>;

/// A key with its hash. The hash is 0 for ordered maps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HashedKey<'a> {
    pub(crate) hash: u64,
    pub(crate) key: &'a [u8],
}

/// A row in a tree of rows, ordered by its key.
pub(crate) struct ByKey(Row);

impl Borrow<[u8]> for ByKey {
    fn borrow(&self) -> &[u8] {
        self.0.key()
    }
}
impl PartialEq for ByKey {
    fn eq(&self, other: &Self) -> bool {
        self.0.key() == other.0.key()
    }
}
impl Eq for ByKey {}
impl PartialOrd for ByKey {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for ByKey {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        self.0.key().cmp(other.0.key())
    }
}

/// Rows by position.
pub(crate) enum Rows {
    /// One shard of a `set` or `bag`.
    Hashed(HashRows),
    /// An `ordered_set`.
    Ordered(BTreeSet<ByKey>),
    /// An index, mapping composite keys to rows.
    Index(BTreeMap<Box<[u8]>, Row>),
    /// A disk-only table of any kind, or one of its indexes. A commit must pin a row before accessing it.
    DiscOnly(Box<DiscOnlyRows>),
}

/// The result of one step of a scan.
pub(crate) struct ScanStep {
    /// The rows in scan order.
    pub(crate) found: Vec<(Position, Row)>,
    /// The last position that is covered; `None` when the walk reached the end of its span.
    pub(crate) stopped_at: Option<Position>,
}

impl Rows {
    /// Returns `None` for disk-only rows.
    pub(crate) fn into_drain(self) -> Option<Drain> {
        Some(match self {
            Self::Hashed(rows) => Box::new(rows.into_rows().map(|row| row.memory())),
            Self::Ordered(rows) => Box::new(rows.into_iter().map(|row| row.0.memory())),
            Self::Index(entries) => Box::new(entries.into_values().map(|row| row.memory())),
            Self::DiscOnly(_) => return None,
        })
    }

    pub(crate) fn hashed(shard: u64, shard_bits: u8, hasher: Hasher) -> Self {
        Self::Hashed(HashRows::new(shard, shard_bits, hasher))
    }

    /// An empty map of the same form.
    pub(crate) fn emptied(&self) -> Self {
        match self {
            Self::Hashed(rows) => Self::Hashed(rows.emptied()),
            Self::Ordered(_) => Self::Ordered(BTreeSet::new()),
            Self::Index(_) => Self::Index(BTreeMap::new()),
            Self::DiscOnly(rows) => Self::DiscOnly(Box::new(rows.emptied())),
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Hashed(rows) => rows.len(),
            Self::Ordered(rows) => rows.len(),
            Self::Index(rows) => rows.len(),
            Self::DiscOnly(rows) => rows.len(),
        }
    }

    pub(crate) fn position(&self, at: HashedKey<'_>) -> Position {
        match self {
            Self::Hashed(_) => hashed_position(at.hash, at.key),
            Self::Ordered(_) | Self::Index(_) | Self::DiscOnly(_) => Position::from(at.key),
        }
    }

    /// The row at a key; for an index, at a composite key.
    #[inline]
    pub(crate) fn get(&self, at: HashedKey<'_>) -> Option<&Row> {
        match self {
            Self::Hashed(rows) => rows.get(at.hash, at.key),
            Self::Ordered(rows) => rows.get(at.key).map(|row| &row.0),
            Self::Index(rows) => rows.get(at.key),
            Self::DiscOnly(rows) => rows.get_pinned(at.key),
        }
    }

    /// Returns the underlying tree of a disk-only map.
    pub(crate) fn disc_layer(&self) -> Option<DiscLayer> {
        match self {
            Self::DiscOnly(rows) => Some(rows.disc_layer()),
            _ => None,
        }
    }

    /// Returns the row at a key, reading the disk if necessary.
    pub(crate) fn find(&self, at: HashedKey<'_>) -> Result<Option<Row>, DiscError> {
        match self {
            Self::DiscOnly(rows) => rows.find(at.key),
            _ => Ok(self.get(at).cloned()),
        }
    }

    /// Returns the row at a key for changes that do not affect its order. Also returns `None` if the map does
    /// not support mutable access.
    pub(crate) fn get_mut(&mut self, at: HashedKey<'_>) -> Option<&mut Row> {
        match self {
            Self::Hashed(rows) => rows.get_mut(at.hash, at.key),
            Self::Ordered(_) | Self::Index(_) | Self::DiscOnly(_) => None,
        }
    }

    pub(crate) fn at_position(&self, position: &[u8]) -> Result<Option<Row>, DiscError> {
        let row = match self {
            Self::Hashed(rows) => {
                let at = position.split_first_chunk::<HASH_LEN>();
                let at = at.and_then(|(hash, key)| Some((u64::from_be_bytes(*hash), key.split_first()?.1)));
                at.and_then(|(hash, key)| rows.get(hash, key))
            }
            Self::Ordered(rows) => rows.get(position).map(|row| &row.0),
            Self::Index(rows) => rows.get(position),
            Self::DiscOnly(rows) => return rows.find(position),
        };
        Ok(row.cloned())
    }

    /// Inserts a row and returns the previous one.
    pub(crate) fn insert(&mut self, at: HashedKey<'_>, row: Row) -> Option<Row> {
        match self {
            Self::Hashed(rows) => rows.insert(at.hash, row),
            Self::Ordered(rows) => rows.replace(ByKey(row)).map(|old| old.0),
            Self::Index(rows) => rows.insert(at.key.into(), row),
            Self::DiscOnly(rows) => rows.insert(at.key, row),
        }
    }

    pub(crate) fn remove(&mut self, at: HashedKey<'_>) -> Option<Row> {
        match self {
            Self::Hashed(rows) => rows.remove(at.hash, at.key),
            Self::Ordered(rows) => rows.take(at.key).map(|row| row.0),
            Self::Index(rows) => rows.remove(at.key),
            Self::DiscOnly(rows) => rows.remove(at.key),
        }
    }

    /// Returns the first rows of `span` without their positions, and the last position covered. A map in memory
    /// returns at most `most` rows. Hashed rows are in ascending order.
    pub(crate) fn first(
        &self,
        span: Span<'_>,
        most: usize,
        ahead: Option<ReadAhead>,
    ) -> Result<(Vec<Row>, Option<Position>), DiscError> {
        if span.is_empty() {
            return Ok((Vec::new(), None));
        }
        Ok(match self {
            Self::Hashed(rows) => first_hashed(rows, span, most.max(1)),
            Self::Ordered(rows) => {
                ordered_page(keyed_range(rows, span), span.reverse, most, |_, row| row.clone())
            }
            Self::Index(rows) => {
                ordered_page(index_range(rows, span), span.reverse, most, |_, row| row.clone())
            }
            Self::DiscOnly(rows) => {
                let walked = rows.walk(span, most, ahead)?;
                (walked.found.into_iter().map(|(_, row)| row).collect(), walked.stopped_at)
            }
        })
    }

    /// Visits at most about [`PAGE_ROWS`] rows of the span. Hashed rows can only be scanned in ascending
    /// order.
    pub(crate) fn walk(&self, span: Span<'_>, ahead: Option<ReadAhead>) -> Result<ScanStep, DiscError> {
        if span.is_empty() {
            return Ok(ScanStep { found: Vec::new(), stopped_at: None });
        }
        Ok(match self {
            Self::Hashed(rows) => walk_hashed(rows, span),
            Self::Ordered(rows) => walk_ordered(keyed_range(rows, span), span.reverse),
            Self::Index(rows) => walk_ordered(index_range(rows, span), span.reverse),
            Self::DiscOnly(rows) => rows.walk(span, PAGE_ROWS, ahead)?,
        })
    }
}

pub(crate) fn hashed_position(hash: u64, key: &[u8]) -> Position {
    let mut position = Position::from(hash.to_be_bytes());
    position.push(KEY_MARK);
    position.extend(key);
    position
}

/// Returns about `most` rows of `span` with their hashes, in hash order, and the hash at which to continue.
/// Reads at most one segment.
fn hashed_rows<'r>(rows: &'r HashRows, span: Span<'_>, most: usize) -> (Vec<(u64, &'r Row)>, Option<u64>) {
    let mut found: Vec<(u64, &Row)> = Vec::with_capacity(most.min(SEGMENT_ROWS).min(rows.len()));
    let mut from = first_hash(rows, span);
    if most >= SEGMENT_ROWS {
        rows.prefetch_segment(from);
    }
    loop {
        let page = rows.page(from);
        let before = found.len();
        found.extend(page.rows().filter(|(hash, row)| is_within(span, *hash, row.key())));
        found[before..]
            .sort_unstable_by(|one, other| one.0.cmp(&other.0).then_with(|| one.1.key().cmp(other.1.key())));
        match page.next {
            Some(next) if !page.ends_segment() && found.len() < most => from = next,
            next => return (found, next),
        }
    }
}

fn first_hashed(rows: &HashRows, span: Span<'_>, most: usize) -> (Vec<Row>, Option<Position>) {
    let (mut found, next) = hashed_rows(rows, span, most);
    let is_cut = found.len() > most;
    found.truncate(most);
    let stopped_at = match (is_cut, found.last()) {
        (true, Some((hash, row))) => Some(hashed_position(*hash, row.key())),
        _ => next.map(bare_position),
    };
    (found.into_iter().map(|(_, row)| row.clone()).collect(), stopped_at)
}

/// The position before all rows of a hash.
fn bare_position(hash: u64) -> Position {
    Position::from(hash.to_be_bytes())
}

/// Whether a span contains a hashed row. Usually only the hash is compared.
fn is_within(span: Span<'_>, hash: u64, key: &[u8]) -> bool {
    let is_above = match span.from {
        Bound::Included(from) | Bound::Excluded(from) => hash > leading_hash(from),
        Bound::Unbounded => true,
    };
    is_above && matches!(span.to, Bound::Unbounded) || span.contains(&hashed_position(hash, key))
}

/// The smallest hash that a span of hashed rows may contain.
fn first_hash(rows: &HashRows, span: Span<'_>) -> u64 {
    match span.from {
        Bound::Included(from) | Bound::Excluded(from) => leading_hash(from),
        Bound::Unbounded => rows.first_hash(),
    }
}

fn walk_hashed(rows: &HashRows, span: Span<'_>) -> ScanStep {
    const { assert!(SEGMENT_ROWS <= PAGE_ROWS) };
    let (found, next) = hashed_rows(rows, span, usize::MAX);
    let found = found.into_iter().map(|(hash, row)| (hashed_position(hash, row.key()), row.clone()));
    ScanStep { found: found.collect(), stopped_at: next.map(bare_position) }
}

/// The hash that a position of hashed rows begins with.
pub(crate) fn leading_hash(position: &[u8]) -> u64 {
    let mut hash = [0; HASH_LEN];
    let len = position.len().min(HASH_LEN);
    hash[..len].copy_from_slice(&position[..len]);
    u64::from_be_bytes(hash)
}

/// A row of an ordered map, with its position.
type Entry<'a> = (&'a [u8], &'a Row);

fn keyed_range<'a>(rows: &'a BTreeSet<ByKey>, span: Span<'_>) -> impl DoubleEndedIterator<Item = Entry<'a>> {
    rows.range::<[u8], _>((span.from, span.to)).map(|row| (row.0.key(), &row.0))
}

fn index_range<'a>(
    rows: &'a BTreeMap<Box<[u8]>, Row>,
    span: Span<'_>,
) -> impl DoubleEndedIterator<Item = Entry<'a>> {
    rows.range::<[u8], _>((span.from, span.to)).map(|(position, row)| (&**position, row))
}

fn walk_ordered<'a>(range: impl DoubleEndedIterator<Item = Entry<'a>>, reverse: bool) -> ScanStep {
    let (found, stopped_at) =
        ordered_page(range, reverse, PAGE_ROWS, |position, row| (Position::from(position), row.clone()));
    ScanStep { found, stopped_at }
}

/// Copies up to `most` entries, and no more than [`PAGE_ROWS`]. Also returns the last position if more may follow.
fn ordered_page<'a, T>(
    range: impl DoubleEndedIterator<Item = Entry<'a>>,
    reverse: bool,
    most: usize,
    copy: impl Fn(&[u8], &Row) -> T,
) -> (Vec<T>, Option<Position>) {
    let most = most.clamp(1, PAGE_ROWS);
    // Cloning a row is an atomic operation, whose cache miss would not overlap with the next one.
    let range = range.inspect(|(_, row)| row.prefetch());
    let found: SmallVec<Entry<'a>, 16> =
        if reverse { range.rev().take(most).collect() } else { range.take(most).collect() };
    let stopped_at = found.get(most - 1).map(|(position, _)| Position::from(*position));
    (found.iter().map(|(position, row)| copy(position, row)).collect(), stopped_at)
}
