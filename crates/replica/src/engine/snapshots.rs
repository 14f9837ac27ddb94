//! Decides when a replica writes a snapshot.

use std::fmt::Display;

use mnemon_store::StoreError;
use raft::eraftpb::Message;

use super::membership::AWAY_AFTER;
use super::{Engine, SnapshotState};
use crate::directory::{SnapshotMeta, place};
use crate::error::GroupError;
use crate::snapshots::{Done, Job, Writing};
use crate::transfer::SendSnapshotJob;

/// A RAM group always retains `snapshot_bytes / MIN_LOG_DIVISOR` bytes of log, because the next leader may
/// need them for a lagging member.
const MIN_LOG_DIVISOR: u64 = 16;
/// Maximum log bytes that a RAM group retains for a member that is catching up.
const MAX_LOG_BYTES: u64 = 1 << 30;
/// Ticks between attempts to write or publish a snapshot.
const RETRY_TICKS: u64 = 20;

impl Engine {
    /// Handles the result of a job.
    pub(crate) fn done(&mut self, done: Done) {
        match done {
            // Reporting the failure of a superseded transfer would start another one, which would supersede the
            // running transfer in turn.
            Done::Sent { to, transfer, .. } if self.transfers.get(&to) != Some(&transfer) => {}
            Done::Sent { to, has_arrived, .. } => {
                self.member.report_snapshot(to, has_arrived);
                // Do not delete the sent snapshot while a new one is being written, which may reuse its
                // files.
                if has_arrived && self.journal.is_in_ram() && matches!(self.writing, SnapshotState::None) {
                    self.remove_snapshot();
                }
            }
            Done::Compacted => {}
            Done::Written(written) => {
                let before = std::mem::replace(&mut self.writing, SnapshotState::None);
                match (written, before) {
                    (Ok(snapshot), SnapshotState::Writing(from)) => {
                        self.writing = SnapshotState::Written(from, snapshot);
                    }
                    (Ok(_), _) | (Err(_), SnapshotState::Abandoned) => {}
                    (Err(cause), _) => self.delay_snapshot(&cause),
                }
            }
        }
    }

    /// Starts a transfer of the current snapshot. It supersedes any running transfer to the same member.
    pub(super) fn send_snapshot(&mut self, message: Message) {
        let to = message.to;
        let (group, node) = (self.group(), self.node_name(to));
        // The term keeps the IDs unique across restarts, because a restarted member leads only in a new term.
        let transfer = self.transfers.get(&to).map_or(0, |last| last + 1).max(message.term << 32);
        let store = &self.context.shared.store;
        match SendSnapshotJob::new(&self.journal.directory, store, message, transfer, node.clone()) {
            Ok(sending) => {
                self.transfers.insert(to, transfer);
                self.jobs.push(Job::Send(Box::new(sending)));
            }
            Err(cause) => {
                tracing::debug!(group, node, %cause, "cannot open the snapshot for sending; retrying");
                self.member.report_snapshot(to, false);
            }
        }
    }

    /// Frees the disk space of an incomplete transfer that is not newer than the current snapshot. Its sender
    /// may have stopped.
    pub(super) fn discard_obsolete_transfer(&self) {
        // The lock is held during disk I/O, which the engine must not wait for.
        if let Some(mut arrivals) = self.context.arrivals.try_lock() {
            arrivals.discard_up_to(self.base.index);
        }
    }

    fn delay_snapshot(&mut self, cause: &dyn Display) {
        self.next_snapshot = self.ticks + RETRY_TICKS;
        tracing::warn!(group = self.group(), %cause, "cannot write a snapshot of the replicated tables; the Raft log keeps growing until a retry \
             succeeds");
    }

    /// Publishes a finished snapshot. On a full disk, it is discarded, so that a later and smaller one can fit.
    fn publish_snapshot(&mut self) -> Result<(), GroupError> {
        let SnapshotState::Written(from, snapshot) = &self.writing else { return Ok(()) };
        if !self.journal.is_durable(*from) || self.ticks < self.next_snapshot {
            return Ok(());
        }
        match self.journal.publish(snapshot, *from) {
            Err(cause) if cause.is_disc_full() => {
                self.journal.directory.discard(&snapshot.checkpoints);
                self.writing = SnapshotState::None;
                self.delay_snapshot(&cause);
                return Ok(());
            }
            published => published?,
        }
        self.base = snapshot.snapshot.clone();
        self.writing = SnapshotState::None;
        self.discard_obsolete_transfer();
        self.remove_unused_trees();
        let unneeded = self.member.min_active_match_index();
        self.member.log_mut().set_snapshot(self.base.mark(), unneeded);
        Ok(())
    }

    /// Publishes a finished snapshot, and starts one when the log has grown or a member needs it.
    pub(super) fn make_snapshot(&mut self) -> Result<(), GroupError> {
        self.publish_snapshot()?;
        let index = self.context.shared.applied();
        let is_wanted = self.member.log().is_snapshot_wanted();
        if self.journal.is_in_ram() && !is_wanted {
            self.shorten_log(index);
        }
        let needs_space = self.full_discs.has(self.base.own) && self.journal.written() > 0;
        let is_large =
            self.has_unsaved_trees() || self.journal.written() >= self.context.timing.snapshot_bytes;
        let is_due = is_wanted || needs_space || is_large && !self.awaits_second_voter();
        let may_start = matches!(self.writing, SnapshotState::None) && self.ticks >= self.next_snapshot;
        if !is_due || !may_start || self.unlogged_change().is_some() || index <= self.base.index {
            return Ok(());
        }
        if !self.machine.transactions.fits_in_snapshot() {
            self.next_snapshot = self.ticks + 1;
            return Ok(());
        }
        let Ok(term) = raft::Storage::term(self.member.log(), index) else { return Ok(()) };
        let log = self.member.log();
        let Some(from) = self.journal.carry(log.hard(), log.after(index))? else { return Ok(()) };
        if needs_space {
            self.journal.directory.use_reserve();
            self.next_snapshot = self.ticks + RETRY_TICKS;
        }
        let tables = match self.context.shared.store.group_snapshot() {
            Err(cause @ StoreError::DiscFull(_)) => {
                self.remove_unused_trees();
                self.delay_snapshot(&cause);
                return Ok(());
            }
            tables => tables?,
        };
        let snapshot = self.describe_snapshot(index, term, tables.tables());
        let known = self.journal.directory.manifest().checkpoints.clone();
        let place = place(&self.journal.directory);
        self.jobs.push(Job::Write(Box::new(Writing { snapshot, tables, known, place })));
        self.writing = SnapshotState::Writing(from);
        Ok(())
    }

    /// The metadata for a snapshot of the applied state, whose last entry has this index and term.
    pub(super) fn describe_snapshot(&self, index: u64, term: u64, tables: &[u8]) -> SnapshotMeta {
        SnapshotMeta {
            index,
            term,
            voters: self.member.voters().clone(),
            hard: self.member.log().hard(),
            machine: self.machine.clone(),
            tables: tables.to_vec(),
            ..self.base.clone()
        }
    }

    /// Limits the log size of a RAM group, whose members never restart from a snapshot. The log is short
    /// while all members keep up, and grows to `snapshot_bytes` while one is down. It may grow further while
    /// a member catches up, because that member would otherwise need one snapshot after another.
    fn shorten_log(&mut self, applied: u64) {
        let usual = self.context.timing.snapshot_bytes;
        // A member is silent while it loads a snapshot.
        let is_present = |member| {
            self.context.links.unreachable_ms(member).is_none() && !self.is_silent(member, AWAY_AFTER)
        };
        let by_all = self.member.min_match_index(|_| true);
        let by_present =
            if self.member.log().bytes() > usual { self.member.min_match_index(is_present) } else { 0 };
        let log = self.member.log_mut();
        log.shorten(by_all.min(applied), usual / MIN_LOG_DIVISOR);
        log.shorten(by_present.min(applied), usual);
        log.shorten(applied, usual.max(MAX_LOG_BYTES));
    }

    /// Drops the few entries that a busy RAM group has just outgrown. The task calls this after each turn, so
    /// that their memory is reused at once by the thread that allocated it. A long log is left to
    /// [`Self::shorten_log`].
    pub(super) fn trim_log(&mut self) {
        let retained = self.context.timing.snapshot_bytes / MIN_LOG_DIVISOR;
        if (retained..2 * retained).contains(&self.member.log().bytes()) {
            let unneeded = self.member.min_match_index(|_| true).min(self.context.shared.applied());
            self.member.log_mut().shorten(unneeded, retained);
        }
    }

    /// Frees the disk space of a snapshot that a RAM group wrote for a joining member.
    pub(super) fn remove_snapshot(&mut self) {
        self.base.index = 0;
        self.member.log_mut().forget_snapshot();
        if let Err(cause) = self.journal.remove_snapshot(&self.base) {
            tracing::warn!(%cause, "cannot delete a snapshot of RAM tables from disk");
        }
    }
}
