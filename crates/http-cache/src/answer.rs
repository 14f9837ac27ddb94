//! A response and its source.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use reqwest::header::{HeaderMap, HeaderValue};

use crate::answer_index::CacheEntry;
use crate::error::FetchError;
use crate::freshness::{Request, stale_head, time_at};
use crate::policies::{Policies, StoredFields};
use crate::store::Kept;

/// The source of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Source {
    /// Fetched from the origin for this request.
    Origin,
    /// Served from the cache while fresh.
    Cache,
    /// Served from the cache after the origin confirmed that it is unchanged.
    Revalidated,
    /// Served from the cache although stale. Either it is being revalidated in the background, or the origin
    /// failed and [`Answer::failure`] returns the error.
    Stale,
}

impl Source {
    /// Returns `true` if the body came from the cache instead of the origin.
    #[must_use]
    pub fn is_cached(self) -> bool {
        self != Self::Origin
    }
}

/// A response with a 2xx status.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The URL, or the store key if the response came from the cache. A store key may have a suffix after a
    /// line break or `#`.
    pub(crate) url: String,
    pub(crate) status: u16,
    pub(crate) headers: Headers,
    pub(crate) body: Bytes,
    pub(crate) source: Source,
    pub(crate) age: Duration,
    /// The cache's invalidation count when the request was sent to the origin. Used to detect invalidations
    /// that happened while the request was in flight.
    pub(crate) invalidations_at_send: u64,
    pub(crate) failure: Option<Arc<FetchError>>,
}

/// Response headers. For a cached response they are built lazily, because building them takes longer than the
/// lookup.
#[derive(Clone, Debug)]
pub(crate) struct Headers {
    made: OnceLock<Box<HeaderMap>>,
    kept: Option<HeaderSource>,
}

/// The data needed to build the headers of a cached response.
#[derive(Clone, Debug)]
struct HeaderSource {
    policy: Bytes,
    policies: Arc<Policies>,
    /// The headers of the request, if it had any.
    asked: Option<Box<HeaderMap>>,
    now_ms: u64,
}

impl From<HeaderMap> for Headers {
    fn from(headers: HeaderMap) -> Self {
        Self { made: Box::new(headers).into(), kept: None }
    }
}

impl HeaderSource {
    fn headers(&self, key: &str) -> Option<HeaderMap> {
        let policy = self.policies.of(key, &self.policy)?;
        let mut request = Request::new(());
        *request.uri_mut() = address(key).parse().ok()?;
        if let Some(asked) = &self.asked {
            request.headers_mut().clone_from(asked);
        }
        let mut headers = stale_head(&policy, &request, time_at(self.now_ms))?.headers;
        // `http-cache-semantics` replaces `Date` with the current time.
        let stored = StoredFields::of(&self.policy);
        if let Some(date) = stored.date.as_str().and_then(|date| HeaderValue::from_str(date).ok()) {
            headers.insert("date", date);
        }
        Some(headers)
    }
}

/// Extracts the URL from a store key.
fn address(key: &str) -> &str {
    key.split_once(['\n', '#']).map_or(key, |(address, _)| address)
}

/// Whether the cache follows the `Location` of a response with this status.
pub(crate) fn is_redirect(status: u16) -> bool {
    matches!(status, 301 | 302 | 303 | 307 | 308)
}

impl Answer {
    /// Builds the response to a request with the headers `asked` from a cache entry, as of `now_ms`.
    pub(crate) fn kept(
        found: CacheEntry,
        policies: &Arc<Policies>,
        asked: &HeaderMap,
        source: Source,
        now_ms: u64,
    ) -> Self {
        let age = found.age(now_ms);
        let Kept { url, policy, status, body, .. } = found.kept;
        let asked = (!asked.is_empty()).then(|| Box::new(asked.clone()));
        let described = HeaderSource { policy, policies: Arc::clone(policies), asked, now_ms };
        let headers = Headers { made: OnceLock::new(), kept: Some(described) };
        Self { url, status, headers, body, source, age, invalidations_at_send: u64::MAX, failure: None }
    }

    /// The final URL after all redirects, without a user name or password.
    #[must_use]
    pub fn url(&self) -> &str {
        address(&self.url)
    }

    /// The HTTP status code.
    #[must_use]
    pub fn status(&self) -> u16 {
        self.status
    }

    /// The origin's response headers, plus `age` if the response came from the cache.
    #[must_use]
    pub fn headers(&self) -> &HeaderMap {
        self.headers.made.get_or_init(|| {
            let headers = self.headers.kept.as_ref().and_then(|kept| kept.headers(&self.url));
            Box::new(headers.unwrap_or_default())
        })
    }

    /// The body. A gzip body is decompressed. Any other coding is left as it is, and `content-encoding` names it.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// The body as a shared buffer. Cloning it does not copy the data.
    #[must_use]
    pub fn bytes(&self) -> Bytes {
        self.body.clone()
    }

    /// Consumes the response and returns its body. Avoids a copy if the buffer is not shared.
    #[must_use]
    pub fn into_body(self) -> Vec<u8> {
        self.body.into()
    }

    /// The source of the response.
    #[must_use]
    pub fn source(&self) -> Source {
        self.source
    }

    /// The estimated time since the origin generated the response.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.age
    }

    /// The origin's error, if this stale response was served because the origin failed.
    #[must_use]
    pub fn failure(&self) -> Option<&FetchError> {
        self.failure.as_deref()
    }

    /// The redirect target, if this response is a redirect.
    pub(crate) fn redirect(&self) -> Option<&str> {
        if is_redirect(self.status) { self.headers().get("location")?.to_str().ok() } else { None }
    }
}
