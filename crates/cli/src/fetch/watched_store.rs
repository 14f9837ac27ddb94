//! A store that records its first failure. The cache keeps working without its store, but the command must
//! report that responses were not saved.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mnemon_http_cache::{AnswerStore, Claim, Kept, StoreFuture};

/// Why the first read or write failed, if any did.
pub(super) type Failure = Arc<OnceLock<String>>;

/// Forwards all calls to the wrapped store.
pub(super) struct WatchedStore {
    pub(super) store: Arc<dyn AnswerStore>,
    pub(super) failure: Failure,
}

impl WatchedStore {
    fn watch<'s, T: 's>(&'s self, call: StoreFuture<'s, T>) -> StoreFuture<'s, T> {
        Box::pin(async move {
            call.await.inspect_err(|cause| {
                self.failure.get_or_init(|| cause.to_string());
            })
        })
    }
}

impl AnswerStore for WatchedStore {
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>> {
        self.watch(self.store.read(url))
    }

    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()> {
        self.watch(self.store.write(kept, ttl))
    }

    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()> {
        self.store.remove(url)
    }

    fn clear(&self) -> StoreFuture<'_, ()> {
        self.store.clear()
    }

    fn claim<'s>(&'s self, request: &'s str, cache: &'s str) -> StoreFuture<'s, Claim> {
        self.store.claim(request, cache)
    }

    fn release<'s>(&'s self, request: &'s str, is_kept: bool) -> StoreFuture<'s, ()> {
        self.store.release(request, is_kept)
    }
}
