//! Scans that merge in-memory changes with the on-disk tree.

use std::convert::Infallible;
use std::ops::Bound;
use std::sync::Arc;

use mnemon_disc::DiscError;
use mnemon_disc::rows::RowTree;

use super::empty_ranges::{self, EmptyRanges, MIN_TOMBSTONES_PER_GAP};
use super::meta::{META_KEY, Meta};
use super::{Change, Changes, DiscOnlyRows, MapKind, TreeKey, decode, tree_key};
use crate::row::Row;
use crate::rows::{PAGE_ROWS, Position, ScanStep, Span};

/// Maximum number of entries, including tombstones, that one page reads from a source.
const PAGE_ENTRIES: usize = 8 * PAGE_ROWS;
/// The bytes from the tree at which a page ends, however few rows it has.
const PAGE_BYTES: usize = 1 << 20;
/// Minimum number of rows to read for a page, because unflushed deletions may hide all the rows read from the tree.
const MIN_PAGE_ROWS: usize = 32;

/// The entries that one layer (memory or disk) contributes to a scan page. Tombstones are `None`.
struct Part<V> {
    found: Vec<(Position, Option<V>)>,
    rows: usize,
    most: usize,
    /// The bytes that were read from the disk.
    bytes: usize,
}

impl<V> Part<V> {
    /// Creates a part for at most `most` rows.
    fn new(most: usize) -> Self {
        Self { found: Vec::new(), rows: 0, most, bytes: 0 }
    }

    /// Adds an entry and returns whether there is room for more.
    fn push(&mut self, position: &[u8], value: Option<V>) -> bool {
        self.rows += usize::from(value.is_some());
        self.found.push((Position::from(position), value));
        !self.is_full()
    }

    fn is_full(&self) -> bool {
        self.rows >= self.most || self.found.len() >= PAGE_ENTRIES || self.bytes >= PAGE_BYTES
    }

    /// The last position covered, or `None` if the part covers the whole span.
    fn stopped_at(&self) -> Option<&Position> {
        self.found.last().filter(|_| self.is_full()).map(|(position, _)| position)
    }
}

/// The tree's entries for a page, read ahead without the row lock so that other threads do not wait for the
/// disk.
pub(crate) struct ReadAhead {
    tree_version: u64,
    most: usize,
    part: Part<Row>,
}

/// A handle to a map's tree, captured while the map was locked.
pub(crate) struct DiscLayer {
    tree: Option<Arc<dyn RowTree>>,
    holds: MapKind,
    gaps: Arc<EmptyRanges>,
    tree_version: u64,
}

impl DiscLayer {
    /// Reads the tree's entries for a page.
    pub(crate) fn read(&self, span: Span<'_>, most: usize) -> Result<ReadAhead, DiscError> {
        let most = most.clamp(MIN_PAGE_ROWS, PAGE_ROWS);
        // Skipping empty ranges without the lock is safe: the tree's rows in them stay deleted until the tree
        // changes.
        let part = part_on_disc(self.tree.as_ref(), self.holds, &self.gaps, span, most, decode)?;
        Ok(ReadAhead { tree_version: self.tree_version, most, part })
    }
}

/// Some rows of a span, and the last position that they cover.
type Merged<V> = (Vec<(Position, V)>, Option<Position>);

impl DiscOnlyRows {
    pub(crate) fn disc_layer(&self) -> DiscLayer {
        let (tree, gaps) = (self.tree().cloned(), self.gaps.clone());
        DiscLayer { tree, holds: self.holds(), gaps, tree_version: self.tree_version }
    }

    /// Reads one page of the span: about `most` rows, and at most [`PAGE_ROWS`]. Uses `ahead`, which must be
    /// for the same span, if the tree is unchanged, and reads the disk otherwise.
    pub(crate) fn walk(
        &self,
        span: Span<'_>,
        most: usize,
        ahead: Option<ReadAhead>,
    ) -> Result<ScanStep, DiscError> {
        let most = most.clamp(MIN_PAGE_ROWS, PAGE_ROWS);
        let on_disc =
            match ahead.filter(|ahead| ahead.tree_version == self.tree_version && ahead.most == most) {
                Some(ahead) => ahead.part,
                None => part_on_disc(self.tree(), self.holds(), &self.gaps, span, most, decode)?,
            };
        let (found, stopped_at) = self.merge(span, most, on_disc, Row::clone);
        Ok(ScanStep { found, stopped_at })
    }

    /// Returns the first keys of the span in ascending order, without decoding their values.
    pub(crate) fn first_keys(&self, span: Span<'_>, most: usize) -> Result<Vec<Position>, DiscError> {
        let mut keys = Vec::new();
        let mut from: Bound<Position> = span.from.map(Position::from);
        while keys.len() < most {
            let span = Span { from: from.as_ref().map(|key| &**key), ..span };
            let on_disc = part_on_disc(self.tree(), self.holds(), &self.gaps, span, PAGE_ROWS, |_| Ok(()))?;
            let (found, stopped_at) = self.merge(span, PAGE_ROWS, on_disc, |_| ());
            keys.extend(found.into_iter().map(|(key, ())| key));
            match stopped_at {
                Some(stop) => from = Bound::Excluded(stop),
                None => break,
            }
        }
        keys.truncate(most);
        Ok(keys)
    }

    /// Merges the in-memory and on-disk layers, with newer entries hiding older ones. The page ends where the
    /// first incomplete layer ends.
    fn merge<V>(
        &self,
        span: Span<'_>,
        most: usize,
        on_disc: Part<V>,
        value: impl Fn(&Row) -> V,
    ) -> Merged<V> {
        let part = |changes: &Changes| self.part_of(changes, span, most, &value);
        let flushing = self.flushing.as_ref().map(|frozen| part(&frozen.changes));
        let parts = [Some(part(&self.dirty)), flushing, Some(on_disc)];
        let stops = parts.iter().flatten().filter_map(Part::stopped_at);
        let mut stopped_at = if span.reverse { stops.max() } else { stops.min() }.cloned();
        let is_covered = |position: &Position| match &stopped_at {
            None => true,
            Some(stop) if span.reverse => position >= stop,
            Some(stop) => position <= stop,
        };
        let mut entries: Vec<_> = parts.into_iter().flatten().flat_map(|part| part.found).collect();
        entries.retain(|(position, _)| is_covered(position));
        // The sort is stable, so the newest entry for each position stays first.
        entries.sort_by(|(one, _), (other, _)| if span.reverse { other.cmp(one) } else { one.cmp(other) });
        entries.dedup_by(|later, first| later.0 == first.0);
        self.record_gaps(span, &entries, stopped_at.as_ref());
        let present = |(position, value): (Position, Option<V>)| Some((position, value?));
        let mut found: Vec<(Position, V)> = entries.into_iter().filter_map(present).collect();
        if found.len() > most {
            found.truncate(most);
            stopped_at = found.last().map(|(position, _)| position.clone());
        }
        (found, stopped_at)
    }

    fn part_of<V>(
        &self,
        changes: &Changes,
        span: Span<'_>,
        most: usize,
        value: impl Fn(&Row) -> V,
    ) -> Part<V> {
        let mut part = Part::new(most);
        let Ok(()) = self.gaps.between::<Infallible>(span, |span| {
            let range = changes.range::<[u8], _>((span.from, span.to));
            let mut push = |key: &[u8], change: &Change| part.push(key, change.row.as_ref().map(&value));
            Ok(if span.reverse {
                range.rev().all(|(key, change)| push(key, change))
            } else {
                range.into_iter().all(|(key, change)| push(key, change))
            })
        });
        part
    }

    /// Records the runs of tombstones in a page as empty ranges that later scans can skip. `entries` are in
    /// scan order.
    fn record_gaps<V>(
        &self,
        span: Span<'_>,
        entries: &[(Position, Option<V>)],
        stopped_at: Option<&Position>,
    ) {
        if entries.len() < MIN_TOMBSTONES_PER_GAP {
            return;
        }
        let upwards =
            |place: usize| entries.get(if span.reverse { entries.len() - 1 - place } else { place });
        let mut from = match stopped_at.filter(|_| span.reverse) {
            Some(stop) => stop.clone(),
            None => empty_ranges::lower(span.from),
        };
        let (mut tombstones, mut last) = (0, None);
        for (position, value) in (0..entries.len()).filter_map(upwards) {
            if value.is_none() {
                (tombstones, last) = (tombstones + 1, Some(position));
                continue;
            }
            let behind = empty_ranges::after(position);
            let from = std::mem::replace(&mut from, behind);
            if tombstones >= MIN_TOMBSTONES_PER_GAP {
                self.gaps.add(from, position.clone());
            }
            tombstones = 0;
        }
        if let Some(last) = last.filter(|_| tombstones >= MIN_TOMBSTONES_PER_GAP) {
            // End the empty range at the last tombstone, so that inserting later keys does not split it. If
            // another empty range starts at the end of the span, extend this one to join it.
            let end = empty_ranges::upper(span.to).filter(|end| span.reverse && self.gaps.begins_at(end));
            self.gaps.add(from, end.unwrap_or_else(|| empty_ranges::after(last)));
        }
    }
}

/// A tree entry that is useful for salvaging a damaged tree.
pub(crate) enum SalvagedEntry {
    Meta(Meta),
    Row(Row),
}

/// Decodes a tree entry for salvage. Returns `None` for entries that can be rebuilt.
pub(crate) fn decode_salvaged(key: &[u8], value: &[u8]) -> Option<SalvagedEntry> {
    if key == META_KEY {
        return Meta::decode(value).ok().map(SalvagedEntry::Meta);
    }
    let is_row = key.starts_with(&MapKind::Rows.prefix());
    if is_row { decode(value).ok().map(SalvagedEntry::Row) } else { None }
}

/// Reads the whole tree, including indexes.
///
/// # Errors
/// Errors from the tree.
pub(crate) fn check_all(tree: &dyn RowTree) -> Result<(), DiscError> {
    let span = Span { from: Bound::Unbounded, to: Bound::Unbounded, reverse: false };
    tree.walk(span, &mut |_, _| true)
}

fn part_on_disc<V>(
    tree: Option<&Arc<dyn RowTree>>,
    holds: MapKind,
    gaps: &EmptyRanges,
    span: Span<'_>,
    most: usize,
    value: impl Fn(&[u8]) -> Result<V, DiscError>,
) -> Result<Part<V>, DiscError> {
    let mut part = Part::new(most);
    let Some(tree) = tree else { return Ok(part) };
    let skip = holds.prefix().len();
    gaps.between(span, |span| {
        let (from, to) = bounds(holds, span);
        let span = Span {
            from: from.as_ref().map(|key| &**key),
            to: to.as_ref().map(|key| &**key),
            reverse: span.reverse,
        };
        let mut failed = None;
        tree.walk_all(span, &mut |key, bytes| match bytes.map(&value).transpose() {
            Ok(value) => {
                part.bytes += bytes.map_or(0, <[u8]>::len);
                part.push(key.get(skip..).unwrap_or_default(), value)
            }
            Err(cause) => {
                failed = Some(cause);
                false
            }
        })?;
        failed.map_or(Ok(!part.is_full()), Err)
    })?;
    Ok(part)
}

/// Converts a span of map keys to a span of tree keys.
fn bounds(holds: MapKind, span: Span<'_>) -> (Bound<TreeKey>, Bound<TreeKey>) {
    let own = |key: &[u8]| tree_key(holds, key);
    let from = match span.from {
        Bound::Unbounded => Bound::Included(holds.prefix()),
        bound => bound.map(own),
    };
    let to = match span.to {
        Bound::Unbounded => Bound::Excluded(holds.end()),
        bound => bound.map(own),
    };
    (from, to)
}
