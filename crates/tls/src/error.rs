//! TLS configuration errors.

use std::path::PathBuf;

/// The reason that TLS cannot be served.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// The certificate or its key cannot be used.
    #[error("cannot serve TLS with {}: {cause}; provide a certificate and its private key as PEM files", path.display())]
    Identity {
        /// The file at fault.
        path: PathBuf,
        /// A description of the problem.
        cause: String,
    },
}
