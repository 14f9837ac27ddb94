//! Header fields count however they are spelled, and whichever response carries them.

use mnemon_http_cache::{HttpCache, Kept, Source};

use crate::cache;
use crate::origin::{Origin, head, said};
use crate::variants::says;

#[tokio::test]
async fn directives_are_case_insensitive() {
    let origin = Origin::scripted(|request| {
        let fields =
            format!("last-modified: Mon, 01 Jan 2001 00:00:00 GMT\r\n{}\r\n", said(request, "x-reply"));
        head("200 OK", &fields.to_ascii_uppercase(), b"")
    })
    .await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let table = [
        ("cache-control: no-store", Source::Origin),
        ("cache-control: no-store, note=é", Source::Origin),
        ("cache-control: no-cache", Source::Origin),
        ("cache-control: private, max-age=600", Source::Origin),
        ("cache-control: max-age=0", Source::Origin),
        ("pragma: no-cache", Source::Origin),
        ("cache-control: max-age=600", Source::Cache),
    ];
    let url = origin.url("/");
    for (field, second) in table {
        for source in [Source::Origin, second] {
            assert_eq!(
                cache.get_with(&url, &says("x-reply", field)).await.unwrap().source(),
                source,
                "{field}"
            );
        }
    }
    for name in ["cache-control", "pragma"] {
        let mut headers = says("x-reply", "cache-control: max-age=600");
        headers.extend(says(name, "No-Cache"));
        assert_eq!(cache.get_with(&url, &headers).await.unwrap().source(), Source::Origin, "{name}");
    }
}

#[tokio::test]
async fn an_entry_stored_without_normalised_headers_is_fetched_again() {
    let origin = Origin::start().await;
    let node = mnemon::Node::builder().start().await.unwrap();
    let store = HttpCache::builder().open_store(&node).await.unwrap();
    let url = origin.url("/fresh");
    let (policy, body) = ("{\"at_ms\":1}\n".into(), "private".into());
    let old = Kept { url: url.clone(), policy, status: 200, fresh_until_ms: 1 << 60, body };
    store.write(&old, std::time::Duration::from_secs(600)).await.unwrap();
    let cache = HttpCache::builder().over(store).unwrap();
    for source in [Source::Origin, Source::Cache] {
        let answer = cache.get(&url).await.unwrap();
        assert_eq!((answer.source(), answer.body()), (source, &b"{}"[..]));
    }
}
