//! The logged steps that begin, end, advance and move a history, and the unlogged ones that shorten it.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Change, Header, History, HistoryCell, HistoryLimits, KeptChange, Position};
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::event::TableId;
use crate::journal::Appended;
use crate::stamp::Stamp;
use crate::store::Store;

/// A change of a replica's history. Each is safe to repeat or delay. Logs store variants by position, so only append
/// new ones. In a cluster, it needs format level 19.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryStep {
    /// Begins a history, or changes the limits of an existing one unless they come from a later setting.
    Keep {
        /// The number of the table's setting.
        setting: u64,
        /// The replica's limits.
        limits: HistoryLimits,
        /// The epoch of a new history.
        epoch: u64,
    },
    /// Deletes the history, unless it comes from a later setting.
    End {
        /// The number of the table's setting.
        setting: u64,
    },
    /// Gives all later commits a higher stamp than this.
    Advance(Stamp),
    /// Adds changes to the target of a migration, which records nothing until `Activate`.
    Adopt {
        /// The replica's limits.
        limits: HistoryLimits,
        /// The result of [`Change::encode_all`].
        changes: ByteBuf,
    },
    /// Lets the target of a migration continue the adopted history.
    Activate {
        /// The number of the table's setting.
        setting: u64,
        /// The replica's share of the source's epoch.
        epoch: u64,
        /// The source's start.
        start: Stamp,
        /// No reader of the source has seen a higher stamp.
        last: Stamp,
    },
    /// Repeats changes of a local disk-only table, whose commits are not replayed once its tree has them.
    Save {
        /// The history's epoch.
        epoch: u64,
        /// The history's start.
        start: Stamp,
        /// The log has all changes up to this stamp after this step.
        until: Stamp,
        /// The result of [`Change::encode_all`].
        changes: ByteBuf,
    },
}

impl History {
    fn restore(&mut self, epoch: u64, (start, until): (Stamp, Stamp), changes: &[Change]) {
        if self.header.epoch == epoch {
            self.header.revision += 1;
            self.lose_until(start);
            self.add_all(changes);
            self.saved = self.saved.max(until);
        }
    }
}

impl HistoryCell {
    /// Applies a step. `next` is the stamp at which a new history starts. Returns a stamp that the store must reach.
    pub(crate) fn apply(&self, step: &HistoryStep, next: Stamp, is_local: bool) -> Result<Stamp, StoreError> {
        let new = |epoch, start: Stamp, limits, setting, is_receiving| {
            History::new(Header {
                epoch,
                start,
                newest: start,
                limits,
                setting,
                revision: start.0,
                is_receiving,
            })
        };
        match *step {
            HistoryStep::Keep { setting, limits, epoch } => {
                self.replace_with(|cell| {
                    match cell.as_mut().filter(|history| !history.header.is_receiving) {
                        Some(history) if history.header.setting > setting => {}
                        Some(history) => {
                            (history.header.setting, history.header.limits) = (setting, limits);
                            history.trim_bytes();
                        }
                        None => *cell = Some(new(epoch, next, limits, setting, false)),
                    }
                });
                return Ok(next);
            }
            HistoryStep::End { setting } => {
                self.replace_with(|cell| drop(cell.take_if(|history| history.header.setting <= setting)));
            }
            HistoryStep::Advance(stamp) => {
                // The stamps of RAM tables are not logged, so a local table is closed only as far as its own.
                if is_local {
                    self.change(|history| history.header.newest = history.header.newest.max(stamp));
                }
                return Ok(stamp);
            }
            HistoryStep::Adopt { limits, ref changes } => {
                let changes = Change::decode_all(changes)?;
                self.replace_with(|cell| {
                    let history = cell.get_or_insert_with(|| new(0, Stamp::NONE, limits, 0, true));
                    if history.header.is_receiving {
                        // Like that of a new history, the revision is above those of earlier tables with this ID.
                        history.header.revision = next.0.max(history.header.revision + 1);
                        history.add_all(&changes);
                    }
                });
            }
            HistoryStep::Activate { setting, epoch, start, last } => {
                self.replace_with(|cell| {
                    if let Some(history) = cell.as_mut().filter(|history| history.header.is_receiving) {
                        let revision = history.header.revision + 1;
                        history.header =
                            Header { epoch, setting, revision, is_receiving: false, ..history.header };
                        history.lose_until(start);
                    }
                });
                return Ok(last);
            }
            HistoryStep::Save { epoch, start, until, ref changes } => {
                let changes = Change::decode_all(changes)?;
                self.change(|history| history.restore(epoch, (start, until), &changes));
            }
        }
        Ok(Stamp::NONE)
    }
}

impl Store {
    /// Applies a step that the replicas of a group have agreed on, at the time of its log entry.
    ///
    /// # Errors
    /// `NoTable`, `Encoding`.
    pub fn change_history(&self, table: TableId, step: &HistoryStep, time_ms: u64) -> Result<(), StoreError> {
        let reached = self.copy(table)?.history.apply(step, self.last_stamp.get().next(time_ms), false)?;
        self.last_stamp.raise(reached);
        Ok(())
    }

    /// Logs and applies a step on a local table, between two of its commits.
    pub(crate) fn change_local_history(
        &self,
        table: TableId,
        step: &HistoryStep,
    ) -> Result<((), Appended), StoreError> {
        let copy = self.copy(table)?;
        let is_logged = || copy.disc().is_some() || !matches!(step, HistoryStep::Advance(_));
        let journal = self.journal().filter(|_| is_logged());
        let entry = journal.map(|journal| journal.begin_history(table, step)).transpose()?;
        let _shards = Vec::from_iter(copy.shards.iter().map(|shard| shard.write()));
        copy.check_writable()?;
        if entry.is_none() && self.has_log() && is_logged() {
            return Err(StoreError::WriteLocked(table));
        }
        let _sequence = self.sequence(true);
        let next = self.last_stamp.get().next(self.now_ms());
        let logged = entry.map(|entry| entry.note_stamped(self.clock(), next)).transpose()?;
        self.last_stamp.raise(copy.history.apply(step, next, true)?);
        Ok(((), logged.flatten()))
    }

    /// Logs the new changes of a local disk-only table before its tree receives their commits. If that fails, a crash
    /// before the next checkpoint moves the history's start.
    pub(crate) fn save_changes(&self, copy: &TableReplica) -> Result<(), StoreError> {
        let Some(journal) = self.journal().filter(|_| copy.history.is_recording()) else { return Ok(()) };
        let last = self.last_stamp.get();
        let history = copy.history.history.lock().clone();
        let Some(history) = history.filter(|history| history.saved < last) else { return Ok(()) };
        let (Header { epoch, start, .. }, after) = (history.header, Position::after(history.saved));
        let mut changes = history.changes.after(&after).peekable();
        loop {
            let piece = KeptChange::encode_some(&mut changes, self.limits().piece_bytes())?;
            let until = if changes.peek().is_some() { Stamp::NONE } else { last };
            let step = HistoryStep::Save { epoch, start, until, changes: piece.into() };
            journal.begin_history(copy.id(), &step)?.note(self.clock())?;
            if until == last {
                copy.history.change(|history| history.saved = last);
                return Ok(());
            }
        }
    }

    /// Deletes all histories, because commits that readers have seen may be lost. All replicas that continue must do so
    /// at the same log position. The next [`HistoryStep::Keep`] begins a new epoch, which excludes the time of the loss.
    pub fn end_histories(&self) {
        self.copies().iter().for_each(|copy| copy.history.end());
    }

    /// Deletes the changes that have exceeded their age. O(1) in a store that has never had a history.
    pub fn trim_histories(&self) {
        if self.last_stamp.get() != Stamp::NONE {
            let now_ms = self.now_ms();
            self.tables().values().for_each(|copy| copy.history.change(|history| history.trim_age(now_ms)));
        }
    }
}
