//! Nodes that share a response store.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use mnemon::Node;
use mnemon_http_cache::{HttpCache, Source, StoreKind};

use crate::origin::Origin;

const CALLERS: usize = 100;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: `just slow` and CI run it"]
async fn an_origin_is_asked_once_for_the_callers_of_all_nodes() {
    let place = mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), "shared-answers");
    let mut nodes: Vec<Node> = Vec::new();
    for name in ["n1", "n2", "n3"] {
        let join = nodes.first().and_then(Node::cluster_addr).map(|address| address.to_string());
        let node = Node::builder().name(name).data(place.join(name)).secret("of this test");
        let node = node.cluster(([127, 0, 0, 1], 0).into()).join(join).start().await.unwrap();
        nodes.push(node);
    }
    for kind in [StoreKind::Replicated, StoreKind::Partitioned] {
        let mut caches = Vec::new();
        for node in &nodes {
            caches.push(HttpCache::builder().store(kind).open(node).await.unwrap());
        }
        ask_together(&caches).await;
    }
    for node in nodes {
        node.shutdown().await;
    }
}

async fn ask_together(caches: &[HttpCache]) {
    let origin = Origin::start().await;
    let calls = Arc::new(AtomicUsize::new(0));
    let call = |cache: &HttpCache| {
        let (cache, url, calls) = (cache.clone(), origin.url("/waits"), calls.clone());
        tokio::spawn(async move {
            calls.fetch_add(1, Ordering::SeqCst);
            cache.get(&url).await.unwrap()
        })
    };
    let waiting: Vec<_> = caches.iter().flat_map(|cache| (0..CALLERS).map(|_| call(cache))).collect();
    while origin.hits() == 0 || calls.load(Ordering::SeqCst) < 3 * CALLERS {
        tokio::task::yield_now().await;
    }
    origin.release_responses.notify_one();
    for answer in waiting {
        assert_eq!(answer.await.unwrap().body(), b"late");
    }
    assert_eq!(origin.hits(), 1);

    // An uncacheable response cannot be shared, so each node fetches it.
    for cache in caches {
        assert_eq!(cache.get(&origin.url("/never")).await.unwrap().source(), Source::Origin);
    }
    assert_eq!(origin.hits(), 4);
    caches[0].forget(&origin.url("/waits")).await.unwrap();
    let again = call(&caches[1]);
    while origin.hits() == 4 {
        tokio::task::yield_now().await;
    }
    origin.release_responses.notify_one();
    assert_eq!(again.await.unwrap().source(), Source::Origin, "what one drops all have dropped");
}
