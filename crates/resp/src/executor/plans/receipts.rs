//! Makes the commit of a forwarded command leave a [receipt](mnemon_store::receipts).
//!
//! Invariant: every commit that writes for a tracked call has its [`Check::Request`]. Otherwise the sender could
//! conclude that the call was not applied, and repeat it. The check also confines the commit to the call's group.

use mnemon_store::receipts::{ReplySource, RequestId};
use mnemon_store::{Check, CommitResult, Precondition, TableId, TableOp};
use mnemon_table::{Submitted, TableVersion};

use super::settling::{settle_many, settle_one, settle_pending};
use crate::answer::Answer;
use crate::command::Plan;
use crate::executor::{Execution, Executor};
use crate::protocol::{Args, Version};

/// A forwarded call whose sender may ask for its receipt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TrackedCall {
    pub(crate) id: RequestId,
    /// The database or partition that the call addresses.
    pub(crate) table: TableId,
}

impl TrackedCall {
    /// The check for a commit whose reply can be rebuilt by planning its commands again.
    pub(crate) fn check<'a>(self) -> Check<'a> {
        Check::of_request(self.table, self.id)
    }

    /// The check for a commit whose reply is already known. A reply beyond `max_bytes` cannot be recovered.
    pub(crate) fn check_with_reply<'a>(
        self,
        answer: &Answer,
        version: Version,
        max_bytes: usize,
    ) -> Check<'a> {
        let bytes = answer.to_bytes(version);
        let reply =
            if bytes.len() <= max_bytes { ReplySource::Stored(bytes.into()) } else { ReplySource::None };
        Check::Request { table: self.table, id: self.id, reply }
    }
}

impl Executor {
    /// Submits the writes of a tracked call. Returns a plan of any other kind.
    pub(crate) fn submit_tracked<'a>(
        &mut self,
        call: TrackedCall,
        plan: Plan<'a>,
        args: Args<'_>,
    ) -> Result<Execution, Plan<'a>> {
        let (table, op, finish) = match plan {
            Plan::One(target, op, finish) => (self.table_of(target), op, finish),
            Plan::Many(target, ops, finish) => {
                let result = self.host.catalog.submit(vec![call.check()], ops);
                return Ok(settle_many(self.table_of(target), args, result, finish));
            }
            other => return Err(other),
        };
        let (version, now_ms): (&TableVersion, _) = (&table, self.cached_clock.now_ms(&table));
        let (id, given) = (version.id(), Precondition { request: Some(&call.id), ..Precondition::NONE });
        Ok(match (id == call.table).then(|| version.here()?.submit_in_order(given, now_ms, &op)).flatten() {
            Some(Submitted::Pending(pending)) => settle_pending(table, args, pending, finish),
            Some(Submitted::Done(result)) => settle_one(table, args, CommitResult::Ready(result), finish),
            None => {
                let result = self.host.catalog.submit(vec![call.check()], vec![TableOp { table: id, op }]);
                let outcome = async move { result.await.map(|mut applied| applied.outcomes.swap_remove(0)) };
                settle_pending(table, args, Box::pin(outcome), finish)
            }
        })
    }
}
