//! Commands that must run on the replica that all nodes choose first, because it has the queue of blocked clients.

use std::sync::Arc;

use mnemon_table::router::{Address, Attempting, Call, Destination, Location, Outcome, Peer};
use mnemon_table::{Table, TableError};

use super::call::CommandCall;
use super::{Routed, split};
use crate::answer::Answer;
use crate::session::PendingReply;

struct OnFirstReplica(CommandCall);

impl Call for OnFirstReplica {
    type Reply = Answer;

    fn destination(&self) -> &Destination {
        self.0.destination()
    }

    fn locate(&self) -> Location {
        self.0.locate()
    }

    fn only_reads(&self) -> bool {
        self.0.only_reads()
    }

    fn needs_first_replica(&self) -> bool {
        true
    }

    fn run_here(&self, table: Arc<Table>) -> Attempting<'_, Answer> {
        self.0.run_here(table)
    }

    fn run_on(&self, peer: Peer, address: Address) -> Attempting<'_, Option<Answer>> {
        self.0.run_on(peer, address)
    }

    fn failed(error: TableError) -> Answer {
        CommandCall::failed(error)
    }

    fn outcome(answer: &Answer) -> Outcome {
        CommandCall::outcome(answer)
    }
}

impl Routed {
    /// Like [`run`](Self::run), but does not prefer this node's replica.
    pub(crate) fn run_on_first_replica(self) -> PendingReply {
        Box::pin(async move {
            let Self { caller, command, args } = &self;
            let split = || {
                let (calls, merge) = split::split(caller, command, args.as_args())?;
                Ok::<_, PendingReply>((calls.into_iter().map(OnFirstReplica).collect::<Vec<_>>(), merge))
            };
            match caller.host.catalog.router().route(split).await {
                Ok((replies, merge)) => {
                    merge.apply(replies.into_iter().map(|(call, answer)| (call.0, answer)).collect())
                }
                Err(answering) => answering.await,
            }
        })
    }
}
