//! The archive, which keeps the changes of tables with history beside the backups.
//!
//! A cluster's replicated tables form one *series*, and the local tables of each node another. Every 10 seconds, one
//! node closes a common stamp in the tables of a series, and writes their changes up to it as a *segment*. A backup is a
//! *base* of a table if its header has a [`Span`] for it. Replaying the segments onto a base gives the table at any
//! later stamp. The header of each segment also lists the periods that the series can reach.
//!
//! Invariant: the archive only reads the tables. If it falls behind their history, it begins again with a new base,
//! which leaves a gap between two periods.

mod bases;
mod copies;
mod files;
mod pruning;
mod replay;
mod rounds;
mod running;
mod track;

pub(crate) use bases::{Marks, spans_in};
pub(crate) use files::{DIRECTORY, is_archived};
pub(crate) use replay::Archive;
pub(crate) use running::ArchiveState;
pub(crate) use track::{Span, Tracks};

use mnemon_table::history::Stamp;

/// A stamp that includes the commits so far, and ends a millisecond so that a time can name it.
fn present(now_ms: u64, newest: impl IntoIterator<Item = Stamp>) -> Stamp {
    Stamp::end_of(newest.into_iter().map(Stamp::time_ms).fold(now_ms, u64::max))
}
