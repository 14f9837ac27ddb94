//! Postgres `LISTEN`/`NOTIFY` channels.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use reqwest::Url;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_postgres::{AsyncMessage, Client, Config};
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::{TlsConnector, client};

use crate::tls::{tls, trusting};

/// The settings of a connection.
#[derive(Clone)]
pub(super) struct Settings {
    client: Config,
    /// The PEM file that replaces the system's trusted certificates. It is read for each connection.
    root_file: Option<String>,
}

/// Splits off the `sslrootcert` parameter, which the Postgres client rejects.
fn split_root_file(url: &str) -> (String, Option<String>) {
    // The client accepts a `?` in the password.
    let (credentials, rest) = url.split_at(url.find('@').unwrap_or(0));
    let Some((address, query)) = rest.split_once('?') else { return (url.to_owned(), None) };
    let (files, others): (Vec<&str>, Vec<&str>) =
        query.split('&').partition(|pair| pair.starts_with("sslrootcert="));
    let file = files.last().and_then(|pair| {
        let mut decoder = Url::parse("postgres://host").ok()?;
        // In a Postgres URL, `+` does not stand for a space.
        decoder.set_query(Some(&pair.replace('+', "%2B")));
        decoder.query_pairs().next().map(|(_, file)| file.into_owned())
    });
    (format!("{credentials}{address}?{}", others.join("&")), file.filter(|file| !file.is_empty()))
}

fn read_roots(file: &str) -> Result<RootCertStore, String> {
    let pem = std::fs::read(file).map_err(|cause| format!("cannot read sslrootcert {file}: {cause}"))?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).map_while(Result::ok));
    if roots.is_empty() {
        return Err(format!("sslrootcert {file} contains no valid PEM certificate"));
    }
    Ok(roots)
}

/// Parses a connection URL.
pub(super) fn settings(url: &str) -> Result<Settings, String> {
    let (url, root_file) = split_root_file(url);
    // The certificate is always verified, so `verify-full` and `verify-ca` are equivalent to `require`.
    let url =
        url.replace("sslmode=verify-full", "sslmode=require").replace("sslmode=verify-ca", "sslmode=require");
    let mut settings: Config = url.parse().map_err(|cause| describe(&cause))?;
    if settings.get_ssl_mode() == SslMode::Prefer {
        // Opportunistic TLS gives no protection against an attacker, and would fail on self-signed
        // certificates.
        settings.ssl_mode(if root_file.is_some() { SslMode::Require } else { SslMode::Disable });
    }
    if settings.get_application_name().is_none() {
        settings.application_name("mnemon");
    }
    let root_file = root_file.filter(|file| file != "system" && settings.get_ssl_mode() != SslMode::Disable);
    if let Some(file) = &root_file {
        // Report an unusable file at startup.
        read_roots(file)?;
    }
    Ok(Settings { client: settings, root_file })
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
    payloads: mpsc::Receiver<String>,
}

impl Messages {
    pub(super) async fn of(settings: &Settings, channel: &str) -> Result<Self, String> {
        let failed = |cause: tokio_postgres::Error| describe(&cause);
        let config = match &settings.root_file {
            Some(file) => trusting(read_roots(file)?)?,
            None => tls()?,
        };
        let (client, mut connection) =
            settings.client.connect(Tls(TlsConnector::from(Arc::new(config)))).await.map_err(failed)?;
        // A payload has less than 8,000 bytes. While this queue is full, Postgres keeps the notifications.
        let (sender, payloads) = mpsc::channel(1_024);
        // The task exits when the client is dropped or the connection closes.
        tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
                if let AsyncMessage::Notification(notification) = message
                    && sender.send(notification.payload().to_owned()).await.is_err()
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
