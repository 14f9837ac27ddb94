//! Keeps a client with `NOLOOP` from being told of its own writes.
//!
//! A change does not name its writer, so changes are counted. A write whose reply proves that it changed a key cancels one
//! change of that key. If that was another client's change, the write's own change is reported in its place.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::host::Host;

/// The keys for which a client has writes in progress, or has not seen the changes of its writes.
#[derive(Default)]
pub(super) struct OwnWrites {
    keys: BTreeMap<(usize, Box<[u8]>), Balance>,
    /// Counts the occasions on which changes may have been missed.
    generation: u64,
}

#[derive(Default)]
struct Balance {
    in_progress: i64,
    /// The changes that finished writes have made, minus those that were withheld.
    unseen: i64,
}

impl OwnWrites {
    /// Whether a write of this key is in progress.
    pub(super) fn is_writing(&self, database: usize, key: &[u8]) -> bool {
        !self.keys.is_empty() && self.keys.get(&(database, key.into())).is_some_and(|of| of.in_progress > 0)
    }

    /// Updates the balance of a key. Returns `false` if it has none, or has more changes than the client can have made.
    fn update(&mut self, database: usize, key: &[u8], change: impl FnOnce(&mut Balance)) -> bool {
        let name = (database, key.into());
        let Some(balance) = self.keys.get_mut(&name) else { return false };
        change(balance);
        let are_own = balance.unseen + balance.in_progress >= 0;
        balance.unseen += i64::from(!are_own);
        if (balance.in_progress, balance.unseen) == (0, 0) {
            self.keys.remove(&name);
        }
        are_own
    }

    /// Whether a change of this key may be the client's own.
    pub(super) fn withholds(&mut self, database: usize, key: &[u8]) -> bool {
        !self.keys.is_empty() && self.update(database, key, |balance| balance.unseen -= 1)
    }

    /// Forgets all writes, because their changes may never arrive.
    pub(super) fn reset(&mut self) {
        *self = Self { keys: BTreeMap::new(), generation: self.generation + 1 };
    }
}

/// A write in progress. Unless it is marked as a change, dropping it invalidates its keys.
pub(crate) struct OwnWrite {
    host: Arc<Host>,
    client: u64,
    database: usize,
    keys: Vec<Box<[u8]>>,
    generation: u64,
    /// Whether the write has changed each of its keys.
    has_changed: bool,
}

impl OwnWrite {
    /// Registers a write of distinct keys, before it is applied.
    pub(crate) fn begin(
        host: &Arc<Host>,
        client: u64,
        database: usize,
        keys: Vec<Box<[u8]>>,
    ) -> Option<Self> {
        let state = &mut *host.tracker.state.lock();
        // Without a subscription, the write's change would never be seen.
        let tracking = state.clients.get_mut(&client).filter(|of| of.uses[database])?;
        state.followed.get(&database)?;
        let own = &mut tracking.own_writes;
        keys.iter().for_each(|key| own.keys.entry((database, key.clone())).or_default().in_progress += 1);
        Some(Self {
            host: host.clone(),
            client,
            database,
            keys,
            generation: own.generation,
            has_changed: false,
        })
    }

    pub(crate) fn mark(&mut self, has_changed: bool) {
        self.has_changed = has_changed;
    }
}

impl Drop for OwnWrite {
    fn drop(&mut self) {
        let mut state = self.host.tracker.state.lock();
        for key in &self.keys {
            let is_reader = state.readers.has(self.database, key, self.client);
            let Some(client) = state.clients.get_mut(&self.client) else { return };
            let finish = |balance: &mut Balance| {
                balance.in_progress -= 1;
                balance.unseen += i64::from(self.has_changed);
            };
            if client.own_writes.generation != self.generation {
                return;
            }
            let are_own = client.own_writes.update(self.database, key, finish);
            // A reader must learn of a possible change before it reads the key again.
            if is_reader && !self.has_changed
                || !are_own && (is_reader || client.is_broadcast(self.database, key))
            {
                self.host.send_invalidation(client, Some(key));
            }
        }
    }
}
