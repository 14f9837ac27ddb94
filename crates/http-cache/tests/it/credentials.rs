//! Credentials reach the origin, and do not appear in keys or errors.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use mnemon::Node;
use mnemon_http_cache::{AnswerStore, HttpCache, Kept, Source, StoreFuture};

use crate::origin::{Origin, head, request_header};
use crate::variants::single_header;

/// Records the keys that a store receives, and the policies written to it.
struct Recording {
    store: Arc<dyn AnswerStore>,
    keys: Mutex<Vec<String>>,
    policies: Mutex<Vec<u8>>,
}

impl AnswerStore for Recording {
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>> {
        self.keys.lock().unwrap().push(url.to_owned());
        self.store.read(url)
    }

    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()> {
        self.keys.lock().unwrap().push(kept.url.clone());
        self.policies.lock().unwrap().extend_from_slice(&kept.policy);
        self.store.write(kept, ttl)
    }

    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()> {
        self.keys.lock().unwrap().push(url.to_owned());
        self.store.remove(url)
    }

    fn clear(&self) -> StoreFuture<'_, ()> {
        self.store.clear()
    }
}

async fn recording_cache() -> (HttpCache, Arc<Recording>, Node) {
    let node = Node::builder().start().await.unwrap();
    let store = HttpCache::builder().open_store(&node).await.unwrap();
    let recording = Arc::new(Recording { store, keys: Mutex::default(), policies: Mutex::default() });
    (HttpCache::builder().over(recording.clone()).unwrap(), recording, node)
}

#[tokio::test]
async fn a_password_in_a_url_is_not_stored_and_still_separates_entries() {
    let origin = Origin::scripted(|request| {
        // The credentials are ada:s3cret.
        if request_header(request, "authorization").eq_ignore_ascii_case("Basic YWRhOnMzY3JldA==") {
            return head("200 OK", "cache-control: max-age=600\r\n", b"private");
        }
        head("401 Unauthorized", "", b"")
    })
    .await;
    let (cache, recording, _node) = recording_cache().await;
    let plain = origin.url("/");
    let with = |password: &str| plain.replace("://", &format!("://ada:{password}@"));
    for source in [Source::Origin, Source::Cache] {
        let answer = cache.get(&with("s3cret")).await.unwrap();
        assert_eq!((answer.source(), answer.url()), (source, plain.as_str()));
        assert_eq!(answer.headers()["cache-control"], "max-age=600");
    }
    let key = recording.keys.lock().unwrap().last().unwrap().clone();
    for url in [with("s3cret2"), plain.clone(), key] {
        assert_eq!(cache.get(&url).await.unwrap_err().to_string(), format!("{plain} returned status 401"));
    }
    cache.forget(&with("s3cret")).await.unwrap();
    assert_eq!(cache.get(&with("s3cret")).await.unwrap().source(), Source::Origin);
    let keys = recording.keys.lock().unwrap().join(" ");
    let policies = String::from_utf8(recording.policies.lock().unwrap().clone()).unwrap();
    assert!(!keys.contains("s3cret") && !policies.contains("s3cret"), "{keys} {policies}");
}

#[tokio::test]
async fn the_key_of_a_variant_does_not_contain_a_secret_header() {
    let origin = Origin::scripted(|request| {
        let fields = "cache-control: public, max-age=600\r\nvary: authorization\r\n";
        head("200 OK", fields, request_header(request, "authorization").as_bytes())
    })
    .await;
    let (cache, recording, _node) = recording_cache().await;
    for source in [Source::Origin, Source::Cache] {
        for secret in ["s3cret-1", "s3cret-2"] {
            let answer =
                cache.get_with(&origin.url("/"), &single_header("authorization", secret)).await.unwrap();
            assert_eq!((answer.source(), answer.body()), (source, secret.as_bytes()));
        }
    }
    let keys = recording.keys.lock().unwrap().join(" ");
    assert!(!keys.contains("s3cret"), "{keys}");
}
