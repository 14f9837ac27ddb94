//! The runtimes that share the work of [`Class::Data`](crate::Class::Data).
//!
//! Each worker has its own connection to a node, and the receiver serves it on the worker with the same index. If both
//! nodes have as many workers, a message therefore arrives on the thread that its key belongs to.

use std::sync::OnceLock;

use tokio::runtime::Handle;

use crate::links::Links;

/// The most workers of a node.
const WORKERS_MAX: usize = 16;

#[derive(Default)]
pub(crate) struct Workers {
    runtimes: OnceLock<Vec<Handle>>,
}

impl Workers {
    pub(crate) fn all(&self) -> &[Handle] {
        self.runtimes.get_or_init(Vec::new)
    }

    pub(crate) fn of(&self, key: u32) -> Option<&Handle> {
        self.all().get((key as usize).checked_rem(self.all().len())?)
    }
}

impl Links {
    /// Sets the runtimes of up to 16 workers. They must outlive [`shutdown`](Self::shutdown). This has no
    /// effect once a node is known or has connected.
    pub fn set_workers(&self, runtimes: impl IntoIterator<Item = Handle>) {
        self.0.local.workers.runtimes.get_or_init(|| runtimes.into_iter().take(WORKERS_MAX).collect());
    }

    /// The worker for a key, if this node has workers.
    #[must_use]
    pub fn worker(&self, key: u32) -> Option<&Handle> {
        self.0.local.workers.of(key)
    }
}
