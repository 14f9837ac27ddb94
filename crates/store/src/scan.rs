//! Paged scans of a replica or an index, over the current state or a snapshot. No lock is held between pages.

use std::ops::Bound;

use mnemon_disc::DiscError;
use smallvec::SmallVec;

use crate::copy::{TableReplica, borrowed};
use crate::disc_only::{DiscLayer, ReadAhead};
use crate::error::StoreError;
use crate::index_id::IndexId;
use crate::row::Row;
use crate::rows::{PAGE_ROWS, Position, Rows, Span};
use crate::shard::Shard;
use crate::snapshot::Snapshot;
use crate::store::Store;
use crate::versioned::{Page, Versioned};

/// The source of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The rows: an `ordered_set` in the order of its keys, others shard by shard in the order of their hashes.
    Rows,
    /// The index of this attribute, in the order of its values, then of the keys.
    Index(IndexId),
}

/// A scan over part of a replica. Rows that exist throughout are returned exactly once, regardless of
/// concurrent writes.
#[derive(Clone, Debug)]
pub struct Scan {
    source: Source,
    from: Bound<Position>,
    to: Bound<Position>,
    reverse: bool,
    /// The size of the next page.
    most: usize,
    /// The shard being walked; `None` before the first page.
    shard: Option<usize>,
    done: bool,
    keeps_expired: bool,
}

/// Some rows of a scan.
#[derive(Debug, Default)]
pub struct ScanPage {
    /// Up to a few hundred live rows. May be empty before the end of the scan.
    pub rows: Vec<Row>,
    /// The clock of the last commit that deleted a row from this shard or index. A key that is missing from
    /// the page may have existed until then.
    pub last_removal: u64,
}

impl Scan {
    /// A scan of all rows.
    #[must_use]
    pub fn all() -> Self {
        Self::new(Source::Rows, Bound::Unbounded, Bound::Unbounded, false)
    }

    /// A scan that includes expired rows and fields, because a commit that is replayed on them may predate their expiry.
    pub(crate) fn for_replay() -> Self {
        Self::all().with_expired()
    }

    /// Includes the expired rows and fields that have not been deleted yet.
    #[must_use]
    pub fn with_expired(self) -> Self {
        Self { keeps_expired: true, ..self }
    }

    /// Creates a scan between two positions: keys of an `ordered_set`, composite keys of an index, or results
    /// of [`TableReplica::position`].
    #[must_use]
    pub fn new(source: Source, from: Bound<&[u8]>, to: Bound<&[u8]>, reverse: bool) -> Self {
        let own = |bound: Bound<&[u8]>| bound.map(SmallVec::from);
        Self {
            source,
            from: own(from),
            to: own(to),
            reverse,
            most: usize::MAX,
            shard: None,
            done: false,
            keeps_expired: false,
        }
    }

    /// Limits pages to `most` rows, for callers that need only a few. Pages of disk-only rows, and those that
    /// need before-images, may be larger.
    #[must_use]
    pub fn at_most(self, most: usize) -> Self {
        Self { most, ..self }
    }

    /// Returns the bound at which the scan continues, or `None` at the end. Everything before it in scan
    /// order has been visited.
    #[must_use]
    pub fn rest(&self) -> Option<Bound<&[u8]>> {
        if self.done {
            return None;
        }
        Some(borrowed(if self.reverse { &self.to } else { &self.from }))
    }

    /// Returns the next page, or `None` at the end. Reads the snapshot `at` if given, and the current state
    /// otherwise.
    ///
    /// # Errors
    /// `NoIndex` if the index was dropped or is newer than the snapshot, `SnapshotExpired`, `Loading`,
    /// `Damaged`.
    pub fn next_page(
        &mut self,
        store: &Store,
        copy: &TableReplica,
        at: Option<&Snapshot>,
    ) -> Result<Option<ScanPage>, StoreError> {
        if self.done {
            return Ok(None);
        }
        copy.check_open()?;
        let failed = |cause: DiscError| copy.read_failed(&cause);
        let (page, hashed) = match self.source.clone() {
            Source::Rows => {
                let number = *self.shard.get_or_insert_with(|| copy.first_shard(borrowed(&self.from)));
                let disc_layer = || copy.shards[number].read().rows.rows.disc_layer();
                let ahead = self.read_ahead(copy, at, disc_layer).map_err(failed)?;
                let read = |shard: &Shard| {
                    let page = self.page_of(&shard.rows, at, ahead);
                    (page, matches!(shard.rows.rows, Rows::Hashed(_)))
                };
                let (page, hashed) = match at {
                    Some(snapshot) => store.shard_as_of(copy, number, snapshot.clock(), read)?,
                    None => read(&copy.shards[number].read()),
                };
                (page.map_err(failed)?, hashed)
            }
            Source::Index(id) => {
                let no_index = || StoreError::NoIndex { table: copy.id(), index: id.clone() };
                let index =
                    copy.index(&id).ok_or_else(|| copy.check_open().err().unwrap_or_else(no_index))?;
                let clock = at.map_or_else(|| store.clock(), Snapshot::clock);
                if !index.serves(clock) {
                    return Err(no_index());
                }
                let disc_layer = || index.entries.read().rows.disc_layer();
                let ahead = self.read_ahead(copy, at, disc_layer).map_err(failed)?;
                (self.page_of(&index.entries.read(), at, ahead).map_err(failed)?, false)
            }
        };
        // Check again, so that rows freed concurrently are not reported as absent.
        copy.check_open()?;
        if let Some(snapshot) = at {
            snapshot.check()?;
        }
        match page.stopped_at {
            Some(stop) if self.reverse => self.to = Bound::Excluded(stop),
            Some(stop) => self.from = Bound::Excluded(stop),
            None => match self.shard {
                Some(shard) if hashed && shard + 1 < copy.shard_count() => {
                    self.shard = Some(shard + 1);
                    // Set an explicit bound, so that `rest` reports the scan's progress even between two
                    // shards.
                    self.from = Bound::Excluded(copy.before_shard(shard + 1));
                }
                _ => self.done = true,
            },
        }
        let now_ms = (!self.keeps_expired && page.rows.iter().any(Row::can_expire)).then(|| store.now_ms());
        let mut rows = page.rows;
        if let Some(now_ms) = now_ms {
            let now_ms = at.map_or(now_ms, |snapshot| snapshot.time_ms(now_ms));
            rows = rows.into_iter().filter_map(|row| row.live_at(now_ms)).collect();
        }
        Ok(Some(ScanPage { rows, last_removal: page.last_removal }))
    }

    fn span(&self) -> Span<'_> {
        Span { from: borrowed(&self.from), to: borrowed(&self.to), reverse: self.reverse }
    }

    fn page_of(
        &self,
        rows: &Versioned,
        at: Option<&Snapshot>,
        ahead: Option<ReadAhead>,
    ) -> Result<Page, DiscError> {
        match at {
            Some(snapshot) => rows.page_at(self.span(), snapshot.clock(), self.most, ahead),
            None => rows.page(self.span(), self.most, ahead),
        }
    }

    /// For a disk-only table, reads the tree's part of the page without blocking writers.
    fn read_ahead(
        &self,
        copy: &TableReplica,
        at: Option<&Snapshot>,
        disc_layer: impl FnOnce() -> Option<DiscLayer>,
    ) -> Result<Option<ReadAhead>, DiscError> {
        if !copy.is_disc_only() {
            return Ok(None);
        }
        let most = if at.is_some() { PAGE_ROWS } else { self.most };
        disc_layer().map(|disc_layer| disc_layer.read(self.span(), most)).transpose()
    }
}
