//! A replica's pending proposals.
//!
//! When a leader fails, a proposal may be lost or may still be applied. All pending proposals are therefore
//! resent in order to the next leader, and the group applies each proposer's numbers exactly once and in
//! sequence.
//!
//! On timeout the caller receives `NoQuorum` if the proposal was never sent, and `OutcomeUnknown` otherwise.
//! In the second case the proposal stays queued, because later ones cannot be applied without it.
//!
//! A call is sent only once, and resent as a refusal with the same number. If it has cost its leader an election, it
//! therefore cannot do the same to each next one.

use std::collections::{BTreeMap, VecDeque};

use mnemon_control::JobReply;
use mnemon_store::call::{CallResult, Declined};
use mnemon_store::two_phase::StepResult;
use mnemon_store::{Applied, GroupId, StoreError, TableId};
use tokio::sync::oneshot;

use crate::encoded_body::EncodedBody;
use crate::entry::{Proposal, Proposer};
use crate::names::Claim;

/// The time of a proposal whose timeout starts at the next tick. This saves a clock reading per write.
pub(crate) const AT_NEXT_TICK: u64 = u64::MAX;
/// Further commits are refused while the proposals that may have to be resent have this size.
const WAITING_BYTES_MAX: usize = 256 << 20;

/// The outcome of a proposal.
#[derive(Debug)]
pub(crate) enum Answer {
    Commit(Result<Applied, StoreError>),
    Schema(Result<(), StoreError>),
    Table(Result<TableId, StoreError>),
    Group(Result<GroupId, StoreError>),
    Name(Option<(Claim, bool)>),
    Job(JobReply),
    Step(StepResult),
    Call(CallResult),
    /// The proposal waits for locks, and a later entry has its result.
    Queued,
    /// The proposal was rejected or timed out, or its result is unknown.
    Failed(StoreError),
}

struct Waiting {
    proposal: Proposal,
    /// `None` once the caller has received a reply.
    answer: Option<oneshot::Sender<Answer>>,
    since_ms: u64,
}

impl Waiting {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.proposal.body.len()
    }

    /// Whether the proposal was made before this time and can time out.
    ///
    /// A proposal without a caller is usually a rollback, and withdrawing it would leave a lock or a
    /// reservation behind. It stays queued until a quorum is back. Commits always time out.
    fn is_older_than(&self, time_ms: u64) -> bool {
        self.since_ms < time_ms
            && self.answer.as_ref().is_some_and(|answer| !answer.is_closed() || self.proposal.is_commit())
    }
}

/// A replica's proposals, oldest first.
pub(crate) struct Proposals {
    proposer: Proposer,
    last: u64,
    /// The highest number that has ever been sent to a leader.
    sent: u64,
    waiting: VecDeque<Waiting>,
    /// The size of `waiting`. A shared quota would add atomic operations to each write.
    bytes: usize,
    /// The proposals that are in the log and wait for locks, by number.
    queued: BTreeMap<u64, Waiting>,
    is_closed: bool,
}

impl Proposals {
    pub(crate) fn new(proposer: Proposer) -> Self {
        Self {
            proposer,
            last: 0,
            sent: 0,
            waiting: VecDeque::new(),
            bytes: 0,
            queued: BTreeMap::new(),
            is_closed: false,
        }
    }

    /// Sets the proposer once the start number is known. Nothing may be sent before that.
    pub(crate) fn begin(&mut self, proposer: Proposer) {
        self.proposer = proposer;
        self.waiting.iter_mut().for_each(|waiting| waiting.proposal.proposer = proposer);
    }

    pub(crate) fn proposer(&self) -> Proposer {
        self.proposer
    }

    /// The start number of this run, and the number of its latest proposal.
    pub(crate) fn latest(&self) -> (u64, u64) {
        (self.proposer.start, self.last)
    }

    /// Refuses a commit if the queue is full.
    pub(crate) fn admit(&self) -> Result<(), StoreError> {
        if self.bytes < WAITING_BYTES_MAX {
            return Ok(());
        }
        let mebibytes = self.bytes >> 20;
        Err(StoreError::NoQuorum(format!(
            "{mebibytes} MiB of writes are already waiting for a quorum; retry later"
        )))
    }

    /// Queues a proposal and returns the receiver for its result, or `None` if the replica is closed.
    /// Dropping the receiver does not withdraw the proposal.
    pub(crate) fn add(
        &mut self,
        made_at: u64,
        body: impl Into<EncodedBody>,
        now_ms: u64,
    ) -> Option<oneshot::Receiver<Answer>> {
        if self.is_closed {
            return None;
        }
        let (sender, answer) = oneshot::channel();
        self.last += 1;
        let proposal = Proposal { proposer: self.proposer, number: self.last, made_at, body: body.into() };
        let waiting = Waiting { proposal, answer: Some(sender), since_ms: now_ms };
        self.bytes += waiting.bytes();
        self.waiting.push_back(waiting);
        Some(answer)
    }

    /// Drops all pending proposals, which wakes their callers.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.waiting.clear();
        self.bytes = 0;
        self.queued.clear();
    }

    /// Returns the proposals numbered above `number`, and marks them as sent.
    pub(crate) fn send_after(&mut self, number: u64) -> Vec<Proposal> {
        let first = self.oldest().unwrap_or(0);
        let skipped = usize::try_from((number + 1).saturating_sub(first)).unwrap_or(usize::MAX);
        let send = |Waiting { proposal, .. }: &mut Waiting| {
            let refusal =
                proposal.body.call().and_then(|_| EncodedBody::of_result(&Err(Declined::Lost)).ok());
            let Some(refusal) = refusal else { return proposal.clone() };
            self.bytes = self.bytes + refusal.len() - proposal.body.len();
            Proposal { body: std::mem::replace(&mut proposal.body, refusal), ..*proposal }
        };
        let unsent: Vec<_> = self.waiting.iter_mut().skip(skipped).map(send).collect();
        self.sent = self.sent.max(unsent.last().map_or(0, |proposal| proposal.number));
        unsent
    }

    /// The number of the oldest unanswered proposal.
    pub(crate) fn oldest(&self) -> Option<u64> {
        self.waiting.front().map(|waiting| waiting.proposal.number)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.queued.is_empty()
    }

    /// Removes an applied proposal if it is the oldest or was queued, and returns its caller if that still waits. Reply only
    /// after publishing the applied index that covers the proposal.
    pub(crate) fn finish(&mut self, number: u64) -> Option<oneshot::Sender<Answer>> {
        if self.oldest() != Some(number) {
            return self.queued.remove(&number)?.answer;
        }
        self.pop_oldest()?.answer
    }

    fn pop_oldest(&mut self) -> Option<Waiting> {
        self.waiting.pop_front().inspect(|waiting| self.bytes -= waiting.bytes())
    }

    /// Records that the oldest proposal needs no resending, but has no result yet.
    pub(crate) fn await_locks(&mut self, number: u64) {
        if self.oldest() == Some(number)
            && let Some(waiting) = self.pop_oldest()
        {
            self.queued.insert(number, waiting);
        }
    }

    /// Fails the proposals up to `number`. An installed snapshot already includes them, so their results are
    /// unknown here.
    pub(crate) fn skip_to(&mut self, number: u64) {
        let skipped = self.waiting.partition_point(|waiting| waiting.proposal.number <= number);
        self.bytes -= self.waiting.range(..skipped).map(Waiting::bytes).sum::<usize>();
        for waiting in self.waiting.drain(..skipped).chain(std::mem::take(&mut self.queued).into_values()) {
            if let Some(sender) = waiting.answer {
                let cause = "the request was processed while this node's replica was catching up, so its result \
                     is not available; read the data to check the result";
                let _ = sender.send(Answer::Failed(StoreError::OutcomeUnknown(cause.to_owned())));
            }
        }
    }

    /// Starts the timeouts of the proposals that were added with [`AT_NEXT_TICK`].
    pub(crate) fn start_timeouts(&mut self, now_ms: u64) {
        for waiting in self
            .waiting
            .iter_mut()
            .chain(self.queued.values_mut())
            .filter(|waiting| waiting.since_ms == AT_NEXT_TICK)
        {
            waiting.since_ms = now_ms;
        }
    }

    pub(crate) fn are_older_than(&self, time_ms: u64) -> bool {
        self.waiting.iter().chain(self.queued.values()).any(|waiting| waiting.is_older_than(time_ms))
    }

    /// Fails the proposals that have been waiting since before `time_ms`, with `missing` as the cause.
    /// Returns how many were never sent.
    pub(crate) fn fail_before(&mut self, time_ms: u64, missing: &str) -> u64 {
        let (sent, mut refused) = (self.sent, 0);
        let all = self.waiting.iter_mut().chain(self.queued.values_mut());
        for waiting in all.filter(|waiting| waiting.is_older_than(time_ms)) {
            let cause = if waiting.proposal.number > sent {
                refused += 1;
                StoreError::NoQuorum(missing.to_owned())
            } else {
                StoreError::OutcomeUnknown(format!(
                    "the write was sent to the leader but not confirmed: {missing}"
                ))
            };
            if let Some(sender) = waiting.answer.take() {
                let _ = sender.send(Answer::Failed(cause));
            }
        }
        // Unsent proposals can be dropped and renumbered, because no leader has seen their numbers.
        self.waiting.retain(|waiting| waiting.answer.is_some() || waiting.proposal.number <= sent);
        self.bytes = self.waiting.iter().map(Waiting::bytes).sum();
        let mut last = sent;
        for waiting in self.waiting.iter_mut().filter(|waiting| waiting.proposal.number > sent) {
            last += 1;
            waiting.proposal.number = last;
        }
        self.last = last;
        refused
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::GuardedChange;

    use super::*;
    use crate::entry::{Body, encode};
    use crate::members::MemberId;

    fn proposals() -> Proposals {
        Proposals::new(Proposer { member: MemberId(7), start: 1 })
    }

    fn numbers(proposals: &mut Proposals, after: u64) -> Vec<u64> {
        proposals.send_after(after).iter().map(|proposal| proposal.number).collect()
    }

    fn answer(proposals: &mut Proposals, number: u64) {
        if let Some(caller) = proposals.finish(number) {
            let _ = caller.send(Answer::Schema(Ok(())));
        }
    }

    #[test]
    fn pending_proposals_can_be_resent_from_any_number() {
        let mut proposals = proposals();
        let mut answers: Vec<_> = (0..3).filter_map(|_| proposals.add(0, Vec::new(), 0)).collect();
        assert_eq!(numbers(&mut proposals, 0), [1, 2, 3]);
        assert_eq!(numbers(&mut proposals, 2), [3]);
        answer(&mut proposals, 1);
        assert!(matches!(answers[0].try_recv(), Ok(Answer::Schema(Ok(())))));
        // A duplicate: it was already applied under an earlier leader.
        assert!(proposals.finish(1).is_none());
        assert_eq!(numbers(&mut proposals, 0), [2, 3]);
        assert_eq!(numbers(&mut proposals, 3), [0; 0]);
        proposals.close();
        assert!(answers[1].try_recv().is_err() && proposals.add(0, Vec::new(), 0).is_none());
    }

    #[test]
    fn a_rollback_outlasts_the_loss_of_the_quorum() {
        let mut proposals = proposals();
        let commit = vec![0];
        let rollback = encode(&Body::Guarded(GuardedChange::Release(TableId(1)))).unwrap();
        drop(proposals.add(0, commit, 1));
        drop(proposals.add(0, rollback.clone(), 1));
        assert_eq!(proposals.fail_before(5, "no leader"), 1);
        let sent =
            proposals.send_after(0).into_iter().map(|proposal| (proposal.number, proposal.body.to_vec()));
        assert_eq!(sent.collect::<Vec<_>>(), [(1, rollback)]);
    }

    #[test]
    fn a_deferred_timeout_starts_at_the_first_tick() {
        let mut proposals = proposals();
        let _answer = proposals.add(0, Vec::new(), AT_NEXT_TICK);
        assert!(!proposals.are_older_than(100));
        proposals.start_timeouts(10);
        proposals.start_timeouts(20);
        assert!(proposals.are_older_than(11) && !proposals.are_older_than(10));
    }

    #[test]
    fn a_timeout_reports_whether_the_proposal_was_sent() {
        let mut proposals = proposals();
        let add = |proposals: &mut Proposals, time_ms| proposals.add(0, Vec::new(), time_ms).unwrap();
        let mut sent = add(&mut proposals, 1);
        assert_eq!(numbers(&mut proposals, 0), [1]);
        let (mut unsent, mut young) = (add(&mut proposals, 2), add(&mut proposals, 9));
        assert_eq!(proposals.fail_before(5, "nobody leads"), 1);
        assert!(matches!(sent.try_recv(), Ok(Answer::Failed(StoreError::OutcomeUnknown(_)))));
        assert!(matches!(unsent.try_recv(), Ok(Answer::Failed(StoreError::NoQuorum(_)))));
        // The proposal that may have been applied is resent, and the numbers after it have no gap.
        assert_eq!(numbers(&mut proposals, 0), [1, 2]);
        answer(&mut proposals, 1);
        answer(&mut proposals, 2);
        assert!(matches!(young.try_recv(), Ok(Answer::Schema(Ok(())))) && proposals.is_empty());
    }

    #[test]
    fn a_full_queue_refuses_commits_until_its_proposals_have_ended() {
        let mut proposals = proposals();
        let ends: [fn(&mut Proposals); 4] = [
            |proposals| _ = proposals.fail_before(5, "no leader"),
            |proposals| answer(proposals, 1),
            |proposals| proposals.skip_to(2),
            |proposals| proposals.await_locks(3),
        ];
        for end in ends {
            // The zeroed pages are never touched.
            let _answer = proposals.add(0, vec![0; WAITING_BYTES_MAX], 1);
            assert!(matches!(proposals.admit(), Err(StoreError::NoQuorum(_))));
            end(&mut proposals);
            assert_eq!((proposals.admit(), proposals.bytes), (Ok(()), 0));
        }
    }
}
