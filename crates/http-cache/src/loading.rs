//! Fetching from an origin and storing the response. Of the caches that share a store, only one sends the
//! request.

use std::time::Duration;

use reqwest::StatusCode;
use tokio::time::{Instant, interval, sleep, timeout};

use crate::answer::{Answer, Source};
use crate::answer_index::NewResponse;
use crate::cache::{HttpCache, Stale};
use crate::error::FetchError;
use crate::freshness::{MAX_FRESHNESS, add_missing_validators, is_fresh, renewed, stale_head, time_at};
use crate::origin::Deadline;
use crate::request::{OriginRequest, redacted};
use crate::store::{CLAIM_TIME, Claim};
use crate::terms::has_vary_wildcard;

/// The timeout for asking the shared store which cache sends a request. A store that takes longer is assumed
/// to have lost its quorum.
const CLAIM_WITHIN: Duration = Duration::from_secs(3);
/// The initial and the maximum interval for polling whether another cache has stored the response.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(20)];

impl HttpCache {
    /// Returns the origin's response, fetched by this cache or by another cache that shares the store.
    pub(crate) async fn ask(
        &self,
        asked: &OriginRequest,
        stale: Option<Stale>,
        until: Deadline,
    ) -> Result<Answer, FetchError> {
        let [mut pause, longest] = POLL_INTERVALS;
        loop {
            let Some(claim) = self.claim(&asked.key, until).await else {
                return Ok(self.fetch_from_origin(asked, stale, until).await?.0);
            };
            // Look in the store again, even if it is not shared: another request may have completed since
            // this caller's cache miss.
            if let Some(answer) =
                self.find_newer_response(asked, stale.as_ref(), pause > POLL_INTERVALS[0], until).await
            {
                if claim == Claim::Own {
                    self.release(&asked.key, true, until).await;
                }
                return answer;
            }
            if claim == Claim::Alone {
                return Ok(self.fetch_from_origin(asked, stale, until).await?.0);
            }
            if claim == Claim::Own {
                break;
            }
            if Instant::now() + pause > until.at {
                return Err(FetchError::TimedOut { url: redacted(&asked.url), within: until.within });
            }
            sleep(pause).await;
            pause = longest.min(pause * 2);
        }
        let prolong = async {
            let mut again = interval(CLAIM_TIME / 3);
            again.tick().await;
            loop {
                again.tick().await;
                self.claim(&asked.key, until).await;
            }
        };
        let answered = tokio::select! {
            answered = self.fetch_from_origin(asked, stale, until) => answered,
            () = prolong => Err(FetchError::Stopped),
        };
        self.release(&asked.key, matches!(answered, Ok((_, true))), until).await;
        Ok(answered?.0)
    }

    /// Asks the store whether this cache or another one should send the request. Returns `None` if the store
    /// fails, in which case every cache fetches independently.
    async fn claim(&self, request: &str, until: Deadline) -> Option<Claim> {
        let claim = self.0.answer_index.store.claim(request, &self.0.name);
        match timeout(CLAIM_WITHIN, self.0.store_waits.limit(until, claim)).await {
            Ok(Ok(claim)) => Some(claim),
            Ok(Err(cause)) => {
                // Log only the first line. The headers that follow the URL may be sensitive.
                tracing::debug!(url = request.lines().next(), %cause, "cannot coordinate this fetch with other nodes; they may fetch the same URL too");
                None
            }
            Err(_) => None,
        }
    }

    async fn release(&self, request: &str, is_kept: bool, until: Deadline) {
        let release = self.0.answer_index.store.release(request, is_kept);
        if let Ok(Err(cause)) = timeout(CLAIM_WITHIN, self.0.store_waits.limit(until, release)).await {
            tracing::debug!(url = request.lines().next(), %cause, "cannot notify other nodes that this fetch has finished; they may keep waiting for it");
        }
    }

    /// Returns the response that another request has stored since this caller's lookup, if any.
    async fn find_newer_response(
        &self,
        asked: &OriginRequest,
        stale: Option<&Stale>,
        has_waited: bool,
        until: Deadline,
    ) -> Option<Result<Answer, FetchError>> {
        let headers = asked.request.headers();
        let found = self.find(&asked.store_key, headers, until).await.ok()??;
        if stale.is_some_and(|stale| stale.found.kept.policy == found.kept.policy) {
            return None;
        }
        let policies = &self.0.answer_index.policies;
        let Some(policy) = policies.of(&found.kept.url, &found.kept.policy) else {
            let failed = FetchError::Status { url: redacted(&asked.url), status: found.kept.status };
            return (self.stale_for(&found) == Duration::ZERO).then_some(Err(failed));
        };
        let now_ms = self.0.time.now_ms();
        // If the caller's earlier lookup failed, this may be an old, stale entry instead of a new response.
        if stale.is_none() && !has_waited && !is_fresh(&found, headers, now_ms) {
            return None;
        }
        // Some responses may be served only to the caller that requested them.
        stale_head(&policy, &asked.request, time_at(now_ms))?;
        Some(Ok(Answer::kept(found, policies, headers, Source::Cache, now_ms)))
    }

    /// Fetches from the origin. The flag is `true` if other waiting caches can read the response from the
    /// store.
    async fn fetch_from_origin(
        &self,
        asked: &OriginRequest,
        stale: Option<Stale>,
        until: Deadline,
    ) -> Result<(Answer, bool), FetchError> {
        let OriginRequest { url, store_key, request, .. } = asked;
        let invalidations_at_send = self.0.answer_index.drops.count();
        let headers = stale.as_ref().map_or(request.headers(), |stale| &stale.headers);
        let (mut head, mut body, mut delay) = self.0.origins.get(url, headers, until).await?;
        add_missing_validators(&mut head, headers);
        let serves_on_error = stale.as_ref().is_some_and(|stale| stale.serves_on_error);
        let old = stale.filter(|stale| stale.matches);
        let kept = old.as_ref().map(|old| &old.found.kept);
        let policy = kept.and_then(|kept| self.0.answer_index.policies.of(&kept.url, &kept.policy));
        let mut now = self.0.time.now();
        let mut found = renewed(policy.as_deref(), request, &head, now, delay);
        if head.status == StatusCode::NOT_MODIFIED && !found.2 {
            // The 304 does not match the stored entry. Repeat the request unconditionally.
            (head, body, delay) = self.0.origins.get(url, request.headers(), until).await?;
            now = self.0.time.now();
            found = renewed(None, request, &head, now, delay);
        }
        let (policy, head, is_unchanged) = found;
        let is_good = head.status.is_success() || head.status.is_redirection();
        // The new response cannot be stored, so remove the old entry. Otherwise it could still be served.
        if let Some(kept) = kept.filter(|_| is_good && !policy.is_storable()) {
            let (this, key) = (self.clone(), kept.url.clone());
            let remove = async move { this.0.answer_index.store.remove(&key).await };
            if let Err(cause) = self.0.store_waits.limit_write(until, remove).await {
                tracing::warn!(url = redacted(url), %cause, "cannot remove a superseded response");
            }
        }
        let (source, body) = match old {
            Some(old) if is_unchanged => (Source::Revalidated, old.found.kept.body),
            _ => (Source::Origin, body),
        };
        let age = policy.age(now);
        let is_for_others = stale_head(&policy, request, now).is_some();
        // `Vary: *` forbids reuse, but the policy misses the `*` if the header also lists other names.
        let fits_others = !has_vary_wildcard(&head.headers);
        let fresh_for =
            if fits_others { policy.time_to_live(now).min(MAX_FRESHNESS) } else { Duration::ZERO };
        let terms = if is_good {
            policy.is_storable().then_some((Some(policy), fresh_for))
        } else {
            self.0.failures.filter(|_| !serves_on_error).map(|time| (None, time))
        };
        let mut is_kept = false;
        if let Some((policy, fresh_for)) = terms {
            let body = if is_good { body.clone() } else { bytes::Bytes::new() };
            let fresh = NewResponse {
                url: store_key.clone(),
                request: request.clone(),
                head: head.clone(),
                policy,
                body,
                fresh_for,
                now,
                invalidations_at_send,
            };
            let this = self.clone();
            let keep = async move { this.0.answer_index.keep(fresh).await };
            is_kept = self.0.store_waits.limit_write(until, keep).await.unwrap_or_else(|cause| {
                tracing::warn!(url = redacted(url), %cause, "cannot store a response");
                false
            });
        }
        let (url, status, headers) = (redacted(url), head.status.as_u16(), head.headers.into());
        let answer = Answer { url, status, headers, body, source, age, invalidations_at_send, failure: None };
        Ok((answer, is_kept && is_for_others))
    }
}
