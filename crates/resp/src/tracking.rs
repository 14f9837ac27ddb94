//! Client-side caching: tells clients when the keys that they have read change.
//!
//! Invariants:
//! - A client is registered for a key before it reads the key, and while the node subscribes to the key's database.
//!   A script's undeclared keys are registered later, and invalidated at once if they have changed since its start.
//! - Wherever a change may have been missed, clients are told to drop their whole cache. An unnecessary invalidation is
//!   always safe.

mod changes;
mod history;
mod own_writes;
mod readers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use mnemon_table::{DATABASES, Subscription};
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) use changes::run_invalidator;
use history::History;
pub(crate) use history::Moment;
pub(crate) use own_writes::OwnWrite;
use own_writes::OwnWrites;
use readers::Readers;

use crate::answer::Answer;
use crate::client_handle::ClientHandle;
use crate::host::Host;
use crate::protocol::{Reply, Version};

/// The channel on which RESP2 clients receive invalidations.
pub(crate) const CHANNEL: &str = "__redis__:invalidate";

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
    /// Whether invalidations for the client's own writes are suppressed.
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
    /// The clients with `NOLOOP`.
    no_loop: BTreeSet<u64>,
    readers: Readers,
    history: History,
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
    own_writes: OwnWrites,
}

impl TrackingClient {
    /// Whether every change to this key is reported to the client.
    fn is_broadcast(&self, database: usize, key: &[u8]) -> bool {
        self.options.mode == Mode::Broadcast
            && self.uses[database]
            && self.options.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }
}

impl Tracker {
    pub(crate) fn clients(&self) -> usize {
        self.state.lock().clients.len()
    }

    /// The size of the table of tracked keys.
    pub(crate) fn bytes(&self) -> u64 {
        self.state.lock().readers.bytes()
    }

    pub(crate) fn remove(&self, client: u64) {
        let mut state = self.state.lock();
        state.clients.remove(&client);
        state.broadcast.remove(&client);
        state.no_loop.remove(&client);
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
        if options.no_loop {
            state.no_loop.insert(handle.id);
        }
        let own_writes = state.clients.remove(&handle.id).map(|client| client.own_writes).unwrap_or_default();
        state.clients.insert(handle.id, TrackingClient { handle: handle.clone(), options, uses, own_writes });
        (0..DATABASES)
            .filter(|database| uses[*database])
            .for_each(|database| self.follow_changes(&mut state, database));
    }

    /// Reports the changes of a database to a client from now on.
    fn use_database(&self, state: &mut State, client: u64, database: usize) {
        if let Some(tracking) = state.clients.get_mut(&client) {
            tracking.uses[database] = true;
            self.follow_changes(state, database);
        }
    }

    /// Call this before a client's script runs on a database, and pass the result to [`Self::track_key`].
    pub(crate) fn track_script(&self, client: u64, database: usize) -> Moment {
        let state = &mut *self.tracker.state.lock();
        self.use_database(state, client, database);
        state.history.start()
    }

    /// Registers a client for the next change of a key. A key that was read earlier needs a moment before that read.
    pub(crate) fn track_key(&self, client: u64, database: usize, key: &[u8], since: Option<Moment>) {
        let state = &mut *self.tracker.state.lock();
        self.use_database(state, client, database);
        let Some(tracking) = state.clients.get(&client) else { return };
        if since.is_some_and(|since| state.history.has_changed(database, key, since)) {
            return self.send_invalidation(tracking, Some(key));
        }
        state.readers.add(database, key, client, |id| state.clients.contains_key(id));
        while let Some((key, readers)) = state.readers.take_excess(self.bounds().max_memory) {
            readers
                .iter()
                .filter_map(|id| state.clients.get(id))
                .for_each(|to| self.send_invalidation(to, Some(&key)));
        }
    }

    /// Invalidates a key for the clients that have read it, before it is written. `writer` is a client that may have
    /// registered the write as its own.
    pub(crate) fn invalidate_readers(&self, database: usize, key: &[u8], writer: Option<u64>) {
        let mut state = self.tracker.state.lock();
        let spared = writer
            .filter(|id| state.clients.get(id).is_some_and(|of| of.own_writes.is_writing(database, key)));
        self.tell_readers(&mut state, database, key, spared.as_slice());
    }

    /// The `spared` readers stay registered.
    fn tell_readers(&self, state: &mut State, database: usize, key: &[u8], spared: &[u64]) {
        for id in state.readers.take(database, key) {
            if spared.contains(&id) {
                state.readers.add(database, key, id, |_| true);
            } else if let Some(client) = state.clients.get(&id) {
                self.send_invalidation(client, Some(key));
            }
        }
    }

    /// Tells one client to drop its cache.
    pub(crate) fn invalidate_client(&self, client: u64) {
        if let Some(client) = self.tracker.state.lock().clients.get(&client) {
            self.send_invalidation(client, None);
        }
    }

    fn invalidate_key(&self, database: usize, key: &[u8]) {
        let state = &mut *self.tracker.state.lock();
        state.history.record_change(database, key);
        let mut is_writer =
            |id: &u64| state.clients.get_mut(id).is_some_and(|of| of.own_writes.withholds(database, key));
        let writers: Vec<u64> = state.no_loop.iter().copied().filter(|id| is_writer(id)).collect();
        self.tell_readers(state, database, key, &writers);
        for client in
            state.broadcast.iter().filter(|id| !writers.contains(id)).filter_map(|id| state.clients.get(id))
        {
            if client.is_broadcast(database, key) {
                self.send_invalidation(client, Some(key));
            }
        }
    }

    fn invalidate_database(&self, state: &mut State, database: usize) {
        state.history.record_gap(database);
        for client in state.clients.values_mut().filter(|client| client.uses[database]) {
            client.own_writes.reset();
            self.send_invalidation(client, None);
        }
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
