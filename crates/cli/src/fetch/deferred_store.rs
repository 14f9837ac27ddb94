//! The response store selected by `--fetch-store`. It can be opened only once the node, and for most stores
//! its cluster, is running. Until then every call fails and requests go to the origin.

use std::future::ready;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mnemon::Node;
use mnemon_http_cache::{AnswerStore, Builder, Claim, FetchError, Kept, StoreFuture};

/// The initial and maximum delay of the exponential backoff for opening the store.
const RETRY_AFTER: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(30)];

/// A store that is opened later. Clones share the same store.
#[derive(Clone, Default)]
pub(crate) struct DeferredStore(Arc<OnceLock<Arc<dyn AnswerStore>>>);

impl DeferredStore {
    /// Opens the store in the background, retrying until it succeeds.
    pub(crate) fn open(&self, settings: Builder, node: Node) {
        let store = self.clone();
        tokio::spawn(async move {
            let [mut wait, longest] = RETRY_AFTER;
            loop {
                match settings.open_store(&node).await {
                    Ok(opened) => {
                        // Only this task sets the store.
                        let _ = store.0.set(opened);
                        return;
                    }
                    Err(cause) => {
                        tracing::warn!(%cause, "cannot open the store of --fetch-store; retrying")
                    }
                }
                tokio::time::sleep(wait).await;
                wait = longest.min(wait * 2);
            }
        });
    }

    fn then<'s, T: Send + 's>(
        &'s self,
        ask: impl FnOnce(&'s dyn AnswerStore) -> StoreFuture<'s, T>,
    ) -> StoreFuture<'s, T> {
        match self.0.get() {
            Some(store) => ask(store.as_ref()),
            None => Box::pin(ready(Err(FetchError::Store("the store is not open yet".to_owned())))),
        }
    }
}

impl AnswerStore for DeferredStore {
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>> {
        self.then(|store| store.read(url))
    }

    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()> {
        self.then(|store| store.write(kept, ttl))
    }

    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()> {
        self.then(|store| store.remove(url))
    }

    fn clear(&self) -> StoreFuture<'_, ()> {
        self.then(|store| store.clear())
    }

    fn claim<'s>(&'s self, request: &'s str, cache: &'s str) -> StoreFuture<'s, Claim> {
        self.then(|store| store.claim(request, cache))
    }

    fn release<'s>(&'s self, request: &'s str, is_kept: bool) -> StoreFuture<'s, ()> {
        self.then(|store| store.release(request, is_kept))
    }
}
