//! The cache: serves stored responses where allowed and fetches the rest.

use std::sync::Arc;
use std::time::Duration;

use mnemon::Node;
use reqwest::Url;
use reqwest::header::HeaderMap;
use tokio::time::Instant;

use crate::answer::{Answer, Source};
use crate::answer_index::{AnswerIndex, CacheEntry, tag_key};
use crate::builder::Builder;
use crate::error::FetchError;
use crate::flights::Flights;
use crate::freshness::{Grace, Time, Usable, is_fresh, stale_head, time_at, usable};
use crate::origin::{Deadline, Limits, Origins};
use crate::redirects::Chain;
use crate::request::{OriginRequest, merged, parse, redacted, store_key, strip_cross_origin_secrets};
use crate::store_waits::StoreWaits;
use crate::terms::tags;

/// The maximum number of redirects per request.
const REDIRECTS_MAX: usize = 10;

/// The result of a cache lookup.
type LookupResult = Result<Option<CacheEntry>, FetchError>;

/// Whether a status indicates success, rather than a failure or a redirect.
fn is_success_status(status: u16) -> bool {
    (200..300).contains(&status)
}

/// A cache of HTTP responses. Cloning is cheap, and all clones share the same cache.
#[derive(Clone)]
pub struct HttpCache(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) answer_index: AnswerIndex,
    pub(crate) origins: Origins,
    pub(crate) flights: Flights,
    pub(crate) store_waits: StoreWaits,
    pub(crate) limits: Limits,
    pub(crate) grace: Grace,
    /// How long failure responses are cached.
    pub(crate) failures: Option<Duration>,
    /// Headers sent with every request.
    pub(crate) headers: HeaderMap,
    pub(crate) time: Time,
    /// Identifies this cache to other caches that share the store.
    pub(crate) name: String,
}

impl HttpCache {
    /// Returns a builder with the default settings.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Opens a cache with the default settings, which store responses in a local in-memory table.
    ///
    /// # Errors
    /// See [`Builder::open`].
    pub async fn open(node: &Node) -> Result<Self, FetchError> {
        Self::builder().open(node).await
    }

    /// Returns the response to a `GET` request, from the cache or the origin, and follows redirects. If the
    /// caller cancels, the request continues for the benefit of other waiting callers and of later ones.
    ///
    /// # Errors
    /// Returns a [`FetchError`]. Any status other than 2xx is reported as `Status`.
    pub async fn get(&self, url: &str) -> Result<Answer, FetchError> {
        self.get_with(url, &HeaderMap::new()).await
    }

    /// Sends a `GET` request with extra headers, which override the cache's default headers. A response that
    /// varies by one of them is cached once per value. `Authorization` and `Cookie` are not forwarded on a
    /// redirect to another host.
    ///
    /// # Errors
    /// The same as [`get`](Self::get), plus `BadHeader` for a header that the cache sets itself, such as
    /// `Accept-Encoding` or `Range`.
    pub async fn get_with(&self, url: &str, headers: &HeaderMap) -> Result<Answer, FetchError> {
        let within = self.0.limits.within;
        self.get_until(url, headers, Deadline { at: Instant::now() + within, within }).await
    }

    pub(crate) async fn get_until(
        &self,
        url: &str,
        headers: &HeaderMap,
        until: Deadline,
    ) -> Result<Answer, FetchError> {
        let headers = merged(&self.0.headers, headers)?;
        let mut found = None;
        if self.may_be_key(url) {
            match self.find(url, &headers, until).await {
                Ok(Some(hit)) if is_success_status(hit.kept.status) => {
                    let now_ms = self.0.time.now_ms();
                    if is_fresh(&hit, &headers, now_ms) {
                        let policies = &self.0.answer_index.policies;
                        return Ok(Answer::kept(hit, policies, &headers, Source::Cache, now_ms));
                    }
                    found = Some(Ok(Some(hit)));
                }
                other => found = Some(other),
            }
        }
        // The slow path has a much larger future. Boxing it keeps the future small for a hit.
        Box::pin(self.get_and_record(url, headers, until, found)).await
    }

    /// Looks up an entry. Fails if the store is too slow for the deadline.
    pub(crate) async fn find(&self, key: &str, headers: &HeaderMap, until: Deadline) -> LookupResult {
        self.0.store_waits.limit(until, self.0.answer_index.find(key, headers)).await
    }

    /// Whether a URL can be used as a store key without parsing it. It must not contain `@`, which may
    /// indicate credentials that the store must not see. Nor may it contain a line break or `#`, which would
    /// let a caller forge the key of a variant or of another user's entry.
    fn may_be_key(&self, url: &str) -> bool {
        url.starts_with("http")
            && !url.bytes().any(|byte| matches!(byte, b'\n' | b'@' | b'#'))
            && (!self.0.origins.are_restricted()
                || parse(url).is_ok_and(|url| self.0.origins.check(&url).is_ok()))
    }

    /// Fetches a URL and records its redirects for [`forget`](Self::forget).
    async fn get_and_record(
        &self,
        url: &str,
        headers: HeaderMap,
        until: Deadline,
        found: Option<LookupResult>,
    ) -> Result<Answer, FetchError> {
        let invalidations_at_start = self.0.answer_index.drops.count();
        let mut chain = Chain { keys: Vec::new(), hits: 0, invalidations_at_start };
        let answer = self.follow_redirects(url, headers, until, found, &mut chain).await;
        if chain.keys.len() > 1 && chain.hits < chain.keys.len() {
            let (this, now_ms) = (self.clone(), self.0.time.now_ms());
            let record = async move { this.0.answer_index.record_chain(chain, now_ms).await };
            if let Err(cause) = self.0.store_waits.limit_write(until, record).await {
                tracing::warn!(%cause, "cannot record the target of a redirect");
            }
        }
        answer
    }

    /// Fetches a URL and follows its redirects. `found` is the result of the cache lookup, if the caller has
    /// already made one.
    async fn follow_redirects(
        &self,
        url: &str,
        mut headers: HeaderMap,
        until: Deadline,
        found: Option<LookupResult>,
        chain: &mut Chain,
    ) -> Result<Answer, FetchError> {
        let mut next = parse(url)?;
        let mut found = found.filter(|_| next.as_str() == url);
        for _ in 0..=REDIRECTS_MAX {
            self.0.origins.check(&next)?;
            let found = match found.take() {
                Some(found) => found,
                None => self.find(&store_key(&next), &headers, until).await,
            };
            chain.keys.push(store_key(&next));
            let answer = self.get_one(&next, &headers, until, found).await?;
            chain.hits += usize::from(answer.source == Source::Cache);
            match answer.redirect() {
                Some(location) => {
                    let bad = |cause: String| FetchError::BadUrl { url: location.to_owned(), cause };
                    let led = next.join(location).map_err(|cause| bad(cause.to_string()))?;
                    let led = parse(led.as_str())?;
                    strip_cross_origin_secrets(&next, &led, &mut headers);
                    next = led;
                }
                None if is_success_status(answer.status) => return Ok(answer),
                None => return Err(FetchError::Status { url: redacted(&next), status: answer.status }),
            }
        }
        Err(FetchError::TooManyRedirects { url: redacted(&parse(url)?), limit: REDIRECTS_MAX })
    }

    /// Waits for the requests in flight to finish, each within its deadline. Call this before the program
    /// exits, because a response served under `stale-while-revalidate` is refreshed in the background.
    pub async fn finish_requests(&self) {
        self.0.flights.finish().await;
        self.0.store_waits.finish().await;
    }

    /// Invalidates all cached variants of a URL and of the URLs that it redirects to. A response that is in
    /// flight is returned to the callers already waiting for it, but is not stored.
    ///
    /// # Errors
    /// `BadUrl` or `Store`.
    pub async fn forget(&self, url: &str) -> Result<(), FetchError> {
        self.0.answer_index.remove_with_targets(&store_key(&parse(url)?)).await
    }

    /// Invalidates all responses with a tag. The origin assigns tags in the `Cache-Tag` or `Surrogate-Key`
    /// header.
    ///
    /// # Errors
    /// `Store`.
    pub async fn forget_tag(&self, tag: &str) -> Result<(), FetchError> {
        self.0.answer_index.remove_tag(tag).await
    }

    /// Invalidates all cached responses.
    ///
    /// # Errors
    /// `Store`.
    pub async fn forget_all(&self) -> Result<(), FetchError> {
        self.0.answer_index.clear().await
    }

    async fn get_one(
        &self,
        url: &Url,
        headers: &HeaderMap,
        until: Deadline,
        found: LookupResult,
    ) -> Result<Answer, FetchError> {
        let asked = OriginRequest::new(url, headers)?;
        let found = found.unwrap_or_else(|cause| {
            tracing::warn!(%cause, "cannot read cached responses; fetching from the origin");
            None
        });
        let now_ms = self.0.time.now_ms();
        let Some(found) = found else { return self.load(asked, None, until).await };
        let policies = &self.0.answer_index.policies;
        let Some(policy) = policies.of(&found.kept.url, &found.kept.policy) else {
            if self.stale_for(&found) == Duration::ZERO {
                return Err(FetchError::Status { url: redacted(url), status: found.kept.status });
            }
            return self.load(asked, None, until).await;
        };
        if is_fresh(&found, headers, now_ms) {
            return Ok(Answer::kept(found, policies, headers, Source::Cache, now_ms));
        }
        let (wanted, matches) = match usable(&policy, &found, &asked.request, now_ms) {
            Usable::Fresh => return Ok(Answer::kept(found, policies, headers, Source::Cache, now_ms)),
            Usable::Stale { headers, matches } => (headers, matches),
        };
        let stale_for = self.stale_for(&found);
        let stale_head = stale_head(&policy, &asked.request, time_at(now_ms)).filter(|_| matches);
        let grace =
            stale_head.as_ref().map_or_else(Grace::default, |head| Grace::of(&head.headers, self.0.grace));
        let is_usable = stale_for < grace.while_revalidating.max(grace.if_error);
        let old = is_usable.then(|| Answer::kept(found.clone(), policies, headers, Source::Stale, now_ms));
        let serves_on_error = is_usable && stale_for < grace.if_error;
        let stale = Stale { found, headers: wanted, matches, serves_on_error };
        if let Some(old) = &old
            && stale_for < grace.while_revalidating
        {
            let (this, key) = (self.clone(), asked.key.clone());
            // Revalidate in the background, so that later callers get the new response.
            drop(self.0.flights.begin(&key, || async move { this.ask(&asked, Some(stale), until).await }));
            return Ok(old.clone());
        }
        let Some(mut old) = old.filter(|_| serves_on_error) else {
            return self.load(asked, Some(stale), until).await;
        };
        let failed = match self.load(asked, Some(stale), until).await {
            Err(failed) if failed.is_origin_failure() => failed,
            Ok(Answer { status, .. }) if status >= 500 => FetchError::Status { url: redacted(url), status },
            loaded => return loaded,
        };
        old.failure = Some(Arc::new(failed));
        Ok(old)
    }

    /// Fetches from the origin. Concurrent identical requests are coalesced into one.
    async fn load(
        &self,
        asked: OriginRequest,
        stale: Option<Stale>,
        until: Deadline,
    ) -> Result<Answer, FetchError> {
        let (drops, mut stale) = (&self.0.answer_index.drops, stale);
        let called_at = drops.count();
        loop {
            let (this, request, stale) = (self.clone(), asked.clone(), stale.take());
            let load = || async move { this.ask(&request, stale, until).await };
            let loaded = tokio::time::timeout_at(until.at, self.0.flights.join(&asked.key, load)).await;
            let late = || FetchError::TimedOut { url: redacted(&asked.url), within: until.within };
            let answer = loaded.unwrap_or_else(|_| Err(late()))?;
            // If this caller joined a request that was already in flight, the response may predate an
            // invalidation.
            if answer.invalidations_at_send >= called_at {
                return Ok(answer);
            }
            let names: Vec<String> = tags(answer.headers()).iter().map(|tag| tag_key(tag)).collect();
            let names = names.iter().map(String::as_str).chain([asked.store_key.as_str()]);
            if !drops.invalidated_since(answer.invalidations_at_send, names) {
                return Ok(answer);
            }
        }
    }

    /// How long the entry has been stale.
    pub(crate) fn stale_for(&self, found: &CacheEntry) -> Duration {
        Duration::from_millis(self.0.time.now_ms().saturating_sub(found.kept.fresh_until_ms))
    }
}

/// A cache entry that needs revalidation.
pub(crate) struct Stale {
    pub(crate) found: CacheEntry,
    pub(crate) headers: HeaderMap,
    /// The entry matches the current request.
    pub(crate) matches: bool,
    /// The entry is served if the origin fails.
    pub(crate) serves_on_error: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_named_by_its_headers() {
        let url = parse("http://a/#part").unwrap();
        let mut headers = HeaderMap::new();
        let plain = OriginRequest::new(&url, &headers).unwrap();
        assert_eq!(plain.key, "http://a/");
        headers.insert("accept", "*/*".parse().unwrap());
        headers = merged(&headers, &HeaderMap::new()).unwrap();
        assert_eq!(OriginRequest::new(&url, &headers).unwrap().key, plain.key, "it is what is sent anyway");
        headers.insert("accept-language", "de".parse().unwrap());
        assert_eq!(OriginRequest::new(&url, &headers).unwrap().key, "http://a/\naccept-language: de");
    }
}
