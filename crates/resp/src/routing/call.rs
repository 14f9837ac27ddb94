//! The router's call for the commands of a RESP client.

use std::sync::Arc;

use mnemon_table::router::{Address, Attempting, Call, Destination, Location, Outcome, Peer, Protocol};
use mnemon_table::{Table, TableError};
use parking_lot::Mutex;

use super::{Caller, FirstAttempt, serve, wire};
use crate::answer::Answer;
use crate::protocol::ArgsBuf;

/// Commands that run in order on one partition or table. The reply is that of the last one, or the first error.
pub(super) struct CommandCall {
    pub(super) caller: Caller,
    pub(super) to: Destination,
    pub(super) commands: Vec<ArgsBuf>,
    pub(super) only_reads: bool,
    pub(super) needs_first_replica: bool,
    /// The result of an attempt that was made before the router was called.
    pub(super) first_attempt: Mutex<Option<FirstAttempt>>,
}

impl CommandCall {
    pub(super) fn new(caller: Caller, to: Destination, commands: Vec<ArgsBuf>, only_reads: bool) -> Self {
        Self { caller, to, commands, only_reads, needs_first_replica: false, first_attempt: Mutex::default() }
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
        if let Some(first) = self.first_attempt.lock().take().filter(|first| first.node == peer.node()) {
            return Box::pin(std::future::ready(first.reply));
        }
        let commands: Vec<_> = self.commands.iter().map(ArgsBuf::as_args).collect();
        let mut request = Vec::new();
        wire::append_call(&mut request, &self.caller, &address, self.only_reads, &commands);
        let sent = peer.send(Protocol::Commands, request);
        Box::pin(async move {
            match sent.await {
                Ok(reply) => wire::take_reply(&mut &reply?[..]),
                Err(cause) => Some(Answer::refused(&cause)),
            }
        })
    }

    fn failed(error: TableError) -> Answer {
        Answer::refused(&error)
    }

    fn outcome(answer: &Answer) -> Outcome {
        answer.outcome()
    }
}
