//! Receives request bodies. Most are buffered before their handler starts, so that a slow client does not use up
//! the handler's deadline.

use std::borrow::Cow;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use http_body::Body as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::guard::{Refused, TOO_LONG};

/// The number of pieces that are buffered for a blocking reader.
const PIECES_MAX: usize = 16;

const TOO_SLOW: Refused = Refused {
    status: StatusCode::REQUEST_TIMEOUT,
    error: "TOOSLOW",
    message: Cow::Borrowed("timed out waiting for more of the request body; send it without long pauses"),
};

const BROKEN: Refused = Refused {
    status: StatusCode::BAD_REQUEST,
    error: "BADREQUEST",
    message: Cow::Borrowed("the request body is truncated or does not match the encoding in its headers"),
};

/// Reads the request body into memory. There is no total time limit, but no pause may exceed `within`.
///
/// # Errors
/// 413 if the body exceeds `most` bytes, 408 if a pause is too long, 400 if the body is malformed.
pub(crate) async fn receive(request: Request, most: usize, within: Duration) -> Result<Request, Refused> {
    let (head, mut body) = request.into_parts();
    let mut bytes = Vec::new();
    while let Some(data) = next_piece(&mut body, within).await? {
        if data.len() > most - bytes.len() {
            return Err(TOO_LONG);
        }
        bytes.extend_from_slice(&data);
    }
    Ok(Request::from_parts(head, Body::from(Bytes::from(bytes))))
}

/// The next bytes of a body, or `None` at its end.
async fn next_piece(body: &mut Body, within: Duration) -> Result<Option<Bytes>, Refused> {
    let next = poll_fn(|context| Pin::new(&mut *body).poll_frame(context));
    let frame = tokio::time::timeout(within, next).await.map_err(|_| TOO_SLOW)?;
    // The only other frames are trailers, which are ignored.
    Ok(frame.transpose().map_err(|_| BROKEN)?.map(|frame| frame.into_data().unwrap_or_default()))
}

/// A piece of a body, with its place in the buffer. `None` marks the end.
type Piece = Option<(Bytes, Option<OwnedSemaphorePermit>)>;

/// Passes a body to a blocking thread. The future must run until the reader is done. It discards what the reader leaves,
/// because a browser reads no response before it has sent its request.
pub(crate) fn read_blocking(
    mut body: Body,
    within: Duration,
) -> (impl Future<Output = Result<(), Refused>>, impl io::Read + Send + 'static) {
    // Tokio's channels cannot block a thread that runs a future, as the reader's may.
    let (send, pieces) = mnemon_platform::channel::channel::<Piece>();
    let feed = async move {
        let places = Arc::new(Semaphore::new(PIECES_MAX));
        while let Some(data) = next_piece(&mut body, within).await? {
            drop(send.send(Some((data, places.clone().acquire_owned().await.ok()))));
        }
        drop(send.send(None));
        Ok(())
    };
    (feed, BodyReader { pieces, rest: Some(Bytes::new()) })
}

/// Fails if the body breaks off, so that its last line is not taken for a complete one.
struct BodyReader {
    pieces: mnemon_platform::channel::Receiver<Piece>,
    /// `None` after the end.
    rest: Option<Bytes>,
}

impl io::Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.as_ref().is_some_and(Bytes::is_empty) {
            let piece = self.pieces.recv().map_err(|_| io::Error::other("the upload was interrupted"))?;
            self.rest = piece.map(|(data, _place)| data);
        }
        let Some(rest) = &mut self.rest else { return Ok(0) };
        let count = rest.len().min(buffer.len());
        buffer[..count].copy_from_slice(&rest.split_to(count));
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::task::{Context, Poll};

    use http_body::Frame;
    use tokio::sync::mpsc;

    use super::*;

    const WITHIN: Duration = Duration::from_secs(30);

    struct Pieces(mpsc::Receiver<io::Result<Bytes>>);

    impl http_body::Body for Pieces {
        type Data = Bytes;
        type Error = io::Error;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
        ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
            self.0.poll_recv(context).map(|next| next.map(|piece| piece.map(Frame::data)))
        }
    }

    /// Receives a body of ten bytes with a pause before each byte.
    async fn received(most: usize, pause: Duration) -> Result<usize, Refused> {
        let (send, pieces) = mpsc::channel(1);
        tokio::spawn(async move {
            for _ in 0..10 {
                tokio::time::sleep_until(tokio::time::Instant::now() + pause).await;
                if send.send(Ok(Bytes::from_static(b"x"))).await.is_err() {
                    break;
                }
            }
        });
        let request = receive(Request::new(Body::new(Pieces(pieces))), most, WITHIN).await?;
        Ok(usize::try_from(request.body().size_hint().exact().unwrap()).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_may_take_long_while_some_of_it_arrives() {
        let pause = WITHIN - Duration::from_secs(1);
        assert_eq!(received(10, pause).await, Ok(10));
        assert_eq!(received(9, pause).await, Err(TOO_LONG));
        assert_eq!(received(10, WITHIN * 2).await, Err(TOO_SLOW));
    }

    #[tokio::test]
    async fn a_blocking_reader_does_not_take_a_break_for_the_end() {
        for is_broken in [false, true] {
            let (send, pieces) = mpsc::channel(2);
            send.send(Ok(Bytes::from_static(b"1,2"))).await.unwrap();
            if is_broken {
                send.send(Err(io::ErrorKind::UnexpectedEof.into())).await.unwrap();
            }
            drop(send);
            let (feed, mut reader) = read_blocking(Body::new(Pieces(pieces)), WITHIN);
            assert_eq!(feed.await.is_err(), is_broken);
            let mut text = Vec::new();
            assert_eq!((reader.read_to_end(&mut text).is_err(), &text[..]), (is_broken, &b"1,2"[..]));
        }
    }

    #[tokio::test]
    async fn a_body_that_breaks_off_is_refused() {
        let (send, pieces) = mpsc::channel(1);
        send.send(Err(io::ErrorKind::UnexpectedEof.into())).await.unwrap();
        let received = receive(Request::new(Body::new(Pieces(pieces))), 10, WITHIN).await;
        assert_eq!(received.map(|_| ()), Err(BROKEN));
    }
}
