//! One member of a group around the `raft` library: what is saved, sent and applied, and in which order.
//!
//! What must stay true, because the library's promises rest on it:
//! - The full hard state goes into every record, also when the library names no change.
//! - What a follower or candidate says leaves when the record made with it, and all before, are kept; what a leader says leaves at
//!   once, but not before its own term is kept. A leader of one that has forgotten its term would take it again.
//! - Between `ready` and `advance_append_async` nothing else is called.
//! - After a snapshot was taken over nothing else is called before it is kept.

use std::collections::VecDeque;

use mnemon_store::StoreError;
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{CAMPAIGN_TRANSFER, Config, RawNode, SnapshotStatus, StateRole};
use slog::{Discard, Logger, o};

use crate::log::{MemoryLog, SnapshotMark};
use crate::members::MemberChange;
use crate::wire::{HardStateRecord, Voters};

/// Entries that a follower may lack and still be given a vote.
const NEARLY_ALL: u64 = 256;

/// What has to be kept as a whole before the member goes by it. Entries replace those that were kept from the first one's index on.
pub(crate) struct Record {
    pub(crate) number: u64,
    pub(crate) hard: HardStateRecord,
    pub(crate) entries: Vec<Entry>,
    /// Whether anything waits for it. What does not is kept with the next one that is waited for.
    pub(crate) is_awaited: bool,
}

/// What a member has to say and do, in this order.
pub(crate) struct Work {
    /// A snapshot that takes the place of all there was.
    pub(crate) snapshot: Option<SnapshotMark>,
    pub(crate) record: Record,
    pub(crate) messages: Vec<Message>,
    pub(crate) committed: Vec<Entry>,
    /// Questions of [`Member::ask`] that are answered, each with the entry that has to be applied before.
    pub(crate) reads: Vec<(u64, Vec<u8>)>,
}

/// A member.
pub(crate) struct Member {
    node: RawNode<MemoryLog>,
    /// Messages that wait for the record of this number.
    held: VecDeque<(u64, Vec<Message>)>,
    /// The term of the last record that is kept.
    persisted_term: u64,
    /// Who votes and follows, by the entries that were applied.
    voters: Voters,
}

impl Member {
    /// A member that goes on from a log, beginning behind its snapshot.
    ///
    /// # Errors
    /// The library's, for settings that cannot be.
    pub(crate) fn new(id: u64, log: MemoryLog, election_ticks: usize) -> raft::Result<Self> {
        let config = Config {
            id,
            election_tick: election_ticks,
            heartbeat_tick: 2,
            applied: log.snapshot_mark().index,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 256,
            check_quorum: true,
            pre_vote: true,
            max_committed_size_per_ready: 16 << 20,
            max_uncommitted_size: 256 << 20,
            // The next entry tells it, or a heartbeat when there is none: see `announce_committed`.
            skip_bcast_commit: true,
            ..Config::default()
        };
        let (persisted_term, voters) = (log.hard().term, log.snapshot_mark().voters.clone());
        let node = RawNode::new(&config, log, &Logger::root(Discard, o!()))?;
        Ok(Self { node, held: VecDeque::new(), persisted_term, voters })
    }

    pub(crate) fn tick(&mut self) {
        self.node.tick();
    }

    /// Takes a message of another member. One that cannot be is dropped, as if it had been lost.
    pub(crate) fn step(&mut self, message: Message) {
        let (kind, from) = (message.get_msg_type(), message.from);
        if let Err(cause) = self.node.step(message) {
            tracing::debug!(?kind, from, %cause, "a message of another member was dropped");
        }
    }

    /// Puts an entry into the log; `false`: not now, or this member does not lead.
    pub(crate) fn propose(&mut self, data: Vec<u8>) -> bool {
        self.is_leader() && self.node.propose(Vec::new(), data).is_ok()
    }

    /// Proposes a change of the members. Whether it comes to that is seen by the members only.
    pub(crate) fn propose_change(&mut self, change: &MemberChange) -> Result<(), StoreError> {
        if self.is_leader() && !self.voters.is_joint() {
            let (raft, context) = change.to_raft()?;
            // Refused while another one is under way.
            drop(self.node.propose_conf_change(context, raft));
        }
        Ok(())
    }

    /// Takes note of a change that was agreed on. `false`: it cannot be, and is none.
    pub(crate) fn apply_change(&mut self, change: Option<&MemberChange>) -> Result<bool, StoreError> {
        let raft = match change {
            Some(change) => change.to_raft()?.0,
            None => raft::eraftpb::ConfChangeV2::default(),
        };
        let applied = self.node.apply_conf_change(&raft);
        if let Ok(voters) = &applied {
            self.voters = voters.into();
        }
        let raft = &mut self.node.raft;
        if raft.state == StateRole::Leader && raft.prs().get(raft.id).is_none() {
            // One that was removed may not lead, and the library takes that for impossible. Its vote may still be needed by those who do
            // not know yet that it has none.
            raft.become_follower(raft.term, 0);
        }
        Ok(applied.is_ok())
    }

    /// Lets the others know up to where entries were agreed on. By an empty append: a heartbeat tells a follower no more than it has acknowledged.
    pub(crate) fn announce_committed(&mut self) {
        if self.is_leader() {
            self.node.raft.bcast_append();
        }
    }

    /// The last entry that was agreed on, as far as this member knows.
    pub(crate) fn committed(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    /// The last entry of the log, those included that have just been proposed.
    pub(crate) fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }

    /// Term and index of that entry.
    pub(crate) fn last_entry(&self) -> (u64, u64) {
        (self.node.raft.raft_log.last_term(), self.last_index())
    }

    /// Becomes a follower without a leader.
    pub(crate) fn step_down(&mut self) {
        let raft = &mut self.node.raft;
        raft.become_follower(raft.term, 0);
    }

    /// Who votes and follows.
    pub(crate) fn voters(&self) -> &Voters {
        &self.voters
    }

    /// The followers that have caught up and may vote from now on, as far as a leader can tell.
    pub(crate) fn next_voters(&self) -> Vec<u64> {
        if !self.is_leader() || self.voters.is_joint() {
            return Vec::new();
        }
        let (prs, committed) = (self.node.raft.prs(), self.node.raft.raft_log.committed);
        let has_caught_up = |number: &u64| {
            let progress = prs.get(*number);
            progress
                .is_some_and(|of| of.recent_active && of.matched + NEARLY_ALL >= committed && of.matched > 0)
        };
        self.voters.learners.iter().copied().filter(has_caught_up).collect()
    }

    /// Whether this leader has a majority without that follower, of voters that are further ahead.
    pub(crate) fn is_spare(&self, follower: u64) -> bool {
        let (raft, voters) = (&self.node.raft, &self.voters.voters);
        let rank = |number: u64| (raft.prs().get(number).map(|progress| progress.matched), number);
        let ahead = voters.iter().filter(|voter| **voter == raft.id || rank(**voter) > rank(follower));
        ahead.count() > voters.len() / 2
    }

    /// Another member that votes and has answered this leader lately.
    pub(crate) fn present_voter(&self) -> Option<u64> {
        let (prs, own) = (self.node.raft.prs(), self.node.raft.id);
        let is_present = |number: &u64| prs.get(*number).is_some_and(|progress| progress.recent_active);
        self.voters.voters.iter().copied().find(|number| *number != own && is_present(number))
    }

    /// How many entries the slowest member that was there lately has still to get, as far as a leader can tell.
    pub(crate) fn ahead_of_slowest(&self) -> u64 {
        self.log().last_entry().1.saturating_sub(self.known_by_present())
    }

    /// The entry up to which all members have the log that were there lately, as far as a leader can tell.
    pub(crate) fn known_by_present(&self) -> u64 {
        if !self.is_leader() {
            return u64::MAX;
        }
        let present = self.node.raft.prs().iter().filter(|(_, progress)| progress.recent_active);
        present.map(|(_, progress)| progress.matched).min().unwrap_or(u64::MAX)
    }

    /// The same for the other members that `counts` picks.
    pub(crate) fn known_by(&self, counts: impl Fn(u64) -> bool) -> u64 {
        let raft = &self.node.raft;
        let picked = raft
            .prs()
            .iter()
            .filter(|(number, _)| self.is_leader() && **number != raft.id && counts(**number));
        picked.map(|(_, progress)| progress.matched).min().unwrap_or(u64::MAX)
    }

    /// The other members, as far as a leader can tell.
    pub(crate) fn others(&self) -> Vec<u64> {
        let members = self.node.raft.prs().iter().map(|(number, _)| *number);
        members.filter(|number| *number != self.node.raft.id).collect()
    }

    /// Whether there is a leader, and all entries were agreed on; and if it is this member, whether all others have them.
    pub(crate) fn has_settled(&self) -> bool {
        let (raft, last) = (&self.node.raft, self.log().last_entry().1);
        let has_all = |number: &u64| raft.prs().get(*number).is_some_and(|progress| progress.matched == last);
        raft.leader_id > 0
            && raft.lead_transferee.is_none()
            && !self.voters.is_joint()
            && raft.raft_log.committed == last
            && (!self.is_leader() || self.others().iter().all(has_all))
    }

    /// Asks the leader which entry has to be applied here before a read is not of the past. Answered by [`Work::reads`], or not at all.
    /// No two questions of a group may be equal, those of earlier starts included.
    pub(crate) fn ask(&mut self, question: Vec<u8>) {
        self.node.read_index(question);
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    /// The term, and who leads in it; 0 as long as nobody does.
    pub(crate) fn leader(&self) -> (u64, u64) {
        (self.node.raft.term, self.node.raft.leader_id)
    }

    /// Whether the present term is on disc.
    #[cfg(test)]
    pub(crate) fn has_kept_term(&self) -> bool {
        self.persisted_term == self.node.raft.term
    }

    /// Ticks without a leader after which this member wants to lead, until its term or part changes.
    #[cfg(test)]
    pub(crate) fn set_patience(&mut self, ticks: usize) {
        self.node.raft.set_randomized_election_timeout(ticks);
    }

    /// Asks the others for their votes.
    #[cfg(test)]
    pub(crate) fn campaign(&mut self) {
        drop(self.node.campaign());
    }

    /// Leads at once, if it is the only one that votes.
    pub(crate) fn lead_alone(&mut self, id: u64) {
        if self.voters.voters == [id] {
            // A refusal would only mean to wait for the election's time.
            drop(self.node.campaign());
        }
    }

    /// Another member is to lead.
    pub(crate) fn hand_over(&mut self, to: u64) {
        self.node.transfer_leader(to);
    }

    /// What was sent to this member may be lost.
    pub(crate) fn lost(&mut self, member: u64) {
        self.node.report_unreachable(member);
    }

    /// Whether a snapshot has arrived at this member.
    pub(crate) fn report_snapshot(&mut self, member: u64, has_arrived: bool) {
        let status = if has_arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.node.report_snapshot(member, status);
    }

    pub(crate) fn log(&self) -> &MemoryLog {
        self.node.store()
    }

    pub(crate) fn log_mut(&mut self) -> &mut MemoryLog {
        self.node.mut_store()
    }

    /// All records up to this one, of this term, are kept. Gives the messages that were held for them.
    pub(crate) fn persisted(&mut self, number: u64, term: u64) -> Vec<Message> {
        self.persisted_term = term;
        self.node.on_persist_ready(number);
        let due = self.held.iter().take_while(|(record, _)| *record <= number).count();
        self.held.drain(..due).flat_map(|(_, messages)| messages).collect()
    }

    /// Everything up to this entry has been applied.
    pub(crate) fn applied(&mut self, index: u64) {
        self.node.advance_apply_to(index);
    }

    /// What there is to be done now. The agreed entries are to be [applied](Self::applied) in their order.
    pub(crate) fn work(&mut self) -> Option<Work> {
        if !self.node.has_ready() {
            return None;
        }
        let mut ready = self.node.ready();
        let (now, later) = (ready.take_messages(), ready.take_persisted_messages());
        let (entries, committed) = (ready.take_entries(), ready.take_committed_entries());
        let number = ready.number();
        let reads = ready.take_read_states().into_iter().map(|read| (read.index, read.request_ctx)).collect();
        let snapshot = (!ready.snapshot().is_empty()).then(|| {
            let metadata = ready.snapshot().get_metadata();
            let voters = metadata.get_conf_state().into();
            SnapshotMark { index: metadata.index, term: metadata.term, voters }
        });
        let hard = self.node.raft.hard_state();
        let record = Record {
            number,
            hard: (&hard).into(),
            entries,
            is_awaited: ready.must_sync() || !later.is_empty(),
        };
        let log = self.node.mut_store();
        if let Some(snapshot) = &snapshot {
            log.begin_again(snapshot.clone());
            self.voters = snapshot.voters.clone();
        }
        log.append(record.entries.iter().cloned());
        log.set_hard(hard);
        self.node.advance_append_async(ready);
        let mut messages = Vec::new();
        if record.hard.term == self.persisted_term {
            messages = now;
        } else {
            self.held.push_back((number, now));
        }
        self.held.push_back((number, later));
        Some(Work { snapshot, record, messages, committed, reads })
    }
}

/// Whether only a leader says this.
pub(crate) fn is_word_of_leader(message: &Message) -> bool {
    matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat)
}

/// Whether the message asks for a vote, and not because the leader wants it so.
pub(crate) fn asks_for_vote(message: &Message) -> bool {
    matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
        && message.context != CAMPAIGN_TRANSFER
}

/// Whether the message brings a snapshot, whose tables go another way.
pub(crate) fn is_snapshot(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgSnapshot
}
