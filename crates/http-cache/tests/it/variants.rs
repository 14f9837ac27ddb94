//! Responses that vary by request headers, and invalidation of responses in flight.

use mnemon_http_cache::{FetchError, HeaderMap, HttpCache, Source};

use crate::cache;
use crate::origin::Origin;

pub(crate) fn single_header(name: &'static str, value: &str) -> HeaderMap {
    HeaderMap::from_iter([(name.parse().unwrap(), value.as_bytes().try_into().unwrap())])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn variants_are_cached_separately_and_invalidated_together() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let url = origin.url("/language");
    let get = async |language: &str| {
        let answer = cache.get_with(&url, &single_header("accept-language", language)).await.unwrap();
        assert_eq!(answer.body(), language.as_bytes());
        answer.source()
    };
    for source in [Source::Origin, Source::Cache, Source::Cache] {
        for language in ["de", "en", "fr"] {
            assert_eq!(get(language).await, source, "{language}");
        }
        assert_eq!(cache.get(&url).await.unwrap().body(), b"nothing");
    }
    assert_eq!(origin.hits(), 4);
    cache.forget(&url).await.unwrap();
    for source in [Source::Origin, Source::Cache] {
        for language in ["fr", "en", "de"] {
            assert_eq!(get(language).await, source, "{language}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn headers_reach_the_host_that_they_are_for_and_no_other() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder().headers(single_header("authorization", "mine"))).await;
    assert_eq!(cache.get(&origin.url("/secret")).await.unwrap().body(), b"mine");
    let other =
        cache.get_with(&origin.url("/secret"), &single_header("authorization", "yours")).await.unwrap();
    assert_eq!(other.body(), b"yours");
    assert_eq!(cache.get(&origin.url("/leads-on")).await.unwrap().body(), b"nothing");
    let refused =
        cache.get_with(&origin.url("/fresh"), &single_header("range", "bytes=0-1")).await.unwrap_err();
    assert_eq!(refused, FetchError::BadHeader { name: "range".to_owned() });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_with_a_tag_is_dropped_by_it() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let sources = async || {
        let [news, weather] = ["/news", "/weather"].map(|path| origin.url(path));
        [cache.get(&news).await.unwrap().source(), cache.get(&weather).await.unwrap().source()]
    };
    let (asked, kept) = (Source::Origin, Source::Cache);
    assert_eq!(sources().await, [asked, asked]);
    assert_eq!(sources().await, [kept, kept]);
    cache.forget_tag("news").await.unwrap();
    assert_eq!(sources().await, [asked, kept]);
    cache.forget_named(&format!("unknown,weather {}", origin.url("/news"))).await.unwrap();
    assert_eq!(sources().await, [asked, asked]);
    cache.forget_tag("all").await.unwrap();
    assert_eq!(sources().await, [asked, asked]);
    cache.forget_named("*").await.unwrap();
    assert_eq!(sources().await, [asked, asked]);
    assert_eq!(sources().await, [kept, kept]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_that_was_asked_for_before_a_drop_is_neither_kept_nor_given_to_later_callers() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let url = origin.url("/waits");
    let ask = || {
        let (cache, url) = (cache.clone(), url.clone());
        tokio::spawn(async move { cache.get(&url).await.unwrap().source() })
    };
    let hits = async |hits| {
        while origin.hits() < hits {
            tokio::task::yield_now().await;
        }
    };
    let first = ask();
    hits(1).await;
    cache.forget(&url).await.unwrap();
    let second = ask();
    origin.release_responses.notify_one();
    assert_eq!(first.await.unwrap(), Source::Origin);
    hits(2).await;
    origin.release_responses.notify_one();
    assert_eq!(second.await.unwrap(), Source::Origin);
    assert_eq!(ask().await.unwrap(), Source::Cache);
}
