//! Cache entries: one response per variant of a URL, looked up by request and invalidated by URL or tag.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http_cache_semantics::CachePolicy;
use reqwest::header::HeaderMap;

use crate::answer::is_redirect;
use crate::drops::InvalidationLog;
use crate::error::FetchError;
use crate::freshness::{Head, Request, lifetime, to_ms};
use crate::marks::{Marks, mark_keys};
use crate::policies::{Policies, StoredFields, lines};
use crate::store::{AnswerStore, Kept, failed};
use crate::terms::{EntryMetadata, VERSION, tags, unique, varies};

/// The stored responses of one cache.
pub(crate) struct AnswerIndex {
    pub(crate) store: Arc<dyn AnswerStore>,
    pub(crate) drops: InvalidationLog,
    pub(crate) marks: Marks,
    pub(crate) policies: Arc<Policies>,
    /// How long a stale response is retained so that it can be revalidated by its `ETag` or date.
    pub(crate) stale_retention: Duration,
}

/// A cache entry with its decoded metadata.
#[derive(Clone)]
pub(crate) struct CacheEntry {
    pub(crate) kept: Kept,
    pub(crate) terms: EntryMetadata,
}

impl CacheEntry {
    /// Returns `None` if the entry was written in another format version.
    fn new(kept: Kept) -> Option<Self> {
        let terms: EntryMetadata = serde_json::from_slice(lines(&kept.policy)?.0).ok()?;
        // Earlier releases stored a `Location` that was not ASCII as an empty list.
        if is_redirect(kept.status) && StoredFields::of(&kept.policy).location.is_array() {
            return None;
        }
        (terms.version == VERSION).then_some(Self { kept, terms })
    }

    /// The age of the response at `now_ms`.
    pub(crate) fn age(&self, now_ms: u64) -> Duration {
        Duration::from_millis(now_ms.saturating_sub(self.terms.at_ms).saturating_add(self.terms.age_ms))
    }
}

/// A response to be stored.
pub(crate) struct NewResponse {
    pub(crate) url: String,
    pub(crate) request: Request,
    pub(crate) head: Head,
    /// The caching policy, or `None` for a failure response.
    pub(crate) policy: Option<CachePolicy>,
    pub(crate) body: Bytes,
    pub(crate) fresh_for: Duration,
    pub(crate) now: SystemTime,
    /// The cache's invalidation count when the request was sent. The response is not stored if it has been
    /// invalidated since then.
    pub(crate) invalidations_at_send: u64,
}

/// Serialises the metadata and the policy as the two JSON lines that [`lines`] splits.
fn text(terms: &EntryMetadata, policy: Option<&CachePolicy>) -> serde_json::Result<Bytes> {
    let mut text = serde_json::to_vec(terms)?;
    text.push(b'\n');
    if let Some(policy) = policy {
        serde_json::to_writer(&mut text, policy)?;
    }
    Ok(text.into())
}

/// The name of a tag in the invalidation log. It cannot collide with a URL.
pub(crate) fn tag_key(tag: &str) -> String {
    format!("tag:{tag}")
}

impl AnswerIndex {
    /// Looks up the entry for a request with these headers.
    pub(crate) async fn find(
        &self,
        url: &str,
        headers: &HeaderMap,
    ) -> Result<Option<CacheEntry>, FetchError> {
        let Some(mut found) = self.read(url).await? else { return Ok(None) };
        if !found.terms.select(headers) {
            let Some(variant) = self.read(&found.terms.variant(url, headers)).await? else { return Ok(None) };
            if variant.terms.family != found.terms.family || !variant.terms.select(headers) {
                return Ok(None);
            }
            found = variant;
        }
        for (key, mark) in &found.terms.tags {
            let now = self.store.read(key).await?;
            if now.is_none_or(|now| now.body != mark.as_bytes()) {
                return Ok(None);
            }
        }
        Ok(Some(found))
    }

    async fn read(&self, key: &str) -> Result<Option<CacheEntry>, FetchError> {
        Ok(self.store.read(key).await?.and_then(CacheEntry::new))
    }

    /// Stores a response unless it was invalidated after the request was sent. Returns whether it was stored.
    pub(crate) async fn keep(&self, fresh: NewResponse) -> Result<bool, FetchError> {
        let NewResponse { url, request, head, policy, body, fresh_for, now, invalidations_at_send } = fresh;
        let (url, request, head) = (url.as_str(), &request, &head);
        let varies = varies(&head.headers, request.headers());
        let (mut key, mut family) = (url.to_owned(), String::new());
        if !varies.is_empty() {
            let first = self.read(url).await?.filter(|first| first.terms.vary_by(&varies));
            family = first.as_ref().map_or_else(unique, |first| first.terms.family.clone());
            if let Some(first) = first.filter(|first| !first.terms.select(request.headers())) {
                key = first.terms.variant(url, request.headers());
            }
        }
        let now_ms = to_ms(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        let names = tags(&head.headers);
        let mut marked = Vec::with_capacity(names.len());
        for tag in &names {
            marked.push(self.marks.of(&*self.store, tag, now_ms).await?);
        }
        let is_dropped = || {
            let keys: Vec<String> = names.iter().map(|tag| tag_key(tag)).collect();
            self.drops.invalidated_since(invalidations_at_send, keys.iter().map(String::as_str).chain([url]))
        };
        if is_dropped() {
            return Ok(false);
        }
        let kept_for = if policy.is_some() { fresh_for + self.stale_retention } else { fresh_for };
        let age_ms = policy.as_ref().map_or(0, |policy| to_ms(policy.age(now)));
        // A response that arrives stale has already used up part of its grace periods.
        let stale_ms =
            if fresh_for.is_zero() { age_ms.saturating_sub(to_ms(lifetime(request, head, now))) } else { 0 };
        let terms = EntryMetadata { version: VERSION, at_ms: now_ms, age_ms, varies, family, tags: marked };
        let kept = Kept {
            url: key,
            policy: text(&terms, policy.as_ref()).map_err(failed)?,
            status: head.status.as_u16(),
            fresh_until_ms: now_ms.saturating_add(to_ms(fresh_for)).saturating_sub(stale_ms),
            body,
        };
        self.store.write(&kept, kept_for).await?;
        if is_dropped() {
            // An invalidation raced with the write and may have reached the store first, so undo the write.
            self.store.remove(&kept.url).await?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Invalidates all variants of a URL.
    pub(crate) async fn remove(&self, url: &str) -> Result<(), FetchError> {
        // Record the invalidation first. Responses to requests sent after this point may be stored.
        self.drops.add(Some(url));
        self.store.remove(url).await
    }

    /// Invalidates all responses with a tag.
    pub(crate) async fn remove_tag(&self, tag: &str) -> Result<(), FetchError> {
        self.drops.add(Some(&tag_key(tag)));
        let [even, odd] = mark_keys(tag);
        let ((), ()) = tokio::try_join!(self.store.remove(&even), self.store.remove(&odd))?;
        Ok(())
    }

    pub(crate) async fn clear(&self) -> Result<(), FetchError> {
        self.drops.add(None);
        self.store.clear().await
    }
}
