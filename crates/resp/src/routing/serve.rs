//! Runs a call once, on this node's replica. Retries are left to the caller's router.

use std::sync::Arc;

use futures_util::future::join_all;
use mnemon_table::router::Address;
use mnemon_table::{Table, TableError};

use super::call::CommandCall;
use super::{tables_to_reach, wire};
use crate::answer::Answer;
use crate::command::{Command, START_IDS, find};
use crate::failure::Failure;
use crate::host::Host;
use crate::protocol::Args;
use crate::session::Session;

/// The space in a message that is kept free for the errors that replace replies which do not fit.
const ERRORS_BYTES: usize = 64 << 10;

impl Host {
    /// Runs the calls that another node has forwarded, and returns their encoded replies, in at most `max_bytes`.
    /// Returns `None`, without running anything, if the request is malformed.
    pub async fn serve_commands(self: Arc<Self>, request: &[u8], max_bytes: usize) -> Option<Vec<u8>> {
        let calls = wire::decode_calls(&self, request)?;
        let mut running = Vec::with_capacity(calls.len());
        for (call, address) in &calls {
            running.push(run_if_admitted(call, address));
        }
        let (mut message, limit) = (Vec::new(), max_bytes.saturating_sub(ERRORS_BYTES));
        for (answer, (call, _)) in join_all(running).await.into_iter().zip(&calls) {
            let mut reply = wire::encode_reply(answer.as_ref(), call.caller.version);
            if message.len() + reply.len() > limit {
                reply = wire::encode_reply(Some(&too_large(call, reply.len(), limit)), call.caller.version);
            }
            if message.is_empty() { message = reply } else { message.extend(reply) }
        }
        Some(message)
    }
}

/// The error for a reply that does not fit in its message. If it would fit in a separate one, a read is repeated.
fn too_large(call: &CommandCall, bytes: usize, limit: usize) -> Answer {
    if bytes <= limit || !call.only_reads {
        let text = "OUTCOMEUNKNOWN the command has run, but its reply exceeds the limit between nodes; request \
            less data at once, or connect to a node that has the table";
        return Answer::failed(Failure::Unknown, text);
    }
    Answer::failure(format!(
        "TOOLARGE the reply has {bytes} bytes, but the limit between nodes is {limit}; request less data, or \
         connect to a node that has the table"
    ))
}

async fn run_if_admitted(call: &CommandCall, address: &Address) -> Option<Answer> {
    let table = call.caller.host.catalog.admit(address)?;
    Some(run(call, table).await)
}

/// Runs a call on `table`, which is this node's replica of its destination.
pub(super) async fn run(call: &CommandCall, table: Arc<Table>) -> Answer {
    let catalog = &call.caller.host.catalog;
    let partition = (call.to.is_partition() && table.is_database()).then(|| table.clone());
    let mut session = Session::serving(&call.caller, partition);
    let moved = || Answer::refused(&TableError::Transforming(call.to.table().to_owned()));
    let mut answer = Answer::OK;
    for args in &call.commands {
        let args = args.as_args();
        let is_internal = args.name() == START_IDS.name.as_bytes();
        let command = if is_internal { Some(&START_IDS) } else { find(args.name()) };
        if command.is_some_and(|command| !has_all_tables(call, &session, command, args)) {
            return moved();
        }
        answer = if is_internal {
            session.answer_internal(&START_IDS, args).await
        } else {
            session.answer(args).await
        };
        if answer.is_error() {
            // Return this error instead of the less specific `EXECABORT`.
            break;
        }
    }
    if call.only_reads && table.is_remote() {
        // The rows left this node during the read, so the result may be stale.
        return moved();
    }
    if !table.is_shared()
        && table.is_synced()
        && let Err(refused) = catalog.own_is_synced().await
    {
        return Answer::refused(&refused);
    }
    answer
}

/// Whether all tables of a command are on this node, in the group of the call's destination.
fn has_all_tables(call: &CommandCall, session: &Session, command: &Command, args: Args<'_>) -> bool {
    let catalog = &call.caller.host.catalog;
    call.to.is_partition()
        || tables_to_reach(command, args, session.planned_database()).iter().all(|table| {
            catalog.remote_group(table).is_none()
                && catalog.group_of(table) == catalog.group_of(call.to.name())
        })
}
