//! The subscriptions to a replica.

use mnemon_store::event::TableId;

use super::LocalTable;
use crate::error::TableError;
use crate::feed::{DEFAULT_QUEUE, Detail, Subscription};

impl LocalTable {
    /// Subscribes to changes of the rows on this node. Returns `None` if the rows have just moved.
    pub(crate) fn subscribe(
        &self,
        detail: Detail,
        queue: Option<usize>,
    ) -> Result<Option<Subscription>, TableError> {
        self.check_exists()?;
        let moved = self.subscribing.lock();
        if *moved {
            return Ok(None);
        }
        self.store().set_reporting(self.copy(), self.copy().reporting().union(detail.reporting()));
        let id: TableId = self.id();
        let queue = queue.unwrap_or(DEFAULT_QUEUE);
        let subscription = self.feed.subscribe(id, detail, queue, || self.store().clock());
        // If the replica has just been removed, its feed may already be closed, and nothing would end this
        // subscription.
        if self.has_gone_on() {
            return Ok(None);
        }
        self.check_exists()?;
        Ok(Some(subscription.gated(self.replica().clone(), self.synced.clone())))
    }

    /// Transfers the subscriptions to the version that replaces this one. They receive `Lagged` unless it is
    /// certain that they miss no change.
    pub(crate) fn hand_over_subscribers(&self, next: &Self) {
        let mut moved = self.subscribing.lock();
        *moved = true;
        if self.copy().is_subscribed() {
            self.store().set_reporting(next.copy(), next.copy().reporting().union(self.copy().reporting()));
            // A node applies the logs of different groups independently. At the switch, the old replica may
            // therefore lack its last commits, and the new one may already have applied later ones.
            // Transformations and the restores of replicated tables send no events.
            let is_local_move = std::ptr::eq(self.store(), next.store()) && self.shape() == next.shape();
            let is_ordered =
                !self.id().is_shared() && (is_local_move || next.schema().belongs_to_main_group());
            // A move drops expired rows without sending events for them, which different row counts reveal.
            self.feed.hand_over(self.id(), next.id(), is_ordered && self.size() == next.size());
        }
    }

    /// Stops publishing the changes, or their rows, once no subscriber needs them.
    pub fn prune_subscribers(&self) {
        let _one_at_a_time = self.subscribing.lock();
        let needed = self.feed.prune(self.id());
        if needed != self.copy().reporting() {
            self.store().set_reporting(self.copy(), needed);
        }
    }
}
