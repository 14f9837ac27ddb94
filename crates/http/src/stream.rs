//! A streaming response body.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Bytes;
use tokio::sync::mpsc;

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
