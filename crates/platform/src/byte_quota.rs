//! The bound on the bytes in a queue.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Limits the total size of a queue's items. Each item carries a [`ByteShare`]. Clones refer to the same quota.
///
/// An item counts as at most half the limit. An item of any size is therefore accepted while the queue is at most half
/// full, and leaves space for the items after it.
#[derive(Clone, Debug)]
pub struct ByteQuota {
    free: Arc<Semaphore>,
    item_max: u32,
}

/// The part of a [`ByteQuota`] that one item uses. Dropping it frees that part.
#[derive(Debug)]
pub struct ByteShare {
    _permit: OwnedSemaphorePermit,
}

impl ByteQuota {
    /// A quota of `limit` bytes, or of 4 GiB if that is less.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        let limit = u32::try_from(limit.min(Semaphore::MAX_PERMITS)).unwrap_or(u32::MAX);
        Self { free: Arc::new(Semaphore::new(limit as usize)), item_max: limit / 2 }
    }

    /// The share for an item, or `None` if the queue is full.
    #[must_use]
    pub fn try_take(&self, bytes: usize) -> Option<ByteShare> {
        let permit = self.free.clone().try_acquire_many_owned(self.counted(bytes)).ok()?;
        Some(ByteShare { _permit: permit })
    }

    /// Waits until the queue has space for an item. Callers are served in order.
    pub async fn take(&self, bytes: usize) -> ByteShare {
        let permit = self.free.clone().acquire_many_owned(self.counted(bytes)).await;
        ByteShare { _permit: permit.expect("the semaphore is never closed") }
    }

    fn counted(&self, bytes: usize) -> u32 {
        u32::try_from(bytes).unwrap_or(u32::MAX).min(self.item_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_item_above_the_limit_is_accepted_and_leaves_space_for_others() {
        let quota = ByteQuota::new(100);
        let (_before, large) = (quota.try_take(30).unwrap(), quota.try_take(usize::MAX).unwrap());
        let _after = quota.try_take(20).unwrap();
        assert!(quota.try_take(1).is_none());
        drop(large);
        assert!(quota.try_take(1_000).is_some());
    }
}
