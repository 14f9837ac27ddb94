//! Decides when a replica writes a snapshot, and brings lagging members up to date with it.

use std::time::Duration;

use mnemon_control::FormatLevel;
use mnemon_store::{Backlog, StoreError};
use raft::eraftpb::Message;

use super::membership::AWAY_AFTER;
use super::{Engine, SnapshotState};
use crate::catch_up::{Observation, Obstacle, Shortage, SnapshotOffer};
use crate::directory::{SnapshotMeta, place};
use crate::error::{GroupError, TransferError};
use crate::member::Follower;
use crate::members::MemberId;
use crate::retention::Demand;
use crate::snapshots::{Done, Job, Writing, received_bytes, row_bytes};
use crate::transfer::SendSnapshotJob;

/// A member that is silent for longer is loading a snapshot, or raises a separate alarm.
const RESPONDS_WITHIN: Duration = Duration::from_secs(5);

/// Whether the next snapshot may reuse the files of the current one without reading them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Integrity {
    Trusted,
    /// A transfer could not read them.
    Suspect,
    /// A snapshot that verifies them has been started since.
    Verifying,
}

impl Engine {
    /// Handles the result of a job.
    pub(crate) fn done(&mut self, done: Done) {
        match done {
            // Reporting the failure of a superseded transfer would start another one, which would supersede the
            // running transfer in turn.
            Done::Sent { to, transfer, .. } if self.transfers.get(&to) != Some(&transfer) => {}
            Done::Sent { to, result, .. } => self.finish_transfer(to, result),
            Done::Read(read) => self.retention.finish_read(read, &mut self.member),
            Done::Spilled(written) => self.retention.finish_spill(written, self.member.log_mut(), self.ticks),
            Done::Compacted => {}
            Done::Written(written) => {
                let before = std::mem::replace(&mut self.writing, SnapshotState::None);
                match (written, before) {
                    (Ok(snapshot), SnapshotState::Writing(from)) => {
                        self.writing = SnapshotState::Written(from, snapshot);
                    }
                    (Ok(_), _) | (Err(_), SnapshotState::Abandoned) => {}
                    (Err(cause), _) => self.delay_snapshot(&cause.into()),
                }
            }
        }
    }

    /// Starts a transfer of the current snapshot, unless earlier ones have just failed. It supersedes any running
    /// transfer to the same member.
    pub(super) fn send_snapshot(&mut self, message: Message) {
        let to = MemberId(message.to);
        if !self.catch_ups.begin(to, &self.retention.loss, self.ticks) {
            return self.member.report_snapshot(to, false);
        }
        // The term keeps the IDs unique across restarts, because a restarted member leads only in a new term.
        let transfer = self.transfers.get(&to).map_or(0, |last| last + 1).max(message.term << 32);
        let (store, directory) = (&self.context.shared.store, &self.journal.directory);
        match SendSnapshotJob::new(directory, store, message, transfer, self.node_name(to)) {
            Ok(sending) => {
                let level = self.context.links.format_level().unwrap_or(self.machine.level);
                let offer = (level >= FormatLevel::SAFE_DEFAULTS).then(|| SnapshotOffer {
                    file_bytes: received_bytes(&directory.manifest().checkpoints, store),
                    row_bytes: self.saved_row_bytes.unwrap_or_else(|| row_bytes(store)),
                });
                self.transfers.insert(to, transfer);
                self.jobs.push(Job::Send(Box::new(sending), offer));
            }
            Err(GroupError::Store(cause)) => {
                tracing::warn!(group = self.group().0, %cause, "cannot open the snapshot for sending");
                self.finish_transfer(to, Err(TransferError::Unreadable(cause)));
            }
            Err(_) => self.member.report_snapshot(to, false),
        }
    }

    fn finish_transfer(&mut self, to: MemberId, result: Result<(), TransferError>) {
        self.member.report_snapshot(to, result.is_ok());
        let Err(cause) = result else {
            self.catch_ups.record_delivery(to);
            // Do not delete the sent snapshot while a new one is being written, which may reuse its files.
            if self.journal.is_in_ram() && matches!(self.writing, SnapshotState::None) {
                self.remove_snapshot();
            }
            return;
        };
        let shared = &self.context.shared;
        let has_shrunk = || {
            shared.applied() > self.base.index
                && self.saved_row_bytes.is_none_or(|saved| row_bytes(&shared.store) < saved - saved / 16)
        };
        match cause {
            TransferError::Unreadable(_) => {
                self.integrity = Integrity::Suspect;
                self.member.log_mut().forget_snapshot();
            }
            // A new snapshot may fit, because rows were deleted.
            TransferError::Shortage(_) if has_shrunk() => self.member.log().request_snapshot(),
            _ => {}
        }
        self.catch_ups.fail(to, cause.into(), self.ticks);
    }

    /// Publishes which members fail to catch up. If the cause is on this leader, lets another voter try.
    pub(super) fn check_catch_ups(&mut self) {
        let (shared, timing, tick) = (self.context.shared.clone(), self.context.timing, self.ticks);
        let has_no_space =
            self.installing.is_some() || self.journal.no_space_cause().is_some() || shared.store.is_stalled();
        shared.catch_up.lock().awaits_space = has_no_space && !self.member.is_leader();
        if !tick.is_multiple_of(timing.election_ticks as u64) {
            return;
        }
        let observe = |follower: Follower| {
            let unreachable_ms = self.context.links.unreachable_ms(follower.number);
            Observation {
                follower,
                is_responsive: unreachable_ms.is_none()
                    && !self.is_silent(follower.number, RESPONDS_WITHIN)
                    && !self.full_discs.has(follower.number),
                has_snapshot: self.member.log().has_snapshot_for(follower.number),
                is_away: unreachable_ms.is_some_and(|ms| u128::from(ms) >= AWAY_AFTER.as_millis()),
            }
        };
        let followers = self.member.followers();
        let observations = Vec::from_iter(followers.iter().copied().map(observe));
        self.catch_ups.check(&observations, (self.member.committed(), self.member.last_index()), tick);
        let mut report = shared.catch_up.lock();
        report.failing = self.catch_ups.failing(tick).collect();
        report.is_sending_snapshot = followers.iter().any(|of| self.catch_ups.has_begun(of.number));
        drop(report);
        let is_fit =
            |number| self.member.voters().voters.contains(&number) && !self.catch_ups.is_behind(number);
        let next = observations.iter().find(|of| of.is_responsive && is_fit(of.follower.number));
        if let Some(next) =
            next.map(|of| of.follower.number).filter(|_| self.catch_ups.needs_other_leader(tick))
        {
            let (group, node) = (self.group(), self.node_name(next));
            tracing::warn!(
                group = group.0,
                node,
                "cannot bring a replica up to date; transferring leadership to another node"
            );
            self.catch_ups.record_hand_over(tick);
            self.hand_over(next);
        }
    }

    /// Reduces the log to its limits, and reads the evicted entries that followers need.
    pub(super) fn retain_log(&mut self) -> Result<(), GroupError> {
        if !self.retention.is_due(self.member.log(), self.ticks) {
            return Ok(());
        }
        let mut present = self.member.followers();
        // A member is silent while it loads a snapshot, and a short disconnection must not waste that.
        present.retain(|of| match self.context.links.unreachable_ms(of.number) {
            None => self.catch_ups.has_begun(of.number) || !self.is_silent(of.number, AWAY_AFTER),
            Some(_) => self.catch_ups.has_begun(of.number),
        });
        let next_snapshot = match &self.writing {
            SnapshotState::Writing(from) | SnapshotState::Written(from, _) => Some(from.index),
            SnapshotState::None | SnapshotState::Abandoned => None,
        };
        let (store, applied) = (&self.context.shared.store, self.context.shared.applied());
        let demand = Demand { store, applied, present: &present, next_snapshot, tick: self.ticks };
        self.retention.update((&mut self.member, &mut self.journal), &demand, &mut self.jobs)
    }

    /// Frees the disk space of an incomplete transfer that is not newer than the current snapshot. Its sender
    /// may have stopped.
    pub(super) fn discard_obsolete_transfer(&self) {
        // The lock is held during disk I/O, which the engine must not wait for.
        if let Some(mut arrivals) = self.context.arrivals.try_lock() {
            arrivals.discard_up_to(self.base.index);
        }
    }

    /// Records a failed attempt to write a snapshot, whose files must have been removed.
    fn delay_snapshot(&mut self, cause: &GroupError) {
        self.schedule.record_failure(&self.journal.directory, self.ticks * self.context.timing.tick_ms());
        self.catch_ups.write_failure = Some(match cause {
            _ if cause.is_disc_full() => Obstacle::LeaderShortage(Shortage::Space(None)),
            // The rows that were overwritten during the write took too much memory.
            GroupError::Store(StoreError::SnapshotExpired(_)) => {
                Obstacle::LeaderShortage(Shortage::Memory(None))
            }
            _ => Obstacle::Unwritable(cause.to_string()),
        });
        self.saved_row_bytes = None;
        tracing::warn!(name: "unwritten_snapshot", group = self.group().0, %cause, "cannot write a snapshot of the replicated tables; the Raft log keeps growing until a retry \
             succeeds");
    }

    /// Publishes a finished snapshot. On a full disk, it is discarded, so that a later and smaller one can fit.
    fn publish_snapshot(&mut self) -> Result<(), GroupError> {
        let SnapshotState::Written(from, snapshot) = &self.writing else { return Ok(()) };
        debug_assert!(
            !self.machine.quarantine.is_active(),
            "a snapshot replaces the files of a damaged table"
        );
        if !self.journal.is_durable(*from) {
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
        self.schedule.record_success(&self.journal.directory, self.ticks * self.context.timing.tick_ms());
        self.catch_ups.write_failure = None;
        if self.integrity == Integrity::Verifying {
            self.integrity = Integrity::Trusted;
        }
        self.discard_obsolete_transfer();
        self.remove_unused_trees();
        self.member.log_mut().set_snapshot(self.base.mark());
        self.retention.invalidate();
        Ok(())
    }

    /// Publishes a finished snapshot, and starts one when the log has grown or a member needs it.
    pub(super) fn make_snapshot(&mut self) -> Result<(), GroupError> {
        self.publish_snapshot()?;
        let (index, needs_repair) = (self.context.shared.applied(), self.integrity != Integrity::Trusted);
        let is_wanted = needs_repair || self.member.log().is_snapshot_wanted();
        let is_log_full = self.full_discs.has(self.base.own) && self.journal.written() > 0;
        let may_start = matches!(self.writing, SnapshotState::None)
            && self.ticks >= self.next_snapshot
            && !self.machine.quarantine.is_active()
            && (index > self.base.index || needs_repair)
            && (is_wanted || is_log_full || !self.awaits_second_voter());
        if !may_start || self.unlogged_change().is_some() {
            return Ok(());
        }
        let (store, now_ms) = (&self.context.shared.store, self.ticks * self.context.timing.tick_ms());
        let is_wanted = is_wanted || self.has_unsaved_trees();
        let backlog = Backlog { log_bytes: self.journal.written(), is_log_full, is_wanted };
        if !self.schedule.is_due(store, &self.journal.directory, backlog, now_ms) {
            return Ok(());
        }
        if !self.machine.transactions.fits_in_snapshot() {
            self.next_snapshot = self.ticks + 1;
            return Ok(());
        }
        let Ok(term) = raft::Storage::term(self.member.log(), index) else { return Ok(()) };
        let Some(from) = self.journal.carry(self.member.log(), index)? else { return Ok(()) };
        if is_log_full {
            self.journal.directory.use_reserve();
        }
        let tables = match store.group_snapshot() {
            Err(cause @ StoreError::DiscFull(_)) => {
                self.remove_unused_trees();
                self.delay_snapshot(&cause.into());
                return Ok(());
            }
            tables => tables?,
        };
        self.saved_row_bytes = Some(row_bytes(store));
        let snapshot = self.describe_snapshot(index, term, tables.tables());
        let known = self.journal.directory.manifest().checkpoints.clone();
        let writing = Box::new(Writing { snapshot, tables, known, place: place(&self.journal.directory) });
        if needs_repair {
            self.integrity = Integrity::Verifying;
        }
        self.jobs.push(if needs_repair { Job::Repair(writing) } else { Job::Write(writing) });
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
            locks: self.context.shared.store.locks.save(),
            last_stamp: self.context.shared.store.last_stamp.get(),
            ..self.base.clone()
        }
    }

    /// Frees the disk space of a snapshot that a RAM group wrote for a joining member.
    pub(super) fn remove_snapshot(&mut self) {
        (self.base.index, self.integrity) = (0, Integrity::Trusted);
        self.member.log_mut().forget_snapshot();
        if let Err(cause) = self.journal.remove_snapshot(&self.base) {
            tracing::warn!(%cause, "cannot delete a snapshot of RAM tables from disk");
        }
    }
}
