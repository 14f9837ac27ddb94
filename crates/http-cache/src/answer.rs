//! An answer, and where it is from.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use reqwest::header::HeaderMap;

use crate::answer_index::Found;
use crate::error::FetchError;
use crate::freshness::{Request, stale_head, time_at};
use crate::policies::Policies;
use crate::store::Kept;

/// Where an answer is from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Source {
    /// The origin has sent it now.
    Origin,
    /// It was kept, and is fresh.
    Cache,
    /// It was kept, and the origin says that it is still so.
    Revalidated,
    /// It was kept and is no longer fresh. It is asked for anew meanwhile, or the origin has failed: [`Answer::failure`] says how.
    Stale,
}

impl Source {
    /// Whether no body had to be sent.
    #[must_use]
    pub fn is_cached(self) -> bool {
        self != Self::Origin
    }
}

/// An answer with a status of 2xx.
#[derive(Clone, Debug)]
pub struct Answer {
    /// Its key, if it was kept: behind a line break stands for which headers it is.
    pub(crate) url: String,
    pub(crate) status: u16,
    pub(crate) headers: Headers,
    pub(crate) body: Bytes,
    pub(crate) source: Source,
    pub(crate) age: Duration,
    /// How many drops there were when its origin was asked.
    pub(crate) asked_at: u64,
    pub(crate) failure: Option<Arc<FetchError>>,
}

/// The headers of an answer. Those of a kept one are made when they are asked for, because that takes longer than finding it.
#[derive(Clone, Debug)]
pub(crate) struct Headers {
    made: OnceLock<Box<HeaderMap>>,
    kept: Option<Described>,
}

/// What the headers of a kept answer are made of.
#[derive(Clone, Debug)]
struct Described {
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

impl Described {
    fn headers(&self, key: &str) -> Option<HeaderMap> {
        let policy = self.policies.of(key, &self.policy)?;
        let mut request = Request::new(());
        *request.uri_mut() = address(key).parse().ok()?;
        if let Some(asked) = &self.asked {
            request.headers_mut().clone_from(asked);
        }
        Some(stale_head(&policy, &request, time_at(self.now_ms))?.headers)
    }
}

/// The address in a key.
fn address(key: &str) -> &str {
    key.split_once(['\n', '#']).map_or(key, |(address, _)| address)
}

impl Answer {
    /// A kept answer to a request with these headers, as it is now.
    pub(crate) fn kept(
        found: Found,
        policies: &Arc<Policies>,
        asked: &HeaderMap,
        source: Source,
        now_ms: u64,
    ) -> Self {
        let age = found.age(now_ms);
        let Kept { url, policy, status, body, .. } = found.kept;
        let asked = (!asked.is_empty()).then(|| Box::new(asked.clone()));
        let described = Described { policy, policies: Arc::clone(policies), asked, now_ms };
        let headers = Headers { made: OnceLock::new(), kept: Some(described) };
        Self { url, status, headers, body, source, age, asked_at: u64::MAX, failure: None }
    }

    /// The address that has answered, after all redirects, without a user name or password.
    #[must_use]
    pub fn url(&self) -> &str {
        address(&self.url)
    }

    /// The status.
    #[must_use]
    pub fn status(&self) -> u16 {
        self.status
    }

    /// The headers of the origin, and `age` if it was kept.
    #[must_use]
    pub fn headers(&self) -> &HeaderMap {
        self.headers.made.get_or_init(|| {
            let headers = self.headers.kept.as_ref().and_then(|kept| kept.headers(&self.url));
            Box::new(headers.unwrap_or_default())
        })
    }

    /// The body, unpacked if it was compressed.
    #[must_use]
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// The same to be shared: copies of this are one body.
    #[must_use]
    pub fn bytes(&self) -> Bytes {
        self.body.clone()
    }

    /// The same, without a copy if nothing else has it.
    #[must_use]
    pub fn into_body(self) -> Vec<u8> {
        self.body.into()
    }

    /// Where the answer is from.
    #[must_use]
    pub fn source(&self) -> Source {
        self.source
    }

    /// How long ago the origin has made it, as far as that is known.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.age
    }

    /// Why the origin has not answered, if this old answer stands in for its own.
    #[must_use]
    pub fn failure(&self) -> Option<&FetchError> {
        self.failure.as_deref()
    }

    /// Where the origin sends who asks for this.
    pub(crate) fn redirect(&self) -> Option<&str> {
        let leads_on = matches!(self.status, 301 | 302 | 303 | 307 | 308);
        if leads_on { self.headers().get("location")?.to_str().ok() } else { None }
    }
}
