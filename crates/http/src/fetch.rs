//! `GET /api/v1/fetch`: fetches responses from other HTTP services on behalf of clients.

use std::borrow::Cow;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{RawQuery, State};
use axum::http::header::{
    ACCEPT, ACCEPT_LANGUAGE, AGE, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_ENCODING, CONTENT_LANGUAGE,
    CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, LAST_MODIFIED, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};

use crate::api::Failure;
use crate::guard::Refused;
use crate::route::{Shared, json};
use crate::show::decoded;

/// Fetches URLs over HTTP.
pub trait Fetcher: Send + Sync + 'static {
    /// Sends a `GET` request for this URL with these headers. Fails if the response must be refused.
    fn fetch(&self, url: String, headers: HeaderMap) -> Fetching;
}

/// A pending response.
pub type Fetching = Pin<Box<dyn Future<Output = Result<Fetched, NotFetched>> + Send>>;

/// A fetched response.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// The origin's headers. Only a few are forwarded.
    pub headers: HeaderMap,
    /// The source of the response, as a `Cache-Status` value (RFC 9211).
    pub cache_status: &'static str,
    /// The body.
    pub body: Bytes,
}

/// A failed fetch.
#[derive(Clone, Debug)]
pub struct NotFetched {
    /// The HTTP status to return.
    pub status: u16,
    /// The cause.
    pub failure: Failure,
}

/// The response headers that are forwarded to the client. They only describe the body. Other headers would
/// let the origin set cookies or redirect browsers on this node's behalf.
const FORWARDED_RESPONSE_HEADERS: [HeaderName; 6] =
    [CONTENT_TYPE, CONTENT_ENCODING, CONTENT_LANGUAGE, ETAG, LAST_MODIFIED, AGE];

/// The request headers forwarded to the origin, for content negotiation.
const FORWARDED_REQUEST_HEADERS: [HeaderName; 2] = [ACCEPT, ACCEPT_LANGUAGE];

/// Security headers added to every fetched response. They stop third-party content from running in a browser
/// that is logged in to this node, and from being used by a cross-origin page.
const SECURITY_HEADERS: [(HeaderName, &str); 6] = [
    (CACHE_CONTROL, "no-store"),
    (CONTENT_SECURITY_POLICY, "default-src 'none'; sandbox"),
    (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (CONTENT_DISPOSITION, "attachment"),
    (REFERRER_POLICY, "no-referrer"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
];

const BAD_QUERY: Refused = Refused {
    status: StatusCode::BAD_REQUEST,
    error: "BADQUERY",
    message: Cow::Borrowed(
        "expected ?url= with a percent-encoded URL, for example `curl -G --data-urlencode url=ADDRESS`",
    ),
};

/// `GET /api/v1/fetch?url=URL`
pub(crate) async fn fetch(
    State(shared): State<Shared>,
    RawQuery(query): RawQuery,
    mut headers: HeaderMap,
) -> Response {
    let Some(fetcher) = shared.node.fetcher().map(Arc::clone) else {
        let message = "fetching is disabled on this node; allow a host with `mnemon serve --fetch-host NAME`";
        return Refused { status: StatusCode::NOT_FOUND, error: "NOFETCH", message: message.into() }
            .into_response();
    };
    let query = query.unwrap_or_default();
    // An `&` suggests an unescaped URL with its own query parameters.
    let url = query.strip_prefix("url=").filter(|url| !url.contains('&')).and_then(decoded);
    let Some(url) = url else { return BAD_QUERY.into_response() };
    let asked_with = FORWARDED_REQUEST_HEADERS
        .into_iter()
        .filter_map(|name| headers.remove(&name).map(|value| (name, value)));
    match fetcher.fetch(url, asked_with.collect()).await {
        Ok(fetched) => forward_response(fetched),
        Err(NotFetched { status, failure }) => {
            json(StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY), &failure)
        }
    }
}

fn forward_response(Fetched { headers, cache_status, body }: Fetched) -> Response {
    let mut response = body.into_response();
    let own = response.headers_mut();
    own.remove(CONTENT_TYPE);
    for name in FORWARDED_RESPONSE_HEADERS {
        if let Some(value) = headers.get(&name) {
            own.insert(name, value.clone());
        }
    }
    for (name, value) in SECURITY_HEADERS {
        own.insert(name, HeaderValue::from_static(value));
    }
    own.insert(HeaderName::from_static("cache-status"), HeaderValue::from_static(cache_status));
    response
}
