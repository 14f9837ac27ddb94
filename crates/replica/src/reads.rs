//! Linearizable reads with Raft's ReadIndex: a read waits until this replica has applied every entry
//! committed before it started.
//!
//! Concurrent reads share one request to the leader. A request may be lost in a leader change, and is then
//! retried. The reply to any attempt counts, because a round trip may take longer than the retry interval.

use mnemon_store::StoreError;
use tokio::sync::oneshot;

use crate::entry::Proposer;

/// Notifies a read that it may proceed.
pub(crate) type Reader = oneshot::Sender<Result<(), StoreError>>;

/// Retry interval for a ReadIndex request.
const RESEND_AFTER_MS: u64 = 150;

struct ReadIndexRequest {
    number: u64,
    asked_ms: u64,
    since_ms: u64,
    readers: Vec<Reader>,
}

/// Identifies one attempt of a request. Raft must never see a context twice: the heartbeat replies to its first use
/// would confirm later requests.
fn context(proposer: Proposer, number: u64, asked_ms: u64) -> Vec<u8> {
    [proposer.member.0, proposer.start, number, asked_ms].map(u64::to_le_bytes).concat()
}

pub(crate) fn fail_readers(readers: Vec<Reader>, cause: &str) {
    for reader in readers {
        // The reader may have been dropped.
        let _ = reader.send(Err(StoreError::NoQuorum(cause.to_owned())));
    }
}

/// The pending reads of one replica.
pub(crate) struct Reads {
    proposer: Proposer,
    last: u64,
    asked: Vec<ReadIndexRequest>,
    /// Readers with the index that must be applied first.
    answered: Vec<(u64, Vec<Reader>)>,
}

impl Reads {
    pub(crate) fn new(proposer: Proposer) -> Self {
        Self { proposer, last: 0, asked: Vec::new(), answered: Vec::new() }
    }

    /// Whether the start number, which identifies this run of the member, is known. No request can be sent
    /// before that.
    pub(crate) fn has_begun(&self) -> bool {
        self.proposer.start > 0
    }

    /// Registers one request for these readers and returns its context.
    pub(crate) fn ask(&mut self, readers: Vec<Reader>, now_ms: u64) -> Vec<u8> {
        self.last += 1;
        self.asked.push(ReadIndexRequest { number: self.last, asked_ms: now_ms, since_ms: now_ms, readers });
        context(self.proposer, self.last, now_ms)
    }

    /// Returns the contexts for new attempts of the overdue requests.
    pub(crate) fn retry_overdue(&mut self, now_ms: u64) -> Vec<Vec<u8>> {
        let overdue = self.asked.iter_mut().filter(|question| question.asked_ms + RESEND_AFTER_MS <= now_ms);
        let retry = |question: &mut ReadIndexRequest| {
            question.asked_ms = now_ms;
            context(self.proposer, question.number, now_ms)
        };
        overdue.map(retry).collect()
    }

    /// Records the reply to a request: its readers may proceed once `index` is applied. Returns the time at
    /// which the answered attempt was sent.
    pub(crate) fn answered(&mut self, context: &[u8], index: u64) -> Option<u64> {
        let parts: [[u8; 8]; 4] = context.as_chunks().0.try_into().ok()?;
        let [member, start, number, asked_ms] = parts.map(u64::from_le_bytes);
        if (member, start) != (self.proposer.member.0, self.proposer.start) {
            return None;
        }
        let place = self
            .asked
            .iter()
            .position(|question| question.number == number && asked_ms <= question.asked_ms)?;
        let question = self.asked.swap_remove(place);
        if !question.readers.is_empty() {
            self.answered.push((index, question.readers));
        }
        Some(asked_ms)
    }

    /// Releases the readers that were waiting for entries up to `index`.
    pub(crate) fn applied(&mut self, index: u64) {
        for (_, readers) in self.answered.extract_if(.., |(wanted, _)| *wanted <= index) {
            for reader in readers {
                // The reader may have been dropped.
                let _ = reader.send(Ok(()));
            }
        }
    }

    /// Whether no read or request is pending.
    pub(crate) fn is_idle(&self) -> bool {
        self.asked.is_empty() && self.answered.is_empty()
    }

    /// Whether any request has been pending since before `time_ms`.
    pub(crate) fn are_older_than(&self, time_ms: u64) -> bool {
        self.asked.iter().any(|question| question.since_ms < time_ms)
    }

    /// Fails the reads that have been waiting since before `time_ms`, with `missing` as the cause.
    pub(crate) fn fail_before(&mut self, time_ms: u64, missing: &str) {
        for question in self.asked.extract_if(.., |question| question.since_ms < time_ms) {
            fail_readers(question.readers, missing);
        }
    }

    /// Fails the reads that wait for entries. After a recovery, their indexes refer to other entries.
    pub(crate) fn fail_answered(&mut self, cause: &str) {
        self.answered.drain(..).for_each(|(_, readers)| fail_readers(readers, cause));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::MemberId;

    #[test]
    fn a_read_proceeds_once_its_read_index_is_applied() {
        let mut reads = Reads::new(Proposer { member: MemberId(1), start: 4 });
        let (sender, mut reader) = oneshot::channel();
        reads.ask(vec![sender], 100);
        assert!(reads.retry_overdue(200).is_empty());
        let again = reads.retry_overdue(250);
        assert_eq!(reads.answered(&again[0], 12), Some(250));
        reads.applied(11);
        assert!(reader.try_recv().is_err());
        reads.applied(12);
        assert_eq!(reader.try_recv(), Ok(Ok(())));
    }

    #[test]
    fn a_reply_that_arrives_after_a_retry_counts_from_the_time_of_its_own_attempt() {
        let mut reads = Reads::new(Proposer { member: MemberId(1), start: 4 });
        let (sender, mut reader) = oneshot::channel();
        let (first, again) = (reads.ask(vec![sender], 100), reads.retry_overdue(250));
        let of_earlier_run = Reads::new(Proposer { member: MemberId(1), start: 3 }).ask(Vec::new(), 100);
        let replies = [&of_earlier_run, &first, &again[0]].map(|context| reads.answered(context, 7));
        assert_eq!(replies, [None, Some(100), None]);
        reads.applied(7);
        assert_eq!(reader.try_recv(), Ok(Ok(())));
    }

    #[test]
    fn a_read_index_of_a_lost_leader_releases_no_reader() {
        let mut reads = Reads::new(Proposer { member: MemberId(1), start: 4 });
        let (sender, mut reader) = oneshot::channel();
        let question = reads.ask(vec![sender], 100);
        reads.answered(&question, 12);
        reads.fail_answered("recovered");
        reads.applied(12);
        assert_eq!(reader.try_recv(), Ok(Err(StoreError::NoQuorum("recovered".to_owned()))));
    }

    #[test]
    fn pending_reads_time_out() {
        let mut reads = Reads::new(Proposer { member: MemberId(1), start: 4 });
        let (sender, mut reader) = oneshot::channel();
        reads.ask(vec![sender], 100);
        reads.retry_overdue(5_000);
        reads.fail_before(100, "");
        assert!(reader.try_recv().is_err());
        reads.fail_before(101, "two of three are gone");
        assert_eq!(reader.try_recv(), Ok(Err(StoreError::NoQuorum("two of three are gone".to_owned()))));
    }
}
