//! TLS configuration errors.

use std::path::PathBuf;

/// The reason that TLS cannot be served.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// The certificate or its key cannot be used.
    #[error("cannot serve TLS with {}: {cause}; give PEM files of a certificate and of its private key", path.display())]
    Identity {
        /// The file at fault.
        path: PathBuf,
        /// A description of the problem.
        cause: String,
    },
}
