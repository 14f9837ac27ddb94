//! A server's certificate and private key, read from their files.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{self, ServerConfig};

use crate::error::TlsError;

/// Settings for serving clients over TLS 1.2 and 1.3.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsSettings {
    /// A PEM file with the server's certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// A PEM file with the certificate's private key.
    pub key: PathBuf,
    /// The address for TLS, in addition to the plaintext address. With `None`, the server's main address uses
    /// TLS and there is no plaintext listener.
    pub addr: Option<SocketAddr>,
}

/// The modification time and length of both files, used to detect a renewal.
pub(crate) type FileVersion = [Option<(SystemTime, u64)>; 2];

impl TlsSettings {
    /// Validates both files by reading them as the server does at startup.
    ///
    /// # Errors
    /// `Identity`, with the file that is at fault.
    pub fn check(&self) -> Result<(), TlsError> {
        self.read(&[]).map(drop)
    }

    /// Returns the current version of both files, with `None` for a file whose metadata cannot be read.
    pub(crate) fn file_version(&self) -> FileVersion {
        let of = |path: &Path| {
            let found = std::fs::metadata(path).ok()?;
            Some((found.modified().ok()?, found.len()))
        };
        [of(&self.certificate), of(&self.key)]
    }

    /// Reads both files.
    ///
    /// # Errors
    /// `Identity`, with the file that is at fault.
    pub(crate) fn read(&self, protocols: &[&[u8]]) -> Result<Arc<ServerConfig>, TlsError> {
        let refused = |path: &Path, cause: String| TlsError::Identity { path: path.to_owned(), cause };
        let certificates = CertificateDer::pem_file_iter(&self.certificate)
            .and_then(Iterator::collect::<Result<Vec<_>, _>>)
            .map_err(|cause| refused(&self.certificate, cause.to_string()))?;
        if certificates.is_empty() {
            return Err(refused(&self.certificate, contents(&self.certificate, "certificate")));
        }
        let key = PrivateKeyDer::from_pem_file(&self.key).map_err(|cause| {
            let is_io = matches!(cause, pem::Error::Io(_));
            refused(&self.key, if is_io { cause.to_string() } else { contents(&self.key, "private key") })
        })?;
        let mut config = configure(certificates, key).map_err(|cause| match cause {
            rustls::Error::InconsistentKeys(_) => {
                refused(&self.key, format!("its private key does not match {}", self.certificate.display()))
            }
            cause => refused(&self.certificate, cause.to_string()),
        })?;
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        Ok(Arc::new(config))
    }
}

fn configure(
    certificates: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, rustls::Error> {
    ServerConfig::builder_with_provider(Arc::new(crate::crypto_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(certificates, key)
}

/// Describes what a file contains instead of `wanted`, based on the labels of its PEM sections.
fn contents(path: &Path, wanted: &str) -> String {
    let text = std::fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let labels =
        text.lines().filter_map(|line| line.trim().strip_prefix("-----BEGIN ")?.strip_suffix("-----"));
    let mut found: Vec<String> = labels.map(str::to_lowercase).collect();
    found.dedup();
    let wants_key = wanted == "private key";
    let has_wanted = found.iter().any(|label| label == wanted || wants_key && label.ends_with(wanted));
    if found.is_empty() {
        format!("it is not a PEM file, so it has no {wanted}")
    } else if has_wanted && wants_key && text.contains("ENCRYPTED") {
        "its private key is encrypted; remove the passphrase with `openssl pkey`".to_owned()
    } else if has_wanted {
        format!("its {wanted} is damaged")
    } else {
        format!("it has no {wanted}; found: {}", found.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_another_kind_is_named_with_what_it_has() {
        let made = |name: &str| rcgen::generate_simple_self_signed(vec![name.to_owned()]).unwrap();
        let (own, other) = (made("a.example"), made("b.example"));
        let (certificate, key) = (own.cert.pem(), own.signing_key.serialize_pem());
        let (request, locked) = (
            certificate.replace("CERTIFICATE", "CERTIFICATE REQUEST"),
            key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY"),
        );
        let directory = std::env::temp_dir().join(format!("mnemon-tls-kinds-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let paths = ["cert.pem", "key.pem"].map(|name| directory.join(name));
        let settings = TlsSettings { certificate: paths[0].clone(), key: paths[1].clone(), addr: None };
        for (certificate, key, at_fault, expected) in [
            (&key, &certificate, 0, "no certificate; found: private key"),
            (&request, &key, 0, "no certificate; found: certificate request"),
            (&"not PEM".to_owned(), &key, 0, "not a PEM file"),
            (&certificate, &certificate, 1, "no private key; found: certificate"),
            (&certificate, &locked, 1, "is encrypted"),
            (&certificate, &other.signing_key.serialize_pem(), 1, "does not match"),
        ] {
            std::fs::write(&paths[0], certificate).unwrap();
            std::fs::write(&paths[1], key).unwrap();
            let TlsError::Identity { path, cause } = settings.read(&[]).unwrap_err();
            assert!(path == paths[at_fault] && cause.contains(expected), "{expected}: {cause}");
        }
        std::fs::write(&paths[1], &key).unwrap();
        assert!(settings.read(&[]).is_ok());
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
