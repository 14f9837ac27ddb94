//! The read buffer of a connection.
//!
//! Invariants: unread bytes are contiguous. The buffer grows with the bytes received, not with announced
//! lengths. A large request does not leave a large buffer behind.

use crate::client::Request;

/// Initial read size: enough for a command or two, since most connections in a large pool are idle.
const FIRST_LEN: usize = 1024;
/// The size to which reads grow when smaller ones fill the buffer.
const READ_LEN: usize = 16 * 1024;
/// Maximum read size. The buffer is initialized only this far ahead, and untouched capacity uses no memory.
const STEP: usize = 128 * 1024;
/// Maximum capacity that an empty buffer retains.
const MAX_RETAINED_BYTES: usize = 64 * 1024;

/// Received bytes that have not been consumed, followed by free space.
#[derive(Debug)]
pub(super) struct Input {
    /// Fully initialized, so reading needs no unsafe code. `start..end` holds the received bytes.
    bytes: Vec<u8>,
    start: usize,
    end: usize,
    /// Minimum size of the next read.
    read_len: usize,
}

impl Default for Input {
    fn default() -> Self {
        Self { bytes: Vec::new(), start: 0, end: 0, read_len: FIRST_LEN }
    }
}

impl Input {
    /// The bytes received but not yet consumed.
    #[inline]
    pub(super) fn unread(&self) -> &[u8] {
        self.bytes.get(self.start..self.end).unwrap_or_default()
    }

    /// Number of initialized bytes. Reserved capacity is not counted, because it uses no physical memory yet.
    #[inline]
    pub(super) fn held(&self) -> usize {
        self.bytes.len()
    }

    /// Discards the first `count` unread bytes.
    #[inline]
    pub(super) fn consume(&mut self, count: usize) {
        self.start = self.start.saturating_add(count).min(self.end);
    }

    /// Hands over the first `count` unread bytes together with their allocation. O(remaining bytes).
    pub(super) fn take(&mut self, count: usize) -> Request {
        let (start, end) = (self.start, self.start.saturating_add(count).min(self.end));
        let behind = self.bytes.get(end..self.end).unwrap_or_default().to_vec();
        (self.start, self.end) = (0, behind.len());
        let mut bytes = std::mem::replace(&mut self.bytes, behind);
        bytes.truncate(end);
        Request { bytes, start }
    }

    /// Returns space for the next read. Capacity for `hint` bytes is reserved, so a long request needs few
    /// reallocations, but at most `STEP` bytes are initialized ahead of the received data.
    pub(super) fn room(&mut self, hint: usize) -> &mut [u8] {
        if self.start == self.end {
            (self.start, self.end) = (0, 0);
            if self.bytes.capacity() > MAX_RETAINED_BYTES && hint <= MAX_RETAINED_BYTES {
                self.bytes.truncate(READ_LEN);
                self.bytes.shrink_to_fit();
            }
        }
        let wanted = hint.min(STEP).max(self.read_len);
        let least = hint.min(STEP).max(self.read_len / 4);
        if self.bytes.len() - self.end < least && self.start > 0 {
            self.bytes.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        if self.bytes.len() - self.end < least {
            let filled = self.end.saturating_add(wanted);
            let whole = self.end.saturating_add(hint);
            if filled > self.bytes.capacity() && whole > self.bytes.capacity().saturating_mul(2) {
                self.bytes.reserve_exact(whole.saturating_sub(self.bytes.len()));
            }
            self.bytes.resize(filled, 0);
        }
        self.bytes.get_mut(self.end..).unwrap_or_default()
    }

    /// Records that `count` bytes were read into the space from `room`.
    pub(super) fn arrived(&mut self, count: usize) {
        self.end = self.end.saturating_add(count).min(self.bytes.len());
        if self.end == self.bytes.len() {
            // The read filled the buffer, so more data was probably available.
            self.read_len = self.read_len.saturating_mul(4).min(READ_LEN);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receive(input: &mut Input, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let room = input.room(bytes.len());
            let count = room.len().min(bytes.len());
            room[..count].copy_from_slice(&bytes[..count]);
            input.arrived(count);
            bytes = &bytes[count..];
        }
    }

    #[test]
    fn unread_bytes_stay_together_and_in_order() {
        let mut input = Input::default();
        let (mut sent, mut read) = (0_u32, 0_u32);
        for round in 0..5_000_u32 {
            for _ in 0..=round % 7 {
                receive(&mut input, &sent.to_be_bytes());
                sent += 1;
            }
            for _ in 0..=round % 6 {
                if input.unread().len() >= 4 {
                    assert_eq!(input.unread()[..4], read.to_be_bytes());
                    input.consume(4);
                    read += 1;
                }
            }
        }
        assert_eq!(input.unread().len(), (sent - read) as usize * 4);
    }

    #[test]
    fn taking_a_request_keeps_the_bytes_after_it() {
        let mut input = Input::default();
        receive(&mut input, b"first,second,third");
        input.consume(6);
        let request = input.take(7);
        assert_eq!(request.bytes[request.start..], *b"second,");
        assert_eq!(input.unread(), b"third");
        receive(&mut input, b",fourth");
        assert_eq!(input.unread(), b"third,fourth");
        let rest = input.take(usize::MAX);
        assert_eq!((&rest.bytes[rest.start..], input.unread()), (&b"third,fourth"[..], &b""[..]));
    }

    #[test]
    fn a_large_request_leaves_a_small_buffer_behind() {
        let mut input = Input::default();
        receive(&mut input, &vec![1; 1 << 20]);
        input.consume(1 << 20);
        assert!(input.room(1).len() >= READ_LEN / 4);
        assert!(input.bytes.capacity() <= MAX_RETAINED_BYTES);
    }

    #[test]
    fn a_long_request_needs_few_reallocations_and_little_memory() {
        let mut input = Input::default();
        let whole = 64 << 20;
        let (mut moves, mut capacity) = (0, 0);
        while input.unread().len() < whole {
            let arrived = input.unread().len();
            let hint = (whole - arrived).min((7 * arrived).max(READ_LEN));
            let room = input.room(hint);
            let count = room.len().min(50_000);
            room[..count].fill(1);
            input.arrived(count);
            assert!(input.bytes.len() <= input.unread().len() + STEP + READ_LEN);
            moves += usize::from(input.bytes.capacity() != capacity);
            capacity = input.bytes.capacity();
        }
        assert!(moves <= 8, "{moves}");
        assert!(input.unread().iter().all(|byte| *byte == 1));
    }

    #[test]
    fn what_was_not_received_cannot_be_consumed() {
        let mut input = Input::default();
        receive(&mut input, b"abc");
        input.consume(9);
        assert_eq!(input.unread(), b"");
        input.arrived(usize::MAX / 2);
        assert!(input.unread().len() <= input.bytes.len());
    }

    #[test]
    fn an_idle_connection_holds_little_and_a_busy_one_reads_much() {
        let mut input = Input::default();
        assert_eq!(input.room(1).len(), FIRST_LEN);
        for _ in 0..4 {
            let len = input.room(1).len();
            input.arrived(len);
            input.consume(len);
        }
        assert!(input.room(1).len() >= READ_LEN);
    }
}
