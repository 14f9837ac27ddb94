//! All clients that are connected to a server.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::client_handle::ClientHandle;

/// Number of clients visited per lock acquisition.
const PAGE: usize = 256;

/// The connected clients, by ID.
#[derive(Debug, Default)]
pub(crate) struct ClientRegistry(Mutex<BTreeMap<u64, Arc<ClientHandle>>>);

impl ClientRegistry {
    pub(crate) fn enter(&self, client: Arc<ClientHandle>) {
        self.0.lock().insert(client.id, client);
    }

    pub(crate) fn leave(&self, id: u64) {
        self.0.lock().remove(&id);
    }

    pub(crate) fn get(&self, id: u64) -> Option<Arc<ClientHandle>> {
        self.0.lock().get(&id).cloned()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().len()
    }

    /// Iterates over all clients in ID order. Clients that connect or disconnect concurrently may be missed
    /// or included.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Arc<ClientHandle>> {
        self.iter_after(0)
    }

    /// Iterates over the clients with IDs greater than `after`, in ID order. Clients that connect or
    /// disconnect concurrently may be missed or included.
    pub(crate) fn iter_after(&self, after: u64) -> impl Iterator<Item = Arc<ClientHandle>> {
        let mut last = after;
        let mut page = Vec::new().into_iter();
        std::iter::from_fn(move || {
            if page.len() == 0 {
                let clients = self.0.lock();
                let next = clients.range((Excluded(last), Unbounded)).take(PAGE);
                page = next.map(|(_, client)| client.clone()).collect::<Vec<_>>().into_iter();
            }
            let client = page.next()?;
            last = client.id;
            Some(client)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iteration_visits_every_client_once() {
        let client_registry = ClientRegistry::default();
        for id in 1..=1_000 {
            client_registry.enter(ClientHandle::numbered(id));
        }
        client_registry.leave(500);
        let met: Vec<u64> = client_registry.iter().map(|client| client.id).collect();
        assert_eq!(met, (1..=1_000).filter(|id| *id != 500).collect::<Vec<_>>());
        assert_eq!(client_registry.len(), 999);
        assert!(client_registry.get(500).is_none() && client_registry.get(501).is_some());
    }
}
