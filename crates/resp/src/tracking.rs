//! Client-side caching: tells clients when the keys that they have read change.
//!
//! Invariants:
//! - A client is registered for a key before it reads the key, and while the node subscribes to the key's database.
//! - Wherever a change may have been missed, clients are told to drop their whole cache. An unnecessary invalidation is
//!   always safe.

mod changes;
mod readers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use mnemon_table::{DATABASES, Subscription};
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) use changes::run_invalidator;
use readers::Readers;

use crate::answer::Answer;
use crate::client_handle::ClientHandle;
use crate::host::Host;
use crate::protocol::{Reply, Version};

/// The channel on which RESP2 clients receive invalidations.
const CHANNEL: &str = "__redis__:invalidate";

/// The keys about which a client is told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Those that it has read.
    #[default]
    Reads,
    /// Those that it has read after `CLIENT CACHING YES`.
    OptIn,
    /// Those that it has read, except after `CLIENT CACHING NO`.
    OptOut,
    /// Those with one of its prefixes.
    Broadcast,
}

/// The options of `CLIENT TRACKING ON`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    pub(crate) mode: Mode,
    pub(crate) prefixes: BTreeSet<Vec<u8>>,
    /// The client that receives the invalidations instead.
    pub(crate) redirect: Option<u64>,
    /// Has no effect, because a change does not identify its writer.
    pub(crate) no_loop: bool,
}

/// The tracking clients of a node.
#[derive(Default)]
pub(crate) struct Tracker {
    state: Mutex<State>,
    /// Notified when `State::new` has grown.
    subscribed: Notify,
}

#[derive(Default)]
struct State {
    clients: BTreeMap<u64, TrackingClient>,
    /// The clients in broadcast mode.
    broadcast: BTreeSet<u64>,
    readers: Readers,
    /// The databases that have a subscription.
    followed: BTreeSet<usize>,
    /// The subscriptions that the invalidator has not taken yet.
    new: Vec<(usize, Subscription)>,
}

struct TrackingClient {
    handle: Arc<ClientHandle>,
    options: Options,
    /// The databases from which it may have cached keys.
    uses: [bool; DATABASES],
}

impl Tracker {
    pub(crate) fn clients(&self) -> usize {
        self.state.lock().clients.len()
    }

    pub(crate) fn remove(&self, client: u64) {
        let mut state = self.state.lock();
        state.clients.remove(&client);
        state.broadcast.remove(&client);
        if state.clients.is_empty() {
            state.readers = Readers::default();
        }
    }
}

impl Host {
    /// Starts tracking for a client, or changes its options. A broadcast covers the databases that it may read.
    pub(crate) fn start_tracking(
        &self,
        handle: &Arc<ClientHandle>,
        options: Options,
        may_read: impl Fn(usize) -> bool,
    ) {
        let mut state = self.tracker.state.lock();
        let mut uses = state.clients.get(&handle.id).map(|client| client.uses).unwrap_or_default();
        if options.mode == Mode::Broadcast {
            uses = std::array::from_fn(may_read);
            state.broadcast.insert(handle.id);
        }
        state.clients.insert(handle.id, TrackingClient { handle: handle.clone(), options, uses });
        (0..DATABASES)
            .filter(|database| uses[*database])
            .for_each(|database| self.follow_changes(&mut state, database));
    }

    /// Registers a client for the next change of a key.
    pub(crate) fn track_key(&self, client: u64, database: usize, key: &[u8]) {
        let state = &mut *self.tracker.state.lock();
        let Some(tracking) = state.clients.get_mut(&client) else { return };
        tracking.uses[database] = true;
        self.follow_changes(state, database);
        state.readers.add(database, key, client, |id| state.clients.contains_key(id));
        while let Some((key, readers)) = state.readers.take_excess() {
            readers
                .iter()
                .filter_map(|id| state.clients.get(id))
                .for_each(|to| self.send_invalidation(to, Some(&key)));
        }
    }

    /// Invalidates a key for the clients that have read it.
    pub(crate) fn invalidate_readers(&self, database: usize, key: &[u8]) {
        let mut state = self.tracker.state.lock();
        let readers = state.readers.take(database, key);
        readers
            .iter()
            .filter_map(|id| state.clients.get(id))
            .for_each(|to| self.send_invalidation(to, Some(key)));
    }

    /// Tells one client to drop its cache.
    pub(crate) fn invalidate_client(&self, client: u64) {
        if let Some(client) = self.tracker.state.lock().clients.get(&client) {
            self.send_invalidation(client, None);
        }
    }

    fn invalidate_key(&self, database: usize, key: &[u8]) {
        self.invalidate_readers(database, key);
        let state = self.tracker.state.lock();
        for client in state.broadcast.iter().filter_map(|id| state.clients.get(id)) {
            if client.uses[database] && client.options.prefixes.iter().any(|prefix| key.starts_with(prefix)) {
                self.send_invalidation(client, Some(key));
            }
        }
    }

    fn invalidate_database(&self, state: &State, database: usize) {
        state
            .clients
            .values()
            .filter(|client| client.uses[database])
            .for_each(|to| self.send_invalidation(to, None));
    }

    /// Invalidates one key, or all.
    fn send_invalidation(&self, client: &TrackingClient, key: Option<&[u8]>) {
        let keys = key.map_or(Reply::Null, |key| Reply::Array(vec![Reply::bulk(key)]));
        let redirect = client.options.redirect.map(|id| self.client_registry.get(id).ok_or(id));
        let (to, kind, content) = match redirect {
            None => (client.handle.clone(), "invalidate", keys),
            Some(Ok(to)) => (to, "invalidate", keys),
            Some(Err(id)) => (client.handle.clone(), "tracking-redir-broken", Reply::Int(id.cast_signed())),
        };
        let (parts, version) = if to.resp3.load(Relaxed) {
            (vec![Reply::StaticBulk(kind), content], Version::Resp3)
        } else if client.options.redirect == Some(to.id) && to.subscribed.any() {
            (vec![Reply::StaticBulk("message"), Reply::StaticBulk(CHANNEL), content], Version::Resp2)
        } else {
            return;
        };
        to.gets_invalidations.store(true, Relaxed);
        let message = Answer::from(Reply::Array(parts)).to_bytes(version).into();
        if to.deliver(&message, self.bounds().output_normal, self.heartbeat_ms()) {
            to.wake();
        }
    }
}
