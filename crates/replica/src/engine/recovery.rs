//! Continues a disk group from this replica after the group has permanently lost its quorum.
//!
//! The replica first makes itself the only voter in memory, so that it can be elected. It then logs the
//! [`Survivors`], which gives the learners and a replay of the log the same configuration. Until that entry is
//! applied, the replica writes no snapshot and proposes no other membership change, so a restart undoes the
//! recovery.

use super::{Engine, TwoVoters};
use crate::directory::GroupDirectory;
use crate::error::GroupError;
use crate::log_position::LogPosition;
use crate::members::{MemberChange, MemberId};
use crate::survivors::{LogSummary, Survivors};

impl Engine {
    pub(super) fn summarize_log(&self) -> LogSummary {
        let (log, index) = (self.member.log(), self.member.log().hard().commit);
        let mut tail: Vec<LogPosition> = Vec::new();
        // A RAM replica saves only the entries that it has applied.
        for entry in log.after(index).filter(|_| !self.journal.is_in_ram()) {
            tail.pop_if(|last| last.term == entry.term);
            tail.push(LogPosition::of(entry));
        }
        LogSummary {
            member: self.base.own,
            committed: LogPosition { term: raft::Storage::term(log, index).unwrap_or(0), index },
            tail,
            voters: self.member.voters().voters.clone(),
            last_member: self.machine.last_member.max(self.base.own),
            has_leader: self.leader().1 != MemberId::NONE,
            is_one_of_two: self.only_other_voter().is_some(),
        }
    }

    /// Writes the applied state to a new directory. This blocks the engine, whose group has no leader anyway.
    pub(super) fn save_to(&self, directory: GroupDirectory) -> Result<(), GroupError> {
        let (store, index) = (&self.context.shared.store, self.context.shared.applied());
        let tables = store.group_snapshot()?;
        let term =
            raft::Storage::term(self.member.log(), index).map_err(|_| GroupError::SnapshotSuperseded)?;
        let mut snapshot = self.describe_snapshot(index, term, tables.tables());
        // The new directory has no log entries after the snapshot.
        snapshot.hard.commit = index;
        directory.adopt(snapshot, tables, store)
    }

    /// Starts a recovery, unless other voters follow a leader.
    pub(super) fn recover(&mut self, survivors: Survivors) -> Result<(), GroupError> {
        // The only voter has every committed entry, so it loses nothing.
        let voters = self.member.voters();
        let is_only_voter = voters.voters == [self.base.own] && !voters.is_joint();
        if !is_only_voter {
            if self.has_recent_leader() {
                return Ok(());
            }
            tracing::warn!(
                name: "forced_recovery",
                group = self.group().0,
                "recovering from this node's replica; writes that only the lost nodes had are gone"
            );
            self.fail_pending_before_recovery();
        }
        self.configure(&survivors)?;
        self.unlogged_recovery = Some(survivors);
        self.member.campaign_if_sole_voter(self.base.own);
        Ok(())
    }

    /// Applies the entry that records a recovery.
    pub(super) fn apply_recovery(&mut self, survivors: &Survivors) -> Result<(), GroupError> {
        self.unlogged_recovery.take_if(|unlogged| unlogged == survivors);
        if self.member.is_leader() && survivors.voter.number != self.base.own {
            self.member.step_down();
        }
        self.configure(survivors)
    }

    /// Restores the configuration of a recovery after an earlier entry has changed it.
    pub(super) fn resume_recovery(&mut self) -> Result<(), GroupError> {
        self.unlogged_recovery.clone().map_or(Ok(()), |survivors| self.configure(&survivors))
    }

    fn configure(&mut self, survivors: &Survivors) -> Result<(), GroupError> {
        // This log may lack committed entries.
        self.context.shared.store.receipts.note_gap();
        self.force_single_voter(survivors.voter.number)?;
        let before = self.member.voters().learners.clone();
        let stays = |number: &&MemberId| survivors.learners.contains(*number);
        for lost in before.iter().filter(|number| !stays(number)) {
            self.member.apply_change(Some(&MemberChange::Remove(*lost)))?;
        }
        for learner in self.machine.members.keys().filter(stays).filter(|number| !before.contains(number)) {
            self.member.apply_change(Some(&MemberChange::Demote(*learner)))?;
        }
        Ok(())
    }

    /// Makes `survivor` the only voter in this replica's Raft configuration.
    pub(super) fn force_single_voter(&mut self, survivor: MemberId) -> Result<(), GroupError> {
        self.two_voters = TwoVoters::default();
        if self.member.voters().is_joint() {
            self.member.apply_change(None)?;
        }
        if !self.member.voters().voters.contains(&survivor) {
            self.member.apply_change(Some(&MemberChange::Promote(survivor)))?;
        }
        let others: Vec<MemberId> =
            self.member.voters().voters.iter().copied().filter(|voter| *voter != survivor).collect();
        for other in others {
            self.member.apply_change(Some(&MemberChange::Remove(other)))?;
        }
        self.leasing.reset(&self.context.shared.lease, self.now_ms());
        Ok(())
    }
}
