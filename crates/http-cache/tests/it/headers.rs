//! Header fields take effect regardless of their spelling and of which response carries them.

use mnemon_http_cache::{Answer, HttpCache, Kept, Source};

use crate::cache;
use crate::origin::{Origin, head, request_header};
use crate::variants::single_header;

#[tokio::test]
async fn directives_are_case_insensitive() {
    let origin = Origin::scripted(|request| {
        let fields = format!(
            "last-modified: Mon, 01 Jan 2001 00:00:00 GMT\r\n{}\r\n",
            request_header(request, "x-reply")
        );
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
                cache.get_with(&url, &single_header("x-reply", field)).await.unwrap().source(),
                source,
                "{field}"
            );
        }
    }
    for name in ["cache-control", "pragma"] {
        let mut headers = single_header("x-reply", "cache-control: max-age=600");
        headers.extend(single_header(name, "No-Cache"));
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

fn lines<'a>(answer: &'a Answer, name: &str) -> Vec<&'a str> {
    answer.headers().get_all(name).iter().map(|line| line.to_str().unwrap()).collect()
}

#[tokio::test]
async fn repeated_header_lines_survive_a_304() {
    let origin = Origin::scripted(|request| {
        let fields = "etag: \"1\"\r\ncache-control: public\r\ncache-control: max-age=600\r\n\
                      vary: accept-encoding\r\nvary: accept-language\r\nvary: x-plan\r\n\
                      cache-tag: a\r\ncache-tag: b\r\ncache-tag: c\r\nset-cookie: a=1\r\nset-cookie: b=2\r\n";
        match (request.contains("if-none-match"), request.starts_with("get /bare")) {
            (true, true) => head("304 Not Modified", "", b""),
            (true, false) => head("304 Not Modified", fields, b""),
            (false, _) => head("200 OK", fields, request_header(request, "accept-language").as_bytes()),
        }
    })
    .await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let (german, english) = (single_header("accept-language", "de"), single_header("accept-language", "en"));
    let mut revalidate = german.clone();
    revalidate.insert("cache-control", "no-cache".parse().unwrap());
    for url in [origin.url("/repeats"), origin.url("/bare")] {
        let steps = [(&german, Source::Origin), (&revalidate, Source::Revalidated), (&german, Source::Cache)];
        for (headers, source) in steps {
            let answer = cache.get_with(&url, headers).await.unwrap();
            assert_eq!((answer.source(), answer.body()), (source, &b"de"[..]), "{url}");
            assert_eq!(lines(&answer, "cache-control").join(", "), "public, max-age=600", "{url} {source:?}");
            assert_eq!(lines(&answer, "set-cookie"), ["a=1", "b=2"], "{url} {source:?}");
        }
        assert_eq!(cache.get_with(&url, &english).await.unwrap().body(), b"en", "{url}");
        cache.forget_tag("b").await.unwrap();
        assert_eq!(cache.get_with(&url, &german).await.unwrap().source(), Source::Origin, "{url}");
    }
}

#[tokio::test]
async fn a_304_with_no_store_removes_the_stored_response() {
    let origin = Origin::scripted(|request| {
        if request.contains("if-none-match") {
            return head("304 Not Modified", "cache-control: no-store\r\n", b"");
        }
        head("200 OK", "etag: \"1\"\r\nexpires: Thu, 01 Jan 2099 00:00:00 GMT\r\n", b"body")
    })
    .await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    let url = origin.url("/");
    assert_eq!(cache.get(&url).await.unwrap().source(), Source::Origin);
    let answer = cache.get_with(&url, &single_header("cache-control", "no-cache")).await.unwrap();
    assert_eq!((answer.source(), answer.body()), (Source::Revalidated, &b"body"[..]));
    assert_eq!(lines(&answer, "content-length"), ["4"]);
    assert_eq!(cache.get(&url).await.unwrap().source(), Source::Origin);
}
