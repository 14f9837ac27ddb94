//! Errors of the server itself.

use std::io;
use std::net::SocketAddr;

use mnemon_tls::TlsError;

/// Why the HTTP server did not start or stop.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HttpError {
    /// Binding the listen address failed.
    #[error("cannot listen for HTTP on {address}: {cause}; choose another address")]
    Bind {
        /// The address.
        address: SocketAddr,
        /// The operating system's error.
        cause: io::Error,
    },
    /// TLS could not be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A process of the server did not start.
    #[error("the HTTP server's processes did not start: {0}")]
    Process(#[from] mnemon_otp::Error),
}
