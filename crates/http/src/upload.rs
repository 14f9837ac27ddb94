//! Buffers the body of a mutating request before its handler starts, so that a slow client does not use up
//! the handler's deadline.

use std::borrow::Cow;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use http_body::Body as _;

use crate::guard::{Refused, TOO_LONG};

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
    loop {
        let next = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
        let frame = match tokio::time::timeout(within, next).await {
            Err(_) => return Err(TOO_SLOW),
            Ok(Some(Err(_))) => return Err(BROKEN),
            Ok(Some(Ok(frame))) => frame,
            Ok(None) => return Ok(Request::from_parts(head, Body::from(Bytes::from(bytes)))),
        };
        // The only other frames are trailers, which are ignored.
        let Ok(data) = frame.into_data() else { continue };
        if data.len() > most - bytes.len() {
            return Err(TOO_LONG);
        }
        bytes.extend_from_slice(&data);
    }
}

#[cfg(test)]
mod tests {
    use std::io;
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
    async fn a_body_that_breaks_off_is_refused() {
        let (send, pieces) = mpsc::channel(1);
        send.send(Err(io::ErrorKind::UnexpectedEof.into())).await.unwrap();
        let received = receive(Request::new(Body::new(Pieces(pieces))), 10, WITHIN).await;
        assert_eq!(received.map(|_| ()), Err(BROKEN));
    }
}
