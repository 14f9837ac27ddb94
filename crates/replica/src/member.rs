//! A wrapper around the `raft` library that defines what a member persists, sends and applies, and in which
//! order.
//!
//! The library's guarantees depend on these invariants:
//! - Every record contains the full hard state, even if the library reports no change.
//! - A follower's or candidate's messages are sent only after the entries, term and vote of their record and all
//!   earlier ones are durable. So is the commit index of a membership change.
//!   A leader's messages are sent immediately, but not before its term is durable. Otherwise a sole voter
//!   could lose its term in a crash and reuse it.
//! - Nothing else is called between `ready` and `advance_append_async`.
//! - After a snapshot is accepted, nothing else is called until it is durable.

mod windows;

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};

use mnemon_store::StoreError;
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{CAMPAIGN_TRANSFER, Config, ProgressState, RawNode, SnapshotStatus, StateRole};
use slog::{Discard, Logger, o};

use crate::log::{MemoryLog, SnapshotMark};
use crate::log_position::LogPosition;
use crate::members::{MemberChange, MemberId};
use crate::wire::{HardStateRecord, Voters};
use windows::{APPENDS_MAX, Windows};

/// Maximum number of entries by which a learner may lag and still be promoted.
const MAX_PROMOTION_LAG: u64 = 256;

/// State that must be persisted atomically before the member acts on it. Its entries replace any stored
/// entries from their first index on.
pub(crate) struct Record {
    pub(crate) number: u64,
    pub(crate) hard: HardStateRecord,
    pub(crate) entries: Vec<Entry>,
    pub(crate) need: Need,
}

/// Whether a record must be written to the log, and synced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// The record changes nothing, but its messages wait for the earlier records.
    Nothing,
    /// Only the commit index has changed. It becomes durable with the next record that needs a sync.
    Write,
    Sync,
}

/// A member's pending work, to be done in field order.
pub(crate) struct Work {
    /// A snapshot that replaces all existing state.
    pub(crate) snapshot: Option<SnapshotMark>,
    pub(crate) record: Record,
    pub(crate) messages: Vec<Message>,
    pub(crate) committed: Vec<Entry>,
    /// Completed [`Member::ask`] requests, each with the index that must be applied before the read.
    pub(crate) reads: Vec<(u64, Vec<u8>)>,
}

/// A leader's view of another member.
#[derive(Clone, Copy)]
pub(crate) struct Follower {
    pub(crate) number: MemberId,
    /// The last index that it has acknowledged.
    pub(crate) matched: u64,
    /// The index after which it needs entries, or `None` if the log no longer has them.
    pub(crate) position: Option<u64>,
    /// The next entry to send, or `None` during a snapshot transfer.
    pub(crate) next_index: Option<u64>,
}

/// One member of a Raft group.
pub(crate) struct Member {
    node: RawNode<MemoryLog>,
    windows: Windows,
    /// Messages held until the record with the given number is durable.
    held: VecDeque<(u64, Vec<Message>)>,
    /// The term of the last durable record.
    persisted_term: u64,
    /// The voters and learners as of the applied entries.
    voters: Voters,
    /// The election timeout in ticks, with the term and role for which it was drawn.
    timeout: Option<((u64, StateRole), usize)>,
}

impl Member {
    /// Creates a member from a log. Only the entries in memory are returned as committed: the caller must first
    /// apply the evicted ones.
    ///
    /// # Errors
    /// The library's error for an invalid configuration.
    pub(crate) fn new(MemberId(id): MemberId, log: MemoryLog, election_ticks: usize) -> raft::Result<Self> {
        let config = Config {
            id,
            election_tick: election_ticks,
            heartbeat_tick: 2,
            applied: log.memory_start(),
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: APPENDS_MAX,
            check_quorum: true,
            pre_vote: true,
            max_committed_size_per_ready: 16 << 20,
            max_uncommitted_size: 256 << 20,
            // The next entry carries the commit index. If there is none, `commit_notice` does.
            skip_bcast_commit: true,
            ..Config::default()
        };
        let (persisted_term, voters) = (log.hard().term, log.snapshot_mark().voters.clone());
        let node = RawNode::new(&config, log, &Logger::root(Discard, o!()))?;
        Ok(Self {
            node,
            windows: Windows::new(),
            held: VecDeque::new(),
            persisted_term,
            voters,
            timeout: None,
        })
    }

    /// Limits the unacknowledged bytes per follower.
    pub(crate) fn set_window(&mut self, bytes: u64) {
        self.windows.limit_bytes = bytes;
    }

    pub(crate) fn tick(&mut self) {
        // The library draws its timeouts from a generator that the simulator cannot seed.
        let raft = &mut self.node.raft;
        let (state, least) = ((raft.term, raft.state), raft.election_timeout());
        self.timeout.take_if(|(drawn_for, _)| *drawn_for != state);
        let draw = || (state, least + usize::from(RandomState::new().hash_one(()) as u16) % least);
        raft.set_randomized_election_timeout(self.timeout.get_or_insert_with(draw).1);
        self.node.tick();
    }

    /// Processes a message from another member. An invalid message is dropped as if it were lost.
    pub(crate) fn step(&mut self, message: Message) {
        let (kind, from) = (message.get_msg_type(), message.from);
        let is_heartbeat = kind == MessageType::MsgHeartbeatResponse;
        let is_response = self.is_leader() && (is_heartbeat || kind == MessageType::MsgAppendResponse);
        let is_held = is_response && self.windows.hold(&mut self.node.raft, from);
        if let Err(cause) = self.node.step(message) {
            tracing::debug!(?kind, from, %cause, "dropped a message from another member");
        }
        if is_response {
            self.windows.release(&self.node.raft, from);
        }
        if is_held && self.is_leader() {
            self.windows.refill(&mut self.node.raft, from, is_heartbeat);
        }
    }

    /// Appends an entry. Returns `false` if this member is not the leader or the library refuses it for now.
    pub(crate) fn propose(&mut self, data: Vec<u8>) -> bool {
        self.windows.count(&mut self.node.raft);
        self.is_leader() && self.node.propose(Vec::new(), data).is_ok()
    }

    /// Sends a batch of evicted entries to the followers that wait for it.
    pub(crate) fn send_loaded(&mut self, batch: Vec<Entry>) {
        let indexes =
            batch.first().map_or(0, |first| first.index)..=batch.last().map_or(0, |last| last.index);
        self.log_mut().add_loaded(batch);
        for follower in self.followers() {
            if follower.next_index.is_some_and(|next| indexes.contains(&next)) {
                self.node.raft.send_append(follower.number.0);
            }
        }
    }

    /// Proposes a membership change. The outcome is visible only in the resulting membership.
    pub(crate) fn propose_change(&mut self, change: &MemberChange) -> Result<(), StoreError> {
        if self.is_leader() && !self.voters.is_joint() {
            let (raft, context) = change.to_raft()?;
            // The library refuses it while another change is pending.
            drop(self.node.propose_conf_change(context, raft));
        }
        Ok(())
    }

    /// Applies a committed change. Returns `false` if it is invalid and has no effect.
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
        self.windows.forget_removed(raft);
        if raft.state == StateRole::Leader && !raft.prs().conf().voters().contains(raft.id) {
            // Only a voter may stay leader, and the library does not handle that case. Members that
            // have not applied the removal may still need its vote.
            raft.become_follower(raft.term, 0);
        }
        Ok(applied.is_ok())
    }

    /// Sends the commit index to the followers. Uses an empty append, because a heartbeat carries at most the
    /// index that the follower has acknowledged.
    pub(crate) fn announce_committed(&mut self) {
        if self.is_leader() {
            self.node.raft.bcast_append();
        }
    }

    /// This member's commit index.
    pub(crate) fn committed(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    /// The last log index, including entries that were just proposed.
    pub(crate) fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }

    /// The last log entry, including entries that were just proposed.
    pub(crate) fn last_entry(&self) -> LogPosition {
        LogPosition { term: self.node.raft.raft_log.last_term(), index: self.last_index() }
    }

    /// Becomes a follower without a leader.
    pub(crate) fn step_down(&mut self) {
        let raft = &mut self.node.raft;
        raft.become_follower(raft.term, 0);
    }

    /// The current voters and learners.
    pub(crate) fn voters(&self) -> &Voters {
        &self.voters
    }

    /// On the leader, the learners that have caught up and can be promoted.
    pub(crate) fn next_voters(&self) -> Vec<MemberId> {
        if !self.is_leader() || self.voters.is_joint() {
            return Vec::new();
        }
        let is_active =
            |number: MemberId| self.node.raft.prs().get(number.0).is_some_and(|of| of.recent_active);
        let learners = self.voters.learners.iter().copied();
        learners.filter(|number| is_active(*number) && self.has_caught_up(*number)).collect()
    }

    /// On the leader, whether a member has acknowledged nearly all committed entries.
    pub(crate) fn has_caught_up(&self, number: MemberId) -> bool {
        let matched = self.node.raft.prs().get(number.0).map_or(0, |progress| progress.matched);
        matched > 0 && matched + MAX_PROMOTION_LAG >= self.committed()
    }

    /// Keeps a learner from being promoted until it replies again.
    pub(crate) fn mark_learner_inactive(&mut self, number: MemberId) {
        if self.voters.learners.contains(&number)
            && let Some(progress) = self.node.raft.mut_prs().get_mut(number.0)
        {
            progress.recent_active = false;
        }
    }

    /// Whether a quorum can be formed without `follower`, from this leader and the voters that are preferred to
    /// `follower` or are ahead of it.
    pub(crate) fn is_spare(&self, follower: MemberId, is_preferred: impl Fn(MemberId) -> bool) -> bool {
        let (raft, voters) = (&self.node.raft, &self.voters.voters);
        let matched = |number: MemberId| raft.prs().get(number.0).map(|progress| progress.matched);
        let rank = |number: MemberId| (is_preferred(number), matched(number), number);
        let ahead = voters.iter().filter(|voter| voter.0 == raft.id || rank(**voter) > rank(follower));
        ahead.count() > voters.len() / 2
    }

    /// Another voter that has recently replied to this leader.
    pub(crate) fn active_voter(&self, qualifies: impl Fn(MemberId) -> bool) -> Option<MemberId> {
        let (prs, own) = (self.node.raft.prs(), self.node.raft.id);
        let is_present = |number: &MemberId| prs.get(number.0).is_some_and(|progress| progress.recent_active);
        self.voters
            .voters
            .iter()
            .copied()
            .find(|number| number.0 != own && is_present(number) && qualifies(*number))
    }

    /// On the leader, the number of entries by which the slowest recently active member lags.
    pub(crate) fn max_follower_lag(&self) -> u64 {
        self.log().last_entry().index.saturating_sub(self.min_active_match_index())
    }

    /// On the leader, each member's ID and the last index that it has acknowledged.
    pub(crate) fn match_indexes(&self) -> impl Iterator<Item = (MemberId, u64)> {
        self.node.raft.prs().iter().map(|(number, progress)| (MemberId(*number), progress.matched))
    }

    /// On the leader, the other members in the order of their IDs.
    pub(crate) fn followers(&self) -> Vec<Follower> {
        let (raft, start) = (&self.node.raft, self.log().start());
        let others = raft.prs().iter().filter(|(number, _)| self.is_leader() && **number != raft.id);
        let mut followers = Vec::from_iter(others.map(|(number, progress)| {
            let next_index = (progress.state != ProgressState::Snapshot).then_some(progress.next_idx);
            // Entries or a snapshot may be in transit, and the log after them is still of use.
            let sent = next_index.map_or(progress.pending_snapshot, |next| next.saturating_sub(1));
            let position = [progress.matched, sent].into_iter().find(|index| *index >= start);
            Follower { number: MemberId(*number), matched: progress.matched, position, next_index }
        }));
        followers.sort_unstable_by_key(|follower| follower.number);
        followers
    }

    /// On the leader, the lowest match index of the recently active members. Otherwise `u64::MAX`.
    fn min_active_match_index(&self) -> u64 {
        if !self.is_leader() {
            return u64::MAX;
        }
        let present = self.node.raft.prs().iter().filter(|(_, progress)| progress.recent_active);
        present.map(|(_, progress)| progress.matched).min().unwrap_or(u64::MAX)
    }

    /// On the leader, the lowest match index of the other members selected by `counts`. Otherwise `u64::MAX`.
    pub(crate) fn min_match_index(&self, counts: impl Fn(MemberId) -> bool) -> u64 {
        let raft = &self.node.raft;
        let picked = raft
            .prs()
            .iter()
            .filter(|(number, _)| self.is_leader() && **number != raft.id && counts(MemberId(**number)));
        picked.map(|(_, progress)| progress.matched).min().unwrap_or(u64::MAX)
    }

    /// The IDs of the other members.
    pub(crate) fn others(&self) -> Vec<MemberId> {
        let members = self.node.raft.prs().iter().map(|(number, _)| *number);
        members.filter(|number| *number != self.node.raft.id).map(MemberId).collect()
    }

    /// Whether there is a leader and all entries are committed. On the leader, all members must also have
    /// them.
    pub(crate) fn has_settled(&self) -> bool {
        let (raft, last) = (&self.node.raft, self.log().last_entry().index);
        let has_all =
            |number: &MemberId| raft.prs().get(number.0).is_some_and(|progress| progress.matched == last);
        raft.leader_id > 0
            && raft.lead_transferee.is_none()
            && !self.voters.is_joint()
            && raft.raft_log.committed == last
            && (!self.is_leader() || self.others().iter().all(has_all))
    }

    /// Sends a ReadIndex request for the index that must be applied here before a linearizable read. The
    /// result appears in [`Work::reads`] unless the request is lost. `question` must be unique in the group,
    /// even across restarts.
    pub(crate) fn ask(&mut self, question: Vec<u8>) {
        self.node.read_index(question);
    }

    /// Answers a follower's ReadIndex request without a quorum round. This member must hold the leader lease.
    pub(crate) fn answer_read(&mut self, request: Message) {
        debug_assert!(self.is_leader(), "only the leader has the lease");
        if let Some(notice) = self.commit_notice(MemberId(request.from)) {
            self.node.raft.msgs.push(Message { entries: request.entries, ..notice });
        }
    }

    /// Builds an unrequested ReadIndex reply, which advances the commit index of a follower that has the entry. The
    /// follower sends no reply. Returns `None` until the leader has committed an entry in the current term.
    pub(crate) fn commit_notice(&self, to: MemberId) -> Option<Message> {
        let raft = &self.node.raft;
        let mut notice = Message::default();
        notice.set_msg_type(MessageType::MsgReadIndexResp);
        (notice.from, notice.to, notice.term) = (raft.id, to.0, raft.term);
        (notice.index, notice.entries) = (raft.raft_log.committed, vec![Entry::default()].into());
        raft.commit_to_current_term().then_some(notice)
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    pub(crate) fn term(&self) -> u64 {
        self.node.raft.term
    }

    /// The current leader, or [`MemberId::NONE`].
    pub(crate) fn leader(&self) -> MemberId {
        MemberId(self.node.raft.leader_id)
    }

    /// Whether the current term is durable.
    #[cfg(test)]
    pub(crate) fn is_term_durable(&self) -> bool {
        self.persisted_term == self.node.raft.term
    }

    /// Sets the election timeout in ticks. It applies until the member's term or role changes.
    #[cfg(test)]
    pub(crate) fn set_election_timeout(&mut self, ticks: usize) {
        self.timeout = Some(((self.node.raft.term, self.node.raft.state), ticks));
    }

    /// Starts an election.
    #[cfg(test)]
    pub(crate) fn campaign(&mut self) {
        drop(self.node.campaign());
    }

    /// Whether all entries are durable, and all committed ones applied. The library needs both to elect a sole voter.
    pub(crate) fn can_campaign(&self) -> bool {
        let log = &self.node.raft.raft_log;
        log.persisted == log.last_index() && log.applied >= log.committed
    }

    /// Becomes leader immediately if this member is the only voter.
    pub(crate) fn campaign_if_sole_voter(&mut self, id: MemberId) {
        if self.voters.voters == [id] {
            // If this fails, the election timeout starts an election later.
            drop(self.node.campaign());
        }
    }

    /// Transfers leadership to another member.
    pub(crate) fn hand_over(&mut self, to: MemberId) {
        self.node.transfer_leader(to.0);
    }

    /// Reports that messages to `member` may have been lost.
    pub(crate) fn lost(&mut self, member: MemberId) {
        self.node.report_unreachable(member.0);
    }

    /// Reports whether `member` received a snapshot.
    pub(crate) fn report_snapshot(&mut self, member: MemberId, has_arrived: bool) {
        let status = if has_arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.node.report_snapshot(member.0, status);
    }

    pub(crate) fn log(&self) -> &MemoryLog {
        self.node.store()
    }

    pub(crate) fn log_mut(&mut self) -> &mut MemoryLog {
        self.node.mut_store()
    }

    /// Marks all records up to `number`, which has `term`, as durable. Returns the messages held for them.
    pub(crate) fn persisted(&mut self, number: u64, term: u64) -> Vec<Message> {
        debug_assert!(term >= self.persisted_term, "the durable term never decreases");
        self.persisted_term = term;
        self.node.on_persist_ready(number);
        let due = self.held.iter().take_while(|(record, _)| *record <= number).count();
        self.held.drain(..due).flat_map(|(_, messages)| messages).collect()
    }

    /// Marks all entries up to `index` as applied.
    pub(crate) fn applied(&mut self, index: u64) {
        debug_assert!(index <= self.committed(), "only committed entries are applied");
        self.node.advance_apply_to(index.max(self.node.raft.raft_log.applied));
    }

    /// Returns the pending work, if any. The committed entries must be [applied](Self::applied) in order.
    pub(crate) fn work(&mut self) -> Option<Work> {
        if !self.node.has_ready() {
            return None;
        }
        self.windows.finish(&mut self.node.raft);
        let mut ready = self.node.ready();
        let (mut now, mut later) = (ready.take_messages(), ready.take_persisted_messages());
        // A former leader would relay read and transfer requests in another member's name, which the new
        // leader rejects. The member repeats its request.
        for messages in [&mut now, &mut later] {
            messages.retain(|message| message.from == self.node.raft.id);
        }
        let (entries, committed) = (ready.take_entries(), ready.take_committed_entries());
        let number = ready.number();
        let reads = ready.take_read_states().into_iter().map(|read| (read.index, read.request_ctx)).collect();
        let snapshot = (!ready.snapshot().is_empty()).then(|| {
            let metadata = ready.snapshot().get_metadata();
            let voters = metadata.get_conf_state().into();
            SnapshotMark { index: metadata.index, term: metadata.term, voters }
        });
        let hard = self.node.raft.hard_state();
        let (before, after) = (self.log().hard(), HardStateRecord::from(&hard));
        let changes_members = || self.log().has_member_change(self.node.raft.raft_log.applied, after.commit);
        let need = if ready.must_sync() || before != after && changes_members() {
            Need::Sync
        } else if before == after {
            Need::Nothing
        } else {
            Need::Write
        };
        let record = Record { number, hard: after, entries, need };
        let log = self.node.mut_store();
        if let Some(snapshot) = &snapshot {
            log.reset(snapshot.clone());
            self.voters = snapshot.voters.clone();
        }
        debug_assert!(
            record.entries.first().is_none_or(|first| first.index > log.hard().commit),
            "committed entries are never replaced"
        );
        log.append(record.entries.iter().cloned());
        debug_assert!(hard.term >= log.hard().term, "the term never decreases");
        debug_assert!(hard.commit >= log.hard().commit, "the commit index never decreases");
        debug_assert!(hard.commit <= log.last_entry().index, "committed entries are in the log");
        debug_assert!(
            hard.term > log.hard().term || [0, hard.vote].contains(&log.hard().vote),
            "a member votes once per term"
        );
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

/// Whether only a leader sends this message.
pub(crate) fn is_leader_message(message: &Message) -> bool {
    matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat)
}

/// Whether the message is a vote request other than for a leadership transfer.
pub(crate) fn is_vote_request(message: &Message) -> bool {
    matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
        && message.context != CAMPAIGN_TRANSFER
}

/// Whether this is a snapshot message. Its tables are transferred separately.
pub(crate) fn is_snapshot(message: &Message) -> bool {
    message.get_msg_type() == MessageType::MsgSnapshot
}
