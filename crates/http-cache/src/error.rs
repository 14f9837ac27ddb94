//! The error type of the cache.

use std::time::Duration;

/// An error from fetching a URL. Nothing is cached after an error, except for the status if
/// [`Builder::keep_failures`](crate::Builder::keep_failures) is set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FetchError {
    /// The URL is invalid or unsupported.
    #[error("{url:?} is not a valid URL: {cause}")]
    BadUrl {
        /// The URL as given.
        url: String,
        /// The reason.
        cause: String,
    },
    /// The caller set a header that is reserved for the cache.
    #[error("the request header {name} is reserved for the cache; remove it from the request")]
    BadHeader {
        /// The header name.
        name: String,
    },
    /// The host is not allowed by [`Builder::only_hosts`](crate::Builder::only_hosts).
    #[error("{url} may not be fetched: {cause}")]
    Forbidden {
        /// The requested URL, or the target of a redirect.
        url: String,
        /// The reason.
        cause: String,
    },
    /// The origin responded with a status other than 2xx.
    #[error("{url} returned status {status}")]
    Status {
        /// The requested URL.
        url: String,
        /// The HTTP status code.
        status: u16,
    },
    /// The origin cannot be reached.
    #[error("{url} cannot be reached: {cause}")]
    Unreachable {
        /// The requested URL.
        url: String,
        /// The reason.
        cause: String,
    },
    /// The response is truncated or is not valid HTTP.
    #[error("the response from {url} is invalid: {cause}")]
    Broken {
        /// The requested URL.
        url: String,
        /// The reason.
        cause: String,
    },
    /// The response did not arrive before the deadline.
    #[error("{url} did not respond within {within:?}")]
    TimedOut {
        /// The requested URL.
        url: String,
        /// The time limit.
        within: Duration,
    },
    /// The body exceeds the size limit after decompression.
    #[error("the response from {url} exceeds the body size limit of {limit} bytes")]
    TooLarge {
        /// The requested URL.
        url: String,
        /// The limit in bytes.
        limit: usize,
    },
    /// The origin redirected too many times.
    #[error("{url} redirects more than {limit} times")]
    TooManyRedirects {
        /// The requested URL.
        url: String,
        /// The maximum number of redirects.
        limit: usize,
    },
    /// The response store failed.
    #[error("the response store failed: {0}")]
    Store(String),
    /// The program is shutting down.
    #[error("the program is shutting down")]
    Stopped,
}

impl FetchError {
    /// Whether the origin failed, in which case a stale response may be served instead.
    pub(crate) fn is_origin_failure(&self) -> bool {
        match self {
            Self::Status { status, .. } => *status >= 500,
            Self::Unreachable { .. } | Self::Broken { .. } | Self::TimedOut { .. } => true,
            _ => false,
        }
    }
}
