//! The age of responses, and its effect on freshness.

use std::sync::Arc;

use mnemon_http_cache::{HttpCache, Source};

use crate::cache;
use crate::faults::Settable;
use crate::origin::{Origin, head, request_header};
use crate::variants::single_header;

/// Fri, 15 Jan 2027 08:00:00 GMT.
const NOW_MS: u64 = 1_800_000_000_000;

#[tokio::test]
async fn the_initial_age_comes_from_age_and_date() {
    const FIELDS: [(&str, Source); 8] = [
        ("date: Fri, 15 Jan 2027 07:00:00 GMT", Source::Origin),
        ("date: Fri Jan 15 07:00:00 2027", Source::Origin),
        ("date: Fri, 15 Jan 2027 07:58:50 GMT", Source::Stale),
        ("date: Fri, 15 Jan 2027 07:59:30 GMT", Source::Cache),
        ("date: Fri, 15 Jan 2027 09:00:00 GMT", Source::Cache),
        ("age: 100, 0", Source::Origin),
        ("age: 99999999999999999999999", Source::Origin),
        ("age: old", Source::Cache),
    ];
    let origin = Origin::scripted(|request| {
        let (field, _) = FIELDS[request_header(request, "x-reply").parse::<usize>().unwrap()];
        head("200 OK", &format!("cache-control: max-age=60, stale-while-revalidate=30\r\n{field}\r\n"), b"")
    })
    .await;
    let (cache, _node) = cache(HttpCache::builder().clock(Settable(NOW_MS.into()))).await;
    for (number, (field, second)) in FIELDS.into_iter().enumerate() {
        let (url, headers) =
            (origin.url(&format!("/{number}")), single_header("x-reply", &number.to_string()));
        for source in [Source::Origin, second] {
            assert_eq!(cache.get_with(&url, &headers).await.unwrap().source(), source, "{field}");
        }
    }
}

#[tokio::test]
async fn a_304_replaces_age_and_date_and_a_hit_keeps_the_date() {
    let origin = Origin::scripted(|request| {
        if request.contains("if-none-match") {
            return head("304 Not Modified", "cache-control: max-age=60\r\n", b"");
        }
        head("200 OK", "etag: \"1\"\r\nage: 100\r\ndate: Fri, 15 Jan 2027 07:00:00 GMT\r\n", b"")
    })
    .await;
    let clock = Arc::new(Settable(NOW_MS.into()));
    let (cache, _node) = cache(HttpCache::builder().clock(clock.clone())).await;
    for source in [Source::Origin, Source::Revalidated] {
        assert_eq!(cache.get(&origin.url("/")).await.unwrap().source(), source);
    }
    clock.set(NOW_MS + 30_000);
    let hit = cache.get(&origin.url("/")).await.unwrap();
    assert_eq!(hit.source(), Source::Cache);
    assert_eq!(hit.headers()["date"], "Fri, 15 Jan 2027 08:00:00 GMT");
}

#[tokio::test]
async fn proxy_revalidate_applies_only_to_stale_responses() {
    let origin =
        Origin::scripted(|_| head("200 OK", "cache-control: max-age=60, proxy-revalidate\r\n", b"")).await;
    let clock = Arc::new(Settable(NOW_MS.into()));
    let (cache, _node) = cache(HttpCache::builder().clock(clock.clone())).await;
    let (lenient, authorised) =
        (single_header("cache-control", "max-stale"), single_header("authorization", "Bearer a"));
    for (elapsed_ms, source) in [(0, Source::Origin), (30_000, Source::Cache), (61_000, Source::Origin)] {
        clock.set(NOW_MS + elapsed_ms);
        assert_eq!(cache.get_with(&origin.url("/"), &lenient).await.unwrap().source(), source);
        assert_eq!(cache.get_with(&origin.url("/own"), &authorised).await.unwrap().source(), Source::Origin);
    }
}
