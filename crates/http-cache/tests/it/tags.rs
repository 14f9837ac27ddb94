//! The lifetime of tag marks. A response invalidated by tag must never reappear.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use mnemon::{Node, Table};
use mnemon_http_cache::{AnswerStore, HttpCache, Kept, Source, StoreFuture, StoreKind};

use crate::faults::Settable;
use crate::origin::Origin;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// A store that records the TTL of each key.
struct TtlRecordingStore {
    answers: Table<Kept>,
    written: Arc<Mutex<Vec<(String, Duration)>>>,
    /// Makes the next read behave as if it had happened before the last write.
    is_late: AtomicBool,
}

impl AnswerStore for TtlRecordingStore {
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>> {
        if self.is_late.swap(false, Ordering::SeqCst) {
            return Box::pin(async { Ok(None) });
        }
        AnswerStore::read(&self.answers, url)
    }

    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()> {
        self.written.lock().unwrap().push((kept.url.clone(), ttl));
        AnswerStore::write(&self.answers, kept, ttl)
    }

    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()> {
        self.answers.remove(url)
    }

    fn clear(&self) -> StoreFuture<'_, ()> {
        AnswerStore::clear(&self.answers)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_that_missed_just_before_the_answer_was_kept_makes_no_second_request() {
    let origin = Origin::start().await;
    let node = Node::builder().start().await.unwrap();
    let answers = node.open_or_create::<Kept>("answers").ram().await.unwrap();
    let store = Arc::new(TtlRecordingStore { answers, written: Arc::default(), is_late: false.into() });
    let cache = HttpCache::builder().over(store.clone()).unwrap();
    cache.get(&origin.url("/fresh")).await.unwrap();
    store.is_late.store(true, Ordering::SeqCst);
    assert_eq!(cache.get(&origin.url("/fresh")).await.unwrap().body(), b"{}");
    assert_eq!(origin.hits(), 1);

    cache.get(&origin.url("/tagged")).await.unwrap();
    store.is_late.store(true, Ordering::SeqCst);
    assert_eq!(cache.get(&origin.url("/tagged")).await.unwrap().source(), Source::Origin, "it is not fresh");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tag_marks_expire_after_days() {
    let origin = Origin::start().await;
    let node = Node::builder().start().await.unwrap();
    let (answers, written) = (node.open_or_create::<Kept>("answers").ram().await.unwrap(), Arc::default());
    let store = Arc::new(TtlRecordingStore { answers, written: Arc::clone(&written), is_late: false.into() });
    let cache = HttpCache::builder().over(store).unwrap();
    for path in ["/news", "/weather"] {
        cache.get(&origin.url(path)).await.unwrap();
    }
    let written = written.lock().unwrap();
    let tags: Vec<_> = written.iter().filter(|(key, _)| key.starts_with("tag:")).collect();
    assert_eq!(tags.len(), 3, "all, news, weather: {written:?}");
    assert!(tags.iter().all(|(_, ttl)| *ttl <= Duration::from_secs(8 * 24 * 3_600)), "{tags:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_every_day_an_answer_is_kept_until_its_tag_is_dropped_and_never_after_it() {
    let origin = Origin::start().await;
    let node = Node::builder().start().await.unwrap();
    let clock = Arc::new(Settable(0.into()));
    let settings = HttpCache::builder().store(StoreKind::Process).clock(clock.clone());
    let cache = settings.open(&node).await.unwrap();
    let source = async |path| cache.get(&origin.url(path)).await.unwrap().source();
    for midnight in (20_000..20_020).map(|day| day * DAY_MS) {
        clock.set(midnight - HOUR_MS);
        assert_eq!(source("/report").await, Source::Origin);
        clock.set(midnight + HOUR_MS);
        assert_eq!([source("/report").await, source("/archive").await], [Source::Cache, Source::Origin]);
        assert_eq!([source("/report").await, source("/archive").await], [Source::Cache, Source::Cache]);
        cache.forget_tag("reports").await.unwrap();
        assert_eq!([source("/report").await, source("/archive").await], [Source::Origin, Source::Origin]);
        cache.forget_tag("reports").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_answer_whose_tag_is_no_longer_known_is_asked_for_anew() {
    let origin = Origin::start().await;
    let node = Node::builder().start().await.unwrap();
    for day in 20_000..20_008 {
        let clock = Arc::new(Settable((day * DAY_MS).into()));
        let settings = HttpCache::builder().store(StoreKind::Process).clock(clock.clone());
        let cache = settings.open(&node).await.unwrap();
        let source = async |path| cache.get(&origin.url(path)).await.unwrap().source();
        assert_eq!(source("/report").await, Source::Origin);
        clock.set((day + 4) * DAY_MS - HOUR_MS);
        assert_eq!(source("/report").await, Source::Cache, "a tag is known for four days");
        clock.set((day + 9) * DAY_MS);
        assert_eq!(source("/archive").await, Source::Origin, "it makes the tag known again");
        assert_eq!(source("/report").await, Source::Origin);
        assert_eq!(source("/report").await, Source::Cache);
    }
}
