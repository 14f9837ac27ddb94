//! Server-side TLS: loading a certificate and key from PEM files, reloading them while the node runs, and the
//! handshake.
//!
//! Invariants: a file error at startup names the file; if a renewed file is unusable, the previous
//! certificate stays active; an unfinished handshake times out. The servers that use this crate provide the
//! listeners and application protocols.

mod acceptor;
mod error;
mod expiry;
mod identity;

pub use acceptor::Acceptor;
pub use error::TlsError;
pub use identity::TlsSettings;
pub use tokio_rustls::server::TlsStream;
