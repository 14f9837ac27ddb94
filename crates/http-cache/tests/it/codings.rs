//! Content codings.

use std::io::Write as _;

use mnemon_http_cache::{FetchError, HttpCache, Source};

use crate::cache;
use crate::origin::{Origin, head, request_header};

fn member(text: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text).unwrap();
    encoder.finish().unwrap()
}

fn respond(request: &str) -> Vec<u8> {
    assert_eq!(request_header(request, "accept-encoding"), "gzip");
    let members = [member(b"one"), member(b""), member(b"two")].concat();
    let (coding, body) = match request.split(' ').nth(1).unwrap() {
        "/alias" => ("X-Gzip", members),
        "/padded" => ("gzip", [members, vec![0; 4]].concat()),
        "/truncated" => ("gzip", members[..members.len() - 4].to_vec()),
        "/large" => ("gzip", members.repeat(2)),
        "/stacked" => ("gzip\r\ncontent-encoding: br", b"opaque".to_vec()),
        "/brotli" => ("br", b"opaque".to_vec()),
        _ => ("gzip", members),
    };
    head("200 OK", &format!("cache-control: max-age=60\r\ncontent-encoding: {coding}\r\n"), &body)
}

#[tokio::test]
async fn all_gzip_members_are_decoded_within_the_size_limit() {
    let origin = Origin::scripted(respond).await;
    let (cache, _node) = cache(HttpCache::builder().retries(0).max_body(6)).await;
    for path in ["/", "/alias", "/padded"] {
        let answer = cache.get(&origin.url(path)).await.unwrap();
        assert_eq!(answer.body(), b"onetwo", "{path}");
        assert!(!answer.headers().contains_key("content-encoding"), "{path}");
    }
    assert!(matches!(cache.get(&origin.url("/truncated")).await, Err(FetchError::Broken { .. })));
    assert!(matches!(cache.get(&origin.url("/large")).await, Err(FetchError::TooLarge { .. })));
}

#[tokio::test]
async fn an_undecoded_body_keeps_its_content_encoding() {
    let origin = Origin::scripted(respond).await;
    let (cache, _node) = cache(HttpCache::builder()).await;
    for (path, coding) in [("/brotli", "br"), ("/stacked", "gzip, br")] {
        for source in [Source::Origin, Source::Cache] {
            let answer = cache.get(&origin.url(path)).await.unwrap();
            assert_eq!((answer.source(), answer.body()), (source, &b"opaque"[..]), "{path}");
            assert_eq!(answer.headers()["content-encoding"], coding);
        }
    }
}
