//! Serves one connection, plain or TLS, including its timeouts and shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use mnemon_platform::net::TcpStream;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::activity::ActiveStream;
use crate::console::ConnectionOrigin;

/// The first byte of a TLS handshake. No HTTP method starts with it.
const HANDSHAKE: u8 = 0x16;

/// The maximum number of bytes drained from a plaintext client.
const DRAIN_BYTES_MAX: u64 = 64 << 10;

/// The response to a plaintext request on an HTTPS-only port.
const HTTPS_REQUIRED_RESPONSE: &[u8] = b"HTTP/1.1 400 Bad Request\r\ncontent-type: application/json\r\nconnection: close\r\n\
content-length: 88\r\n\r\n{\"error\": \"TLSREQUIRED\", \"message\": \"this port accepts only HTTPS; use an https:// URL\"}";

/// The configuration for serving a connection.
#[derive(Clone)]
pub(crate) struct ConnectionServer {
    /// The TLS acceptor, if TLS is enabled.
    pub(crate) tls_acceptor: Option<Arc<mnemon_tls::Acceptor>>,
    pub(crate) router: Router,
    pub(crate) head_within: Duration,
    pub(crate) max_head_bytes: usize,
    pub(crate) answer_within: Duration,
    pub(crate) connection_within: Duration,
    pub(crate) stopped: watch::Receiver<bool>,
}

impl ConnectionServer {
    /// Resolves when the server stops.
    pub(crate) async fn stopped(&mut self) {
        // An error means that the sender was dropped, and the server with it.
        drop(self.stopped.wait_for(|stopped| *stopped).await);
    }

    /// Serves a connection until it closes.
    pub(crate) async fn serve(mut self, mut stream: TcpStream, peer: SocketAddr, secure: bool) {
        let is_secure = secure && self.tls_acceptor.is_some();
        let origin = ConnectionOrigin { is_secure, from: peer.ip().to_canonical() };
        let Some(tls_acceptor) = self.tls_acceptor.clone().filter(|_| secure) else {
            if !self.answer(&mut stream, origin).await {
                reset(&stream);
            }
            return;
        };
        let opened = tokio::select! {
            opened = open(&tls_acceptor, stream, peer, self.head_within) => opened,
            () = self.stopped() => None,
        };
        if let Some(mut stream) = opened
            && !self.answer(&mut stream, origin).await
        {
            reset(stream.get_ref().0);
        }
    }

    /// Serves requests until the connection closes or times out. Returns `false` if a response was truncated.
    async fn answer(
        &mut self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        origin: ConnectionOrigin,
    ) -> bool {
        // Adding the origin as a layer of the router would copy every route.
        let router = TowerToHyperService::new(self.router.clone());
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(origin);
            router.call(request)
        });
        let (stream, last_activity) = ActiveStream::new(stream);
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.head_within)
            .max_buf_size(self.max_head_bytes)
            .serve_connection(TokioIo::new(stream), service);
        let mut connection = std::pin::pin!(connection);
        let (answer_within, connection_within) = (self.answer_within, self.connection_within);
        let mut look_at = last_activity.at() + connection_within;
        loop {
            tokio::select! {
                ended = connection.as_mut() => return is_response_complete(&ended),
                () = self.stopped() => break,
                () = tokio::time::sleep_until(look_at) => {
                    // Accept no further requests. The current response is sent in full, however slowly it is
                    // read, unless the client has stopped reading.
                    connection.as_mut().graceful_shutdown();
                    look_at = last_activity.at() + connection_within.max(answer_within);
                    if look_at <= Instant::now() {
                        return false;
                    }
                }
            }
        }
        connection.as_mut().graceful_shutdown();
        tokio::time::timeout(answer_within, connection).await.is_ok_and(|ended| is_response_complete(&ended))
    }
}

/// Returns `false` if the server aborted the last response. Other connection errors need no handling, because
/// the client sees them.
fn is_response_complete(ended: &hyper::Result<()>) -> bool {
    // hyper classifies a failed response body as a user error.
    !ended.as_ref().is_err_and(hyper::Error::is_user)
}

/// Makes the connection close with a TCP reset. An HTTP/1.0 client would take a normal close as the end of a
/// complete body.
fn reset(stream: &TcpStream) {
    // This fails if the connection is already closed.
    let _ = stream.socket().map(tokio::net::TcpStream::set_zero_linger);
}

/// Performs the TLS handshake. A plaintext client receives an error that asks for HTTPS.
async fn open(
    tls_acceptor: &mnemon_tls::Acceptor,
    mut stream: TcpStream,
    peer: SocketAddr,
    within: Duration,
) -> Option<mnemon_tls::TlsStream<TcpStream>> {
    let mut first = [HANDSHAKE];
    if let Some(socket) = stream.socket() {
        tokio::time::timeout(within, socket.peek(&mut first)).await.ok()?.ok()?;
    }
    if first == [HANDSHAKE] {
        return tls_acceptor.handshake(stream, &peer.to_string()).await;
    }
    drop(tokio::time::timeout(within, reject_plaintext(&mut stream)).await);
    None
}

/// Sends the HTTPS-required response and drains the request. Closing with unread data would make the client
/// discard the response.
async fn reject_plaintext(stream: &mut TcpStream) -> std::io::Result<()> {
    stream.write_all(HTTPS_REQUIRED_RESPONSE).await?;
    stream.shutdown().await?;
    let mut rest = stream.take(DRAIN_BYTES_MAX);
    tokio::io::copy(&mut rest, &mut tokio::io::sink()).await.map(drop)
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, Bytes};
    use axum::routing::get;

    use super::*;

    /// The socket buffer size.
    const ROOM: usize = 64 << 10;
    const PIECES: usize = 40;
    const MINUTE: Duration = Duration::from_secs(60);

    /// A body that produces each chunk after the previous one was sent.
    struct Long(usize);

    impl http_body::Body for Long {
        type Data = Bytes;
        type Error = std::convert::Infallible;

        fn poll_frame(
            mut self: std::pin::Pin<&mut Self>,
            _: &mut std::task::Context<'_>,
        ) -> std::task::Poll<Option<Result<http_body::Frame<Bytes>, Self::Error>>> {
            let Some(left) = self.0.checked_sub(1) else { return std::task::Poll::Ready(None) };
            self.0 = left;
            std::task::Poll::Ready(Some(Ok(http_body::Frame::data(vec![b'x'; ROOM].into()))))
        }
    }

    /// A client that has requested the long body.
    async fn asked() -> tokio::io::DuplexStream {
        let (stop, stopped) = watch::channel(false);
        let mut connection_server = ConnectionServer {
            tls_acceptor: None,
            router: Router::new().route("/", get(async || Body::new(Long(PIECES)))),
            head_within: Duration::from_secs(30),
            max_head_bytes: 16 << 10,
            answer_within: Duration::from_secs(10),
            connection_within: 10 * MINUTE,
            stopped,
        };
        let (mut client, mut stream) = tokio::io::duplex(ROOM);
        tokio::spawn(async move {
            let origin = ConnectionOrigin { is_secure: false, from: [127, 0, 0, 1].into() };
            connection_server.answer(&mut stream, origin).await;
            drop(stop);
        });
        client.write_all(b"GET / HTTP/1.1\r\nhost: localhost\r\n\r\n").await.unwrap();
        client
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_is_delivered_whole_however_slowly_it_is_read() {
        let mut client = asked().await;
        let (mut body, mut piece) = (Vec::new(), vec![0; ROOM]);
        loop {
            tokio::time::sleep_until(Instant::now() + 9 * MINUTE).await;
            match client.read(&mut piece).await.unwrap() {
                0 => break,
                count => body.extend_from_slice(&piece[..count]),
            }
        }
        assert!(body.len() > PIECES * ROOM && body.ends_with(b"\r\n0\r\n\r\n"), "{}", body.len());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_reader_is_disconnected_and_sees_a_truncated_body() {
        let mut client = asked().await;
        let mut piece = vec![0; ROOM];
        tokio::time::sleep_until(Instant::now() + 9 * MINUTE).await;
        client.read_exact(&mut piece).await.unwrap();
        tokio::time::sleep_until(Instant::now() + 11 * MINUTE).await;
        let mut rest = Vec::new();
        client.read_to_end(&mut rest).await.unwrap();
        assert!(rest.len() <= ROOM && !rest.ends_with(b"\r\n0\r\n\r\n"), "{}", rest.len());
    }

    #[test]
    fn the_announced_length_is_that_of_the_body() {
        let text = std::str::from_utf8(HTTPS_REQUIRED_RESPONSE).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.ends_with(&format!("content-length: {}", body.len())), "{}", body.len());
        let failure: crate::api::Failure = serde_json::from_str(body).unwrap();
        assert_eq!(failure.error, "TLSREQUIRED");
    }
}
