//! The engine of a group member: the only code that calls the Raft library and writes to the replica's store.
//! `engine/driver.rs` runs it.

mod applying;
mod busy_poll;
mod calls;
mod driver;
mod fencing;
mod full_disc;
mod holding;
mod in_flight;
mod inbox;
mod installing;
mod large_appends;
mod leader_time;
mod links;
mod loading;
mod membership;
mod outdated;
mod peer_activity;
mod proposing;
mod quiescence;
mod recovery;
mod resending;
mod snapshots;
mod thrifty;
mod timeouts;
mod trees;
mod two_voters;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use mnemon_store::{CheckpointSchedule, Clock, SchemaWatcher};
use parking_lot::Mutex;
use raft::eraftpb::{Message, MessageType};

use crate::catch_up::CatchUps;
use crate::clock::GroupClock;
use crate::directory::{SnapshotMeta, UnpublishedSnapshot};
use crate::entry::{Proposal, Proposer};
use crate::error::GroupError;
use crate::journal::{Journal, ResumePosition};
use crate::lease::LeaseKeeper;
use crate::log_memory::LogShare;
use crate::member::{Member, Need, Work, is_leader_message, is_snapshot, is_vote_request};
use crate::members::{self, MemberChange, MemberId};
use crate::proposals::Answer;
use crate::reads::Reads;
use crate::retention::Retention;
use crate::shared::Shared;
use crate::snapshots::{Done, Job};
use crate::state_machine::StateMachine;
use crate::survivors::{LogSummary, Survivors};
use crate::timing::Timing;
use crate::transfer::{ReceivedSnapshot, SnapshotReceiver};
use crate::wire::{Frame, encode_message};
use crate::write_hold::SnapshotRequest;
use driver::{Runner, fits_in_task};
use fencing::Fence;
use full_disc::FullDiscs;
use in_flight::InFlight;
use installing::Installing;
use large_appends::LargeAppends;
use leader_time::LeaderTime;
use peer_activity::PeerActivity;
use quiescence::Quiescence;
use resending::{Accepted, Sent};
use snapshots::Integrity;
use thrifty::Delayed;
use two_voters::TwoVoters;

pub(crate) use driver::{Driver, Failure};
pub(crate) use full_disc::Refusal;
pub(crate) use inbox::Inbox;
pub use links::Links;
pub(crate) use loading::{load_at_start, publish_at_start};
pub(crate) use two_voters::FailoverInput;

/// Ticks between checks for a voter change.
const PROMOTION_TICKS: u64 = 2;

/// An event that wakes the engine.
pub(crate) enum Input {
    Frame(Frame),
    /// There are new proposals or reads, or a disk operation has completed.
    CheckForWork,
    /// The async task has left work for the engine's thread.
    Resume,
    Change(MemberChange),
    HandOver(MemberId),
    Summarize(tokio::sync::oneshot::Sender<LogSummary>),
    Recover(Survivors),
    Save(Box<crate::GroupDirectory>, tokio::sync::oneshot::Sender<Result<(), GroupError>>),
    Failover(FailoverInput),
    Fence,
    /// See [`RaftReplica::start_generation`](crate::RaftReplica::start_generation).
    StartGeneration {
        own: members::Member,
        last_member: MemberId,
        has_every_write: bool,
    },
    Lost(MemberId),
    /// The connection to a member has closed, or has been silent for the given number of milliseconds.
    Disconnected(MemberId, u64),
    ReceivedSnapshot(Box<ReceivedSnapshot>),
    Done(Done),
    Footprint(MemberId, tokio::sync::oneshot::Sender<crate::Footprint>),
    End,
}

/// The engine's dependencies, apart from its Raft member.
pub(crate) struct EngineContext {
    pub(crate) shared: Arc<Shared>,
    pub(crate) links: Arc<dyn Links>,
    pub(crate) arrivals: Arc<Mutex<SnapshotReceiver>>,
    pub(crate) watcher: Option<Arc<dyn SchemaWatcher>>,
    pub(crate) clock: Option<Arc<GroupClock>>,
    pub(crate) waker: Waker,
    pub(crate) timing: Timing,
}

pub(crate) struct Engine {
    pub(crate) member: Member,
    pub(crate) machine: StateMachine,
    journal: Journal,
    context: EngineContext,
    /// The metadata of this replica's current snapshot.
    base: SnapshotMeta,
    sent: Sent,
    /// Proposals queued for the next entry while this member is the leader.
    waiting: Vec<Proposal>,
    in_flight: InFlight,
    /// The snapshots of write holds, each with the index of its last entry.
    snapshot_requests: Vec<(u64, SnapshotRequest)>,
    accepted: Accepted,
    large_appends: LargeAppends,
    reads: Reads,
    leasing: LeaseKeeper,
    leader_time: LeaderTime,
    /// A recovery that has changed the voters, and that no applied entry records yet.
    unlogged_recovery: Option<Survivors>,
    /// The last term in which this member, as leader, assigned timestamps to entries.
    timed_term: u64,
    /// Jobs to run on other threads; see [`Self::done`].
    pub(crate) jobs: Vec<Job>,
    writing: SnapshotState,
    /// The ID of the latest snapshot transfer to each member.
    transfers: BTreeMap<MemberId, u64>,
    catch_ups: CatchUps,
    retention: Retention,
    schedule: CheckpointSchedule,
    /// The earliest tick for a snapshot that had to wait for transactions.
    next_snapshot: u64,
    integrity: Integrity,
    /// The memory that the rows took when this member last began a snapshot.
    saved_row_bytes: Option<u64>,
    /// Set while another member's snapshot waits for disk space.
    installing: Option<Box<Installing>>,
    /// Set when the leader has just applied entries, which may unblock queued proposals.
    has_committed: bool,
    delayed: Delayed,
    /// Number of callers that received a reply since the async task began its current turn of work.
    answered: usize,
    /// The numbers and results of own proposals, until the applied index that covers them is published.
    results: Vec<(u64, Answer)>,
    /// Potentially slow work that must be done before anything else.
    postponed: Option<Work>,
    /// Committed entries that are not yet applied. Only the async task defers entries, and they are applied
    /// before any other work.
    unapplied: VecDeque<raft::eraftpb::Entry>,
    ticks: u64,
    full_discs: FullDiscs,
    /// The tick of the last message from a leader.
    heard: u64,
    peer_activity: PeerActivity,
    quiescence: Quiescence,
    fence: Fence,
    /// Whether the member still waits for [`Links::may_take_part`].
    is_waiting: bool,
    is_isolated: bool,
    two_voters: TwoVoters,
    /// The index and data of every applied entry, for tests.
    #[cfg(test)]
    pub(crate) history: Vec<(u64, Vec<u8>)>,
}

/// Progress of writing a local snapshot.
enum SnapshotState {
    None,
    Writing(ResumePosition),
    /// The job is still running, but another member's snapshot has made its result obsolete.
    Abandoned,
    Written(ResumePosition, Box<UnpublishedSnapshot>),
}

impl Engine {
    pub(crate) fn new(
        mut member: Member,
        journal: Journal,
        base: SnapshotMeta,
        context: EngineContext,
    ) -> Self {
        let proposer = Proposer { member: base.own, start: 0 };
        let timing = context.timing;
        let share = LogShare::new(context.links.log_memory(), timing);
        member.set_window(timing.window_bytes());
        Self {
            member,
            machine: base.machine.clone(),
            journal,
            context,
            base,
            sent: Sent::default(),
            waiting: Vec::new(),
            in_flight: InFlight::default(),
            snapshot_requests: Vec::new(),
            accepted: Accepted::default(),
            large_appends: LargeAppends::default(),
            reads: Reads::new(proposer),
            leasing: LeaseKeeper::new(timing.election_ms()),
            leader_time: LeaderTime::Unknown,
            unlogged_recovery: None,
            timed_term: 0,
            jobs: Vec::new(),
            writing: SnapshotState::None,
            transfers: BTreeMap::new(),
            catch_ups: CatchUps::new(timing),
            retention: Retention::new(share, timing),
            schedule: CheckpointSchedule::new(timing.snapshot_bytes),
            next_snapshot: 0,
            integrity: Integrity::Trusted,
            saved_row_bytes: None,
            installing: None,
            has_committed: false,
            delayed: Delayed::default(),
            answered: 0,
            results: Vec::new(),
            postponed: None,
            unapplied: VecDeque::new(),
            ticks: 0,
            full_discs: FullDiscs::default(),
            heard: 0,
            peer_activity: PeerActivity::default(),
            quiescence: Quiescence::default(),
            fence: Fence::default(),
            is_waiting: false,
            is_isolated: false,
            two_voters: TwoVoters::default(),
            #[cfg(test)]
            history: Vec::new(),
        }
    }

    fn now_ms(&self) -> u64 {
        self.context.shared.store.monotonic_ms()
    }

    pub(crate) fn take(&mut self, input: Input) -> Result<(), GroupError> {
        if let Some(installing) = &mut self.installing {
            installing.defer(input);
            return Ok(());
        }
        if !matches!(input, Input::Frame(_) | Input::Disconnected(..) | Input::Resume) {
            self.record_activity();
        }
        self.end_wait_if_allowed();
        match input {
            Input::Frame(_) | Input::ReceivedSnapshot(_) if self.is_waiting || self.is_isolated => {}
            Input::Frame(frame) => self.check_acknowledged(&frame).map(|()| self.handle_frame(frame))?,
            Input::CheckForWork | Input::Resume | Input::End => {}
            Input::Change(change) => self.change_members(change)?,
            Input::HandOver(to) => self.hand_over(to),
            Input::Summarize(reply) => drop(reply.send(self.summarize_log())),
            Input::Save(directory, reply) => drop(reply.send(self.save_to(*directory))),
            Input::Recover(survivors) => self.recover(survivors)?,
            Input::Failover(input) => self.handle_failover(input)?,
            Input::Fence => self.close_fence(),
            Input::StartGeneration { own, last_member, has_every_write } => {
                self.start_generation(own, last_member, has_every_write)?;
            }
            Input::Lost(member) => self.member.lost(member),
            Input::Disconnected(member, silent_ms) => {
                self.member.mark_learner_inactive(member);
                self.catch_ups.forget_delivery(member);
                self.parted(member, silent_ms)?;
            }
            Input::ReceivedSnapshot(arrived) => self.handle_snapshot(*arrived)?,
            Input::Done(done) => self.done(done),
            Input::Footprint(member, reply) => reply.send(self.footprint(member)).unwrap_or_default(),
        }
        Ok(())
    }

    /// An isolated member does not lead or campaign, and ignores all frames. The only voter is never isolated.
    pub(crate) fn set_isolated(&mut self, is_isolated: bool) {
        self.is_isolated = is_isolated && self.member.voters().voters != [self.base.own];
        if self.is_isolated && self.member.is_leader() {
            tracing::warn!(
                group = self.group().0,
                "an I/O thread is blocked; leaving the leadership to another node"
            );
            self.member.step_down();
            self.end_lease_of_follower();
        }
    }

    fn hand_over(&mut self, to: MemberId) {
        self.leasing.hand_over(&self.context.shared.lease, self.member.term());
        self.member.hand_over(to);
    }

    fn handle_frame(&mut self, frame: Frame) {
        match frame {
            Frame::Proposals(mut proposals) => {
                // A member of an earlier generation may refer to entries that this log never gets. Waiting for them
                // would block all other proposals.
                proposals.retain(|proposal| proposal.made_at <= self.member.last_index());
                self.record_activity();
                self.accept(proposals);
            }
            Frame::Inquiry(inquiry) => self.handle_inquiry(inquiry),
            Frame::DiscFull(member) => self.handle_disc_full(member),
            Frame::Resend(round) => self.handle_resend(round),
            // Addressed to the member ID that this node had before it restarted.
            Frame::Raft { message, .. } if MemberId(message.to) != self.base.own => {}
            Frame::Raft { message, .. } if self.fence.blocks(MemberId(message.from)) => {}
            Frame::Quiesce { to, .. } if to != self.base.own => {}
            Frame::Quiesce { from, term, word, .. } => self.handle_quiesce(from, term, word),
            Frame::Raft { message, .. } if !self.wake_for_message(&message) => {}
            // A snapshot message is handled only once its tables have arrived.
            Frame::Raft { message, .. } if is_snapshot(&message) => {}
            Frame::Raft { message, .. } if self.lacks_space_for(&message) => {}
            // Do not vote: the current leader may still hold a lease.
            Frame::Raft { message, .. } if is_vote_request(&message) && self.has_recent_leader() => {}
            Frame::Raft { time_ms, message } => {
                let (from, is_word) = (MemberId(message.from), is_leader_message(&message));
                self.peer_activity.heard(from, self.ticks);
                self.large_appends.record_response(&message);
                if message.get_msg_type() == MessageType::MsgReadIndex
                    && self.member.is_leader()
                    && self.context.shared.lease.covers(self.now_ms())
                {
                    return self.member.answer_read(*message);
                }
                if message.get_msg_type() == MessageType::MsgTransferLeader {
                    self.leasing.hand_over(&self.context.shared.lease, self.member.term());
                }
                let is_read_reply = message.get_msg_type() == MessageType::MsgReadIndexResp;
                debug_assert!(
                    !self.is_asleep() || message.get_msg_type() == MessageType::MsgHeartbeatResponse,
                    "a sleeping member processes a message"
                );
                self.member.step(*message);
                if (is_word || is_read_reply) && from == self.member.leader() {
                    self.follow_time(time_ms);
                    if is_word {
                        self.heard = self.ticks;
                        // The group has a quorum under another leader, so the recovery no longer applies.
                        self.unlogged_recovery = None;
                    }
                }
            }
        }
    }

    /// Whether a leader's message arrived within the last election timeout. Also true right after startup.
    fn has_recent_leader(&self) -> bool {
        self.ticks - self.heard < self.context.timing.election_ticks as u64
    }

    pub(crate) fn tick(&mut self) -> Result<(), GroupError> {
        if self.installing.is_some() {
            return self.tick_installing();
        }
        self.end_wait_if_allowed();
        if !self.fence.is_closed && !self.is_isolated && self.may_campaign() {
            self.member.tick();
        }
        self.ticks += 1;
        self.check_proposed()?;
        self.retry_flush();
        self.check_disc_space();
        self.free_names()?;
        self.context.shared.measure(&self.member);
        self.check_catch_ups();
        if self.member.is_leader() {
            debug_assert!(!self.has_lost_accepted(), "an accepted proposal was dropped and is not resent");
            self.heard = self.ticks;
            if let Some(clock) = &self.context.clock {
                clock.lead();
            }
            if self.leasing.is_due(&self.context.shared.lease, self.now_ms()) {
                let question = self.reads.ask(Vec::new(), self.now_ms());
                self.member.ask(question);
            }
        }
        if self.ticks.is_multiple_of(PROMOTION_TICKS)
            && let Some(change) = self.next_voter_change()
        {
            self.change_members(change)?;
        }
        let now_ms = self.now_ms();
        for question in self.reads.retry_overdue(now_ms) {
            self.member.ask(question);
        }
        self.fail_overdue();
        self.look_for_leader();
        self.offer_sleep();
        Ok(())
    }

    /// Performs all pending work.
    ///
    /// # Errors
    /// An error that is fatal for this replica.
    pub(crate) fn work(&mut self) -> Result<(), GroupError> {
        if self.installing.is_some() {
            return Ok(());
        }
        self.work_on(Runner::Thread)?;
        self.journal.write_commit_index()?;
        self.check_disc_space();
        self.make_snapshot()?;
        self.retain_log()?;
        self.maintain_trees()
    }

    /// Proposes, sends and applies until it reaches work that is too slow for `runner`.
    fn work_on(&mut self, runner: Runner) -> Result<(), GroupError> {
        self.enable_proposals();
        self.end_lease_of_follower();
        loop {
            self.send_proposals();
            self.propose()?;
            self.ask();
            self.process_all_ready(runner)?;
            self.send_delayed();
            if !std::mem::take(&mut self.has_committed) || self.is_interrupted() {
                self.notify_waiting();
                return Ok(());
            }
        }
    }

    /// Whether the async task has deferred any work.
    fn is_interrupted(&self) -> bool {
        self.postponed.is_some() || !self.unapplied.is_empty()
    }

    /// Ends the lease if this member is no longer the leader. Must be called before sending anything, because
    /// a message may be a vote for the next leader.
    fn end_lease_of_follower(&self) {
        if !self.member.is_leader() {
            self.leasing.follow(&self.context.shared.lease);
        }
    }

    fn process_all_ready(&mut self, runner: Runner) -> Result<(), GroupError> {
        loop {
            while let Some(work) = self.member.work() {
                if runner == Runner::Task && !fits_in_task(&work) {
                    self.postponed = Some(work);
                    return Ok(());
                }
                self.process_ready(work)?;
                // A follower's async task applies entries later: the leader waits only for the acknowledgement.
                if runner == Runner::Thread || self.member.is_leader() {
                    self.apply_committed(runner)?;
                    if self.is_interrupted() {
                        return Ok(());
                    }
                }
            }
            let Some((number, term)) = self.journal.persisted(&self.context.waker)? else { return Ok(()) };
            let released = self.member.persisted(number, term);
            self.send(released);
        }
    }

    /// Enables proposals and read requests once this run's start number (see `Journal::start`) is durable, so
    /// that it cannot be reused after a restart.
    fn enable_proposals(&mut self) {
        if !self.reads.has_begun()
            && let Some(start) = self.journal.start()
        {
            let proposer = Proposer { member: self.base.own, start };
            self.reads = Reads::new(proposer);
            self.context.shared.proposals.lock().begin(proposer);
        }
    }

    /// Appends, sends and queues the output of the Raft library. Any snapshot in `work` must already be
    /// installed.
    fn process_ready(&mut self, work: Work) -> Result<(), GroupError> {
        let Work { snapshot, mut record, messages, committed, reads } = work;
        // The sole survivor of two voters may take over only if it finds their membership confirmed after a restart.
        if record.need == Need::Write && !self.machine.has_confirmed_members() {
            record.need = Need::Sync;
        }
        self.journal.append(&record)?;
        if snapshot.is_some() || !record.entries.is_empty() {
            *self.context.shared.last.lock() = self.member.log().last_entry();
        }
        self.context.shared.lease.set_committed(self.member.committed());
        self.send(messages);
        self.announce(&committed);
        self.unapplied.extend(committed);
        for (index, question) in reads {
            let Some(asked_ms) = self.reads.answered(&question, index) else { continue };
            self.confirm_time();
            if self.member.is_leader() {
                self.leasing.answered(&self.context.shared.lease, self.member.term(), asked_ms);
            }
        }
        self.reads.applied(self.context.shared.applied());
        Ok(())
    }

    /// The time that this member's messages carry.
    fn group_time_ms(&self) -> u64 {
        self.context.clock.as_ref().map_or(0, |clock| clock.now_ms())
    }

    fn send(&mut self, messages: Vec<Message>) {
        debug_assert!(
            self.member.is_leader() || !self.context.shared.lease.is_granted(),
            "a former leader sends messages before it has ended its lease"
        );
        let time_ms = self.group_time_ms();
        for mut message in messages {
            self.large_appends.strip_repeated(&mut message);
            if is_snapshot(&message) {
                self.send_snapshot(message);
            } else if let Some(frame) = encode_message(time_ms, &message) {
                self.send_or_delay(&message, frame);
            }
        }
    }

    /// Submits a proposal as a caller of the replica would.
    #[cfg(test)]
    pub(crate) fn propose_for_test(&self, body: Vec<u8>) -> Option<tokio::sync::oneshot::Receiver<Answer>> {
        self.context.shared.proposals.lock().add(self.context.shared.applied(), body, self.now_ms())
    }

    #[cfg(test)]
    pub(crate) fn set_clock_for_test(&mut self, clock: GroupClock) {
        self.context.clock = Some(Arc::new(clock));
    }

    /// Whether this replica has no pending proposals.
    #[cfg(test)]
    pub(crate) fn is_idle_for_test(&self) -> bool {
        self.context.shared.proposals.lock().is_empty()
    }
}
