//! Trusted certificates and TLS connections for the command-line tools.

use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;

use clap::Args;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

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

/// A TLS client configuration that trusts these certificates.
pub(crate) fn client_config(roots: RootCertStore) -> ClientConfig {
    ClientConfig::builder_with_provider(Arc::new(mnemon_tls::crypto_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

impl Trust {
    /// The certificates that are trusted.
    ///
    /// # Errors
    /// `Trust` when the file cannot be used, or the system has none.
    pub(crate) fn roots(&self) -> Result<RootCertStore, CliError> {
        let refused = |cause: String| CliError::Trust { place: self.place(), cause };
        let found: Vec<_> = match &self.ca {
            Some(file) => CertificateDer::pem_file_iter(file)
                .and_then(Iterator::collect)
                .map_err(|cause| refused(cause.to_string()))?,
            // Ignore unreadable files in the system's store, as long as some certificate loads.
            None => rustls_native_certs::load_native_certs().certs,
        };
        let mut roots = RootCertStore::empty();
        match roots.add_parsable_certificates(found) {
            (0, 0) => Err(refused("no certificates found".to_owned())),
            (0, _) => Err(refused("none of the certificates is usable".to_owned())),
            _ => Ok(roots),
        }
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
        Ok(Arc::new(client_config(self.roots()?)))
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
