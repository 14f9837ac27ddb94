//! Reads frames from a connected node. A frame is a 4-byte length followed by a message. A length of 0 is a
//! tick, the keepalive of an idle node.
//!
//! Invariants: the announced length never determines an allocation; the buffer grows as data arrives. For an
//! oversized message only the start is kept, to identify the sender. The rest is discarded as it arrives.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, BufReader};
use tokio::time::timeout;

/// The number of bytes kept from an oversized message.
const OVERSIZED_PREFIX_BYTES: usize = 16 << 10;
/// The size of one read from the socket.
const READ_CHUNK_BYTES: usize = 64 << 10;

/// A received frame.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    Tick,
    Message(Vec<u8>),
    /// The start of an oversized message, and its full length.
    Oversized(Vec<u8>, usize),
}

/// The frames of a connection.
pub(crate) struct Frames<R> {
    stream: BufReader<R>,
    max_bytes: usize,
    read_timeout: Duration,
}

impl<R: AsyncRead + Unpin> Frames<R> {
    /// `read_timeout` is the idle time after which the peer is considered dead.
    pub(crate) fn new(stream: R, max_bytes: usize, read_timeout: Duration) -> Self {
        Self { stream: BufReader::with_capacity(READ_CHUNK_BYTES, stream), max_bytes, read_timeout }
    }

    /// Returns the next frame, or `None` if the peer closed the connection at a frame boundary.
    ///
    /// # Errors
    /// I/O errors, or `TimedOut` if nothing arrives for `read_timeout`.
    pub(crate) async fn next(&mut self) -> io::Result<Option<Frame>> {
        let mut length = Vec::with_capacity(4);
        self.read(4, &mut length).await?;
        let length = match <[u8; 4]>::try_from(&*length) {
            Ok(length) => usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX),
            Err(_) if length.is_empty() => return Ok(None),
            Err(_) => return Err(io::ErrorKind::UnexpectedEof.into()),
        };
        if length == 0 {
            return Ok(Some(Frame::Tick));
        }
        let kept = if length > self.max_bytes { OVERSIZED_PREFIX_BYTES.min(length) } else { length };
        let mut message = Vec::with_capacity(kept.min(READ_CHUNK_BYTES));
        self.read(kept, &mut message).await?;
        if message.len() < kept {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if kept == length {
            return Ok(Some(Frame::Message(message)));
        }
        self.drop_bytes(length - kept).await?;
        Ok(Some(Frame::Oversized(message, length)))
    }

    /// Appends `count` bytes, or fewer if the stream ends first.
    async fn read(&mut self, count: usize, into: &mut Vec<u8>) -> io::Result<()> {
        let end = into.len() + count;
        while into.len() < end {
            let mut rest = (&mut self.stream).take((end - into.len()) as u64);
            if timeout(self.read_timeout, rest.read_buf(into)).await?? == 0 {
                break;
            }
        }
        Ok(())
    }

    async fn drop_bytes(&mut self, mut count: usize) -> io::Result<()> {
        let mut piece = Vec::with_capacity(READ_CHUNK_BYTES);
        while count > 0 {
            piece.clear();
            self.read(count.min(READ_CHUNK_BYTES), &mut piece).await?;
            if piece.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            count -= piece.len();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    const READ_TIMEOUT: Duration = Duration::from_secs(60);

    async fn all(bytes: &[u8], max_bytes: usize) -> io::Result<Vec<Frame>> {
        let mut frames = Frames::new(bytes, max_bytes, READ_TIMEOUT);
        let mut found = Vec::new();
        while let Some(frame) = frames.next().await? {
            found.push(frame);
        }
        Ok(found)
    }

    #[tokio::test]
    async fn ticks_and_messages_come_in_order() {
        let frames = all(b"\0\0\0\0\0\0\0\x02ab\0\0\0\0", 10).await.unwrap();
        assert_eq!(frames, [Frame::Tick, Frame::Message(b"ab".to_vec()), Frame::Tick]);
    }

    #[tokio::test]
    async fn what_follows_a_message_beyond_the_limit_is_read() {
        let long = vec![b'x'; OVERSIZED_PREFIX_BYTES * 10];
        let length = (long.len() as u32).to_be_bytes();
        let frames =
            all(&[&length[..], &long, b"\0\0\0\x01a"].concat(), OVERSIZED_PREFIX_BYTES).await.unwrap();
        let head = Frame::Oversized(vec![b'x'; OVERSIZED_PREFIX_BYTES], long.len());
        assert_eq!(frames, [head, Frame::Message(b"a".to_vec())]);
    }

    #[tokio::test]
    async fn a_frame_that_is_cut_short_is_an_error() {
        for bytes in [&b"\0\0"[..], b"\0\0\0\x02a", b"\xff\xff\xff\xffabc"] {
            assert_eq!(all(bytes, 10).await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof, "{bytes:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_node_times_out_and_a_slow_one_does_not() {
        let (mut theirs, ours) = tokio::io::duplex(16);
        let mut frames = Frames::new(ours, 10, READ_TIMEOUT);
        let writing = tokio::spawn(async move {
            for byte in b"\0\0\0\x01a" {
                tokio::time::advance(READ_TIMEOUT - Duration::from_secs(1)).await;
                theirs.write_all(&[*byte]).await.unwrap();
                tokio::task::yield_now().await;
            }
            theirs
        });
        assert_eq!(frames.next().await.unwrap(), Some(Frame::Message(b"a".to_vec())));
        let _open = writing.await.unwrap();
        assert_eq!(frames.next().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
