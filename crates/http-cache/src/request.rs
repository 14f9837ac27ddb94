//! Request URLs and headers, and the keys derived from them.

use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderValue};
use sha2::{Digest, Sha256};

use crate::error::FetchError;
use crate::fields::normalise;
use crate::freshness::Request;
use crate::terms::named;

/// Headers reserved for the cache or the connection. `Range` and conditional headers would produce partial or
/// empty responses.
const RESERVED_HEADERS: [&str; 15] = [
    "accept-encoding",
    "connection",
    "content-length",
    "expect",
    "host",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "keep-alive",
    "range",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// Headers that carry credentials for one host.
const SECRETS: [&str; 3] = ["authorization", "cookie", "proxy-authorization"];

/// A request.
#[derive(Clone)]
pub(crate) struct OriginRequest {
    /// May contain credentials. Use [`redacted`] in messages.
    pub(crate) url: Url,
    /// The [`store_key`] of the URL.
    pub(crate) store_key: String,
    /// The coalescing key, which is equal for identical requests.
    pub(crate) key: String,
    pub(crate) request: Request,
}

/// Returns a header value in the form used in keys. Secrets are replaced by a digest, because keys are
/// visible to other nodes and to any reader of the requests table.
pub(crate) fn key_value(name: &str, value: &HeaderValue) -> String {
    if SECRETS.contains(&name) {
        return digest(value.as_bytes());
    }
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

fn digest(secret: &[u8]) -> String {
    Sha256::digest(secret).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The URL without its user name and password.
pub(crate) fn redacted(url: &Url) -> String {
    let mut url = url.clone();
    // These fail only for URLs that cannot have credentials.
    let _ = (url.set_password(None), url.set_username(""));
    url.into()
}

/// The key under which responses for a URL are stored. Credentials are replaced by a digest of the whole URL, so that each set of
/// credentials has its own entries. The digest follows a `#`, which [`parse`] removes from every URL.
pub(crate) fn store_key(url: &Url) -> String {
    if url.username().is_empty() && url.password().is_none() {
        return url.to_string();
    }
    format!("{}#{}", redacted(url), digest(url.as_str().as_bytes()))
}

impl OriginRequest {
    pub(crate) fn new(url: &Url, headers: &HeaderMap) -> Result<Self, FetchError> {
        let bad = |cause: http::Error| FetchError::BadUrl { url: redacted(url), cause: cause.to_string() };
        let mut request = http::Request::get(redacted(url)).body(()).map_err(bad)?;
        headers.clone_into(request.headers_mut());
        let store_key = store_key(url);
        let key = if request.headers().is_empty() {
            store_key.clone()
        } else {
            let mut said: Vec<(&str, String)> = request
                .headers()
                .iter()
                .map(|(name, value)| (name.as_str(), key_value(name.as_str(), value)))
                .collect();
            said.sort();
            named(&store_key, said.into_iter())
        };
        Ok(Self { url: url.clone(), store_key, key, request })
    }
}

/// # Errors
/// `BadUrl`.
pub(crate) fn parse(url: &str) -> Result<Url, FetchError> {
    let bad = |cause: String| FetchError::BadUrl { url: url.to_owned(), cause };
    let mut parsed = Url::parse(url).map_err(|cause| {
        bad(if url.contains("://") {
            cause.to_string()
        } else {
            "it must begin with http:// or https://".to_owned()
        })
    })?;
    if !matches!(parsed.scheme(), "http" | "https") {
        return Err(bad("only http and https are supported".to_owned()));
    }
    // The fragment is not part of the request.
    parsed.set_fragment(None);
    Ok(parsed)
}

/// Whether a header is reserved for the cache or the connection.
pub(crate) fn is_reserved_header(header: &str) -> bool {
    RESERVED_HEADERS.contains(&header)
}

/// # Errors
/// `BadHeader` for a reserved header.
pub(crate) fn check(headers: &HeaderMap) -> Result<(), FetchError> {
    match headers.keys().find(|name| is_reserved_header(name.as_str())) {
        Some(name) => Err(FetchError::BadHeader { name: name.to_string() }),
        None => Ok(()),
    }
}

/// Merges a request's headers over the cache's default headers.
///
/// # Errors
/// See [`check`].
pub(crate) fn merged(of_all: &HeaderMap, own: &HeaderMap) -> Result<HeaderMap, FetchError> {
    let mut merged = of_all.clone();
    if !own.is_empty() {
        check(own)?;
        own.keys().for_each(|name| drop(merged.remove(name)));
        merged.extend(own.clone());
    }
    normalise(&mut merged);
    // The HTTP client sends this value by default.
    if merged.get("accept").is_some_and(|accept| accept == "*/*") {
        merged.remove("accept");
    }
    Ok(merged)
}

/// Removes credentials from the headers on a redirect to a different origin.
pub(crate) fn strip_cross_origin_secrets(from: &Url, to: &Url, headers: &mut HeaderMap) {
    if from.origin() != to.origin() {
        SECRETS.iter().for_each(|name| drop(headers.remove(*name)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_keys_contain_no_secrets() {
        let key = |secret: &str| {
            let headers = HeaderMap::from_iter([(reqwest::header::AUTHORIZATION, secret.parse().unwrap())]);
            OriginRequest::new(&"http://host/a".parse().unwrap(), &headers).unwrap().key
        };
        assert!(!key("Bearer s3cret").contains("s3cret"));
        assert_ne!(key("Bearer s3cret"), key("Bearer other"));
        assert_eq!(key("Bearer s3cret"), key("Bearer s3cret"), "on every node");
    }
}
