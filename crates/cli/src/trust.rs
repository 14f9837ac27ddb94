//! Trusted certificates and TLS connections for the command-line tools.

use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use crate::error::CliError;

/// A blocking connection over TLS.
pub(crate) type SecureStream = StreamOwned<ClientConnection, TcpStream>;

/// The source of trusted certificates.
#[derive(Debug, Clone, Args)]
pub(crate) struct Trust {
    /// PEM file with the certificates to trust [default: the system's trust store].
    #[arg(long, env = "MNEMON_CA", value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
}

/// The cryptography provider.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

impl Trust {
    /// The certificates that are trusted.
    ///
    /// # Errors
    /// `Trust` when the file cannot be used, or the system has none.
    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, CliError> {
        let refused = |cause: String| CliError::Trust { place: self.place(), cause };
        let found = match &self.ca {
            Some(file) => CertificateDer::pem_file_iter(file)
                .and_then(Iterator::collect)
                .map_err(|cause| refused(cause.to_string()))?,
            // Ignore unreadable files in the system's store, as long as some certificate loads.
            None => rustls_native_certs::load_native_certs().certs,
        };
        if found.is_empty() { Err(refused("no certificates found".to_owned())) } else { Ok(found) }
    }

    fn place(&self) -> String {
        self.ca
            .as_ref()
            .map_or_else(|| "the system's trust store".to_owned(), |file| file.display().to_string())
    }

    /// A TLS client configuration that trusts these certificates.
    ///
    /// # Errors
    /// `Trust`.
    pub(crate) fn config(&self) -> Result<Arc<ClientConfig>, CliError> {
        let mut roots = RootCertStore::empty();
        let (usable, _) = roots.add_parsable_certificates(self.certificates()?);
        let refused = |cause: String| CliError::Trust { place: self.place(), cause };
        if usable == 0 {
            return Err(refused("none of the certificates is usable".to_owned()));
        }
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|cause| refused(cause.to_string()))?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Arc::new(config))
    }

    /// The TLS configuration for HTTP requests.
    ///
    /// # Errors
    /// `Trust`.
    pub(crate) fn for_http(&self) -> Result<TlsConfig, CliError> {
        let trusted = self.certificates()?;
        let trusted = trusted.iter().map(|certificate| Certificate::from_der(certificate).to_owned());
        let roots = RootCerts::from(trusted);
        Ok(TlsConfig::builder().unversioned_rustls_crypto_provider(provider()).root_certs(roots).build())
    }
}

/// The name that a server's certificate must have, from HOST:PORT.
///
/// # Errors
/// A message if the host name is invalid.
pub(crate) fn server_name(address: &str) -> Result<ServerName<'static>, String> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    ServerName::try_from(host.to_owned()).map_err(|cause| format!("{host}: {cause}"))
}

/// Wraps a connection in TLS. The handshake happens on first use.
///
/// # Errors
/// A message if the host name is invalid.
pub(crate) fn secure(
    config: Arc<ClientConfig>,
    address: &str,
    stream: TcpStream,
) -> Result<SecureStream, String> {
    let connection =
        ClientConnection::new(config, server_name(address)?).map_err(|cause| cause.to_string())?;
    Ok(StreamOwned::new(connection, stream))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_is_the_host_of_an_address() {
        for (address, name) in
            [("localhost:7070", "localhost"), ("10.0.0.5:1", "10.0.0.5"), ("[::1]:7070", "::1")]
        {
            assert_eq!(server_name(address).unwrap().to_str(), name);
        }
        assert!(server_name("a b:1").is_err());
    }

    #[test]
    fn a_file_without_certificates_is_named() {
        let trust = Trust { ca: Some("Cargo.toml".into()) };
        let message = trust.config().unwrap_err().to_string();
        assert!(message.contains("Cargo.toml") && message.contains("--ca"), "{message}");
    }
}
