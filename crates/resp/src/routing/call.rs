//! The router's call for the commands of a RESP client.

use std::sync::Arc;

use mnemon_store::receipts::RequestId;
use mnemon_table::cross_group::TrackedMessage;
use mnemon_table::router::{Address, Attempting, Call, Destination, Location, Outcome, Peer};
use mnemon_table::{Table, TableError};
use parking_lot::Mutex;

use super::lost_replies::can_track;
use super::{Caller, FirstAttempt, serve, wire};
use crate::answer::Answer;
use crate::command::{Run, find};
use crate::executor::transaction::BATCH;
use crate::failure::is_cross_group;
use crate::protocol::ArgsBuf;

/// Commands that run in order on one partition or table. The reply is that of the last one, or the first error.
pub(super) struct CommandCall {
    pub(super) caller: Caller,
    pub(super) to: Destination,
    pub(super) transaction_tables: Vec<Destination>,
    pub(super) commands: Vec<ArgsBuf>,
    pub(super) only_reads: bool,
    pub(super) needs_first_replica: bool,
    /// The result of an attempt that was made before the router was called.
    pub(super) first_attempt: Mutex<Option<FirstAttempt>>,
    /// Set on the receiving node if the call must leave a receipt.
    pub(super) request: Option<RequestId>,
}

impl CommandCall {
    pub(super) fn new(caller: Caller, to: Destination, commands: Vec<ArgsBuf>, only_reads: bool) -> Self {
        Self {
            caller,
            to,
            transaction_tables: Vec::new(),
            commands,
            only_reads,
            needs_first_replica: false,
            first_attempt: Mutex::default(),
            request: None,
        }
    }

    /// Whether a reply means that the call's commands need other partitions, so that this node must run them as a
    /// transaction across groups.
    pub(super) fn needs_coordinator(&self, answer: &Answer) -> bool {
        let has_scripts = || !self.caller.speaks_cluster && self.has_steps();
        is_cross_group(answer) && self.to.is_partition() && (has_scripts() || self.reads_records())
    }

    /// `T.READ` may also need the partition of a key's [other form](crate::command::ambiguity).
    pub(super) fn reads_records(&self) -> bool {
        self.commands.iter().any(|args| args.as_args().name().eq_ignore_ascii_case(b"t.read"))
    }

    fn has_steps(&self) -> bool {
        self.commands
            .iter()
            .any(|args| find(args.as_args().name()).is_some_and(|command| command.run.has_steps()))
    }

    /// The commands, if they form a [batch](crate::executor::transaction::Batch).
    pub(super) fn batch(&self) -> Option<&[ArgsBuf]> {
        self.commands.split_first().filter(|(first, _)| first.as_args().name() == BATCH).map(|(_, rest)| rest)
    }

    pub(super) fn can_be_tracked(&self) -> bool {
        let commands = self.batch().unwrap_or(&self.commands);
        !self.only_reads && commands.iter().all(|args| find(args.as_args().name()).is_some_and(can_track))
    }

    /// Makes one attempt on another node. Returns `None` if that node has not run the call.
    pub(super) async fn send(
        &self,
        peer: &Peer,
        address: &Address,
        tracked: Option<&TrackedMessage>,
    ) -> Option<Answer> {
        let commands: Vec<_> = self.commands.iter().map(ArgsBuf::as_args).collect();
        let mut request = Vec::new();
        let protocol = wire::begin(&mut request, tracked, self.caller.speaks_cluster);
        wire::append_call(&mut request, &self.caller, address, self.only_reads, &commands);
        match (peer.send(protocol, request).await, tracked) {
            (Ok(reply), _) => wire::take_reply(&mut &reply?[..]),
            (Err(cause @ TableError::OutcomeUnknown(_)), Some(message)) => {
                Box::pin(self.recover_reply(message, 0)).await.or_else(|| Some(Answer::refused(&cause)))
            }
            (Err(cause), _) => Some(Answer::refused(&cause)),
        }
    }
}

impl Call for CommandCall {
    type Reply = Answer;

    fn destination(&self) -> &Destination {
        &self.to
    }

    fn transaction_tables(&self) -> &[Destination] {
        &self.transaction_tables
    }

    fn locate(&self) -> Location {
        self.caller.host.catalog.directory().locate(&self.to)
    }

    fn only_reads(&self) -> bool {
        self.only_reads
    }

    fn needs_first_replica(&self) -> bool {
        self.needs_first_replica
    }

    fn outlasts_schema_change(&self) -> bool {
        // Each attempt plans a data command again. A restore locks a local table for longer than a request can wait.
        let is_data =
            |args: &ArgsBuf| find(args.as_args().name()).is_some_and(|of| matches!(of.run, Run::Data(_)));
        self.batch().unwrap_or(&self.commands).iter().all(is_data)
            && self.caller.host.catalog.directory().is_replicated(self.to.table())
    }

    fn run_here(&self, table: Arc<Table>) -> Attempting<'_, Answer> {
        Box::pin(serve::run(self, table))
    }

    fn run_on(&self, peer: Peer, address: Address) -> Attempting<'_, Option<Answer>> {
        if let Some(first) = self.first_attempt.lock().take().filter(|first| first.node == peer.node()) {
            return Box::pin(std::future::ready(first.reply));
        }
        Box::pin(async move {
            let catalog = &self.caller.host.catalog;
            if let Some(message) =
                self.can_be_tracked().then(|| catalog.track_message(address.group)).flatten()
            {
                let answer = self.send(&peer, &address, Some(&message)).await?;
                // A tracked call cannot commit in another group, as a script may need to after `SELECT`.
                if !is_cross_group(&answer) || self.needs_coordinator(&answer) {
                    return Some(answer);
                }
            }
            self.send(&peer, &address, None).await
        })
    }

    fn failed(error: TableError) -> Answer {
        Answer::refused(&error)
    }

    fn outcome(answer: &Answer) -> Outcome {
        answer.outcome()
    }
}
