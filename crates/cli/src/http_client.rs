//! The common settings of the program's HTTP clients.

use std::error::Error;

use reqwest::{Client, ClientBuilder};
use tokio_rustls::rustls::RootCertStore;

use crate::error::CliError;
use crate::trust::Trust;

/// Prepares a client for the server at `url`. It loads the trusted certificates only for `https://`.
///
/// # Errors
/// `Trust`.
pub(crate) fn builder(url: &str, trust: &Trust) -> Result<ClientBuilder, CliError> {
    let roots = if url.starts_with("https://") { trust.roots()? } else { RootCertStore::empty() };
    let builder = Client::builder().tls_backend_preconfigured(crate::trust::client_config(roots));
    Ok(builder.user_agent(concat!("mnemon/", env!("CARGO_PKG_VERSION"))))
}

/// The innermost cause of a failed request. The outer errors only name the URL, which may contain a secret.
pub(crate) fn cause(error: impl Error + 'static) -> String {
    let mut cause: &dyn Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
