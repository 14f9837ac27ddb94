//! Requests: addresses and headers, as they are asked for and told apart.

use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use sha2::{Digest, Sha256};

use crate::error::FetchError;
use crate::fields::normalise;
use crate::freshness::Request;
use crate::terms::named;

/// What the cache or the connection says. `Range` and conditions would have parts answered, or nothing.
const NOT_THE_CALLERS: [&str; 15] = [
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

/// What proves to one host who asks.
const SECRETS: [&str; 3] = ["authorization", "cookie", "proxy-authorization"];

/// A request.
#[derive(Clone)]
pub(crate) struct Asked {
    pub(crate) url: Url,
    /// What it has in common with all that are the same.
    pub(crate) key: String,
    pub(crate) request: Request,
}

/// What tells a header's value from others. Other nodes see it, and who may read the table of requests: of a secret it is the digest.
fn distinguishing(name: &HeaderName, value: &HeaderValue) -> String {
    if SECRETS.contains(&name.as_str()) {
        return Sha256::digest(value.as_bytes()).iter().map(|byte| format!("{byte:02x}")).collect();
    }
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

impl Asked {
    pub(crate) fn new(url: &Url, headers: &HeaderMap) -> Result<Self, FetchError> {
        let bad = |cause: http::Error| FetchError::BadUrl { url: url.to_string(), cause: cause.to_string() };
        let mut request = http::Request::get(url.as_str()).body(()).map_err(bad)?;
        headers.clone_into(request.headers_mut());
        let key = if request.headers().is_empty() {
            url.to_string()
        } else {
            let mut said: Vec<(&str, String)> = request
                .headers()
                .iter()
                .map(|(name, value)| (name.as_str(), distinguishing(name, value)))
                .collect();
            said.sort();
            named(url.as_str(), said.into_iter())
        };
        Ok(Self { url: url.clone(), key, request })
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
            "begin it with http:// or https://".to_owned()
        })
    })?;
    if !matches!(parsed.scheme(), "http" | "https") {
        return Err(bad("only http and https are fetched".to_owned()));
    }
    // It is no part of what is asked for.
    parsed.set_fragment(None);
    Ok(parsed)
}

/// Whether the cache or the connection says this header, and never the caller.
pub(crate) fn is_of_cache(header: &str) -> bool {
    NOT_THE_CALLERS.contains(&header)
}

/// # Errors
/// `BadHeader` for what is not the caller's to say.
pub(crate) fn check(headers: &HeaderMap) -> Result<(), FetchError> {
    match headers.keys().find(|name| is_of_cache(name.as_str())) {
        Some(name) => Err(FetchError::BadHeader { name: name.to_string() }),
        None => Ok(()),
    }
}

/// The headers of a request: its own, and what all requests say beside.
///
/// # Errors
/// As [`check`].
pub(crate) fn merged(of_all: &HeaderMap, own: &HeaderMap) -> Result<HeaderMap, FetchError> {
    let mut merged = of_all.clone();
    if !own.is_empty() {
        check(own)?;
        own.keys().for_each(|name| drop(merged.remove(name)));
        merged.extend(own.clone());
    }
    normalise(&mut merged);
    // The client says it by itself.
    if merged.get("accept").is_some_and(|accept| accept == "*/*") {
        merged.remove("accept");
    }
    Ok(merged)
}

/// Keeps what is meant for one host from the next.
pub(crate) fn leave_host(from: &Url, to: &Url, headers: &mut HeaderMap) {
    if from.origin() != to.origin() {
        SECRETS.iter().for_each(|name| drop(headers.remove(*name)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_tells_requests_apart_shows_no_secret() {
        let key = |secret: &str| {
            let headers = HeaderMap::from_iter([(reqwest::header::AUTHORIZATION, secret.parse().unwrap())]);
            Asked::new(&"http://host/a".parse().unwrap(), &headers).unwrap().key
        };
        assert!(!key("Bearer s3cret").contains("s3cret"));
        assert_ne!(key("Bearer s3cret"), key("Bearer other"));
        assert_eq!(key("Bearer s3cret"), key("Bearer s3cret"), "on every node");
    }
}
