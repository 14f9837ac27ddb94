//! Linearizable reads with Raft's ReadIndex: a read waits until this replica has applied every entry
//! committed before it started.
//!
//! Concurrent reads share one request to the leader. A request may be lost in a leader change, and is then
//! retried.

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

    fn context(&self, number: u64) -> Vec<u8> {
        [self.proposer.member, self.proposer.start, number]
            .iter()
            .flat_map(|part| part.to_le_bytes())
            .collect()
    }

    /// Registers one request for these readers and returns its context.
    pub(crate) fn ask(&mut self, readers: Vec<Reader>, now_ms: u64) -> Vec<u8> {
        self.last += 1;
        self.asked.push(ReadIndexRequest { number: self.last, asked_ms: now_ms, since_ms: now_ms, readers });
        self.context(self.last)
    }

    /// Renumbers the overdue requests and returns their new contexts.
    pub(crate) fn retry_overdue(&mut self, now_ms: u64) -> Vec<Vec<u8>> {
        let mut last = self.last;
        for question in self.asked.iter_mut().filter(|question| question.asked_ms + RESEND_AFTER_MS <= now_ms)
        {
            last += 1;
            (question.number, question.asked_ms) = (last, now_ms);
        }
        let first = std::mem::replace(&mut self.last, last) + 1;
        (first..=last).map(|number| self.context(number)).collect()
    }

    /// Records the reply to a request: its readers may proceed once `index` is applied. Returns the time at
    /// which the request was sent.
    pub(crate) fn answered(&mut self, context: &[u8], index: u64) -> Option<u64> {
        let place = self.asked.iter().position(|question| self.context(question.number) == context)?;
        let question = self.asked.swap_remove(place);
        if !question.readers.is_empty() {
            self.answered.push((index, question.readers));
        }
        Some(question.asked_ms)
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
            for reader in question.readers {
                let _ = reader.send(Err(StoreError::NoQuorum(missing.to_owned())));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_proceeds_once_its_read_index_is_applied() {
        let mut reads = Reads::new(Proposer { member: 1, start: 4 });
        let (sender, mut reader) = oneshot::channel();
        let lost = reads.ask(vec![sender], 100);
        assert!(reads.retry_overdue(200).is_empty());
        let again = reads.retry_overdue(250);
        reads.answered(&lost, 7);
        reads.applied(9);
        assert!(reader.try_recv().is_err(), "the first question was given up");
        reads.answered(&again[0], 12);
        reads.applied(11);
        assert!(reader.try_recv().is_err());
        reads.applied(12);
        assert_eq!(reader.try_recv(), Ok(Ok(())));
    }

    #[test]
    fn pending_reads_time_out() {
        let mut reads = Reads::new(Proposer { member: 1, start: 4 });
        let (sender, mut reader) = oneshot::channel();
        reads.ask(vec![sender], 100);
        reads.retry_overdue(5_000);
        reads.fail_before(100, "");
        assert!(reader.try_recv().is_err());
        reads.fail_before(101, "two of three are gone");
        assert_eq!(reader.try_recv(), Ok(Err(StoreError::NoQuorum("two of three are gone".to_owned()))));
    }
}
