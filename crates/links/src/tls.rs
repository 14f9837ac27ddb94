//! TLS between nodes: version 1.3 only, with a certificate generated at each startup.
//!
//! Certificates are self-signed and not verified. A session is authenticated by the proof of the secret,
//! which is bound to the session (see [`crate::secret`]).

use std::io;
use std::sync::Arc;

use mnemon_platform::net::TcpStream;
use tokio::io::BufReader;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::ring::cipher_suite;
use tokio_rustls::rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, DigitallySignedStruct, Error, ServerConfig, SignatureScheme};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::error::ClusterError;

/// A socket with a large read buffer. Without it, TLS reads only 4 KiB per system call.
pub(crate) type Socket = BufReader<TcpStream>;

const READ_BYTES: usize = 64 << 10;

/// Prepares a connection for TLS.
pub(crate) fn prepare(stream: TcpStream) -> io::Result<Socket> {
    if let Some(socket) = stream.socket() {
        socket.set_nodelay(true)?;
    }
    Ok(BufReader::with_capacity(READ_BYTES, stream))
}

/// Registers a socket with the current runtime, so that the thread that has accepted it no longer polls it.
pub(crate) fn adopt(socket: &mut Socket) -> io::Result<()> {
    if let Some(registered) = socket.get_ref().socket() {
        let duplicate = socket2::SockRef::from(registered).try_clone()?;
        duplicate.set_nonblocking(true)?;
        *socket.get_mut() = tokio::net::TcpStream::from_std(duplicate.into())?.into();
    }
    Ok(())
}

/// A node's TLS client and server.
pub(crate) struct Tls {
    pub(crate) connector: TlsConnector,
    pub(crate) acceptor: TlsAcceptor,
}

impl Tls {
    /// Creates the TLS client and server with a newly generated certificate.
    pub(crate) fn new() -> Result<Self, ClusterError> {
        let generate = || {
            // The library's default is P-384, for which *ring* is many times slower.
            let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
            let certificate = rcgen::CertificateParams::new([NAME.to_owned()])?.self_signed(&key)?;
            Ok::<_, rcgen::Error>((certificate, key))
        };
        let (certificate, key) =
            generate().map_err(|cause| ClusterError::Certificate { cause: cause.to_string() })?;
        Self::with(certificate.der().clone(), key.serialize_der().into())
            .map_err(|cause| ClusterError::Certificate { cause: cause.to_string() })
    }

    fn with(certificate: CertificateDer<'static>, key: PrivatePkcs8KeyDer<'static>) -> Result<Self, Error> {
        let provider = Arc::new(provider());
        let algorithms = provider.signature_verification_algorithms;
        let mut client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate(algorithms)))
            .with_no_client_auth();
        client.resumption = Resumption::disabled();
        client.enable_sni = false;
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key.into())?;
        server.send_tls13_tickets = 0;
        Ok(Self { connector: Arc::new(client).into(), acceptor: Arc::new(server).into() })
    }
}

/// The name in every certificate. It is never checked.
const NAME: &str = "mnemon";

pub(crate) fn server_name() -> ServerName<'static> {
    ServerName::try_from(NAME).expect("`NAME` is a valid DNS name")
}

/// Lists the fastest cipher first, because the others offer no benefit here.
fn provider() -> CryptoProvider {
    let cipher_suites =
        vec![cipher_suite::TLS13_AES_128_GCM_SHA256, cipher_suite::TLS13_CHACHA20_POLY1305_SHA256];
    CryptoProvider { cipher_suites, ..mnemon_tls::crypto_provider() }
}

/// Accepts any certificate for which the peer holds the private key.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("only TLS 1.3 is supported".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
