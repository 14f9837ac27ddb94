//! Applies committed entries: commits to the tables, and membership changes to the Raft configuration.

use raft::eraftpb::{Entry as LogEntry, EntryType};

use super::driver::Runner;
use super::loading::follow_quarantine;
use super::{Engine, EngineContext};
use crate::entry::DecodedEntry;
use crate::error::GroupError;
use crate::members::MemberChange;
use crate::proposals::Answer;

/// The capacity that the buffer of results keeps after a burst.
const RESULTS_CAPACITY_MAX: usize = 1024;

impl Engine {
    /// Applies the entries that were evicted when the log was opened. Must be called before the first input.
    pub(crate) fn replay(&mut self) -> Result<(), GroupError> {
        let (last, max_bytes) = (self.member.log().memory_start(), self.context.timing.window_bytes());
        if self.context.shared.applied() >= last {
            return Ok(());
        }
        while self.context.shared.applied() < last
            && let Some(read) =
                self.journal.read(self.context.shared.applied() + 1, self.member.log(), max_bytes)
        {
            self.unapplied.extend(read.run()?);
            self.apply_committed(Runner::Thread)?;
        }
        if self.may_campaign() {
            self.member.campaign_if_sole_voter(self.base.own);
        }
        Ok(())
    }

    /// Applies committed entries and replies to their callers. If `runner` is the async task, stops before an
    /// entry that may be slow to apply.
    pub(super) fn apply_committed(&mut self, runner: Runner) -> Result<(), GroupError> {
        let (mut last, is_watched) = (None, runner == Runner::Thread && !self.unapplied.is_empty());
        if is_watched {
            self.context.shared.stall.set_working(false);
        }
        while let Some(entry) = self.unapplied.pop_front() {
            if !self.apply(&entry, runner)? {
                self.unapplied.push_front(entry);
                break;
            }
            self.context.shared.store.check_trees()?;
            if self.machine.quarantine.is_active() {
                follow_quarantine(self, entry.index)?;
            }
            #[cfg(test)]
            self.history.push((
                entry.index,
                if entry.context.is_empty() { &entry.data } else { &entry.context }.to_vec(),
            ));
            self.open_requested_snapshots(entry.index);
            debug_assert!(last.is_none_or(|last| entry.index == last + 1), "entries are applied in order");
            last = Some(entry.index);
        }
        if is_watched {
            self.context.shared.stall.set_working(true);
        }
        let Some(last) = last else { return Ok(()) };
        debug_assert!(
            !self.context.shared.lease.is_granted() || last <= self.context.shared.lease.committed(),
            "a write is acknowledged before the lease has recorded its commit index"
        );
        self.check_proposed()?;
        self.member.applied(last);
        self.has_committed = self.member.is_leader();
        self.context.shared.publish_machine(&self.machine);
        self.context.shared.set_applied(last);
        self.in_flight.remove_applied(last, || self.context.shared.store.monotonic_ms());
        self.reply_to_callers();
        self.reads.applied(last);
        Ok(())
    }

    /// Delivers the results of own proposals. The callers are woken after the lock is released.
    fn reply_to_callers(&mut self) {
        if self.results.is_empty() {
            return;
        }
        let mut proposals = self.context.shared.proposals.lock();
        let callers: Vec<_> = self
            .results
            .iter()
            .map(|(number, answer)| match answer {
                Answer::Queued => {
                    proposals.await_locks(*number);
                    None
                }
                _ => proposals.finish(*number),
            })
            .collect();
        drop(proposals);
        for (caller, (_, answer)) in callers.into_iter().zip(self.results.drain(..)) {
            let Some(caller) = caller else { continue };
            self.answered += 1;
            // The caller may have dropped the receiver.
            let _ = caller.send(answer);
        }
        self.results.shrink_to(RESULTS_CAPACITY_MAX);
    }

    /// Applies one entry. Returns `false` if the entry may be slow and is left to the engine's thread.
    fn apply(&mut self, entry: &LogEntry, runner: Runner) -> Result<bool, GroupError> {
        if entry.index > self.fence.last_index && std::mem::take(&mut self.fence.ends_histories) {
            self.context.shared.store.end_histories();
        }
        if entry.get_entry_type() != EntryType::EntryNormal {
            return if runner == Runner::Task {
                Ok(false)
            } else {
                self.apply_member_change(entry).map(|()| true)
            };
        }
        // A new leader first appends an empty entry.
        if entry.data.is_empty() {
            return Ok(runner == Runner::Thread);
        }
        let decoded = DecodedEntry::of(&entry.data)?;
        if runner == Runner::Task && !decoded.is_bounded(|| self.machine.transactions.is_small()) {
            return Ok(false);
        }
        let EngineContext { shared, watcher, .. } = &self.context;
        if self.machine.apply(&shared.effects(watcher.as_deref()), entry.index, decoded, &mut self.results)? {
            self.publish_members();
        }
        Ok(true)
    }

    fn apply_member_change(&mut self, entry: &LogEntry) -> Result<(), GroupError> {
        if entry.index <= self.fence.last_index {
            return Ok(());
        }
        let change = MemberChange::from_entry(&entry.context)?;
        if let Some(change) = &change {
            self.note_change_of_pair(entry.index, change);
        }
        self.machine.note_member_change(entry.index, change.as_ref().is_some_and(MemberChange::keeps_voters));
        if self.member.is_leader() {
            self.confirm_members(entry.index)?;
        }
        self.leasing.reset(&self.context.shared.lease, self.now_ms());
        match &change {
            Some(MemberChange::Force(survivor)) => self.force_single_voter(*survivor)?,
            Some(MemberChange::Recover(survivors)) => self.apply_recovery(survivors)?,
            _ => {}
        }
        // The library refuses to remove the only voter. A replay of the log has the earlier voters, and removes it.
        let removes_survivor =
            self.unlogged_recovery.is_some() && change == Some(MemberChange::Remove(self.base.own));
        if (self.member.apply_change(change.as_ref())? || removes_survivor)
            && let Some(change) = change
        {
            let EngineContext { shared, watcher, .. } = &self.context;
            let to = shared.effects(watcher.as_deref());
            let description = change.describe(&self.machine.members);
            self.machine.change_members(&to, &change)?;
            self.peer_activity.retain(&self.machine.members);
            self.accepted.retain(&self.machine.members);
            self.delayed.retain(&self.machine.members);
            tracing::info!(group = self.group().0, "{description}");
        }
        self.resume_recovery()?;
        self.publish_members();
        Ok(())
    }
}
