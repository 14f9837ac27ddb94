//! A store that holds responses in the state of a server process.
//!
//! Only the server modifies the state. Readers access it directly, as with a protected ETS table, so a hit
//! never waits for a mailbox. Invariant: once the server exits, its responses are gone and every call fails.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use mnemon::Node;
use mnemon::otp::{Agent, ExitReason, System};

use crate::error::FetchError;
use crate::freshness::Time;
use crate::store::{AnswerStore, Kept, StoreFuture, failed};

/// The size of an entry in bytes, excluding its text fields and body.
const OVERHEAD: usize = 200;

/// The stored responses.
#[derive(Default)]
struct Responses {
    /// Each entry with its expiry time.
    by_url: HashMap<Arc<str>, (Kept, u64)>,
    /// The eviction order: when the store is full, the entry that expires first is evicted.
    by_expiry: BTreeSet<(u64, Arc<str>)>,
    bytes: u64,
}

impl Responses {
    fn insert(&mut self, kept: Kept, until_ms: u64, max_bytes: u64) {
        self.remove(&kept.url);
        self.bytes += size_of(&kept);
        let url: Arc<str> = kept.url.as_str().into();
        self.by_expiry.insert((until_ms, Arc::clone(&url)));
        self.by_url.insert(url, (kept, until_ms));
        while self.bytes > max_bytes
            && let Some((_, first)) = self.by_expiry.first().cloned()
        {
            self.remove(&first);
        }
    }

    fn remove(&mut self, url: &str) {
        if let Some((url, (kept, until_ms))) = self.by_url.remove_entry(url) {
            self.bytes -= size_of(&kept);
            self.by_expiry.remove(&(until_ms, url));
        }
    }
}

fn size_of(kept: &Kept) -> u64 {
    (kept.body.len() + kept.policy.len() + 2 * kept.url.len() + OVERHEAD) as u64
}

/// The responses shared with readers, or `None` after the server has exited.
type SharedResponses = Arc<RwLock<Option<Responses>>>;

/// The server's state.
struct State(SharedResponses);

impl State {
    fn change<R>(&self, change: impl FnOnce(&mut Responses) -> R) -> Option<R> {
        self.0.write().unwrap_or_else(PoisonError::into_inner).as_mut().map(change)
    }
}

impl Drop for State {
    fn drop(&mut self) {
        // Free the responses after the lock is released.
        let _ended = self.0.write().unwrap_or_else(PoisonError::into_inner).take();
    }
}

/// A store backed by a server process.
pub(crate) struct ProcessStore {
    system: System,
    server: Agent<State>,
    shown: SharedResponses,
    max_bytes: u64,
    clock: Time,
}

impl ProcessStore {
    pub(crate) async fn start(node: &Node, max_bytes: u64, clock: Time) -> Result<Self, FetchError> {
        let shown = SharedResponses::new(RwLock::new(Some(Responses::default())));
        let state = Arc::clone(&shown);
        let server = Agent::start(node.system(), move || State(state)).await.map_err(failed)?;
        Ok(Self { system: node.system().clone(), server, shown, max_bytes, clock })
    }

    /// Runs `change` in the server and drops its result outside the lock.
    fn change<R: 'static>(
        &self,
        change: impl FnOnce(&mut Responses) -> R + Send + 'static,
    ) -> StoreFuture<'_, ()> {
        let change = move |state: &mut State| drop(state.change(change));
        Box::pin(async move { self.server.update(change).await.map_err(failed) })
    }
}

impl Drop for ProcessStore {
    fn drop(&mut self) {
        self.system.exit(self.server.pid(), ExitReason::Shutdown);
    }
}

impl AnswerStore for ProcessStore {
    fn read<'s>(&'s self, url: &'s str) -> StoreFuture<'s, Option<Kept>> {
        let now_ms = self.clock.now_ms();
        let found = match &*self.shown.read().unwrap_or_else(PoisonError::into_inner) {
            Some(responses) => {
                let live = responses.by_url.get(url).filter(|(_, until_ms)| *until_ms > now_ms);
                Ok(live.map(|(kept, _)| kept.clone()))
            }
            None => Err(failed("the process that holds the responses has exited")),
        };
        Box::pin(std::future::ready(found))
    }

    fn write<'s>(&'s self, kept: &'s Kept, ttl: Duration) -> StoreFuture<'s, ()> {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        let until_ms = self.clock.now_ms().saturating_add(ttl_ms);
        let (kept, max_bytes) = (kept.clone(), self.max_bytes);
        self.change(move |responses| responses.insert(kept, until_ms, max_bytes))
    }

    fn remove<'s>(&'s self, url: &'s str) -> StoreFuture<'s, ()> {
        let url = url.to_owned();
        self.change(move |responses| responses.remove(&url))
    }

    fn clear(&self) -> StoreFuture<'_, ()> {
        self.change(std::mem::take)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use mnemon::{ManualClock, SystemClock};

    use super::*;

    fn kept(url: &str, bytes: usize) -> Kept {
        let (url, body) = (url.to_owned(), vec![0; bytes].into());
        Kept { url, policy: Bytes::new(), status: 200, fresh_until_ms: 0, body }
    }

    #[tokio::test]
    async fn a_full_store_evicts_the_entry_that_expires_first() {
        let node = Node::builder().start().await.unwrap();
        let clock = Arc::new(ManualClock::at(1_000));
        let store = ProcessStore::start(&node, 10_000, Time(clock.clone())).await.unwrap();
        for (url, seconds) in [("long", 9), ("short", 1), ("middle", 5)] {
            store.write(&kept(url, 3_000), Duration::from_secs(seconds)).await.unwrap();
        }
        let has = async |url| store.read(url).await.unwrap().is_some();
        assert!(has("long").await && has("short").await && has("middle").await);
        store.write(&kept("new", 3_000), Duration::from_secs(7)).await.unwrap();
        assert!(has("long").await && !has("short").await && has("middle").await && has("new").await);
        store.write(&kept("new", 3_000), Duration::from_secs(7)).await.unwrap();
        assert!(has("middle").await, "replacing an entry frees its space");
        clock.advance(6_000);
        assert!(has("long").await && !has("middle").await, "its time has passed");
    }

    #[tokio::test]
    async fn responses_end_with_their_server() {
        let node = Node::builder().start().await.unwrap();
        let store = ProcessStore::start(&node, 10_000, Time(Arc::new(SystemClock))).await.unwrap();
        store.write(&kept("a", 1), Duration::from_secs(60)).await.unwrap();
        node.shutdown().await;
        assert!(store.read("a").await.is_err() && store.clear().await.is_err());
    }
}
