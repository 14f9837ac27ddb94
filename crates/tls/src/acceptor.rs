//! Performs TLS handshakes and reloads the certificate when its files change.
//!
//! The files are checked during a handshake, at most once per [`RELOAD_CHECK_INTERVAL`]. There is no background task,
//! and a renewed certificate needs no restart or signal. The certificate and key are separate files that
//! cannot be replaced atomically, so a mismatched pair is retried until it matches.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::server::TlsStream;

use crate::error::TlsError;
use crate::identity::{FileVersion, TlsSettings};

/// How long a handshake may take.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// The minimum interval between checks of the files.
const RELOAD_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Performs TLS handshakes with clients.
pub struct Acceptor {
    settings: TlsSettings,
    protocols: Vec<&'static [u8]>,
    current: Mutex<Current>,
}

/// The active configuration.
struct Current {
    config: Arc<ServerConfig>,
    /// The version of the files that it was read from.
    file_version: FileVersion,
    /// When the files were last checked.
    last_checked: Instant,
    /// Whether the files were unusable at the last check, in which case a warning has been logged.
    has_warned: bool,
}

impl Acceptor {
    /// Reads the certificate and key. `protocols` are the ALPN names to offer, most preferred first; pass
    /// none for a protocol without an ALPN name. Like [`Acceptor::handshake`], this must run in a tokio
    /// runtime with timers enabled.
    ///
    /// # Errors
    /// `Identity`, with the file that is at fault.
    pub fn new(settings: TlsSettings, protocols: &[&'static [u8]]) -> Result<Self, TlsError> {
        let file_version = settings.file_version();
        let config = settings.read(protocols)?;
        let current = Current { config, file_version, last_checked: Instant::now(), has_warned: false };
        Ok(Self { settings, protocols: protocols.to_vec(), current: Mutex::new(current) })
    }

    /// Performs the handshake. Returns `None` if the client does not use TLS, does not trust the certificate,
    /// or takes longer than ten seconds. `peer` identifies the client in the log.
    pub async fn handshake<S>(&self, stream: S, peer: &str) -> Option<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let acceptor = TlsAcceptor::from(self.config());
        match tokio::time::timeout(HANDSHAKE_WITHIN, acceptor.accept(stream)).await {
            Ok(Ok(stream)) => Some(stream),
            Ok(Err(cause)) => {
                tracing::debug!(client = peer, %cause, "a TLS handshake failed");
                None
            }
            Err(_) => {
                tracing::debug!(client = peer, "a TLS handshake timed out");
                None
            }
        }
    }

    /// Returns the current configuration, reloading the files if a check is due and they have changed.
    fn config(&self) -> Arc<ServerConfig> {
        let now = Instant::now();
        {
            let mut current = self.current.lock();
            if now.duration_since(current.last_checked) < RELOAD_CHECK_INTERVAL {
                return current.config.clone();
            }
            // Concurrent handshakes keep using the current configuration during this check.
            current.last_checked = now;
        }
        let file_version = self.settings.file_version();
        if self.current.lock().file_version == file_version {
            return self.current.lock().config.clone();
        }
        let read = self.settings.read(&self.protocols);
        let mut current = self.current.lock();
        match read {
            Ok(config) => {
                tracing::info!(certificate = %self.settings.certificate.display(), "loaded a renewed TLS certificate");
                *current = Current { config, file_version, last_checked: now, has_warned: false };
            }
            Err(cause) if !current.has_warned => {
                tracing::warn!(%cause, "the changed TLS files cannot be used; keeping the previous certificate");
                current.has_warned = true;
            }
            Err(_) => {}
        }
        current.config.clone()
    }
}

impl std::fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Acceptor").field("settings", &self.settings).finish_non_exhaustive()
    }
}
