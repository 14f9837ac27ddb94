//! Frame encoding and decoding.
//!
//! A frame consists of a one-byte header length, the header in `postcard` encoding, and the body. The
//! overhead per message is three to seven bytes. The body buffer grows as data arrives, so a claimed length
//! alone allocates nothing.

use serde::{Deserialize, Serialize};

/// The maximum length of a message or request.
pub const MAX_BODY_BYTES: usize = 64 << 20;

/// The maximum length of a reply, which may be the only copy of the data that its request has removed. Versions below
/// format level 19 accept only [`MAX_BODY_BYTES`].
pub const MAX_REPLY_BYTES: usize = u32::MAX as usize;

/// The maximum header length: a five-byte varint, a ten-byte varint and the kind.
const MAX_HEADER_BYTES: usize = 16;

/// The type of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    /// Signals that the sender is alive.
    Heartbeat,
    Message,
    /// A request. Its reply carries the same number.
    Request(u64),
    Reply(u64),
    /// There will be no reply: the handler has dropped the request.
    NoReply(u64),
    /// The request was rejected because too many are in progress.
    Busy(u64),
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Head {
    kind: Kind,
    length: u32,
}

/// A malformed frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadFrame {
    #[error("received a frame with an invalid header")]
    Head,
    #[error("received a frame with a length of {0} bytes, but the limit is {MAX_BODY_BYTES}")]
    TooLarge(u32),
}

/// Appends the header length and header of a frame.
pub(crate) fn encode_head(kind: Kind, length: usize, into: &mut Vec<u8>) {
    let head =
        Head { kind, length: u32::try_from(length).expect("the body length was checked against the limit") };
    let mut bytes = [0; MAX_HEADER_BYTES];
    let bytes = postcard::to_slice(&head, &mut bytes).expect("the buffer fits the longest header");
    into.push(u8::try_from(bytes.len()).expect("at most 16"));
    into.extend_from_slice(bytes);
}

/// Reassembles frames from arbitrary chunks of input.
#[derive(Default)]
pub(crate) struct Decoder {
    /// A partially received header, including its length prefix.
    head: Vec<u8>,
    /// A frame with a complete header and a partial body.
    begun: Option<(Head, Vec<u8>)>,
}

impl Decoder {
    /// Consumes bytes from `input` and returns the next complete frame, or `None` if the input runs out
    /// first.
    pub(crate) fn next(&mut self, input: &mut &[u8]) -> Result<Option<(Kind, Vec<u8>)>, BadFrame> {
        let (head, mut body) = match self.begun.take() {
            Some(begun) => begun,
            None => match self.take_head(input)? {
                Some(head) => (head, Vec::new()),
                None => return Ok(None),
            },
        };
        let length = head.length as usize;
        let (part, rest) = input.split_at(input.len().min(length - body.len()));
        *input = rest;
        if body.capacity() - body.len() < part.len() {
            // Double the capacity for amortised copying, but never beyond the frame's length.
            let wanted = (2 * (body.len() + part.len())).min(length);
            body.reserve_exact(if body.is_empty() { part.len() } else { wanted - body.len() });
        }
        body.extend_from_slice(part);
        if body.len() == length {
            return Ok(Some((head.kind, body)));
        }
        self.begun = Some((head, body));
        Ok(None)
    }

    fn take_head(&mut self, input: &mut &[u8]) -> Result<Option<Head>, BadFrame> {
        let Some(&length) = self.head.first().or(input.first()) else { return Ok(None) };
        let whole = 1 + usize::from(length);
        if whole > 1 + MAX_HEADER_BYTES {
            return Err(BadFrame::Head);
        }
        let (part, rest) = input.split_at(input.len().min(whole - self.head.len()));
        *input = rest;
        if part.len() == whole {
            return read_head(&part[1..]).map(Some);
        }
        self.head.extend_from_slice(part);
        if self.head.len() < whole {
            return Ok(None);
        }
        let head = read_head(&self.head[1..]);
        self.head.clear();
        head.map(Some)
    }
}

fn read_head(bytes: &[u8]) -> Result<Head, BadFrame> {
    let head: Head = postcard::from_bytes(bytes).map_err(|_| BadFrame::Head)?;
    let fits = head.length as usize <= MAX_BODY_BYTES || matches!(head.kind, Kind::Reply(_));
    if fits { Ok(head) } else { Err(BadFrame::TooLarge(head.length)) }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    fn frames() -> Vec<(Kind, Vec<u8>)> {
        vec![
            (Kind::Message, b"one".to_vec()),
            (Kind::Heartbeat, Vec::new()),
            (Kind::Request(u64::MAX), vec![7; 70_000]),
            (Kind::Reply(3), vec![1; 200]),
        ]
    }

    #[test]
    fn frames_are_read_in_order_however_they_are_cut_up() {
        let mut bytes = Vec::new();
        for (kind, body) in frames() {
            encode_head(kind, body.len(), &mut bytes);
            bytes.extend(body);
        }
        for piece in [1, 2, 3, 7, 1_000, 65_536, bytes.len()] {
            let (mut decoder, mut read) = (Decoder::default(), Vec::new());
            for mut input in bytes.chunks(piece) {
                while let Some(frame) = decoder.next(&mut input).unwrap() {
                    read.push(frame);
                }
                assert!(input.is_empty());
            }
            assert_eq!(read, frames(), "in pieces of {piece}");
        }
    }

    #[test]
    fn the_body_buffer_grows_only_as_data_arrives() {
        let mut bytes = Vec::new();
        encode_head(Kind::Message, MAX_BODY_BYTES, &mut bytes);
        bytes.extend([0; 100]);
        let mut decoder = Decoder::default();
        for _ in 0..20 {
            assert_eq!(decoder.next(&mut &bytes[..]), Ok(None));
        }
        let (_, body) = decoder.begun.unwrap();
        assert!(body.capacity() <= 2 * body.len(), "{} for {}", body.capacity(), body.len());
    }

    #[test]
    fn malformed_frames_are_rejected() {
        let mut large = vec![6, 1];
        large.extend([0xff, 0xff, 0xff, 0xff, 0x0f]);
        assert_eq!(Decoder::default().next(&mut &large[..]), Err(BadFrame::TooLarge(u32::MAX)));
        for bytes in [&b"GET / HTTP/1.1\r\n"[..], &[0], &[2, 99, 0], &[1, 1]] {
            assert_eq!(Decoder::default().next(&mut &bytes[..]), Err(BadFrame::Head), "{bytes:?}");
        }
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Head>("frame_head");
    }
}
