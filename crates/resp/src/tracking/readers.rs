//! The clients that may have cached each key, in bounded memory.

use std::collections::BTreeMap;

use smallvec::SmallVec;

const BYTES_MAX: usize = 128 << 20;
/// The table may take this fraction of the node's memory limit.
const MEMORY_DIVISOR: u64 = 8;
/// The estimated size of an entry, without its key and client IDs.
const ENTRY_BYTES: usize = 96;

/// Client IDs in ascending order.
type Clients = SmallVec<u64, 2>;
type DatabaseKey = (usize, Box<[u8]>);

#[derive(Default)]
pub(super) struct Readers {
    keys: BTreeMap<DatabaseKey, Clients>,
    bytes: usize,
    /// The last key that was dropped to make room. Keys are dropped in turn.
    last_dropped: DatabaseKey,
}

fn size(key: &[u8], clients: &Clients) -> usize {
    if clients.is_empty() { 0 } else { ENTRY_BYTES + key.len() + size_of_val(&clients[..]) }
}

impl Readers {
    /// Adds a reader. Before a key's list grows, it drops the clients that have stopped tracking.
    pub(super) fn add(
        &mut self,
        database: usize,
        key: &[u8],
        client: u64,
        is_tracking: impl Fn(&u64) -> bool,
    ) {
        let clients = self.keys.entry((database, key.into())).or_default();
        let Err(index) = clients.binary_search(&client) else { return };
        self.bytes -= size(key, clients);
        clients.insert(index, client);
        if clients.len() == clients.capacity() {
            clients.retain(|id| is_tracking(id));
        }
        self.bytes += size(key, clients);
    }

    pub(super) fn has(&self, database: usize, key: &[u8], client: u64) -> bool {
        self.keys.get(&(database, key.into())).is_some_and(|clients| clients.binary_search(&client).is_ok())
    }

    pub(super) fn take(&mut self, database: usize, key: &[u8]) -> Clients {
        let clients = self.keys.remove(&(database, key.into())).unwrap_or_default();
        self.bytes -= size(key, &clients);
        clients
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    /// Removes a key if the table is too large. The caller must invalidate it. `max_memory` is 0 if there is no limit.
    pub(super) fn take_excess(&mut self, max_memory: u64) -> Option<(Box<[u8]>, Clients)> {
        if self.bytes <= BYTES_MAX && (max_memory == 0 || self.bytes() <= max_memory / MEMORY_DIVISOR) {
            return None;
        }
        self.last_dropped = self.keys.range(&self.last_dropped..).chain(&self.keys).next()?.0.clone();
        let (database, key) = self.last_dropped.clone();
        let clients = self.take(database, &key);
        Some((key, clients))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_have_left_do_not_accumulate() {
        let mut readers = Readers::default();
        (1..=1_000).for_each(|client| readers.add(0, b"k", client, |id| *id == client));
        assert_eq!((&readers.take(0, b"k")[..], readers.bytes), (&[1_000][..], 0));
    }

    #[test]
    fn keys_beyond_the_memory_limit_are_returned_for_invalidation() {
        let (mut readers, key) = (Readers::default(), vec![0; BYTES_MAX / 2]);
        readers.add(0, &key, 1, |_| true);
        assert!(readers.take_excess(0).is_none());
        readers.add(1, &key, 2, |_| true);
        assert_eq!(readers.take_excess(0).unwrap().1[..], [1]);
        assert!(readers.take_excess(0).is_none());
    }
}
