//! The write buffer of a connection.
//!
//! Most replies are written as soon as they are produced, so a connection keeps a buffer only if its client
//! falls behind. The connections of one thread take turns using the same buffer, which stays in the CPU
//! cache, and idle clients use no buffer memory.

use std::cell::RefCell;

/// Maximum total size of a thread's spare buffers in bytes.
const MAX_RETAINED_BYTES: usize = 2 * 1024 * 1024;
/// Maximum number of spare buffers per thread.
const KEEP_COUNT: usize = 64;
/// Buffers of at least this size take milliseconds to free, so they are dropped on a blocking thread.
const LARGE: usize = 16 << 20;
/// Minimum capacity of a new buffer.
const INITIAL_CAPACITY: usize = 1024;
/// Excess capacity allowed in a slow client's buffer.
const SLACK: usize = 16 * 1024;
/// Written bytes are removed from the front of a non-empty buffer once they exceed both this size and the
/// remaining bytes. Each byte is therefore moved at most once, however long the reply is.
const COMPACT_THRESHOLD: usize = 256 * 1024;

/// A thread's unused buffers. There is usually one, or several when replies are waiting for a sync.
#[derive(Default)]
struct Spares {
    buffers: Vec<Vec<u8>>,
    bytes: usize,
}

// This is not shared global state: an I/O thread belongs to one server, and an empty buffer holds no data.
thread_local! {
    static SPARES: RefCell<Spares> = RefCell::default();
}

impl Spares {
    fn take(&mut self) -> Vec<u8> {
        let Some(buffer) = self.buffers.pop() else { return Vec::with_capacity(INITIAL_CAPACITY) };
        self.bytes -= buffer.capacity();
        buffer
    }

    fn put(&mut self, mut buffer: Vec<u8>) {
        if self.buffers.len() < KEEP_COUNT && self.bytes + buffer.capacity() <= MAX_RETAINED_BYTES {
            buffer.clear();
            self.bytes += buffer.capacity();
            self.buffers.push(buffer);
        } else if buffer.capacity() >= LARGE
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            drop(mnemon_platform::spawn_blocking_on(&runtime, move || drop(buffer)));
        }
    }
}

/// Bytes waiting to be written.
#[derive(Debug, Default)]
pub(super) struct Output {
    bytes: Vec<u8>,
    written: usize,
    /// Whether the reply to a write may be pending or in the buffer.
    pub(super) awaits_write: bool,
}

impl Output {
    /// The buffer to append replies to.
    #[inline]
    pub(super) fn buffer(&mut self) -> &mut Vec<u8> {
        if self.bytes.capacity() == 0 {
            self.bytes = SPARES.with_borrow_mut(Spares::take);
        }
        &mut self.bytes
    }

    /// Appends owned bytes. If nothing is pending, a large vector is adopted without copying.
    pub(super) fn append_owned(&mut self, bytes: Vec<u8>) {
        if self.len() == 0 && bytes.len() >= COMPACT_THRESHOLD {
            self.return_to_pool();
            self.bytes = bytes;
        } else {
            self.buffer().extend_from_slice(&bytes);
        }
    }

    /// Returns the drained buffer to the thread's spares.
    pub(super) fn return_to_pool(&mut self) {
        self.written = 0;
        let bytes = std::mem::take(&mut self.bytes);
        if bytes.capacity() > 0 {
            SPARES.with_borrow_mut(|spares| spares.put(bytes));
        }
    }

    /// Called when the client stops reading. Moves the pending bytes to a right-sized buffer if this one is
    /// much larger.
    pub(super) fn settle(&mut self) {
        if self.bytes.capacity() > self.len().saturating_mul(4).saturating_add(SLACK) {
            let own = self.pending().to_vec();
            self.return_to_pool();
            self.bytes = own;
        }
    }

    /// The bytes not yet written.
    pub(super) fn pending(&self) -> &[u8] {
        self.bytes.get(self.written..).unwrap_or_default()
    }

    /// Number of bytes in the buffer, including those already sent. Unused capacity is not counted.
    #[inline]
    pub(super) fn held(&self) -> usize {
        self.bytes.len()
    }

    /// Number of bytes not yet written.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.bytes.len() - self.written
    }

    /// The offset of the next reply, for `discard_from`. Valid until the next write to the socket.
    pub(super) fn end(&self) -> usize {
        self.bytes.len()
    }

    /// Discards the replies from offset `end` onward.
    pub(super) fn discard_from(&mut self, end: usize) {
        self.bytes.truncate(end.max(self.written));
    }

    /// Records that the first `count` pending bytes were written.
    pub(super) fn wrote(&mut self, count: usize) {
        self.written = (self.written + count).min(self.bytes.len());
        if self.written == self.bytes.len() {
            self.return_to_pool();
        } else if self.written >= self.len().max(COMPACT_THRESHOLD) {
            self.bytes.drain(..self.written);
            self.written = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_lost_or_written_twice() {
        let mut output = Output::default();
        let all: Vec<u8> = (0..2_000_000_u32).map(|at| at.to_le_bytes()[0]).collect();
        let mut sent = Vec::new();
        for part in all.chunks(100_000) {
            output.buffer().extend_from_slice(part);
            let half = output.pending()[..70_000].to_vec();
            output.wrote(half.len());
            sent.extend_from_slice(&half);
        }
        sent.extend_from_slice(output.pending());
        output.wrote(output.len());
        assert!(sent == all && output.len() == 0);
        assert_eq!(output.bytes.capacity(), 0);
    }

    #[test]
    fn no_byte_of_a_long_answer_is_moved_twice() {
        let mut output = Output::default();
        let len = 64 * COMPACT_THRESHOLD;
        output.append_owned(vec![7; len]);
        let mut moved = 0;
        while output.len() > 0 {
            let behind = output.pending()[COMPACT_THRESHOLD / 2..].as_ptr();
            output.wrote(COMPACT_THRESHOLD / 2);
            if output.pending().as_ptr() != behind {
                moved += output.len();
            }
        }
        assert!(moved <= len, "{moved} bytes were moved of {len}");
    }

    #[test]
    fn connections_of_a_thread_share_buffers_and_keep_none() {
        let fill = |output: &mut Output, count: usize| {
            output.buffer().resize(count, 1);
            (output.pending().as_ptr(), output.bytes.capacity())
        };
        let [mut one, mut other] = [Output::default(), Output::default()];
        let first = fill(&mut one, 100_000);
        one.wrote(100_000);
        assert_eq!(fill(&mut other, 10), first, "what the one has filled");
        fill(&mut one, 10);
        one.wrote(10);
        other.wrote(10);
        assert_eq!((one.bytes.capacity(), other.bytes.capacity()), (0, 0));
        assert_eq!(fill(&mut one, 10), first, "the one that was given back last");
        one.wrote(10);
        fill(&mut one, MAX_RETAINED_BYTES + 1);
        one.wrote(MAX_RETAINED_BYTES + 1);
        let mut many: Vec<Output> = (0..2 * KEEP_COUNT).map(|_| Output::default()).collect();
        for output in &mut many {
            fill(output, 30_000);
        }
        many.iter_mut().for_each(|output| output.wrote(30_000));
        SPARES.with_borrow(|spares| {
            let bytes: usize = spares.buffers.iter().map(Vec::capacity).sum();
            assert_eq!(bytes, spares.bytes);
            assert!(bytes <= MAX_RETAINED_BYTES && spares.buffers.len() <= KEEP_COUNT);
        });
    }

    #[test]
    fn a_slow_client_keeps_no_more_than_it_needs() {
        let mut output = Output::default();
        output.buffer().resize(1 << 20, 1);
        output.wrote((1 << 20) - 100);
        output.settle();
        assert_eq!((output.len(), output.bytes.capacity()), (100, 100));
        output.buffer().extend_from_slice(&[2; 50]);
        assert_eq!(output.pending()[99..101], [1, 2]);
        let mut other = Output::default();
        assert!(other.buffer().capacity() >= 1 << 20, "the large one is the thread's again");
    }

    #[test]
    fn an_unused_buffer_returns_to_the_pool() {
        let mut output = Output::default();
        output.buffer().reserve(5_000);
        output.return_to_pool();
        assert_eq!(output.bytes.capacity(), 0);
        assert!(Output::default().buffer().capacity() >= 5_000);
    }
}
