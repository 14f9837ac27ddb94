//! Errors that prevent the server from running.

use std::io;
use std::net::SocketAddr;

use mnemon_tls::TlsError;

/// The advice to show when binding an address fails.
fn bind_advice(cause: &io::Error) -> &'static str {
    match cause.kind() {
        io::ErrorKind::AddrInUse => "free the port or choose another one",
        io::ErrorKind::AddrNotAvailable => "choose an address that this machine has, such as 127.0.0.1",
        io::ErrorKind::PermissionDenied => {
            "choose a port above 1023 or run with permission to bind privileged ports"
        }
        _ => "choose another address",
    }
}

/// An error in starting or stopping a server.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RespError {
    /// Binding the address failed.
    #[error("cannot listen for RESP clients on {address}: {cause}; {advice}", advice = bind_advice(.cause))]
    Bind {
        /// The requested address.
        address: SocketAddr,
        /// The operating system error.
        cause: io::Error,
    },
    /// One of the server's supervised processes failed to start.
    #[error("the RESP server's processes did not start: {0}")]
    Process(String),
    /// An I/O thread or its runtime could not be created.
    #[error(
        "cannot start the I/O thread {name}: {cause}; lower the number of threads or raise the process's limits"
    )]
    Thread {
        /// The thread's name.
        name: String,
        /// The operating system error.
        cause: io::Error,
    },
    /// TLS could not be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Threads were still busy at the shutdown deadline.
    #[error(
        "{busy} I/O threads were still busy {deadline_ms} ms after the shutdown began; they will stop when \
         the process exits"
    )]
    ShutdownTimeout {
        /// The number of busy threads.
        busy: usize,
        /// The deadline in milliseconds.
        deadline_ms: u64,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_fits_the_cause() {
        let address: SocketAddr = "8.8.8.8:7070".parse().unwrap();
        let message = |kind: io::ErrorKind| RespError::Bind { address, cause: kind.into() }.to_string();
        assert!(message(io::ErrorKind::AddrInUse).contains("free the port"));
        assert!(message(io::ErrorKind::AddrNotAvailable).contains("that this machine has"));
    }
}
