//! The cryptography of all TLS connections.

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};

/// Returns the algorithms of *ring*, which has no post-quantum key exchange.
#[expect(deprecated, reason = "the alternative, AWS-LC, would add a large C library to each build")]
pub fn crypto_provider() -> CryptoProvider {
    ring::default_provider()
}
