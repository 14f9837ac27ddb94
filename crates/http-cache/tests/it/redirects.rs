//! Redirects.

use mnemon_http_cache::{HttpCache, Source};

use crate::cache;
use crate::origin::{Origin, head};

#[tokio::test]
async fn a_redirect_to_a_non_ascii_path_is_followed_and_cached() {
    let origin = Origin::scripted(|request| {
        let status = if request.starts_with("get /old") { "301 Moved Permanently" } else { "200 OK" };
        head(status, "location: /café%20a?q=é\r\ncache-control: max-age=60\r\n", b"")
    })
    .await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    for source in [Source::Origin, Source::Cache] {
        let answer = cache.get(&origin.url("/old")).await.unwrap();
        assert_eq!((answer.url(), answer.source()), (origin.url("/caf%C3%A9%20a?q=%C3%A9").as_str(), source));
    }
    assert_eq!(origin.hits(), 2);
}

#[tokio::test]
async fn invalidating_a_redirect_drops_its_targets() {
    let origin = Origin::scripted(|request| match request.split(' ').nth(1).unwrap() {
        "/cached" => head("301 Moved Permanently", "location: /end\r\ncache-control: max-age=60\r\n", b""),
        "/uncached" => head("302 Found", "location: /end\r\n", b""),
        "/chain" => head("302 Found", "location: /uncached\r\n", b""),
        "/loop" => head("302 Found", "location: /loop\r\ncache-control: max-age=60\r\n", b""),
        _ => head("200 OK", "cache-control: max-age=60\r\n", b""),
    })
    .await;
    let (cache, node) = cache(HttpCache::builder()).await;
    let other = HttpCache::open(&node).await.unwrap();
    for path in ["/cached", "/chain", "/uncached"] {
        cache.get(&origin.url(path)).await.unwrap();
        other.forget(&origin.url(path)).await.unwrap();
        assert_eq!(cache.get(&origin.url("/end")).await.unwrap().source(), Source::Origin, "{path}");
    }
    cache.get(&origin.url("/loop")).await.unwrap_err();
    cache.forget(&origin.url("/loop")).await.unwrap();
    assert_eq!(cache.get(&origin.url("/end")).await.unwrap().source(), Source::Cache);
}
