//! Failing origins and cancelled callers.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mnemon::Clock;
use mnemon_http_cache::{AnswerStore, Claim, FetchError, HttpCache, Kept, Source, StoreFuture};
use mnemon_testkit::free_address;

use crate::cache;
use crate::origin::Origin;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broken_answers_are_errors_that_say_what_was_wrong() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder().retries(0).max_body(1 << 20)).await;
    for path in ["/short", "/chunks", "/noise", "/reset", "/endless-head"] {
        let failed = cache.get(&origin.url(path)).await.unwrap_err();
        assert!(matches!(failed, FetchError::Broken { .. }), "{path}: {failed}");
    }
    for path in ["/endless", "/bomb"] {
        let failed = cache.get(&origin.url(path)).await.unwrap_err();
        assert_eq!(failed, FetchError::TooLarge { url: origin.url(path), limit: 1 << 20 });
    }
    // Bytes after `Content-Length` belong to neither this response nor the next.
    for _ in 0..2 {
        assert_eq!(cache.get(&origin.url("/long")).await.unwrap().body(), b"ok");
    }
    let failed = cache.get(&origin.url("/loop")).await.unwrap_err();
    assert!(matches!(failed, FetchError::TooManyRedirects { .. }), "{failed}");
    let failed = cache.get(&origin.url("/abroad")).await.unwrap_err();
    assert!(failed.to_string().contains("only http and https"), "{failed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forbidden_hosts_are_never_contacted() {
    let origin = Origin::start().await;
    let none: [&str; 0] = [];
    let by_name = origin.url("/fresh").replace("127.0.0.1", "localhost");
    let (public, node) = cache(HttpCache::builder().only_hosts(["localhost", "127.0.0.1"], none)).await;
    for url in [&by_name, &origin.url("/fresh")] {
        let failed = public.get(url).await.unwrap_err();
        assert!(matches!(failed, FetchError::Forbidden { .. }), "{failed}");
        assert!(failed.to_string().contains("private network"), "{failed}");
    }
    assert_eq!(origin.hits(), 0);

    let settings = HttpCache::builder().only_hosts(none, ["localhost"]);
    let private = settings.open(&node).await.unwrap();
    assert_eq!(private.get(&by_name).await.unwrap().body(), b"{}");
    let led = private.get(&by_name.replace("/fresh", "/elsewhere")).await.unwrap_err();
    assert!(matches!(&led, FetchError::Forbidden { url, .. } if url.contains("127.0.0.2")), "{led}");
    // A forbidden URL is refused even if another cache has stored its response in the same table.
    HttpCache::open(&node).await.unwrap().get(&origin.url("/fresh")).await.unwrap();
    assert!(matches!(private.get(&origin.url("/fresh")).await, Err(FetchError::Forbidden { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreachable_origin_is_named_in_the_error() {
    let closed = free_address();
    let (cache, _node) = cache(HttpCache::builder()).await;
    let failed = cache.get(&format!("http://{closed}/")).await.unwrap_err();
    assert!(matches!(failed, FetchError::Unreachable { .. }), "{failed}");
    assert!(failed.to_string().contains(&closed.to_string()), "{failed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_request_is_repeated_as_often_as_allowed() {
    for (retries, succeeds) in [(1, false), (2, true)] {
        let origin = Origin::start().await;
        let (cache, _node) = cache(HttpCache::builder().retries(retries)).await;
        assert_eq!(cache.get(&origin.url("/broken-twice")).await.is_ok(), succeeds);
        assert_eq!(origin.hits(), 1 + retries as usize);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_past_the_limit_of_a_host_wait_and_those_to_another_do_not() {
    let (busy, other) = (Origin::start().await, Origin::start().await);
    let (cache, _node) = cache(HttpCache::builder().requests_a_host(1)).await;
    let ask = |path: &str| {
        let (cache, url) = (cache.clone(), busy.url(path));
        tokio::spawn(async move { cache.get(&url).await })
    };
    let first = ask("/waits");
    while busy.hits() == 0 {
        tokio::task::yield_now().await;
    }
    let second = ask("/fresh");
    for number in 0..20 {
        cache.get(&other.url(&format!("/{number}")).replace("127.0.0.1", "localhost")).await.unwrap();
    }
    assert_eq!(busy.hits(), 1);
    busy.release_responses.notify_one();
    assert!(first.await.unwrap().is_ok() && second.await.unwrap().is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_origins_are_given_up_in_time() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let brief = HttpCache::builder().deadline(Duration::from_millis(50)).open(&_node).await.unwrap();
    for path in ["/silent", "/slow-head", "/stops", "/drips"] {
        let failed = brief.get(&origin.url(path)).await.unwrap_err();
        assert!(matches!(failed, FetchError::TimedOut { .. }), "{path}: {failed}");
    }
    assert!(cache.get(&origin.url("/fresh")).await.is_ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_callers_share_one_request_even_if_the_first_cancels() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let url = origin.url("/waits");
    let ask = || {
        let (cache, url) = (cache.clone(), url.clone());
        tokio::spawn(async move { cache.get(&url).await })
    };
    let first = ask();
    while origin.hits() == 0 {
        tokio::task::yield_now().await;
    }
    let others: Vec<_> = (0..1_000).map(|_| ask()).collect();
    first.abort();
    assert!(first.await.unwrap_err().is_cancelled());
    origin.release_responses.notify_one();
    for other in others {
        assert_eq!(other.await.unwrap().unwrap().body(), b"late");
    }
    assert_eq!(origin.hits(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_answer_helps_when_the_origin_has_failed_if_that_is_allowed() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    for path in ["/survivor", "/strict"] {
        assert_eq!(cache.get(&origin.url(path)).await.unwrap().source(), Source::Origin);
    }
    origin.is_down.store(true, Ordering::SeqCst);
    let old = cache.get(&origin.url("/survivor")).await.unwrap();
    assert_eq!((old.source(), old.body()), (Source::Stale, &b"old"[..]));
    assert_eq!(old.failure(), Some(&FetchError::Status { url: origin.url("/survivor"), status: 503 }));
    let refused = cache.get(&origin.url("/strict")).await.unwrap_err();
    assert_eq!(refused, FetchError::Status { url: origin.url("/strict"), status: 503 });
    let keeping = HttpCache::builder().keep_failures(Duration::from_secs(60)).open(&_node).await.unwrap();
    for _ in 0..2 {
        let old = keeping.get(&origin.url("/survivor")).await.unwrap();
        assert_eq!(old.body(), b"old", "a kept failure does not take its place");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unusual_headers_are_understood() {
    let origin = Origin::start().await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    for (path, second) in [
        ("/nameless", Source::Revalidated),
        ("/other", Source::Origin),
        ("/ancient", Source::Origin),
        ("/forever", Source::Cache),
    ] {
        let first = cache.get(&origin.url(path)).await.unwrap();
        let again = cache.get(&origin.url(path)).await.unwrap();
        assert_eq!((again.source(), again.body()), (second, first.body()), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_goes_back_keeps_no_answer_longer() {
    let origin = Origin::start().await;
    let noon_ms = 1_800_000_000_000;
    let clock = Arc::new(Settable(noon_ms.into()));
    let (cache, _node) = cache(HttpCache::builder().clock(clock.clone())).await;
    let url = origin.url("/fresh");
    assert_eq!(cache.get(&url).await.unwrap().source(), Source::Origin);
    // This is within the tolerated clock skew between nodes.
    clock.set(noon_ms - 5_000);
    assert_eq!(cache.get(&url).await.unwrap().source(), Source::Cache);
    clock.set(noon_ms - 3_600_000);
    assert_eq!(cache.get(&url).await.unwrap().source(), Source::Origin);
    clock.set(noon_ms - 3_600_000 + 59_000);
    assert_eq!(cache.get(&url).await.unwrap().source(), Source::Cache);
    clock.set(noon_ms - 3_600_000 + 61_000);
    assert_eq!(cache.get(&url).await.unwrap().source(), Source::Origin);
}

#[tokio::test]
async fn the_origin_is_used_if_the_store_does_not_respond() {
    let origin = Origin::start().await;
    let cache = HttpCache::builder().deadline(Duration::from_secs(4)).over(Arc::new(Unresponsive)).unwrap();
    let answer = cache.get(&origin.url("/moved")).await.unwrap();
    assert_eq!((answer.source(), answer.body()), (Source::Origin, &b"{}"[..]));
}

/// A store whose operations never complete.
struct Unresponsive;

impl AnswerStore for Unresponsive {
    fn read<'s>(&'s self, _: &'s str) -> StoreFuture<'s, Option<Kept>> {
        Box::pin(pending())
    }

    fn write<'s>(&'s self, _: &'s Kept, _: Duration) -> StoreFuture<'s, ()> {
        Box::pin(pending())
    }

    fn remove<'s>(&'s self, _: &'s str) -> StoreFuture<'s, ()> {
        Box::pin(pending())
    }

    fn clear(&self) -> StoreFuture<'_, ()> {
        Box::pin(pending())
    }

    fn claim<'s>(&'s self, _: &'s str, _: &'s str) -> StoreFuture<'s, Claim> {
        Box::pin(pending())
    }
}

/// A clock that can be set back.
pub(crate) struct Settable(pub(crate) AtomicU64);

impl Settable {
    pub(crate) fn set(&self, now_ms: u64) {
        self.0.store(now_ms, Ordering::SeqCst);
    }
}

impl Clock for Settable {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}
