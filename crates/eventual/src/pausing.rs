//! Refusing local writes while a node starts, leaves or stops. Reads and replication continue.
//!
//! Invariant: writers check for a pause while they hold their shard locks. Once a pause has begun, every
//! acknowledged write is therefore queued for the other replicas.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_store::StoreError;

use crate::eventual_replica::EventualReplica;

/// A guard that makes a replica refuse local writes until it is dropped. Pauses may overlap.
#[must_use]
pub struct WritePause(Arc<EventualReplica>);

impl Drop for WritePause {
    fn drop(&mut self) {
        self.0.pauses.fetch_sub(1, Ordering::SeqCst);
    }
}

impl EventualReplica {
    /// Refuses local writes permanently, also to tables that are created later. Waits for the writes in progress.
    pub fn stop_writes(&self) {
        self.pauses.fetch_add(1, Ordering::SeqCst);
        self.wait_for_writers();
    }

    /// Waits until the writes in progress are queued for the other replicas.
    pub(crate) fn wait_for_writers(&self) {
        for table in self.tables.load().values() {
            (0..table.shard_count()).for_each(|shard| drop(table.lock(shard)));
        }
    }

    /// Refuses local writes until the returned guard is dropped. Waits for the writes in progress.
    pub fn pause_writes(self: &Arc<Self>) -> WritePause {
        self.stop_writes();
        WritePause(self.clone())
    }

    /// Whether local writes are neither paused nor stopped.
    #[must_use]
    pub fn takes_writes(&self) -> bool {
        self.pauses.load(Ordering::SeqCst) == 0
    }

    /// Fails while local writes are refused. The error is `NoQuorum`, which every front end reports as "not
    /// applied, can be retried".
    pub(crate) fn check_takes_writes(&self) -> Result<(), StoreError> {
        if self.awaits_time.load(Ordering::SeqCst) {
            return Err(StoreError::NoQuorum(format!(
                "node {} is starting and cannot write to eventual tables until it has synchronized its \
                 clock with the cluster; retry shortly",
                self.name
            )));
        }
        if self.takes_writes() {
            return Ok(());
        }
        Err(StoreError::NoQuorum(format!(
            "node {} is leaving or stopping and does not accept writes to eventual tables; retry on another node",
            self.name
        )))
    }
}
