//! Runs a call once, on this node's replica. Retries are left to the caller's router.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{Either, OptionFuture, join_all};
use mnemon_table::router::Address;
use mnemon_table::{Table, TableError};
use parking_lot::Mutex;

use super::call::CommandCall;
use super::{tables_to_reach, wire};
use crate::answer::Answer;
use crate::command::{Command, START_IDS, find};
use crate::failure::Failure;
use crate::host::Host;
use crate::protocol::Args;
use crate::session::{Session, Started};

/// The space in a message that is kept free for the errors that replace replies which do not fit.
const ERRORS_BYTES: usize = 64 << 10;

impl Host {
    /// Runs the calls that another node has forwarded, and returns their encoded replies, in at most `max_bytes`.
    /// Returns `None`, without running anything, if the request is malformed.
    pub async fn serve_commands(self: Arc<Self>, request: &[u8], max_bytes: usize) -> Option<Vec<u8>> {
        let calls = wire::decode_calls(&self, request)?;
        let mut by_group = BTreeMap::<u32, Vec<usize>>::new();
        for (index, (_, address)) in calls.iter().enumerate() {
            by_group.entry(address.group).or_default().push(index);
        }
        // Groups run concurrently, so that one without a quorum does not delay the calls of the others.
        let (spare, mut groups) = (Mutex::new(None), Vec::with_capacity(by_group.len()));
        for indexes in by_group.into_values() {
            groups.push(run_group(&self, &calls, indexes, &spare));
        }
        let mut answers: Vec<_> = join_all(groups).await.into_iter().flatten().collect();
        answers.sort_unstable_by_key(|(index, _)| *index);
        let (mut message, limit) = (Vec::new(), max_bytes.saturating_sub(ERRORS_BYTES));
        for ((_, answer), (call, _)) in answers.into_iter().zip(&calls) {
            let mut reply = wire::encode_reply(answer.as_ref(), call.caller.version);
            if message.len() + reply.len() > limit {
                reply = wire::encode_reply(Some(&too_large(call, reply.len(), limit)), call.caller.version);
            }
            if message.is_empty() { message = reply } else { message.extend(reply) }
        }
        Some(message)
    }
}

/// Runs the calls at `indexes`, and returns each index with its reply. The calls arrived together, so they can
/// share a session and its read barriers. The next group reuses the session from `spare` if it is free.
async fn run_group(
    host: &Arc<Host>,
    calls: &[(CommandCall, Address)],
    indexes: Vec<usize>,
    spare: &Mutex<Option<Session>>,
) -> Vec<(usize, Option<Answer>)> {
    let mut session = spare.lock().take().unwrap_or_else(|| Session::serving(host));
    let mut running = Vec::with_capacity(indexes.len());
    for index in &indexes {
        let (call, address) = &calls[*index];
        running.push(OptionFuture::from(match host.catalog.admit(address) {
            Some(table) => Some(start(call, table, &mut session).await),
            None => None,
        }));
    }
    *spare.lock() = Some(session);
    let answers = join_all(running).await;
    indexes.into_iter().zip(answers).collect()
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

/// Runs a call on `table`, which is this node's replica of its destination.
pub(super) async fn run(call: &CommandCall, table: Arc<Table>) -> Answer {
    let mut session = Session::serving(&call.caller.host);
    start(call, table, &mut session).await.await
}

/// Starts a call, and returns its pending reply.
async fn start<'c>(
    call: &'c CommandCall,
    table: Arc<Table>,
    session: &mut Session,
) -> impl Future<Output = Answer> + use<'c> {
    session.begin_call(&call.caller, (call.to.is_partition() && table.is_database()).then(|| table.clone()));
    let started = start_commands(call, session).await;
    async move {
        let answer = started.await;
        if call.only_reads && table.is_remote() {
            // The rows left this node during the read, so the result may be stale.
            return moved(call);
        }
        if !table.is_shared()
            && table.is_synced()
            && let Err(refused) = call.caller.host.catalog.own_is_synced().await
        {
            return Answer::refused(&refused);
        }
        answer
    }
}

/// Runs the commands of a call, but only starts the last one.
async fn start_commands(call: &CommandCall, session: &mut Session) -> Started {
    let done = |answer| Either::Left(std::future::ready(answer));
    for (index, args) in call.commands.iter().enumerate() {
        let args = args.as_args();
        let is_internal = args.name() == START_IDS.name.as_bytes();
        let command = if is_internal { Some(&START_IDS) } else { find(args.name()) };
        if command.is_some_and(|command| !has_all_tables(call, session, command, args)) {
            return done(moved(call));
        }
        let started = if is_internal {
            session.start_internal(&START_IDS, args).await
        } else {
            session.start(args).await
        };
        if index + 1 == call.commands.len() {
            return started;
        }
        let answer = started.await;
        if answer.is_error() {
            // Return this error instead of the less specific `EXECABORT`.
            return done(answer);
        }
    }
    done(Answer::OK)
}

fn moved(call: &CommandCall) -> Answer {
    Answer::refused(&TableError::Transforming(call.to.table().to_owned()))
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
