//! Server-side TLS: loading a certificate and key from PEM files, reloading them while the node runs, and the
//! handshake. Also the choice of cryptography for all TLS connections.
//!
//! Invariants: a file error at startup names the file; if a renewed file is unusable, the previous
//! certificate stays active; an unfinished handshake times out. The servers that use this crate provide the
//! listeners and application protocols.

mod acceptor;
mod error;
mod expiry;
mod identity;
mod provider;

pub use acceptor::Acceptor;
pub use error::TlsError;
pub use identity::TlsSettings;
pub use provider::crypto_provider;
pub use tokio_rustls::server::TlsStream;
