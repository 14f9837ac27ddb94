//! The baseline: a simple HTTP cache built on `moka`, with the same HTTP client and RFC 9111 crate as Mnemon's.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::iter;
use http::response::Parts;
use http_cache_semantics::{BeforeRequest, CachePolicy};
use mnemon_http_cache::Strategy;
use moka::future::Cache;
use reqwest::Client;

use crate::clock::time_of_day;

/// A response with its caching policy.
struct CachedResponse {
    policy: CachePolicy,
    body: Bytes,
}

pub(super) struct BaselineCache {
    client: Client,
    answers: Cache<String, Arc<CachedResponse>>,
}

impl BaselineCache {
    pub(super) fn start() -> Result<Self, reqwest::Error> {
        // The client needs a crypto provider even without TLS. One may already be installed.
        let _ = mnemon_tls::crypto_provider().install_default();
        let weigh = |url: &String, kept: &Arc<CachedResponse>| {
            u32::try_from(url.len() + kept.body.len()).unwrap_or(u32::MAX)
        };
        let answers = Cache::builder().max_capacity(256 << 20).weigher(weigh).build();
        Ok(Self { client: Client::builder().build()?, answers })
    }

    pub(super) fn forget_all(&self) {
        self.answers.invalidate_all();
    }

    async fn get(&self, url: &str) -> Option<(Parts, Bytes)> {
        let request = http::Request::get(url).body(()).ok()?;
        if let Some(kept) = self.answers.get(url).await
            && let BeforeRequest::Fresh(head) = kept.policy.before_request(&request, time_of_day())
        {
            return Some((head, kept.body.clone()));
        }
        let load = async {
            let response = self.client.get(url).send().await?.error_for_status()?;
            let mut head = http::Response::new(());
            (*head.status_mut(), *head.headers_mut()) = (response.status(), response.headers().clone());
            let policy = CachePolicy::new(&request, &head);
            Ok::<_, reqwest::Error>(Arc::new(CachedResponse { policy, body: response.bytes().await? }))
        };
        let kept = self.answers.try_get_with(url.to_owned(), load).await.ok()?;
        match kept.policy.before_request(&request, time_of_day()) {
            BeforeRequest::Fresh(head) => Some((head, kept.body.clone())),
            BeforeRequest::Stale { .. } => None,
        }
    }

    /// Fetches all URLs and returns whether every fetch succeeded.
    pub(super) async fn get_all(&self, urls: &[String], strategy: Strategy) -> bool {
        let all = iter(urls).map(|url| self.get(url));
        let answers: Vec<_> = match strategy {
            Strategy::OneByOne => all.buffered(1).collect().await,
            Strategy::InOrder(count) => all.buffered(count).collect().await,
            Strategy::AsTheyCome(count) => all.buffer_unordered(count).collect().await,
            _ => all.buffered(urls.len()).collect().await,
        };
        answers.iter().all(Option::is_some)
    }
}
