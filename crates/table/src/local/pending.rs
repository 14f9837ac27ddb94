//! The result of an operation that waits for other replicas.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use mnemon_store::{Op, OpResult, StoreError};

use super::LocalRef;
use super::LocalTable;
use super::commits::Answer;

/// The replica's result.
type Committed = Pin<Box<dyn Future<Output = Result<OpResult, StoreError>> + Send>>;

/// An operation that [`LocalTable::submit_in_order`] has submitted.
pub enum Submitted {
    /// The result is known. The caller must not report it before it is durable; see
    /// [`Catalog::unsynced`](crate::Catalog::unsynced).
    Done(Answer),
    /// The result arrives once the replicas have agreed.
    Pending(PendingOp),
}

/// The future result of an operation. It is not boxed, so that a caller can embed it in its own future.
pub struct PendingOp {
    committed: Committed,
    version: LocalRef<'static>,
    /// The written key, if the table may have to evict rows.
    key: Option<Box<[u8]>>,
}

impl PendingOp {
    pub(super) fn new(version: &LocalTable, op: &Op<'_>, committed: Committed) -> Self {
        let key = if version.copy().is_bounded() { op.key().map(Box::from) } else { None };
        Self { committed, version: version.kept(), key }
    }
}

impl Future for PendingOp {
    type Output = Answer;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Answer> {
        let committed = ready!(self.committed.as_mut().poll(context));
        self.version.evict_if_over_limit(self.key.as_deref());
        Poll::Ready(committed.map(|(_, outcome)| outcome).map_err(|error| self.version.explain(error)))
    }
}
