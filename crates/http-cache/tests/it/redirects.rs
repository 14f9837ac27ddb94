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
