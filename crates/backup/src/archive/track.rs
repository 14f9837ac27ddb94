//! What the archive has of each table. Its JSON form is part of the headers of backups and segments.
//!
//! Invariant: merging is safe in any order and any number of times, so nodes and tasks need not agree on who is first.

use std::collections::BTreeMap;

use mnemon_table::history::Stamp;
use serde::{Deserialize, Serialize};

/// The most periods of one table that are remembered. The shortest are forgotten first.
const PERIODS_MAX: usize = 100;

/// The stamps above `after`, up to and including `until`. A segment has the changes with these stamps. A base has all
/// changes up to `after`, and none above `until`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) epoch: u64,
    pub(crate) after: Stamp,
    pub(crate) until: Stamp,
}

/// The archive's state for one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Track {
    /// The changes in the latest segment.
    pub(super) span: Span,
    /// The segments have every change from here to the end of `span`.
    start: Stamp,
    /// The first stamp that those segments reach from a base.
    based_at: Option<Stamp>,
    /// The `after` of the newest base.
    newest_base: Stamp,
    /// The table needs another base until `newest_base` has reached this.
    wanted_base: Stamp,
    /// The version of the table's schema. Only a base has the schema.
    schema: u64,
    /// The first and last stamp of each earlier period, in order.
    ended: Vec<(Stamp, Stamp)>,
}

/// The state of one series.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tracks {
    /// Each table's track, by name. A dropped table keeps its track until it is pruned.
    pub(super) tables: BTreeMap<String, Track>,
    /// The files for earlier stamps have been removed.
    pub(super) since: Stamp,
}

impl Track {
    /// The ranges of stamps that have had a base and all segments, oldest first.
    pub(super) fn periods(&self) -> impl Iterator<Item = (Stamp, Stamp)> {
        let current = self.based_at.map(|first| (first, self.span.until));
        self.ended.iter().copied().chain(current.filter(|(first, last)| first <= last))
    }

    /// Leaves a gap, and continues after a stamp.
    pub(super) fn begin_again(&mut self, epoch: u64, stamp: Stamp) {
        let span = Span { epoch, after: stamp, until: stamp };
        let earlier = std::mem::replace(self, Self { span, start: stamp, ..Self::default() });
        self.add_periods(earlier.periods());
    }

    /// Notes a base, unless there is a gap after it.
    pub(super) fn add_base(&mut self, base: Span) {
        if base.epoch == self.span.epoch && base.after >= self.start {
            self.based_at = self.based_at.into_iter().chain([base.until]).min();
            self.newest_base = self.newest_base.max(base.after);
        }
    }

    /// Asks for a base that is not older than a stamp, or than the latest segment.
    pub(super) fn want_base(&mut self, stamp: Stamp) {
        self.wanted_base = self.wanted_base.max(stamp.min(self.span.until));
    }

    /// Notes the schema's version as of the latest segment.
    pub(super) fn set_schema(&mut self, version: u64) {
        if std::mem::replace(&mut self.schema, version) != version {
            self.want_base(self.span.until);
        }
    }

    pub(super) fn has_base(&self) -> bool {
        self.based_at.is_some()
    }

    pub(super) fn needs_base(&self) -> bool {
        !self.has_base() || self.newest_base < self.wanted_base
    }

    fn merge(&mut self, mut other: Self) {
        if (other.span.until, other.start) > (self.span.until, self.start) {
            std::mem::swap(self, &mut other);
        }
        if (other.span.epoch, other.start) == (self.span.epoch, self.start) {
            self.based_at = self.based_at.into_iter().chain(other.based_at.take()).min();
            self.newest_base = self.newest_base.max(other.newest_base);
            self.wanted_base = self.wanted_base.max(other.wanted_base);
        }
        self.add_periods(other.periods());
    }

    fn add_periods(&mut self, periods: impl Iterator<Item = (Stamp, Stamp)>) {
        self.ended.extend(periods);
        self.ended.sort_by_key(|(first, last)| (*first, std::cmp::Reverse(*last)));
        self.ended.dedup_by(|later, earlier| later.1 <= earlier.1);
        if self.ended.len() > PERIODS_MAX {
            self.ended.sort_by_key(|(first, last)| std::cmp::Reverse(last.0 - first.0));
            self.ended.truncate(PERIODS_MAX);
            self.ended.sort_unstable();
        }
    }
}

impl Tracks {
    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// The end of the latest segment.
    pub(super) fn until(&self) -> Stamp {
        self.tables.values().map(|track| track.span.until).max().unwrap_or_default()
    }

    /// Adds what another node or task knows.
    pub(super) fn merge(&mut self, other: Self) {
        other.tables.into_iter().for_each(|(name, track)| self.tables.entry(name).or_default().merge(track));
        self.forget_before(other.since);
    }

    /// Notes the tables of a base.
    pub(super) fn add_base(&mut self, spans: &BTreeMap<String, Span>) {
        for (table, track) in &mut self.tables {
            spans.get(table).into_iter().for_each(|span| track.add_base(*span));
        }
    }

    /// Forgets the stamps whose files are removed.
    pub(super) fn forget_before(&mut self, first: Stamp) {
        self.since = self.since.max(first);
        self.tables.retain(|_, track| {
            track.ended.retain(|(_, last)| *last >= self.since);
            track.span.until >= self.since
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(epoch: u64, after: u64, until: u64) -> Span {
        Span { epoch, after: Stamp(after), until: Stamp(until) }
    }

    fn periods(track: &Track) -> Vec<(u64, u64)> {
        track.periods().map(|(first, last)| (first.0, last.0)).collect()
    }

    /// A track that began at `start`, had a base just afterwards, and has reached `until`.
    fn track(start: u64, until: u64) -> Track {
        let mut track = Track::default();
        track.begin_again(1, Stamp(start));
        track.add_base(span(1, start + 1, start + 2));
        Track { span: span(1, start, until), ..track }
    }

    #[test]
    fn a_period_needs_a_base_that_no_gap_follows() {
        let mut track = track(10, 20);
        track.begin_again(1, Stamp(30));
        track.span = span(1, 30, 40);
        track.add_base(span(1, 25, 35));
        track.add_base(span(2, 31, 35));
        assert_eq!((periods(&track), track.needs_base()), (vec![(12, 20)], true));
        track.add_base(span(1, 31, 35));
        assert_eq!((periods(&track), track.needs_base()), (vec![(12, 20), (35, 40)], false));
    }

    #[test]
    fn a_writer_that_began_without_its_predecessor_learns_the_earlier_periods() {
        let all = [track(10, 15), track(10, 20), track(30, 40)];
        for order in [[0, 1, 2], [2, 0, 1], [2, 1, 0], [1, 2, 1]] {
            let mut merged = Track::default();
            order.into_iter().for_each(|at| merged.merge(all[at].clone()));
            assert_eq!(periods(&merged), [(12, 20), (32, 40)], "{order:?}");
        }
    }

    #[test]
    fn many_short_periods_do_not_displace_a_long_one() {
        let mut merged = track(0, 1_000);
        (100..300).for_each(|number| merged.merge(track(10 * number, 10 * number + 5)));
        assert_eq!((periods(&merged)[0], merged.ended.len()), ((2, 1_000), PERIODS_MAX));
    }

    #[test]
    fn a_forgotten_table_does_not_return_from_another_node() {
        let tables = [("dropped".to_owned(), track(10, 20)), ("kept".to_owned(), track(10, 40))];
        let mut pruned = Tracks { tables: tables.into(), ..Tracks::default() };
        let mut other = pruned.clone();
        pruned.forget_before(Stamp(21));
        pruned.merge(other.clone());
        other.merge(pruned.clone());
        assert_eq!((Vec::from_iter(pruned.tables.keys()), &pruned), (vec![&"kept".to_owned()], &other));
    }

    #[test]
    fn the_encoding_is_pinned() {
        mnemon_testkit::formats::pin_json::<Tracks>("archive_track");
    }
}
