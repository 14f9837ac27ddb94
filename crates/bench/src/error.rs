//! Benchmark errors. A missing peer (a system that Mnemon is compared with) is only reported, and the run
//! continues.

use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;

/// The reason why a measurement failed, with a suggested remedy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum Error {
    /// A file or directory could not be read or written.
    #[error("{what} {path}: {source}")]
    File {
        /// The failed operation, such as `cannot read`.
        what: &'static str,
        /// The affected file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// A program could not be started.
    #[error("cannot start `{command}`: {source}; is it installed and executable?")]
    Spawn {
        /// The command line in shell syntax.
        command: String,
        /// The operating system's error.
        source: io::Error,
    },
    /// A table operation of the embedded engine failed.
    #[error(transparent)]
    Table(#[from] mnemon_table::TableError),
    /// A process operation failed.
    #[error(transparent)]
    Otp(#[from] mnemon_otp::Error),
    /// An operation of the store, the layer below tables, failed.
    #[error(transparent)]
    Store(#[from] mnemon_store::StoreError),
    /// SQLite, a peer that runs in this process, failed.
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
    /// An embedded measurement failed.
    #[error("{0}")]
    Embedded(String),
    /// A program exited with a failure.
    #[error("`{command}` failed with {status}: {output}")]
    Failed {
        /// The command line in shell syntax.
        command: String,
        /// Its exit status.
        status: ExitStatus,
        /// The end of its output.
        output: String,
    },
    /// A program did not finish or become ready in time.
    #[error("`{command}` was not {awaited} within {limit_ms} ms: {output}")]
    Timeout {
        /// The command line in shell syntax.
        command: String,
        /// The awaited state: `ready` or `done`.
        awaited: &'static str,
        /// The timeout.
        limit_ms: u128,
        /// The end of its output.
        output: String,
    },
    /// A program's output cannot be parsed.
    #[error("cannot parse the output of `{command}`; expected {expected}, got: {output}")]
    Output {
        /// The command line in shell syntax.
        command: String,
        /// The expected format.
        expected: &'static str,
        /// The actual output.
        output: String,
    },
    /// Communication with a server failed.
    #[error("server at 127.0.0.1:{port}: {what}: {source}")]
    Network {
        /// The server's port.
        port: u16,
        /// The failed operation.
        what: &'static str,
        /// The operating system's error.
        source: io::Error,
    },
    /// A server sent an unexpected reply.
    #[error("server at 127.0.0.1:{port} replied {reply:?} to {request}; expected {expected:?}")]
    Reply {
        /// The server's port.
        port: u16,
        /// The command sent.
        request: &'static str,
        /// The expected reply.
        expected: &'static str,
        /// The actual reply.
        reply: String,
    },
    /// A value is missing from `/proc`.
    #[error(
        "cannot read {what} from {path}: this requires Linux's /proc and a process that is still running"
    )]
    Proc {
        /// The name of the value.
        what: &'static str,
        /// The file that should contain it.
        path: PathBuf,
    },
    /// Results could not be written.
    #[error("cannot write the results: {0}")]
    Results(#[from] io::Error),
}

/// The end of `text`, so that a message with a program's output stays readable.
pub(crate) fn tail(text: &[u8]) -> String {
    const LIMIT: usize = 1000;
    let start = text.len().saturating_sub(LIMIT);
    String::from_utf8_lossy(text.get(start..).unwrap_or_default()).trim().to_owned()
}
