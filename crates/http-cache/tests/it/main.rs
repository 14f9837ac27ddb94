//! Tests the cache against a real server: reuse of responses and failure handling.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

mod age;
mod channels;
mod cluster;
mod codings;
mod credentials;
mod faults;
mod headers;
mod origin;
mod peers;
mod redirects;
mod stores;
mod tags;
mod variants;

use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon::Node;
use mnemon_http_cache::{Builder, FetchError, Fetched, HeaderMap, HttpCache, Source, Strategy};

use origin::Origin;

pub(crate) async fn cache(settings: Builder) -> (HttpCache, Node) {
    let node = Node::builder().start().await.unwrap();
    (settings.deadline(Duration::from_secs(20)).open(&node).await.unwrap(), node)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_response_is_revalidated_by_its_etag() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let url = origin.url("/tagged");
    assert_eq!(cache.get(&url).await.unwrap().source(), Source::Origin);
    let again = cache.get(&url).await.unwrap();
    assert_eq!((again.source(), again.body()), (Source::Revalidated, &b"tagged"[..]));
    assert_eq!(origin.hits(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_answer_is_given_while_the_next_one_is_on_its_way() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let url = origin.url("/counted");
    assert_eq!(cache.get(&url).await.unwrap().body(), b"1");
    let stale = cache.get(&url).await.unwrap();
    assert_eq!((stale.source(), stale.body()), (Source::Stale, &b"1"[..]));
    loop {
        let next = cache.get(&url).await.unwrap();
        assert_eq!(next.source(), Source::Stale);
        if next.body() != b"1" {
            break;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redirects_are_followed_and_cached_separately() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let answer = cache.get(&origin.url("/moved")).await.unwrap();
    assert_eq!((answer.url(), answer.source()), (origin.url("/fresh").as_str(), Source::Origin));
    assert_eq!(cache.get(&origin.url("/moved")).await.unwrap().source(), Source::Cache);
    assert_eq!(origin.hits(), 2, "the redirect and its end, once each");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failures_are_cached_only_if_configured() {
    let origin = Origin::start().await;
    let url = origin.url("/missing");
    let missing = FetchError::Status { url: url.clone(), status: 404 };
    let (forgetful, _node) = cache(HttpCache::builder()).await;
    let (careful, _other) = cache(HttpCache::builder().keep_failures(Duration::from_secs(60))).await;
    for (cache, hits) in [(forgetful, 2), (careful, 3)] {
        for _ in 0..2 {
            assert_eq!(cache.get(&url).await.unwrap_err(), missing);
        }
        assert_eq!(origin.hits(), hits);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_are_fetched_as_their_strategy_says() {
    let origin = Origin::start().await;
    let urls: Vec<String> = (0..20).map(|number| origin.url(&format!("/item/{number}"))).collect();
    let strategies = [Strategy::OneByOne, Strategy::Together, Strategy::InOrder(4), Strategy::AsTheyCome(4)];
    for (strategy, most) in strategies.into_iter().zip([1, 20, 4, 4]) {
        let (cache, _node) = cache(HttpCache::builder().requests_a_host(100)).await;
        origin.most.store(0, Ordering::SeqCst);
        let mut answers = cache.get_all(urls.clone(), strategy);
        let (mut given, mut left) = (Vec::new(), 20);
        while let Some(Fetched { url, answer, .. }) = answers.next().await {
            left -= 1;
            assert_eq!(answers.left(), left);
            assert!(url.ends_with(std::str::from_utf8(answer.unwrap().body()).unwrap()));
            given.push(url);
        }
        assert!(origin.most.load(Ordering::SeqCst) <= most, "{strategy:?}");
        if !matches!(strategy, Strategy::AsTheyCome(_)) {
            assert_eq!(given, urls, "{strategy:?}");
        }
        given.sort();
        let mut sorted = urls.clone();
        sorted.sort();
        assert_eq!(given, sorted);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn varying_by_a_reserved_header_creates_no_variants() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let mut headers = HeaderMap::new();
    for source in [Source::Origin, Source::Cache] {
        assert_eq!(cache.get_with(&origin.url("/packed"), &headers).await.unwrap().source(), source);
        headers.insert("accept-language", "de".parse().unwrap());
    }
}

#[tokio::test]
async fn an_invalid_url_is_named_in_the_error() {
    let (cache, _node) = cache(HttpCache::builder()).await;
    for url in ["", "example.com", "file:///etc/passwd", "ftp://example.com/", "http://"] {
        let refused = cache.get(url).await.unwrap_err();
        assert!(matches!(refused, FetchError::BadUrl { .. }), "{url}: {refused}");
    }
}
