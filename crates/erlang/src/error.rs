//! Errors of the server itself. Errors in a request are returned to the caller as replies.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// A startup failure, an invalid setting, or a failed call to another node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ErlangError {
    /// The text is not a valid Erlang node name.
    #[error(
        "{name:?} is not a valid Erlang node name: {cause}; expected NAME@HOST, for example mnemon@127.0.0.1"
    )]
    NodeName {
        /// The text.
        name: String,
        /// The reason why it is invalid.
        cause: &'static str,
    },
    /// The cookie file cannot be read.
    #[error("the cookie file {path:?} cannot be read: {cause}")]
    CookieFile {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// Users other than the owner can read or write the cookie file.
    #[error("the cookie file {path} must be accessible by its owner only; run `chmod 600 {path}`", path = .0.display())]
    CookieExposed(PathBuf),
    /// The cookie is invalid. Erlang would reject it too.
    #[error("the Erlang cookie is invalid: {0}")]
    Cookie(&'static str),
    /// Binding the listen address failed.
    #[error("cannot listen for Erlang nodes at {address}: {cause}; choose another address")]
    Bind {
        /// The requested address.
        address: SocketAddr,
        /// The operating system's error.
        cause: io::Error,
    },
    /// Connecting to a remote node failed.
    #[error("cannot connect to the Erlang node {node}: {cause}")]
    Unreachable {
        /// The node.
        node: String,
        /// The network or handshake error.
        cause: io::Error,
    },
    /// The connection to the node was closed.
    #[error("the connection to the Erlang node has closed: {0}")]
    Disconnected(String),
    /// The node did not reply in time.
    #[error("the Erlang call to {function} did not return within {} s", .within.as_secs())]
    TooLate {
        /// The function or process that was called.
        function: String,
        /// The timeout.
        within: Duration,
    },
    /// The remote function failed.
    #[error("the Erlang call to {function} failed: {reason}")]
    Failed {
        /// The function.
        function: String,
        /// The reason reported by the node.
        reason: String,
    },
    /// The operating system provides no random numbers, which cookie authentication requires.
    #[error("cannot get random numbers from the operating system")]
    NoRandomness,
    /// A process of the server did not start.
    #[error("the processes that serve Erlang nodes did not start: {0}")]
    Start(#[from] mnemon_otp::Error),
}
