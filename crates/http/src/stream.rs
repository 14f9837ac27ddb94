//! A streaming response body.

use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

/// The size of one written chunk, in bytes.
const CHUNK: usize = 64 << 10;
/// The maximum number of chunks buffered for a slow reader.
const CHUNKS: usize = 16;

/// A chunk of the body. `Ok(None)` marks the end of the body.
pub(crate) type BodyChunk = io::Result<Option<Bytes>>;

/// A response body fed from a channel. If the channel closes without an end marker, the body fails and the
/// client sees that it is incomplete.
pub(crate) struct Stream {
    pieces: mpsc::Receiver<BodyChunk>,
    ended: bool,
}

impl Stream {
    pub(crate) fn of(pieces: mpsc::Receiver<BodyChunk>) -> Self {
        Self { pieces, ended: false }
    }
}

impl http_body::Body for Stream {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<http_body::Frame<Bytes>>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let next = ready!(self.pieces.poll_recv(context));
        let piece = next.unwrap_or_else(|| {
            Err(io::Error::other("the producer stopped before the response body was complete"))
        });
        self.ended = !matches!(piece, Ok(Some(_)));
        Poll::Ready(piece.transpose().map(|chunk| chunk.map(http_body::Frame::data)))
    }
}

/// A body that `write` produces on a blocking thread.
pub(crate) fn written_by(write: impl FnOnce(&mut dyn Write) -> io::Result<u64> + Send + 'static) -> Body {
    let (send, receive) = mpsc::channel(CHUNKS);
    let runtime = Handle::current();
    mnemon_platform::spawn_blocking(move || {
        let mut out = Chunks { runtime, send, chunk: Vec::with_capacity(CHUNK) };
        let end = write(&mut out).and_then(|_| out.flush());
        // The send fails only if the client has disconnected.
        drop(out.send(end.map(|()| None)));
    });
    Body::new(Stream::of(receive))
}

/// Buffers bytes and sends them in chunks. Blocks while the reader is slow.
struct Chunks {
    runtime: Handle,
    send: mpsc::Sender<BodyChunk>,
    chunk: Vec<u8>,
}

impl Chunks {
    fn send(&self, chunk: BodyChunk) -> io::Result<()> {
        let gone = |_| io::Error::new(io::ErrorKind::BrokenPipe, "the client has disconnected");
        mnemon_platform::block_on(&self.runtime, self.send.send(chunk)).map_err(gone)
    }
}

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.chunk.extend_from_slice(bytes);
        if self.chunk.len() >= CHUNK {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.chunk.is_empty() {
            return Ok(());
        }
        let chunk = std::mem::replace(&mut self.chunk, Vec::with_capacity(CHUNK));
        self.send(Ok(Some(chunk.into())))
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use http_body::Body as _;

    use super::*;

    #[tokio::test]
    async fn a_stream_fails_if_its_producer_stops() {
        for (end, is_whole) in
            [(Some(Ok(None)), true), (Some(Err(io::Error::other("damage"))), false), (None, false)]
        {
            let (send, pieces) = mpsc::channel(2);
            send.send(Ok(Some(Bytes::from_static(b"text")))).await.unwrap();
            if let Some(end) = end {
                send.send(end).await.unwrap();
            }
            drop(send);
            let mut stream = std::pin::pin!(Stream::of(pieces));
            let mut next = async || poll_fn(|context| stream.as_mut().poll_frame(context)).await;
            assert!(next().await.is_some_and(|frame| frame.is_ok()));
            assert_eq!(next().await.is_none(), is_whole);
            assert!(next().await.is_none());
        }
    }
}
