//! What the archive has of each table. Its JSON form is part of the headers of backups and segments.

use std::collections::BTreeMap;

use mnemon_table::history::Stamp;
use serde::{Deserialize, Serialize};

/// The most periods of one table that are remembered.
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
pub(crate) struct Track {
    /// The changes in the latest segment.
    pub(crate) span: Span,
    /// The segments have every change from here to the end of `span`.
    pub(crate) start: Stamp,
    /// The first stamp that those segments reach from a base.
    pub(crate) based_at: Option<Stamp>,
    /// The first and last stamp of each earlier period.
    pub(crate) ended: Vec<(Stamp, Stamp)>,
}

/// The tracks by table name, including those of dropped tables.
pub(crate) type Tracks = BTreeMap<String, Track>;

impl Track {
    /// The ranges of stamps at which the table can be restored, oldest first.
    pub(crate) fn periods(&self) -> impl Iterator<Item = (Stamp, Stamp)> {
        let current = self.based_at.map(|first| (first, self.span.until));
        self.ended.iter().copied().chain(current.filter(|(first, last)| first <= last))
    }

    /// Leaves a gap, and continues after a stamp.
    pub(crate) fn begin_again(&mut self, epoch: u64, stamp: Stamp) {
        let mut ended = Vec::from_iter(self.periods());
        ended.drain(..ended.len().saturating_sub(PERIODS_MAX));
        *self =
            Self { span: Span { epoch, after: stamp, until: stamp }, start: stamp, based_at: None, ended };
    }

    /// Notes a new base, unless there is a gap after it.
    pub(crate) fn add_base(&mut self, base: Span) {
        if base.epoch == self.span.epoch && base.after >= self.start {
            self.based_at.get_or_insert(base.until);
        }
    }

    /// Forgets the stamps whose files were removed.
    pub(crate) fn forget_before(&mut self, first: Stamp) {
        self.ended.retain(|(_, last)| *last >= first);
        for since in self.ended.iter_mut().map(|(since, _)| since).chain(&mut self.based_at) {
            *since = first.max(*since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(epoch: u64, after: u64, until: u64) -> Span {
        Span { epoch, after: Stamp(after), until: Stamp(until) }
    }

    #[test]
    fn a_period_needs_a_base_that_no_gap_follows() {
        let periods = |track: &Track| Vec::from_iter(track.periods().map(|(first, last)| (first.0, last.0)));
        let mut track = Track::default();
        track.begin_again(1, Stamp(10));
        track.add_base(span(1, 11, 12));
        track.span = span(1, 10, 20);
        track.begin_again(1, Stamp(30));
        track.span = span(1, 30, 40);
        track.add_base(span(1, 25, 35));
        track.add_base(span(2, 31, 35));
        assert_eq!(periods(&track), [(12, 20)]);
        track.add_base(span(1, 31, 35));
        assert_eq!(periods(&track), [(12, 20), (35, 40)]);
        track.forget_before(Stamp(15));
        assert_eq!(periods(&track), [(15, 20), (35, 40)]);
        track.forget_before(Stamp(41));
        assert_eq!(periods(&track), []);
    }

    #[test]
    fn the_encoding_is_pinned() {
        mnemon_testkit::formats::pin_json::<Track>("archive_track");
    }
}
