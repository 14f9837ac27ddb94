//! TLS configuration for origins and channels.

use std::sync::Arc;

use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// A configuration that trusts the system's certificates.
pub(crate) fn tls() -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    // A machine without root certificates can still fetch plain HTTP URLs.
    for certificate in rustls_native_certs::load_native_certs().certs {
        let _ = roots.add(certificate);
    }
    trusting(roots)
}

/// A configuration that trusts only these certificates.
pub(crate) fn trusting(roots: RootCertStore) -> Result<ClientConfig, String> {
    let provider = Arc::new(mnemon_tls::crypto_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.map_err(|cause| cause.to_string())?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}
