//! Server startup errors. Client errors are reported on the client's connection.

use std::io;
use std::net::SocketAddr;

/// Why the server did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LineError {
    /// The address cannot be bound.
    #[error("cannot listen for the line protocol on {address}: {cause}; choose another address")]
    Bind {
        /// The requested address.
        address: SocketAddr,
        /// The operating system's error.
        cause: io::Error,
    },
    /// One of the server's processes failed to start.
    #[error("the line protocol's processes did not start: {0}")]
    Start(#[from] mnemon_otp::Error),
}
