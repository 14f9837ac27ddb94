//! The router's call for the commands of a RESP client.

use std::sync::Arc;

use mnemon_table::router::{Address, Attempting, Call, Destination, Location, Outcome, Peer};
use mnemon_table::{Table, TableError};

use super::{Caller, Outbox, outbox, serve, wire};
use crate::answer::Answer;
use crate::protocol::ArgsBuf;

/// Commands that run in order on one partition or table. The reply is that of the last one, or the first error.
pub(super) struct CommandCall {
    pub(super) caller: Caller,
    pub(super) to: Destination,
    pub(super) commands: Vec<ArgsBuf>,
    pub(super) only_reads: bool,
    pub(super) needs_first_replica: bool,
    pub(super) outbox: Option<Arc<Outbox>>,
}

impl CommandCall {
    pub(super) fn new(caller: &Caller, to: Destination, commands: Vec<ArgsBuf>, only_reads: bool) -> Self {
        Self { caller: caller.clone(), to, commands, only_reads, needs_first_replica: false, outbox: None }
    }
}

impl Call for CommandCall {
    type Reply = Answer;

    fn destination(&self) -> &Destination {
        &self.to
    }

    fn locate(&self) -> Location {
        self.caller.host.catalog.locate(&self.to)
    }

    fn only_reads(&self) -> bool {
        self.only_reads
    }

    fn needs_first_replica(&self) -> bool {
        self.needs_first_replica
    }

    fn run_here(&self, table: Arc<Table>) -> Attempting<'_, Answer> {
        Box::pin(serve::run(self, table))
    }

    fn run_on(&self, peer: Peer, address: Address) -> Attempting<'_, Option<Answer>> {
        let request = wire::encode_call(self, address);
        match &self.outbox {
            Some(outbox) => outbox.send(peer, request),
            None => outbox::send_alone(&peer, request),
        }
    }

    fn failed(error: TableError) -> Answer {
        Answer::refused(&error)
    }

    fn outcome(answer: &Answer) -> Outcome {
        answer.outcome()
    }
}
