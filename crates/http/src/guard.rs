//! Request validation: method, size, host, origin and credentials.

use std::borrow::Cow;

use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body::Body as _;

use crate::api::{BODY_BYTES_MAX, Failure};

/// The maximum body size of a read-only request. The body is never read.
pub(crate) const BODY_MAX: u64 = 64 << 10;

/// Why a request is refused.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    pub(crate) status: StatusCode,
    pub(crate) error: &'static str,
    pub(crate) message: Cow<'static, str>,
}

impl From<Refused> for Failure {
    fn from(refused: Refused) -> Self {
        Self { error: refused.error.to_owned(), message: refused.message.into_owned() }
    }
}

/// The error for a method that the path does not support.
pub(crate) const BAD_METHOD: Refused = Refused {
    status: StatusCode::METHOD_NOT_ALLOWED,
    error: "BADMETHOD",
    message: Cow::Borrowed("this path is read-only; use GET or HEAD"),
};

/// The error for an oversized body.
pub(crate) const TOO_LONG: Refused = Refused {
    status: StatusCode::PAYLOAD_TOO_LARGE,
    error: "TOOLARGE",
    message: Cow::Borrowed("the request body is too long, or this path takes no body"),
};

/// Checks the request's method and its declared body length.
///
/// # Errors
/// 405, 413.
pub(crate) fn check_shape(request: &axum::extract::Request) -> Result<(), Refused> {
    let most_allowed = match *request.method() {
        Method::GET | Method::HEAD => BODY_MAX,
        Method::POST if is_streamed(request) => u64::MAX,
        Method::POST => BODY_BYTES_MAX as u64,
        _ => return Err(BAD_METHOD),
    };
    if request.body().size_hint().lower() > most_allowed { Err(TOO_LONG) } else { Ok(()) }
}

/// The media type of uploaded files.
pub(crate) const BINARY: &str = "application/octet-stream";

/// Whether the request imports a file, which the handler reads as it arrives, without a limit on its size or time.
pub(crate) fn is_streamed(request: &axum::extract::Request) -> bool {
    let path = request.uri().path().strip_prefix("/api/v1/tables/");
    *request.method() == Method::POST
        && path.is_some_and(|path| path.ends_with("/import"))
        && request.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == BINARY)
}

/// CSRF protection: checks that a mutating request has the JSON content type, or [`BINARY`] for an upload. A web
/// page can send these cross-site only with CORS approval, which this server never gives.
///
/// # Errors
/// 415.
pub(crate) fn check_content(request: &axum::extract::Request) -> Result<(), Refused> {
    let is_allowed = |kind| is_json(kind) || kind == BINARY && request.uri().path().ends_with("/upload");
    if *request.method() != Method::POST || request.headers().get(CONTENT_TYPE).is_some_and(is_allowed) {
        return Ok(());
    }
    let message = "requests that make changes require the header content-type: application/json";
    Err(Refused { status: StatusCode::UNSUPPORTED_MEDIA_TYPE, error: "BADCONTENT", message: message.into() })
}

/// Whether a media type is JSON, ignoring its parameters.
fn is_json(kind: &HeaderValue) -> bool {
    let kind = kind.to_str().unwrap_or_default();
    kind.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"))
}

/// DNS rebinding protection: checks that the `Host` header is an IP address, `localhost` or one of `hosts`.
/// Needed only while no password is set.
///
/// # Errors
/// 403.
pub(crate) fn check_host(hosts: &[String], headers: &HeaderMap) -> Result<(), Refused> {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok());
    if host.is_none_or(|host| is_address(host) || is_allowed_host(hosts, host)) {
        return Ok(());
    }
    let message = "without a password, the Host header must be an IP address, localhost or a name given with --http-host";
    Err(Refused { status: StatusCode::FORBIDDEN, error: "NOPERM", message: message.into() })
}

/// Checks that a mutating request from a web page is same-origin.
///
/// # Errors
/// 403.
pub(crate) fn check_origin(headers: &HeaderMap) -> Result<(), Refused> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let own = text(HOST).zip(text(ORIGIN).and_then(|origin| origin.split_once("://")));
    if !has_origin(headers) || own.is_some_and(|(host, (_, from))| from.eq_ignore_ascii_case(host)) {
        return Ok(());
    }
    let message = "cross-origin requests may not make changes: the Origin header does not match this node";
    Err(Refused { status: StatusCode::FORBIDDEN, error: "BADORIGIN", message: message.into() })
}

/// Whether the request has an `Origin` header.
pub(crate) fn has_origin(headers: &HeaderMap) -> bool {
    headers.contains_key(ORIGIN)
}

/// Whether `host`, a `Host` header, names an IP address or this machine.
fn is_address(host: &str) -> bool {
    let name = strip_port(host);
    name.eq_ignore_ascii_case("localhost") || name.parse::<std::net::IpAddr>().is_ok()
}

/// Whether `host`, a `Host` header, has one of these names.
fn is_allowed_host(hosts: &[String], host: &str) -> bool {
    hosts.iter().any(|known| known.eq_ignore_ascii_case(strip_port(host)))
}

/// A `Host` header without its port.
fn strip_port(host: &str) -> &str {
    match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or(rest),
        None => host.rsplit_once(':').map_or(host, |(name, _)| name),
    }
}

/// The user and password of a request. A bearer token is the password of `default`.
pub(crate) fn credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, rest) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(("default".to_owned(), rest.trim().to_owned()));
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let pair = String::from_utf8(STANDARD.decode(rest.trim()).ok()?).ok()?;
    let (user, password) = pair.split_once(':')?;
    let user = if user.is_empty() { "default" } else { user };
    Some((user.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_localhost_pass_for_hosts() {
        for host in ["127.0.0.1:7072", "127.0.0.1", "[::1]:7072", "[::1]", "LOCALHOST:1", "10.0.0.1:80"] {
            assert!(is_address(host), "{host}");
        }
        for host in ["evil.example:7072", "evil.example", "", "[evil]:1", "127.0.0.1.evil.example:7072"] {
            assert!(!is_address(host), "{host}");
        }
    }

    #[test]
    fn allowed_hosts_match_exactly_ignoring_case_and_port() {
        let hosts = ["shop1.internal".to_owned()];
        for host in ["shop1.internal", "shop1.internal:7072", "Shop1.Internal:80"] {
            assert!(is_allowed_host(&hosts, host), "{host}");
        }
        for host in ["internal", "evil.shop1.internal", "shop1.internal.evil.example", "shop1", "", ":7072"] {
            assert!(!is_allowed_host(&hosts, host), "{host}");
        }
    }

    #[test]
    fn only_the_nodes_own_pages_change_anything() {
        let check = |lines: &[(axum::http::HeaderName, &'static str)]| {
            let lines = lines.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value)));
            check_origin(&lines.collect()).is_ok()
        };
        let host = (HOST, "127.0.0.1:7072");
        assert!(check(std::slice::from_ref(&host)), "it is no page");
        assert!(check(&[host.clone(), (ORIGIN, "http://127.0.0.1:7072")]));
        for other in ["http://127.0.0.1:7073", "http://evil.example", "null", "", "127.0.0.1:7072"] {
            assert!(!check(&[host.clone(), (ORIGIN, other)]), "{other}");
        }
        assert!(!check(&[(ORIGIN, "http://127.0.0.1:7072")]));
    }

    #[test]
    fn json_may_have_parameters_and_nothing_else_may_pass_for_it() {
        let is_json = |kind: &'static str| is_json(&HeaderValue::from_static(kind));
        for kind in ["application/json", "application/json; charset=utf-8", "Application/JSON ;charset=UTF-8"]
        {
            assert!(is_json(kind), "{kind}");
        }
        for kind in ["", "text/plain", "text/plain; application/json", "application/jsonl", "json"] {
            assert!(!is_json(kind), "{kind}");
        }
    }

    #[test]
    fn credentials_come_as_basic_or_bearer() {
        let read = |value: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(AUTHORIZATION, value.parse().unwrap());
            credentials(&headers)
        };
        let pair = |user: &str, password: &str| Some((user.to_owned(), password.to_owned()));
        assert_eq!(read("Bearer s3cret"), pair("default", "s3cret"));
        assert_eq!(read("basic YWRhOmE6Yg=="), pair("ada", "a:b"));
        assert_eq!(read("Basic OnA="), pair("default", "p"));
        for bad in ["Basic", "Basic %%", "Digest x", "Basic YWRh"] {
            assert_eq!(read(bad), None, "{bad}");
        }
        assert_eq!(credentials(&HeaderMap::new()), None);
    }
}
