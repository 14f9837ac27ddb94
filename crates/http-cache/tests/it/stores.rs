//! Runs the same tests against every kind of store.

use std::path::{Path, PathBuf};

use mnemon::{Durability, Node};
use mnemon_http_cache::{HeaderMap, HttpCache, Kept, Source, StoreKind, Strategy};

use crate::origin::Origin;

/// A single-node cluster, which supports every kind of store.
async fn node(data: &Path) -> Node {
    let node = Node::builder().name("n1").data(data).secret("of this test");
    node.cluster(([127, 0, 0, 1], 0).into()).start().await.unwrap()
}

/// A fresh directory for a test. It is removed when the test ends.
fn directory(name: &str) -> PathBuf {
    mnemon_testkit::scratch_directory(env!("CARGO_TARGET_TMPDIR"), name)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_program_runs_over_each_store() {
    let node = node(&directory("each-store")).await;
    for kind in StoreKind::ALL {
        let origin = Origin::start().await;
        let cache = HttpCache::builder().store(kind).open(&node).await.unwrap();
        run(&cache, &origin, kind).await;
    }
    node.shutdown().await;
}

async fn run(cache: &HttpCache, origin: &Origin, kind: StoreKind) {
    let source = async |path: &str| cache.get(&origin.url(path)).await.unwrap().source();
    let (asked, kept) = (Source::Origin, Source::Cache);

    let first = cache.get(&origin.url("/fresh")).await.unwrap();
    assert_eq!((first.source(), first.body()), (asked, &b"{}"[..]), "{kind}");
    let again = cache.get(&origin.url("/fresh#part")).await.unwrap();
    assert_eq!((again.source(), again.body(), again.status()), (kept, &b"{}"[..], 200), "{kind}");
    assert_eq!(again.url(), origin.url("/fresh"), "{kind}");
    assert_eq!(again.headers()["content-type"], "application/json", "{kind}");
    assert!(again.headers().contains_key("age"), "{kind}");
    assert_eq!(origin.hits(), 1, "{kind}");
    cache.forget(&origin.url("/fresh")).await.unwrap();
    assert_eq!(source("/fresh").await, asked, "{kind}: it was dropped");

    assert_eq!([source("/never").await, source("/never").await], [asked, asked], "{kind}: no-store");
    assert_eq!([source("/tagged").await, source("/tagged").await], [asked, Source::Revalidated], "{kind}");
    assert_eq!([source("/news").await, source("/news").await], [asked, kept], "{kind}");
    cache.forget_tag("news").await.unwrap();
    assert_eq!([source("/news").await, source("/news").await], [asked, kept], "{kind}: its tag was dropped");

    for source in [asked, kept] {
        for language in ["de", "en"] {
            let headers =
                HeaderMap::from_iter([("accept-language".parse().unwrap(), language.parse().unwrap())]);
            let answer = cache.get_with(&origin.url("/language"), &headers).await.unwrap();
            assert_eq!((answer.source(), answer.body()), (source, language.as_bytes()), "{kind}");
        }
    }

    let urls: Vec<String> = (0..20).map(|number| origin.url(&format!("/item/{number}"))).collect();
    let strategies = [Strategy::OneByOne, Strategy::Together, Strategy::InOrder(4), Strategy::AsTheyCome(4)];
    for (strategy, source) in strategies.into_iter().zip([asked, kept, kept, kept]) {
        let mut fetched = cache.get_all(urls.clone(), strategy).all().await;
        fetched.sort_by_key(|fetched| urls.iter().position(|url| *url == fetched.url));
        for (fetched, url) in fetched.into_iter().zip(&urls) {
            let answer = fetched.answer.unwrap();
            assert_eq!((&fetched.url, answer.url(), answer.source()), (url, url.as_str(), source), "{kind}");
            assert!(url.as_bytes().ends_with(answer.body()), "{kind}");
        }
    }
    cache.forget_all().await.unwrap();
    assert_eq!([source("/fresh").await, source("/fresh").await], [asked, kept], "{kind}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kept_body_is_shared_by_those_who_read_it() {
    let node = node(&directory("shared-bodies")).await;
    let origin = Origin::start().await;
    for kind in StoreKind::ALL {
        let cache = HttpCache::builder().store(kind).open(&node).await.unwrap();
        cache.get(&origin.url("/fresh")).await.unwrap();
        let bodies = [cache.get(&origin.url("/fresh")).await, cache.get(&origin.url("/fresh")).await];
        let [one, other] = bodies.map(|answer| answer.unwrap().bytes());
        assert_eq!((one.as_ptr(), &one[..]), (other.as_ptr(), &b"{}"[..]), "{kind}");
        // A body that a caller holds stays valid after invalidation.
        cache.forget_all().await.unwrap();
        assert_eq!(&one[..], b"{}", "{kind}");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_outlive_a_restart_on_disc() {
    let data = directory("restarted");
    let origin = Origin::start().await;
    for source in [Source::Origin, Source::Cache] {
        let node = node(&data).await;
        for kind in [StoreKind::Disc, StoreKind::ReplicatedDisc] {
            let cache = HttpCache::builder().store(kind).open(&node).await.unwrap();
            let path = format!("/fresh?{kind}");
            assert_eq!(cache.get(&origin.url(&path)).await.unwrap().source(), source, "{kind}");
        }
        node.shutdown().await;
    }
}

/// Otherwise a power loss could undo an invalidation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stores_on_disc_sync_each_change() {
    let node = node(&directory("synced")).await;
    for kind in [StoreKind::Disc, StoreKind::ReplicatedDisc] {
        HttpCache::builder().store(kind).open(&node).await.unwrap();
        let table = node.table::<Kept>(&kind.table()).unwrap();
        assert_eq!(table.schema().durability(), Durability::Commit, "{kind}");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_that_come_together_with_a_new_tag_are_all_kept() {
    let node = node(&directory("new-tag")).await;
    let origin = Origin::start().await;
    let urls = |from: usize| {
        (from..from + 50).map(|number| origin.url(&format!("/product/{number}"))).collect::<Vec<_>>()
    };
    for kind in StoreKind::ALL {
        let open = async || HttpCache::builder().store(kind).open(&node).await.unwrap();
        let one = open().await;
        let other = if kind.is_shared() { open().await } else { one.clone() };
        for source in [Source::Origin, Source::Cache, Source::Origin, Source::Cache] {
            let (first, second) = tokio::join!(
                one.get_all(urls(0), Strategy::Together).all(),
                other.get_all(urls(50), Strategy::Together).all()
            );
            let sources = first.into_iter().chain(second).map(|fetched| fetched.answer.unwrap().source());
            assert_eq!(sources.filter(|found| *found == source).count(), 100, "{kind}: {source:?}");
            if source == Source::Cache {
                one.forget_tag("products").await.unwrap();
            }
        }
    }
    node.shutdown().await;
}
