//! Postgres `LISTEN`/`NOTIFY` channels.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_postgres::{AsyncMessage, Client, Config};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::{TlsConnector, client};

use crate::tls::tls;

/// Parses a connection URL.
pub(super) fn settings(url: &str) -> Result<Config, String> {
    // The certificate is always verified, so `verify-full` and `verify-ca` are equivalent to `require`.
    let url =
        url.replace("sslmode=verify-full", "sslmode=require").replace("sslmode=verify-ca", "sslmode=require");
    let mut settings: Config = url.parse().map_err(|cause| describe(&cause))?;
    if settings.get_ssl_mode() == SslMode::Prefer {
        // Opportunistic TLS gives no protection against an attacker, and would fail on self-signed
        // certificates.
        settings.ssl_mode(SslMode::Disable);
    }
    if settings.get_application_name().is_none() {
        settings.application_name("mnemon");
    }
    Ok(settings)
}

/// Formats an error with its source. The error alone omits the server's message.
fn describe(error: &tokio_postgres::Error) -> String {
    match std::error::Error::source(error) {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

/// The messages received on a channel.
pub(super) struct Messages {
    client: Client,
    payloads: mpsc::UnboundedReceiver<String>,
}

impl Messages {
    pub(super) async fn of(settings: &Config, channel: &str) -> Result<Self, String> {
        let failed = |cause: tokio_postgres::Error| describe(&cause);
        let config = tls()?;
        let (client, mut connection) =
            settings.connect(Tls(TlsConnector::from(Arc::new(config)))).await.map_err(failed)?;
        let (sender, payloads) = mpsc::unbounded_channel();
        // The task exits when the client is dropped or the connection closes.
        tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
                if let AsyncMessage::Notification(notification) = message
                    && sender.send(notification.payload().to_owned()).is_err()
                {
                    return;
                }
            }
        });
        // `NOTIFY` folds an unquoted name to lower case, but `pg_notify` does not. If both names are equal,
        // Postgres ignores the second `LISTEN`.
        let exact = channel.replace('"', "\"\"");
        let listen = format!("LISTEN \"{exact}\"; LISTEN \"{}\"", exact.to_ascii_lowercase());
        client.batch_execute(&listen).await.map_err(failed)?;
        Ok(Self { client, payloads })
    }

    pub(super) async fn next(&mut self) -> Option<String> {
        self.payloads.recv().await
    }

    pub(super) async fn ping(&mut self) -> Result<(), String> {
        self.client.batch_execute("").await.map_err(|cause| describe(&cause))
    }
}

/// Adapts the TLS connector to the traits of the Postgres client.
#[derive(Clone)]
struct Tls(TlsConnector);

struct Handshake(TlsConnector, ServerName<'static>);

struct Encrypted<S>(client::TlsStream<S>);

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> MakeTlsConnect<S> for Tls {
    type Stream = Encrypted<S>;
    type TlsConnect = Handshake;
    type Error = tokio_rustls::rustls::pki_types::InvalidDnsNameError;

    fn make_tls_connect(&mut self, domain: &str) -> Result<Handshake, Self::Error> {
        // A Unix socket has no host name.
        let domain = if domain.is_empty() { "localhost" } else { domain };
        Ok(Handshake(self.0.clone(), ServerName::try_from(domain.to_owned())?))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> TlsConnect<S> for Handshake {
    type Stream = Encrypted<S>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Encrypted<S>>> + Send>>;

    fn connect(self, stream: S) -> Self::Future {
        Box::pin(async move { self.0.connect(self.1, stream).await.map(Encrypted) })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> TlsStream for Encrypted<S> {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Encrypted<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_read(context, into)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Encrypted<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().0).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_shutdown(context)
    }
}
