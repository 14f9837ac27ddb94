//! Tracks the total memory of client buffers and selects clients to evict when it exceeds the limit.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use super::{ClientHandle, ClientRegistry};

/// Total bytes of large buffers. Small buffers are not counted.
#[derive(Debug, Default)]
pub(crate) struct ClientMemory(AtomicUsize);

impl ClientMemory {
    /// The total in bytes.
    pub(crate) fn held(&self) -> usize {
        self.0.load(Relaxed)
    }

    /// Records the new size of a client's buffers.
    pub(crate) fn note(&self, client: &ClientHandle, bytes: usize) {
        let before = client.buffers.swap(bytes, Relaxed);
        // If the size shrinks, the subtraction wraps around, and adding the wrapped value lowers the total.
        self.0.fetch_add(bytes.wrapping_sub(before), Relaxed);
    }

    /// Selects clients to evict, largest first, so that the rest use at most `max` bytes. Clients that are
    /// already closing are not counted, because their memory is freed as soon as their task runs.
    pub(crate) fn select_for_eviction(&self, clients: &ClientRegistry, max: u64) -> Vec<Arc<ClientHandle>> {
        let held = |client: &Arc<ClientHandle>| client.buffers.load(Relaxed) as u64;
        let mut large: Vec<(u64, Arc<ClientHandle>)> =
            clients.iter().map(|client| (held(&client), client)).filter(|(held, _)| *held > 0).collect();
        let going = large.iter().filter(|(_, client)| client.ordered().is_some()).map(|(held, _)| held);
        let mut excess = (self.held() as u64).saturating_sub(max).saturating_sub(going.sum());
        large.retain(|(_, client)| client.ordered().is_none() && !client.no_evict.load(Relaxed));
        large.sort_by_key(|(held, _)| Reverse(*held));
        let goes = |(held, _): &(u64, Arc<ClientHandle>)| {
            let goes = excess > 0;
            excess = excess.saturating_sub(*held);
            goes
        };
        large.into_iter().take_while(goes).map(|(_, client)| client).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client_handle::CloseReason;

    #[test]
    fn evicts_the_largest_clients_until_within_the_limit() {
        let (client_registry, memory) = (ClientRegistry::default(), ClientMemory::default());
        let clients: Vec<Arc<ClientHandle>> = (1..=5).map(ClientHandle::numbered).collect();
        for (client, bytes) in clients.iter().zip([100, 500, 300, 400, 0]) {
            client_registry.enter(client.clone());
            memory.note(client, 7);
            memory.note(client, bytes);
        }
        let going = |max| {
            memory
                .select_for_eviction(&client_registry, max)
                .iter()
                .map(|client| client.id)
                .collect::<Vec<_>>()
        };
        assert_eq!(memory.held(), 1_300);
        assert_eq!((going(1_300), going(1_299), going(850)), (vec![], vec![2], vec![2]));
        assert_eq!(going(700), [2, 4]);
        clients[1].no_evict.store(true, Relaxed);
        assert_eq!(going(700), [4, 3]);
        clients[3].order(CloseReason::Evict);
        assert_eq!((going(900), going(700)), (vec![], vec![3]));
        memory.note(&clients[3], 0);
        assert_eq!(memory.held(), 900);
    }
}
