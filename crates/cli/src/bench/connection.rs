//! The connection of one benchmark client, over TCP or TLS.

use std::io;
use std::sync::Arc;

use mnemon_resp::protocol::{DecodeLimits, Decoder, Reply};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;

use crate::bench::Bench;
use crate::client::encode;
use crate::error::CliError;
use crate::trust::server_name;

/// The transport.
enum Link {
    Plain(TcpStream),
    Secure(Box<TlsStream<TcpStream>>),
}

/// A client's connection.
pub(super) struct Connection {
    link: Link,
    answers: ReplyReader,
    address: String,
}

impl Connection {
    /// Connects and authenticates.
    ///
    /// # Errors
    /// `UnreachableResp`; `Refused` for a wrong password.
    pub(super) async fn open(bench: &Bench, tls: Option<Arc<ClientConfig>>) -> Result<Self, CliError> {
        let address = bench.server.connect.clone();
        let failed =
            |cause: io::Error| CliError::UnreachableResp { url: address.clone(), cause: cause.to_string() };
        let stream = TcpStream::connect(&address).await.map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        let link = match tls {
            None => Link::Plain(stream),
            Some(tls) => {
                let name = server_name(&address).map_err(|cause| failed(io::Error::other(cause)))?;
                let secured = TlsConnector::from(tls).connect(name, stream).await.map_err(failed)?;
                Link::Secure(Box::new(secured))
            }
        };
        let answers = ReplyReader { decoder: Decoder::new(DecodeLimits::default()), unread: Vec::new() };
        let mut connection = Self { link, answers, address };
        if let Some(password) = &bench.server.password {
            let mut auth = Vec::new();
            let is_default = bench.server.user == "default";
            let words: &[&str] =
                if is_default { &["AUTH", password] } else { &["AUTH", &bench.server.user, password] };
            encode(words, &mut auth);
            connection.exchange(&auth, 1).await?;
        }
        Ok(connection)
    }

    /// Sends requests and reads `count` replies.
    ///
    /// # Errors
    /// `Lost`; `Refused` with the first error reply.
    pub(super) async fn exchange(&mut self, requests: &[u8], count: u64) -> Result<(), CliError> {
        let (answers, address) = (&mut self.answers, &self.address);
        match &mut self.link {
            Link::Plain(stream) => {
                let (reader, writer) = stream.split();
                exchange(reader, writer, answers, address, requests, count).await
            }
            Link::Secure(stream) => {
                let (reader, writer) = tokio::io::split(stream);
                exchange(reader, writer, answers, address, requests, count).await
            }
        }
    }
}

/// Sends requests and reads `count` replies.
async fn exchange(
    reader: impl AsyncRead + Unpin,
    writer: impl AsyncWrite + Unpin,
    answers: &mut ReplyReader,
    address: &str,
    requests: &[u8],
    count: u64,
) -> Result<(), CliError> {
    let lost = |cause: io::Error| CliError::Lost { url: address.to_owned(), cause };
    // Write and read concurrently, because a server may stop reading until its replies are consumed.
    tokio::try_join!(
        async {
            let mut writer = writer;
            writer.write_all(requests).await.map_err(lost)?;
            // TLS buffers data that the socket did not accept immediately.
            writer.flush().await.map_err(lost)
        },
        answers.read(reader, address, count)
    )
    .map(|_| ())
}

/// Received bytes that have not been decoded yet.
struct ReplyReader {
    decoder: Decoder,
    unread: Vec<u8>,
}

impl ReplyReader {
    /// Reads `count` replies, even after an error reply, so that no request is in flight on return.
    async fn read(
        &mut self,
        mut reader: impl AsyncRead + Unpin,
        address: &str,
        count: u64,
    ) -> Result<(), CliError> {
        let lost = |cause: io::Error| CliError::Lost { url: address.to_owned(), cause };
        let Self { decoder, unread } = self;
        let mut refused = None;
        let mut missing = count;
        let mut read = 0;
        while missing > 0 {
            let rest = unread.get(read..).unwrap_or_default();
            match decoder.advance(rest) {
                Ok(Some((reply, len))) => {
                    if let (None, Reply::Error(text)) = (&refused, reply) {
                        refused = Some(CliError::Refused(text.into_owned()));
                    }
                    read += len;
                    missing -= 1;
                }
                Ok(None) => {
                    unread.drain(..read);
                    read = 0;
                    let ended = match reader.read_buf(unread).await {
                        Ok(0) => io::ErrorKind::UnexpectedEof.into(),
                        Ok(_) => continue,
                        Err(cause) => cause,
                    };
                    return Err(refused.unwrap_or_else(|| lost(ended)));
                }
                Err(cause) => return Err(lost(io::Error::other(cause))),
            }
        }
        unread.drain(..read);
        refused.map_or(Ok(()), Err)
    }
}
