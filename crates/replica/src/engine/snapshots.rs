//! Decides when a replica writes a snapshot, and installs snapshots received from other members.

use super::membership::AWAY_AFTER;
use super::{Engine, EngineContext, SnapshotState};
use crate::directory::{SnapshotMeta, place};
use crate::error::GroupError;
use crate::log::SnapshotMark;
use crate::snapshots::{Arrived, Done, Job, Writing};
use crate::wire::HardStateRecord;

/// A RAM group always retains a sixteenth of `snapshot_bytes`, which the next leader may need for a lagging
/// member.
const SHORT_LOG_SHARE: u64 = 16;
/// Maximum log bytes that a RAM group retains for a member that is catching up.
const LONGEST_LOG: u64 = 1 << 30;

impl Engine {
    /// Handles the result of a job.
    pub(crate) fn done(&mut self, done: Done) {
        match done {
            Done::Sent { to, has_arrived } => {
                self.member.report_snapshot(to, has_arrived);
                // The removal would also delete the files of an unpublished snapshot for another member.
                if has_arrived && self.journal.is_in_ram() && matches!(self.writing, SnapshotState::None) {
                    self.remove_snapshot();
                }
            }
            Done::Written(written) => {
                let before = std::mem::replace(&mut self.writing, SnapshotState::None);
                match (written, before) {
                    (Ok(snapshot), SnapshotState::Writing(from)) => {
                        self.writing = SnapshotState::Written(from, snapshot);
                    }
                    (Ok(_), _) => {}
                    (Err(cause), _) => {
                        tracing::warn!(group = self.group(), %cause, "cannot write a snapshot of the replicated tables; the log is kept");
                    }
                }
            }
        }
    }

    /// Publishes a finished snapshot, and starts one when the log has grown or a member needs it.
    pub(super) fn make_snapshot(&mut self) -> Result<(), GroupError> {
        if let SnapshotState::Written(from, _) = &self.writing
            && self.journal.is_durable(*from)
            && let SnapshotState::Written(from, snapshot) =
                std::mem::replace(&mut self.writing, SnapshotState::None)
        {
            self.journal.publish(&snapshot, from)?;
            self.around.shared.note_published();
            let unneeded = self.member.known_by_present();
            self.member.log_mut().set_snapshot(snapshot.snapshot.mark(), unneeded);
            self.base = snapshot.snapshot;
        }
        let index = self.around.shared.applied();
        let is_wanted = self.member.log().is_snapshot_wanted();
        if self.journal.is_in_ram() && !is_wanted {
            self.shorten_log(index);
        }
        let is_due = is_wanted || self.journal.written() >= self.around.timing.snapshot_bytes;
        if !is_due || !matches!(self.writing, SnapshotState::None) || index <= self.base.index {
            return Ok(());
        }
        let Ok(term) = raft::Storage::term(self.member.log(), index) else { return Ok(()) };
        let log = self.member.log();
        let Some(from) = self.journal.carry(log.hard(), log.after(index))? else { return Ok(()) };
        let tables = self.around.shared.store.group_snapshot()?;
        let snapshot = SnapshotMeta {
            index,
            term,
            voters: self.member.voters().clone(),
            hard: self.member.log().hard(),
            machine: self.machine.clone(),
            tables: tables.tables().to_vec(),
            ..self.base.clone()
        };
        let known = self.journal.directory.manifest().checkpoints.clone();
        let place = place(&self.journal.directory);
        self.jobs.push(Job::Write(Box::new(Writing { snapshot, tables, known, place })));
        self.writing = SnapshotState::Writing(from);
        Ok(())
    }

    /// Bounds the log of a RAM group, whose members never restart from a snapshot. The log is short while all
    /// members keep up, and as long as a disk log while one is down. It is longer still while a member
    /// catches up, which would otherwise need one snapshot after another.
    fn shorten_log(&mut self, applied: u64) {
        let usual = self.around.timing.snapshot_bytes;
        // A member is silent while it loads a snapshot.
        let is_present = |member| {
            self.around.links.unreachable_ms(member).is_none() && !self.is_silent(member, AWAY_AFTER)
        };
        let by_all = self.member.known_by(|_| true);
        let by_present = if self.member.log().bytes() > usual { self.member.known_by(is_present) } else { 0 };
        let log = self.member.log_mut();
        log.shorten(by_all.min(applied), usual / SHORT_LOG_SHARE);
        log.shorten(by_present.min(applied), usual);
        log.shorten(applied, usual.max(LONGEST_LOG));
    }

    /// Frees the disk space of a snapshot that a RAM group wrote for a joining member.
    fn remove_snapshot(&mut self) {
        self.base.index = 0;
        self.member.log_mut().forget_snapshot();
        if let Err(cause) = self.journal.remove_snapshot(&self.base) {
            tracing::warn!(%cause, "cannot delete a snapshot of RAM tables from disk");
        }
    }

    /// Passes a completely received snapshot to the Raft library.
    pub(super) fn take_snapshot(&mut self, arrived: Arrived) -> Result<(), GroupError> {
        if arrived.published != self.around.shared.published() || arrived.message.to != self.base.own {
            // Either publishing another snapshot deleted its files, and it will be resent, or it was
            // addressed to this node's previous member ID.
            return Ok(());
        }
        if self.fence.blocks(arrived.message.from) {
            return Ok(());
        }
        self.arrived = Some(arrived.snapshot);
        self.member.step(*arrived.message);
        while let Some(work) = self.member.work() {
            self.carry_out(work)?;
        }
        // If it is still set, the library ignored it.
        self.arrived = None;
        Ok(())
    }

    /// Installs a snapshot received from another member.
    pub(super) fn install(&mut self, mark: &SnapshotMark, hard: HardStateRecord) -> Result<(), GroupError> {
        let arrived = self.arrived.take().filter(|arrived| arrived.snapshot.index == mark.index);
        let mut arrived =
            arrived.ok_or_else(|| GroupError::Damaged("a snapshot arrived without its tables".to_owned()))?;
        (arrived.snapshot.own, arrived.snapshot.hard) = (self.base.own, hard);
        arrived.snapshot.voters = mark.voters.clone();
        // A local snapshot in progress belongs to the replaced log.
        self.writing = SnapshotState::None;
        self.journal.begin_again(&mut arrived)?;
        self.around.shared.note_published();
        self.base = arrived.snapshot;
        self.load()?;
        if self.journal.is_in_ram() {
            self.remove_snapshot();
        }
        tracing::info!(group = self.group(), index = mark.index, "installed a snapshot from another node");
        Ok(())
    }

    /// Loads the directory's snapshot into the store.
    pub(crate) fn load(&mut self) -> Result<(), GroupError> {
        let EngineContext { shared, .. } = &self.around;
        let directory = &self.journal.directory;
        let gone = shared.store.copies();
        let loading =
            shared.store.install_snapshot(&self.base.tables, &directory.manifest().checkpoints, directory)?;
        let before = std::mem::replace(&mut self.machine, self.base.machine.clone());
        let watch = |table| {
            self.around.watcher.iter().for_each(|watcher| watcher.table_changed(&shared.store, table))
        };
        gone.iter().for_each(|copy| watch(copy.id()));
        loading
            .run(&shared.store, |_| 0, |_| ())
            .map_err(|failure| GroupError::Damaged(failure.to_string()))?;
        for copy in shared.store.copies() {
            copy.check_open().map_err(|cause| GroupError::Damaged(cause.to_string()))?;
        }
        // A table that stays keeps its replica, which may have a lock that the group has lifted since.
        for copy in shared.store.copies() {
            shared.store.set_schema_version(&copy, copy.schema_version(), self.machine.is_sealed(copy.id()));
        }
        let to = shared.effects(self.around.watcher.as_deref());
        for table in shared.store.copies().iter().map(|copy| copy.id()) {
            match self.machine.reserved.get(&table) {
                Some(reservation) => to.tell_reserved(table, reservation),
                None => to.tell_of(table),
            }
        }
        for (_, reservation) in
            before.reserved.iter().filter(|(table, _)| shared.store.copy(**table).is_err())
        {
            self.around
                .watcher
                .iter()
                .for_each(|watcher| watcher.reservation_ended(to.store, &reservation.name));
        }
        shared.note_machine(&self.machine);
        shared.note_applied(self.base.index);
        shared.names.send_replace(self.machine.claims.names().clone());
        let own = shared.proposals.lock().proposer();
        shared.proposals.lock().skip_to(self.machine.last_of(own.member, own.start));
        self.tell_members();
        Ok(())
    }
}
