//! The errors that terminate the program.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use mnemon_http::api::Failure;
use mnemon_node::NodeError;

/// A fatal error. Each message is one line.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum CliError {
    /// The command line is invalid.
    #[error("{0}; try 'mnemon --help'")]
    Usage(String),
    /// A listener is reachable from other machines and has no password.
    #[error(
        "{0} can be reached from other machines and no password is set; set one (MNEMON_PASSWORD), listen \
         on a loopback address such as 127.0.0.1:{port}, or pass --unprotected if the network itself is \
         trusted", port = .0.port()
    )]
    Unprotected(SocketAddr),
    /// The node's processes have failed permanently.
    #[error("the node has failed: {0}; acknowledged writes are preserved in its data directory")]
    Failed(String),
    /// The log filter is invalid.
    #[error("bad setting {from}: {cause}; examples of valid log filters are info and mnemon_resp=debug")]
    LogFilter {
        /// The setting or variable that supplied the filter.
        from: &'static str,
        /// The reason.
        cause: String,
    },
    /// The configuration file is unreadable or invalid.
    #[error("configuration file {path}: {cause}", path = path.display())]
    ConfigFile {
        /// The file.
        path: PathBuf,
        /// The reason, with the line number.
        cause: String,
    },
    /// The node's HTTP listener is unreachable.
    #[error(
        "cannot reach {url}: {cause}; check that the node is running, or set its HTTP address with --connect or MNEMON_CONNECT_HTTP"
    )]
    Unreachable {
        /// The URL that was tried.
        url: String,
        /// The underlying error.
        cause: String,
    },
    /// The node's RESP listener is unreachable.
    #[error(
        "cannot reach {url}: {cause}; check that the node is running, or set its address for Redis clients \
         with --connect or MNEMON_CONNECT"
    )]
    UnreachableResp {
        /// The address that was tried.
        url: String,
        /// The underlying error.
        cause: String,
    },
    /// The store for HTTP responses cannot be opened.
    #[error("nothing was fetched: {0}")]
    NoStore(String),
    /// The source Redis server cannot be read.
    #[error(
        "cannot read from {url}: {cause}; check that a Redis server is running there and accepts replicas"
    )]
    Source {
        /// The address that was tried.
        url: String,
        /// The underlying error.
        cause: String,
    },
    /// An Erlang node is unreachable.
    #[error(
        "cannot connect to the Erlang node {node}: {cause}; check that it is running, that the cookie \
         matches, and that EPMD listens on --epmd-port"
    )]
    ErlangNode {
        /// The node name.
        node: String,
        /// The underlying error.
        cause: String,
    },
    /// No trusted certificates could be loaded.
    #[error("cannot load trusted certificates from {place}: {cause}; pass a PEM file with --ca")]
    Trust {
        /// The source of the certificates.
        place: String,
        /// The reason.
        cause: String,
    },
    /// The connection was lost while waiting for a reply.
    #[error("lost the connection to {url}: {cause}; whether the last command was applied is unknown")]
    Lost {
        /// The server's address.
        url: String,
        /// The underlying error.
        cause: io::Error,
    },
    /// The terminal cannot be used.
    #[error("cannot use the terminal: {0}; try -c 'COMMAND', or give commands on stdin")]
    Terminal(String),
    /// The request was rejected.
    #[error("{0}")]
    Refused(String),
    /// The node's HTTP API returned an error.
    #[error("{} {}", .0.error, .0.message)]
    Api(Failure),
    /// The node did not start.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// An I/O operation failed.
    #[error("cannot {action}: {cause}")]
    Io {
        /// The operation and its file, address or node, such as `open /tmp/n1/log`.
        action: String,
        /// The underlying error.
        cause: io::Error,
    },
    /// Another I/O error, such as a failure to create the runtime or its signal handlers.
    #[error("operating system error: {0}")]
    System(#[from] io::Error),
}

impl CliError {
    /// Returns a function that converts the I/O error of `action`, for use with `map_err`.
    pub(crate) fn io(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        move |cause| Self::Io { action: action.into(), cause }
    }

    /// The exit status: 2 for errors that the user can fix on the command line, otherwise 1.
    pub(crate) fn status(&self) -> ExitCode {
        ExitCode::from(match self {
            Self::Io { .. } | Self::System(_) | Self::Refused(_) | Self::Api(_) => 1,
            _ => 2,
        })
    }
}
